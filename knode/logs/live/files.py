"""The files of a container's log, opened so that a reader keeps its place while the shim rotates them."""

import contextlib
import os
from collections.abc import Iterator
from pathlib import Path

from kcore import filelocks
from knode.runtime.shim.logs import BACKLOG_FILES_MAX, FILE_BYTES_MAX, rotated_name

READ_BYTES = 1 << 17


class OpenFile:
    """One open file of the log at `path`. Its age is the number of rotations since it was the live file."""

    def __init__(self, path: Path, age: int = 0) -> None:
        """Open the log file that has been rotated `age` times; 0 is the live file. Raises FileNotFoundError."""
        self._path = path
        self._age = age
        self._rest = b''
        self._fd = os.open(rotated_name(str(path), age), os.O_RDONLY | os.O_CLOEXEC)
        with contextlib.suppress(BlockingIOError):  # the shim is deleting it, which `deleted` will report
            filelocks.lock(self._fd, shared=True, wait=False)

    def seek_tail(self, records: int) -> None:
        position = os.fstat(self._fd).st_size
        seen = 0
        while position > 0:
            start = max(0, position - READ_BYTES)
            block = os.pread(self._fd, position - start, start)
            at = len(block)
            while (at := block.rfind(b'\n', 0, at)) >= 0:
                seen += 1
                if seen > records:
                    os.lseek(self._fd, start + at + 1, os.SEEK_SET)
                    return
            position = start

    def read(self) -> Iterator[bytes]:
        """Blocks of whole records, up to the present end of the file."""
        while block := os.read(self._fd, READ_BYTES):
            lines, newline, self._rest = (self._rest + block).rpartition(b'\n')
            yield lines + newline

    def read_at(self, offset: int, size: int) -> bytes:
        return os.pread(self._fd, size, offset)

    def _has_age(self, age: int) -> bool:
        try:
            return os.path.samestat(os.stat(rotated_name(str(self._path), age)), os.fstat(self._fd))
        except FileNotFoundError:
            return False

    @property
    def live(self) -> bool:
        return self._has_age(0)

    @property
    def deleted(self) -> bool:
        return not os.fstat(self._fd).st_nlink

    @property
    def full(self) -> bool:
        return os.fstat(self._fd).st_size >= FILE_BYTES_MAX

    def successor(self) -> OpenFile | None:
        """The next newer file; None if that file has no name at this moment, or this one is deleted.

        The shim may rotate meanwhile. It renames the oldest file first, so the neighbour is the right one if this file
        has the same age before and after the neighbour is opened.
        """
        for age in range(max(self._age, 1), BACKLOG_FILES_MAX + 1):
            if self._has_age(age):
                newer = open_first(self._path, age - 1)
                if self._has_age(age):
                    return newer
                if newer is not None:
                    newer.close()
        return None

    def close(self) -> None:
        os.close(self._fd)


def open_first(path: Path, *ages: int) -> OpenFile | None:
    """The first of these files that exists."""
    for age in ages:
        with contextlib.suppress(FileNotFoundError):
            return OpenFile(path, age)
    return None


def create(path: Path) -> None:
    """Create the log of a container that has written nothing yet, unless the pod's directory is gone."""
    with contextlib.suppress(FileNotFoundError):
        for folder in (path.parent.parent, path.parent):
            folder.mkdir(0o750, exist_ok=True)
        os.close(os.open(path, os.O_WRONLY | os.O_CREAT | os.O_CLOEXEC, 0o640))
