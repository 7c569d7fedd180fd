"""A real ext4 file system on a lab's machine, which can lose its power. Needs root and a loop device."""

import fcntl
import os
import struct
import subprocess
from pathlib import Path

from tests.lab.cluster import until
from tests.lab.machines import PATH, LabError, Machine

SIZE = '4G'
LOOP_MAJOR = 7
SHUTDOWN, WITHOUT_FLUSH = 0x8004587D, 2
"""EXT4_IOC_SHUTDOWN with EXT4_GOING_FLAGS_NOLOGFLUSH: neither the journal nor cached data reach the device any more.
xfstests cuts the power in this way. Source: Linux, Documentation/admin-guide/ext4.rst and fs/ext4/ioctl.c."""


class Disk:
    """An ext4 disk that is mounted only in the machine's namespace, so that it goes away with the machine."""

    def __init__(self, machine: Machine) -> None:
        self._machine = machine
        self._image = machine.home / 'disk.img'
        self.inside = machine.home / 'disk'
        """The disk's path on the machine."""
        self.inside.mkdir()
        machine.run('mkfs.ext4', '-q', '-E', 'lazy_itable_init=0,lazy_journal_init=0', self._image, SIZE)

    @property
    def outside(self) -> Path:
        """The disk's path for this process."""
        return Path(f'/proc/{self._machine.pid}/root{self.inside}')

    def mount(self) -> None:
        until('the release of the loop device', lambda: not self._attached())
        self._machine.run('mount', '-o', 'loop', self._image, self.inside)

    def _attached(self) -> bytes:
        return subprocess.check_output(['losetup', '--associated', self._image], env={'PATH': PATH})

    def cut_power(self) -> None:
        """Cut the disk's power. Whatever was not synced is lost, in every file and directory."""
        fd = os.open(self.outside, os.O_RDONLY | os.O_DIRECTORY)
        try:
            device = os.fstat(fd).st_dev
            if os.major(device) != LOOP_MAJOR or f'/dev/loop{os.minor(device)}:'.encode() not in self._attached():
                raise LabError(f'{self.inside} is not on the loop device of {self._image}')
            fcntl.ioctl(fd, SHUTDOWN, struct.pack('I', WITHOUT_FLUSH))
        finally:
            os.close(fd)
