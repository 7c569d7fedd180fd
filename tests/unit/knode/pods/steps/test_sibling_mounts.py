"""How a volume in the root directory of a sibling node is opened, and shown to a container."""

import os
from pathlib import Path
from types import SimpleNamespace

import pytest

from knode.localvolumes import holding, siblings
from knode.localvolumes.holding import Holders
from knode.localvolumes.siblings import SiblingRoot
from knode.node.config import NodeConfig
from knode.node.errors import VolumeError
from knode.node.linux import userns
from knode.node.linux.asroot import ChildFailed, RootCall
from knode.node.linux.userns import UserIdMode
from knode.pods.volumes.view import VolumeView
from knode.runtime.driver import Mount
from knode.runtime.node_root import NodeRoot
from knode.runtime.shim.mounts import open_within
from knode.runtime.tracer.filesystem import stored


@pytest.fixture
def mounts_of(start, env, tmp_path):
    async def mounts_of(target, **mount):
        """The mounts of a container of node-1 whose claim leads to `target`. Its node has /seed at /data/seed."""
        settings = {'pod_network': 'private', 'node_mounts': ('/seed:/data/seed:ro',)}
        config = NodeConfig(name='n', kubeconfig='x', data_dir=tmp_path / 'node-1', **settings)
        root = NodeRoot(config, env, None, machine_id='1', logs=tmp_path)
        (tmp_path / 'pods/u1/volumes').mkdir(parents=True)
        (tmp_path / 'pods/u1/volumes/v').symlink_to(tmp_path / target)
        started = await start(
            {'volumeMounts': [{'name': 'v', 'mountPath': '/m', **mount}]},
            pod={'volumes': [{'name': 'v', 'persistentVolumeClaim': {'claimName': 'c'}}]},
            node={'node_root': root, 'holders': Holders(config, None, root)},
        )
        return {path: mount for path, mount in started.mounts.items() if Path(path).is_relative_to('/m')}

    return mounts_of


async def test_the_path_is_resolved_inside_the_siblings_root_and_has_the_nodes_mounts(mounts_of, tmp_path):
    assert await mounts_of('node-2/root/data') == {
        '/m': Mount('/data', '/m', within=f'{tmp_path}/node-2/root', replaced=('/dev', '/proc', '/sys')),
        '/m/seed': Mount('/seed', '/m/seed', read_only=True),
    }


async def test_a_sub_path_in_a_mount_of_the_node_shows_the_machines_files(mounts_of):
    assert await mounts_of('node-2/root/data', subPath='seed/a') == {'/m': Mount('/seed', '/m', True, 'a')}


@pytest.mark.parametrize('target', ['persistent-volumes/pvc/data', 'node-2/pods/x', '/elsewhere'])
async def test_other_volumes_are_mounted_by_their_link(mounts_of, tmp_path, target):
    assert await mounts_of(target) == {'/m': Mount(f'{tmp_path}/pods/u1/volumes/v', '/m')}


async def test_a_backup_agent_too_sees_the_path_as_resolved_inside_the_siblings_root(
    env, tmp_path, make_pod, make_state
):
    async def read(resource, name, namespace):
        return {'metadata': {'name': 'pv'}, 'spec': {'volumeName': 'pv', 'local': {'path': '/data'}}}

    config = NodeConfig(name='n', kubeconfig='x', data_dir=tmp_path / 'node-1')
    root = NodeRoot(config, env, None, machine_id='1', logs=tmp_path)
    state = make_state(make_pod(volumes=[{'name': 'v', 'persistentVolumeClaim': {'claimName': 'c'}}]))
    state.paths.volumes.mkdir(parents=True)
    (state.paths.volumes / 'v').symlink_to(tmp_path / 'node-2/root/data')
    holders = Holders(config, None, root)
    host = SimpleNamespace(env=env, objects=SimpleNamespace(read=read), node_root=root, holders=holders)
    [mount], _ = await VolumeView(root)._layout(host, state, {'v'})
    assert (mount.source, mount.within) == ('/data', f'{tmp_path}/node-2/root')


@pytest.fixture
def sibling(tmp_path, monkeypatch):
    monkeypatch.setattr(userns, 'in_use', lambda: None)
    return SiblingRoot(tmp_path, lambda path: True)


@pytest.mark.parametrize(('missing', 'mode'), [('directory', 0o40755), ('file', 0o100644)])
async def test_what_is_made_for_a_traced_pod_belongs_to_root(sibling, tmp_path, monkeypatch, missing, mode):
    given = []
    monkeypatch.setattr(userns, 'in_use', lambda: UserIdMode.TRACED)
    monkeypatch.setattr(stored, 'give_to_root', lambda path: given.append(Path(path).resolve()))
    async with sibling.open('/new', missing) as made:
        assert (made.path, os.fstat(made.fd).st_mode, given) == ('/new', mode, [tmp_path.resolve() / 'new'])
    with pytest.raises(FileNotFoundError):
        async with sibling.open('/no/parent', 'file'):
            pass


def refuse(*_):
    raise PermissionError


async def test_a_path_behind_a_closed_directory_is_opened_by_a_child_that_is_root(sibling, tmp_path, monkeypatch):
    async def as_root(call):
        with monkeypatch.context() as allowed:
            allowed.setattr(siblings, 'open_within', open_within)
            call.work()

    async def crash(_):
        raise ChildFailed('killed')

    (tmp_path / 'closed/data').mkdir(parents=True)
    monkeypatch.setattr(siblings, 'open_within', refuse)
    monkeypatch.setattr(RootCall, 'run', as_root)
    async with sibling.open('/closed/data') as found:
        assert (found.path, Path(found.pinned).resolve()) == ('/closed/data', tmp_path.resolve() / 'closed/data')
    monkeypatch.setattr(RootCall, 'run', crash)
    with pytest.raises(VolumeError, match='killed'):
        async with sibling.open('/closed/data'):
            pass


def test_a_closed_directory_and_a_file_with_content_count_as_data(tmp_path, monkeypatch):
    assert holding.changed_ns(tmp_path) == 0
    file = tmp_path / 'file'
    file.touch()
    assert holding.changed_ns(file) == 0
    file.write_text('data')
    os.utime(file, ns=(0, 0))
    assert holding.changed_ns(file) > 0
    file.unlink()
    with monkeypatch.context() as closed:
        closed.setattr(os, 'scandir', refuse)
        assert holding.changed_ns(tmp_path) == tmp_path.stat().st_mtime_ns
