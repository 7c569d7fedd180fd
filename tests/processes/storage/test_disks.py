"""When the node formats a block device, and when it leaves every byte alone. The devices are loop devices."""

import contextlib
import errno
import os
import struct
import subprocess
from functools import partial
from pathlib import Path

import pytest

from knode.localvolumes import disks
from knode.localvolumes.disks import Disk
from knode.node.errors import VolumeError
from knode.pods.volumes.filesystems import as_root
from tests.support.containers.loop_devices import as_administrator, device

__all__ = ['device']
pytestmark = pytest.mark.needs('root', 'loop-devices', 'mount', 'e2fsprogs')


@pytest.fixture
def prepare(tmp_path):
    async def prepare(path, *, read_only=False):
        disk = Disk(path, 'ext4', (), read_only)
        await as_root(partial(disks.prepare, disk, str(tmp_path), None, always=True))

    return prepare


@contextlib.contextmanager
def mounted_elsewhere(device, directory, option):
    """Keep a device mounted in another namespace, as a pod does."""
    script = f'mount -o {option} {device} {directory} && echo mounted && read _; umount {directory}'
    command = ['unshare', '--mount', 'sh', '-c', script]
    with subprocess.Popen(command, stdin=subprocess.PIPE, stdout=subprocess.PIPE) as process:
        assert process.stdout.readline() == b'mounted\n'
        yield


def fail(fd, count, offset):
    raise OSError(errno.EIO, os.strerror(errno.EIO))


def end_early(fd, count, offset):
    return bytes(count - 4096)


@pytest.mark.parametrize('read', [fail, end_early])
def test_a_device_that_cannot_be_read_does_not_count_as_empty(device, monkeypatch, read):
    disk = Disk(device, 'ext4', (), False)
    assert disks._is_empty(disk)
    monkeypatch.setattr(os, 'pread', read)
    with pytest.raises(VolumeError, match='is not formatted, because it cannot be read'):
        disks._is_empty(disk)


def test_a_file_system_that_blkid_has_missed_once_does_not_count_as_empty(device, monkeypatch):
    as_administrator('mkfs.ext4', '-q', device)
    probes = [disks._has_signature, lambda _: False]  # blkid finds nothing after a read error

    def probe(disk):
        return probes.pop()(disk)

    monkeypatch.setattr(disks, '_has_signature', probe)
    assert not disks._is_empty(Disk(device, 'ext4', (), False))


async def test_an_empty_partition_is_formatted_and_the_disk_with_its_table_is_not(prepare, device):
    first_sector = 2048
    sectors = 8192
    with open(device, 'r+b') as disk:
        disk.write(bytes(446) + struct.pack('<4xB3xII48x', 0x83, first_sector, sectors) + b'\x55\xaa')
    before = Path(device).read_bytes()
    with pytest.raises(VolumeError, match='mount failed'):
        await prepare(device)
    assert Path(device).read_bytes() == before

    as_administrator('addpart', device, '1', str(first_sector), str(sectors))
    try:
        await prepare(f'{device}p1')
        assert 'TYPE="ext4"' in as_administrator('blkid', '-p', f'{device}p1')
    finally:
        as_administrator('delpart', device, '1')


async def test_a_reader_changes_no_byte_and_can_join_a_writer_but_no_writer_joins_it(prepare, device, tmp_path):
    as_administrator('mkfs.ext4', '-q', device)
    before = Path(device).read_bytes()
    await prepare(device, read_only=True)
    assert Path(device).read_bytes() == before

    with mounted_elsewhere(device, tmp_path, 'ro'):
        await prepare(device, read_only=True)
        with pytest.raises(VolumeError, match='perhaps by a pod that has it read-only'):
            await prepare(device)
    assert Path(device).read_bytes() == before
    with mounted_elsewhere(device, tmp_path, 'rw'):
        await prepare(device, read_only=True)
