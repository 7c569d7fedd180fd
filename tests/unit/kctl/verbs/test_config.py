"""Which file `kctl config` changes, and what it keeps. The table compares its output with kubectl's."""

import json
from pathlib import Path

import pytest

from kclient.kubeconfig import load
from kclient.servers import extensions
from kcore import goyaml
from kcore.env import Env
from kctl.main import main
from kubeling.cluster.plan import ClusterPlan
from kubeling.cluster.settings.layout import Layout
from kubeling.cluster.settings.model import ClusterSettings

URLS = ['https://127.0.0.1:1', 'https://127.0.0.1:2']


@pytest.fixture(autouse=True)
def _two_files(tmp_path, monkeypatch):
    monkeypatch.chdir(tmp_path)
    monkeypatch.setenv('HOME', str(tmp_path))
    monkeypatch.setenv('KUBECONFIG', 'missing:first:second')
    cluster = {'name': 'c', 'cluster': {'server': URLS[0], 'extensions': extensions(URLS)}}
    Path('first').write_text(json.dumps({'contexts': [{'name': 'one', 'context': {'cluster': 'c'}}], 'own': 'kept'}))
    second = {
        'current-context': 'two',
        'contexts': [{'name': 'two', 'context': {'cluster': 'c'}}],
        'clusters': [cluster],
    }
    Path('second').write_bytes(b'\xef\xbb\xbf' + goyaml.dump(second).replace('\n', '\r\n').encode())


def config(line):
    return main(['config', *line.split()])


def contexts(name):
    return {one['name']: one['context'].get('namespace') for one in goyaml.load(Path(name).read_bytes())['contexts']}


def test_an_entry_is_changed_where_it_is_defined_and_a_new_one_goes_into_the_first_file():
    assert [config('set-context --current -n x'), config('set-context new'), config('use-context one')] == [0, 0, 0]
    assert (contexts('first'), contexts('second')) == ({'new': None, 'one': None}, {'two': 'x'})
    assert goyaml.load(Path('first').read_bytes()).items() >= {('current-context', 'one'), ('own', 'kept')}
    assert sorted(path.name for path in Path().iterdir()) == ['first', 'second']


def test_a_link_stays_one_and_a_file_keeps_its_mode():
    Path('first').rename('real')
    Path('first').symlink_to('real')
    Path('real').chmod(0o640)
    assert config('set-context one -n x') == 0
    assert (Path('first').is_symlink(), contexts('real'), Path('real').stat().st_mode & 0o777) == (
        True,
        {'one': 'x'},
        0o640,
    )


def test_the_first_kubeconfig_is_private_and_names_a_file_below_it_relatively(monkeypatch):
    monkeypatch.delenv('KUBECONFIG')
    assert config('set-credentials u --client-key=.kube/keys/u.key --client-certificate=u.crt') == 0
    assert Path('.kube/config').stat().st_mode & 0o777 == 0o600
    [user] = goyaml.load(Path('.kube/config').read_bytes())['users']
    assert user['user'] == {'client-key': 'keys/u.key', 'client-certificate': str(Path('u.crt').absolute())}


@pytest.mark.parametrize('line', ['set-cluster c --server=URL', 'set clusters.c.server URL'])
def test_a_cluster_that_gets_another_server_loses_the_substitutes_of_the_old_one(line):
    assert config(line.replace('URL', URLS[0])) == 0
    assert load(Path('second'), Env.real()).servers == tuple(URLS)
    assert config(line.replace('URL', 'https://127.0.0.1:3')) == 0
    assert load(Path('second'), Env.real()).servers == ('https://127.0.0.1:3',)


@pytest.mark.parametrize(('name', 'text'), [('first', 'contexts: ['), ('first', 'users: 1'), ('first.lock', '')])
def test_a_broken_or_locked_file_is_named_and_left_as_it_is(name, text, capsys):
    Path(name).write_text(text)
    before = Path('first').read_bytes()
    assert (config('set-context new'), Path('first').read_bytes()) == (1, before)
    assert 'first' in capsys.readouterr().err


def test_a_start_keeps_the_namespace_in_the_clusters_own_kubeconfig_and_other_changes_get_a_warning(
    monkeypatch, capsys
):
    env = Env.real()
    layout = Layout(Path('data').absolute(), ClusterSettings(stores=1, nodes=0))
    ClusterPlan(layout, env).prepare()
    layout.save(env)
    monkeypatch.setenv('KUBECONFIG', str(layout.kubeconfig))
    assert (config('set-context --current -n team'), capsys.readouterr().err) == (0, '')
    assert config('set-context mine') == 0
    assert 'keeps only the namespaces' in capsys.readouterr().err
    ClusterPlan(layout, env).prepare()
    assert load(layout.kubeconfig, env).namespace == 'team'


def test_a_file_that_may_not_be_written_is_not_replaced(monkeypatch, capsys):
    before = Path('first').read_bytes()
    monkeypatch.setattr('os.access', lambda path, mode, **_: Path(path).name != 'first')  # root may write any file
    assert (config('set-context one -n x'), Path('first').read_bytes()) == (1, before)
    assert capsys.readouterr().err.endswith('first cannot be written: permission denied\n')


def test_a_change_of_another_file_than_a_clusters_own_gets_no_warning(capsys):
    assert (config('set-context new'), capsys.readouterr().err) == (0, '')
