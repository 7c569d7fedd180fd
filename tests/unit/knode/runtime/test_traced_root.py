"""The root directory of a private node whose containers are traced."""

import stat
from pathlib import Path

import pytest

from knode.node.config import NodeConfig
from knode.runtime.driver import Mount
from knode.runtime.traced_root import TracedNodeRoot

SHM = '/dev/shm'


@pytest.fixture
def make_root(env, tmp_path):
    def make_root(*mounts):
        config = NodeConfig(
            name='n', kubeconfig='/dev/null', data_dir=tmp_path / 'node', pod_network='private', node_mounts=mounts
        )
        return TracedNodeRoot(config, env, ask=None, machine_id='1', logs=tmp_path / 'logs')

    return make_root


def sources(root, path):
    return {mount.target: Path(mount.source) for mount in root.container_mounts(Mount('', '/m'), path)}


@pytest.mark.parametrize(('path', 'target'), [('/', f'/m{SHM}'), ('/dev', '/m/shm'), (SHM, '/m')])
def test_the_shared_memory_of_a_node_is_its_own(make_root, tmp_path, path, target):
    source = sources(make_root(), path)[target]
    assert source.parent == tmp_path.resolve() / 'node'
    assert stat.S_IMODE(source.stat().st_mode) == 0o1777


def test_the_user_can_mount_another_directory_there(make_root, tmp_path):
    (tmp_path / 'given').mkdir()
    assert sources(make_root(f'{tmp_path}/given:{SHM}'), SHM) == {'/m': tmp_path.resolve() / 'given'}


async def test_a_new_pod_gets_the_source_of_a_mount_as_it_is_now(make_root, tmp_path):
    async def served():
        await root.prepare()
        return (sources(root, '/dist')['/m'] / 'page').read_text()

    def build(name):
        (tmp_path / name).mkdir()
        (tmp_path / name / 'page').write_text(name)
        return tmp_path / name

    dist = build('first').rename(tmp_path / 'dist')
    root = make_root(f'{dist}:/dist')
    assert await served() == 'first'
    dist.rename(tmp_path / 'old')
    build('second').rename(dist)
    assert await served() == 'second'
    dist.rename(tmp_path / 'older')
    dist.symlink_to(build('third'))
    assert await served() == 'third'
