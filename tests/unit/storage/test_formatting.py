"""Which programs a node runs on a block device. A file plays the device, and no program really runs."""

import errno
import os
import subprocess

import pytest

from knode.localvolumes import disks
from knode.localvolumes.disks import Disk
from knode.node.errors import VolumeError

SIZE = 3 * disks.PROBED_BYTES
NOTHING = [b'', b'']


class Machine:
    """`signatures` has what blkid prints at each of its calls, and `ran` the other programs that were run."""

    def __init__(self, directory):
        self.device = directory / 'device'
        self.device.touch()
        os.truncate(self.device, SIZE)
        self.signatures = NOTHING
        self.ran = []

    def run(self, program, *_, **__):
        output = b''
        if program == 'blkid':
            output, *self.signatures = self.signatures
        else:
            self.ran.append(program)
        return subprocess.CompletedProcess(program, 0, output)

    def prepare(self, *options, read_only=False):
        disks.prepare(Disk(str(self.device), 'ext4', options, read_only), '/unused', None, always=True)


@pytest.fixture
def machine(tmp_path, monkeypatch):
    made = Machine(tmp_path)
    monkeypatch.setattr(disks, 'run', made.run)
    monkeypatch.setattr(disks, 'find', lambda program: program)
    monkeypatch.setattr(disks, 'mount_privately', lambda *_: made.ran.append('mount'))
    return made


@pytest.mark.parametrize(
    ('signatures', 'program'), [(NOTHING, 'mkfs.ext4'), ([b'ext4', b''], 'fsck'), ([b'', b'ext4'], 'fsck')]
)
def test_a_device_is_formatted_only_if_blkid_finds_nothing_twice(machine, signatures, program):
    machine.signatures = signatures
    machine.prepare()
    assert machine.ran == [program, 'mount']


@pytest.mark.parametrize('bad_byte', [0, disks.PROBED_BYTES - 1, SIZE - disks.PROBED_BYTES, SIZE - 1])
@pytest.mark.parametrize('is_reported', [True, False], ids=['error', 'short read'])
def test_a_device_with_an_unreadable_end_is_not_formatted(machine, monkeypatch, bad_byte, is_reported):
    def pread(_fd, count, offset):
        is_hit = offset <= bad_byte < offset + count
        if is_hit and is_reported:
            raise OSError(errno.EIO, os.strerror(errno.EIO))
        return bytes(bad_byte - offset if is_hit else count)

    monkeypatch.setattr(os, 'pread', pread)
    with pytest.raises(VolumeError, match='cannot be read'):
        machine.prepare()
    assert machine.ran == []


@pytest.mark.parametrize(('options', 'read_only'), [((), True), (('ro',), False)])
def test_a_pod_that_only_reads_neither_formats_nor_repairs(machine, options, read_only):
    with pytest.raises(VolumeError, match='read-only mode'):
        machine.prepare(*options, read_only=read_only)
    machine.signatures = [b'ext4']
    machine.prepare(*options, read_only=read_only)
    assert machine.ran == ['mount']


def test_a_device_that_is_mounted_is_not_repaired(machine, monkeypatch):
    def open_mounted(path, flags, *rest, real=os.open, **more):
        if flags & os.O_EXCL:
            raise OSError(errno.EBUSY, os.strerror(errno.EBUSY))
        return real(path, flags, *rest, **more)

    machine.signatures = [b'ext4']
    with monkeypatch.context() as patch:
        patch.setattr(os, 'open', open_mounted)
        machine.prepare()
    assert machine.ran == ['mount']
