"""Mounts of the machine's files in a node's root directory."""

import contextlib
import os
from pathlib import Path

import pytest

from knode.node.config import NodeConfig
from knode.node.linux import userns
from knode.runtime import node_root
from knode.runtime.tracer.filesystem.stored import StoredNotes
from knode.runtime.zygote import Zygote

pytestmark = pytest.mark.needs('userns')
NEW = 'of-a-kubeling-test'


@pytest.fixture
def ids():
    return userns.best_user_id_mode()


@pytest.fixture
async def root(env, tmp_path, ids, request):
    """Its parameter is one more mount, with `{}` for the test's directory."""
    for name in ('src', 'devices', 'logs/pods', 'logs/containers'):
        (tmp_path / name).mkdir(parents=True)
    (tmp_path / 'corp.crt').write_text('corp')
    mounts = (
        f'{tmp_path}/corp.crt:/usr/share/zoneinfo/corp.pem',
        f'{tmp_path}/corp.crt:/usr/sbin/new/deep/corp.pem',
        f'{tmp_path}/src:/src:ro',
        f'{tmp_path}/corp.crt:/src/one',
        f'{tmp_path}/corp.crt:/src/two',
        f'{tmp_path}/src:/etc/passwd',
        *getattr(request, 'param', '').format(tmp_path).split(),
    )
    config = NodeConfig(
        name='n', kubeconfig='/dev/null', data_dir=tmp_path / 'node', pod_network='private', node_mounts=mounts
    )
    zygote = Zygote(env)
    zygote.ids = ids
    made = node_root.NodeRoot(config, env, zygote.run_in_root, machine_id='1', logs=tmp_path / 'logs')
    with contextlib.closing(made):
        yield made
    await zygote.close()


async def test_a_mount_works_inside_a_read_only_directory_of_the_machine(root, tmp_path):
    for path in ('/usr/share/zoneinfo/corp.pem', '/usr/sbin/new/deep/corp.pem', '/src/one', '/src/two'):
        async with root.open(path) as found:
            assert Path(found.pinned).read_text() == 'corp'
    async with root.open('/usr/sbin') as found:
        assert set(os.listdir('/usr/sbin')) < set(os.listdir(found.pinned))
    with pytest.raises(OSError, match='Read-only file system'):
        await root.make_directory('/src/three')
    assert os.listdir(tmp_path / 'src') == []


async def test_a_mount_that_cannot_work_fails_alone_and_is_named(root, tmp_path):
    await root.make_directory('/var/lib/other')
    with pytest.raises(OSError, match=f'the mount of {tmp_path}/src at /etc/passwd has failed'):
        await root.make_directory('/etc/passwd/below')


@pytest.mark.parametrize('missing', ['directory', 'file'])
@pytest.mark.parametrize('top', ['/dev', '/sys'])
async def test_nothing_is_created_in_the_machines_directories_of_the_kernel(root, top, missing):
    await root.make_directory('/mnt')
    root.outside('/mnt/link').symlink_to(top)
    for path in (f'{top}/{NEW}', f'/mnt/link/{NEW}'):
        with pytest.raises(PermissionError, match=f"not permitted: '{top}/{NEW}'"):
            await root.open(path, missing).__aenter__()
    assert not os.path.lexists(f'{top}/{NEW}')


@pytest.mark.parametrize('root', [f'{{}}/devices:/dev/{NEW}-mount'], indirect=True)
async def test_a_mount_at_a_new_path_of_dev_leaves_the_machines_alone_and_can_be_written(root, tmp_path):
    for path in (f'/dev/{NEW}-mount/made', '/dev/shm/made'):
        await root.make_directory(path)
    assert os.listdir(tmp_path / 'devices') == ['made']
    assert not os.path.lexists(f'/dev/{NEW}-mount')


@pytest.mark.parametrize('ids', [userns.UserIdMode.SINGLE])
async def test_with_one_user_id_only_a_new_directory_is_noted_as_roots(root):
    await root.prepare()
    root.outside('/mnt/old').mkdir()
    notes = []
    for path in ('/mnt/new', '/mnt/old'):
        await root.make_directory(path)
        notes.append(StoredNotes().read(bytes(root.outside(path)), root.outside(path).stat()))
    assert notes == [(0, 0, 0o755), None]
