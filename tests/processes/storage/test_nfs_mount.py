"""The mount of an NFS export, with a script in place of `mount`. `tests/guest/nfs.py` mounts real exports."""

import contextlib
import os
import shutil
import subprocess
from functools import partial
from pathlib import Path

import psutil
import pytest

from knode.localvolumes import mounting, nfs_mounts
from knode.localvolumes.nfs_mounts import NfsExport
from knode.node.errors import VolumeError
from knode.pods.volumes.filesystems import as_root
from tests.lab.waiting import until

pytestmark = pytest.mark.needs('root', 'mount')


@pytest.fixture
def replace_mount(tmp_path, monkeypatch):
    def write(script):
        program = tmp_path / 'bin/mount'
        program.parent.mkdir()
        program.write_text(f'#!/bin/sh -e\n{script}\n')
        program.chmod(0o755)
        monkeypatch.setenv('PATH', f'{program.parent}:{os.environ["PATH"]}')

    return write


@contextlib.contextmanager
def namespaces():
    """Yields a process with a mount and a network namespace of its own, and a descriptor of each."""
    command = ['unshare', '--mount', '--net', 'sh', '-c', 'echo; read _']
    with subprocess.Popen(command, stdin=subprocess.PIPE, stdout=subprocess.PIPE) as process:
        process.stdout.readline()
        with open(f'/proc/{process.pid}/ns/mnt') as mounts, open(f'/proc/{process.pid}/ns/net') as network:
            yield process.pid, mounts.fileno(), network.fileno()


async def test_an_export_is_mounted_from_the_given_network_and_only_for_the_pod(replace_mount, tmp_path):
    real = shutil.which('mount')
    replace_mount(
        f'{real} -t tmpfs none "$7"; printf %s "$*" >"$7/arguments"; readlink /proc/self/ns/net >"$7/network"'
    )
    directory = tmp_path / 'volume'
    directory.mkdir()
    with namespaces() as (pid, mounts, network):
        export = NfsExport('::1', '/a b', ('vers=3', 'ro'), network)
        await as_root(partial(nfs_mounts.try_mount, export, str(directory)), [network])
        inside = Path(f'/proc/{pid}/root{directory}')
        assert os.listdir(inside) == []

        await as_root(partial(nfs_mounts.mount, export, str(directory), mounts), [mounts, network])
        assert (inside / 'arguments').read_text() == f'-n -t nfs -o retry=0,vers=3,ro [::1]:/a b {directory}'
        assert (inside / 'network').read_text().strip() == os.readlink(f'/proc/{pid}/ns/net')
        assert os.listdir(directory) == []


async def test_the_helpers_message_is_reported(replace_mount, tmp_path):
    replace_mount('echo mount.nfs: Connection refused >&2; exit 32')
    with pytest.raises(VolumeError, match=r'exit code 32: mount\.nfs: Connection refused'):
        await as_root(partial(nfs_mounts.try_mount, NfsExport('127.0.0.1', '/', (), None), str(tmp_path)))


async def test_a_helper_that_hangs_is_killed(replace_mount, tmp_path):
    replace_mount(f'sleep 600 & echo $! >{tmp_path}/helper; wait')
    with pytest.raises(VolumeError, match='mount timed out after 2 s'):
        mounting.run('mount', timeout_s=2)
    helper = int((tmp_path / 'helper').read_text())
    await until(lambda: has_ended(helper))


def has_ended(pid):
    try:
        return psutil.Process(pid).status() == psutil.STATUS_ZOMBIE
    except psutil.NoSuchProcess:
        return True
