"""The decisions of `--in docker` that need no engine: the place, the shared files, the ports and the image."""

import importlib.metadata
import shutil
from pathlib import Path
from types import SimpleNamespace

import pytest

from kcore.env import Env
from kcore.ip import ip_range
from kubeling.cluster.container import image, placement, ports, record, sharing
from kubeling.cluster.container.engine import Engine
from kubeling.cluster.container.relay import Neighbours
from kubeling.cluster.container.request import StartRequest
from kubeling.cluster.errors import ClusterError
from kubeling.cluster.settings.layout import Layout
from kubeling.cluster.settings.overrides import override

ENV = Env.real()


@pytest.fixture
def data(tmp_path, monkeypatch):
    monkeypatch.setenv('XDG_DATA_HOME', str(tmp_path / 'share'))
    (tmp_path / 'data').mkdir()
    record.Container(tmp_path / 'data', 'podman', 'kubeling-a', '0:0', 'base', 'image').save(ENV)
    return tmp_path / 'data'


def test_a_cluster_stays_in_its_engine(data):
    assert placement.engine_for(data, override(), ENV) == Engine('podman')
    with pytest.raises(ClusterError, match='holds a cluster with --in podman'):
        placement.engine_for(data, override(runs_in='here'), ENV)


def test_a_moved_directory_keeps_its_volume_and_a_copy_does_not_get_it(data):
    copy = shutil.copytree(data, data.with_name('copy'))
    with pytest.raises(ClusterError, match='is a copy of'):
        record.load(copy, ENV)
    shutil.rmtree(data)
    assert record.load(copy, ENV).name == 'kubeling-a'


def test_a_command_gets_the_directories_of_its_files_and_of_their_targets(data, tmp_path):
    for name in 'abc':
        (tmp_path / name).mkdir()
    (tmp_path / 'b' / 'link').symlink_to(tmp_path / 'c' / 'file')
    found = sharing.for_command([tmp_path / 'a' / 'new' / 'file', tmp_path / 'b' / 'link'], data)
    assert set(found) == {tmp_path / name for name in 'abc'}


@pytest.mark.parametrize('path', ['/', '/usr/local', '/etc', '/dev/fd/63', '/data'])
def test_no_mount_covers_the_files_of_the_container(path):
    with pytest.raises(ClusterError, match=f'has a {path} of its own'):
        sharing.bind_options([Path(path)], Path('/data'))


def test_each_published_port_has_its_own_port_of_the_relay():
    layout = Layout(Path()).changed(override(stores=1, published=('80:80', '53:30053/udp')))
    expected = ['6443:61000/tcp', '6455:61001/tcp', '6461:61002/tcp', '80:61003/tcp', '53:61004/udp']
    assert ports.publish_options(ports.of(layout)) == [f'--publish=127.0.0.1:{text}' for text in expected]


def test_the_relay_refuses_other_containers_but_not_the_engine():
    neighbours = Neighbours([ip_range('172.17.0.0/16')], {'172.17.0.1', '172.17.0.2'})
    assert [host for host in ('172.17.0.1', '172.17.0.3', '192.168.65.1') if host in neighbours] == ['172.17.0.3']


def test_a_request_arrives_as_it_was_sent(tmp_path):
    request = StartRequest(override(nodes=1, published=('80:80',), registry=False), tmp_path / 'saved', trust=True)
    assert StartRequest.parse(request.dump()) == request
    assert StartRequest.parse(StartRequest(override(), reached=('10.0.0.0/8',)).dump()).reached == ('10.0.0.0/8',)


def test_the_image_of_an_installed_wheel_has_its_code_and_its_dependencies(tmp_path, monkeypatch):
    for name in ('kctl/main.py', 'kctl/__pycache__/main.pyc', 'orjson/orjson.so'):
        (tmp_path / name).parent.mkdir()
        (tmp_path / name).touch()
    monkeypatch.setattr(importlib.metadata, 'requires', lambda _: ['orjson>=3', 'pytest; extra == "test"'])
    files = image.context('python:3', ENV, tmp_path)
    assert sorted(files) == ['Dockerfile', 'code/kctl/main.py', 'requirements.txt']
    assert files['requirements.txt'] == b'orjson>=3\n'


def test_podman_gets_the_build_context_as_a_private_folder_of_readable_files(monkeypatch):
    modes = {}

    def run(verb, *arguments):
        if verb == 'build':
            folder = Path(arguments[-1])
            modes.update({str(p.relative_to(folder)): p.stat().st_mode & 0o777 for p in (folder, *folder.rglob('*'))})
        return ''

    monkeypatch.setattr(image, 'context', lambda base, env: {'code/a.py': b''})
    monkeypatch.setattr(image.surroundings, 'collect', lambda engine, say: b'{}')
    image.ensure(SimpleNamespace(is_podman=True, run=run, build_options=list), 'base', ENV, print)
    assert modes == {'.': 0o700, 'code': 0o755, 'code/a.py': 0o644, 'surroundings.json': 0o644}
