"""Which configuration file a data directory uses, and what its paths mean."""

from pathlib import Path

import pytest

from kcore.env import Env
from kubeling.cluster.errors import ClusterError
from kubeling.cluster.settings import configfile, configpaths

ENV = Env.real()


@pytest.fixture
def data(tmp_path, monkeypatch):
    monkeypatch.chdir(tmp_path)
    monkeypatch.setenv('XDG_CONFIG_HOME', str(tmp_path / 'config'))
    (tmp_path / 'data').mkdir()
    return tmp_path / 'data'


def written(path, nodes):
    path.parent.mkdir(parents=True, exist_ok=True)
    path.write_text(f'nodes: {nodes}')
    return path


def adopted(data, given=None):
    with configfile.adopted(data, given, ['nodes'], ENV) as file:
        return file.values


def test_a_given_file_is_remembered_until_another_is_given(data, capsys):
    assert adopted(data) == {}
    for nodes in (1, 2):
        assert adopted(data, written(Path(f'{nodes}.yaml'), nodes)) == adopted(data) == {'nodes': nodes}
    assert not capsys.readouterr().err


def test_a_given_file_does_not_replace_the_directorys_own(data):
    own = written(data / 'kubeling.yaml', 1)
    with pytest.raises(ClusterError, match='is the configuration of this directory; move it away first'):
        adopted(data, written(Path('other.yaml'), 2))
    assert adopted(data, own) == adopted(data) == {'nodes': 1}


def test_a_file_in_the_working_directory_is_not_read_but_mentioned_with_what_counts_instead(data, capsys):
    written(Path('kubeling.yaml'), 1)
    notice = '! kubeling.yaml in this directory is not read; {}.\n'
    assert adopted(data) == {}
    assert capsys.readouterr().err == notice.format('`--config kubeling.yaml` would use it')
    own = written(data / 'kubeling.yaml', 2)
    assert adopted(data) == {'nodes': 2}
    assert capsys.readouterr().err == notice.format(f'the cluster has {own}')


def test_a_file_in_the_working_directory_is_not_mentioned_if_it_is_in_use(data, tmp_path, monkeypatch, capsys):
    adopted(data, written(Path('kubeling.yaml'), 1))
    assert adopted(data) == {'nodes': 1}
    monkeypatch.chdir(written(tmp_path / 'config/kubeling/kubeling.yaml', 2).parent)
    assert adopted(data) == {'nodes': 1}
    assert not capsys.readouterr().err


@pytest.mark.parametrize(
    ('key', 'text', 'is_path', 'meant'),
    [
        ('backup-dir', '../backups', True, '/srv/backups'),
        ('backup-dir', '/backups', True, '/backups'),
        ('backup-dir', '~/backups', True, '/home/ada/backups'),
        ('backup-dir', '', True, ''),
        ('token-file', '-', True, '-'),
        ('name', 'shop', False, 'shop'),
        ('mount', 'src:/src:ro', False, '/srv/shop/src:/src:ro'),
        ('storage', 'etcd://a:1?ca=my%20ca.crt&user=ada', False, 'etcd://a:1?ca=/srv/shop/my%20ca.crt&user=ada'),
    ],
)
def test_a_path_is_relative_to_the_file_that_has_it(monkeypatch, key, text, is_path, meant):
    monkeypatch.setenv('HOME', '/home/ada')
    assert configpaths.anchored(key, text, Path('/srv/shop/kubeling.yaml'), is_path=is_path) == meant


def test_a_file_beyond_the_limit_is_refused(data, monkeypatch):
    monkeypatch.setattr(configfile.goyaml, 'SETTINGS_BYTES_MAX', 4)
    written(data / 'kubeling.yaml', 1)
    with pytest.raises(ClusterError, match=r'kubeling\.yaml.* 4 bytes'):
        adopted(data)
