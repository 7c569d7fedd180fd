"""A component's log: written by the component, rotated by size, read by the supervisor after a crash."""

import contextlib
import os
from pathlib import Path

import orjson

from kcore import presence

LAST_LINE_BYTES_MAX, ERROR_CHARS_MAX = 65_536, 1000
"""How much of the end of a dead component's log is read, and how much is reported."""
LOG_BYTES_MAX = 10 * 1024 * 1024
"""A component's log is rotated to `<name>.log.1` at this size; one old file is kept."""
NEW = -1
STDOUT = 1
STDERR = 2


class LogFile:
    """Standard error of a child: a file that is rotated by size, in place, under the same descriptor."""

    def __init__(self, path: Path, descriptor: int) -> None:
        """Open the log at the file descriptor `descriptor`, or with NEW at a new one. STDERR takes STDOUT along."""
        self._path = path
        self._descriptor = descriptor
        self._left = 0
        self._reopen()

    def _reopen(self) -> None:
        if presence.exists(self._path) and self._path.stat().st_size >= LOG_BYTES_MAX:
            os.replace(self._path, self._path.with_suffix('.log.1'))
        fd = os.open(self._path, os.O_WRONLY | os.O_CREAT | os.O_APPEND, 0o600)
        self._left = LOG_BYTES_MAX - os.fstat(fd).st_size
        if self._descriptor == NEW:
            self._descriptor = fd
            return
        os.dup2(fd, self._descriptor, inheritable=self._descriptor == STDERR)
        if self._descriptor == STDERR:
            os.dup2(fd, STDOUT)
        os.close(fd)

    def write(self, text: str) -> int:
        # A full disk costs log lines, never the component that wanted to write one.
        with contextlib.suppress(OSError):
            self._left -= os.write(self._descriptor, text.encode(errors='replace'))
            if self._left <= 0:
                self._reopen()
        return len(text)

    def flush(self) -> None:
        """Do nothing, since writes are not buffered."""

    def isatty(self) -> bool:
        return False

    def fileno(self) -> int:
        return self._descriptor


def last_error(log: Path) -> str:
    """The `err` of the last line of a log, cut to what fits into a sentence; empty when there is none."""
    lines: list[bytes] = []
    with contextlib.suppress(FileNotFoundError), log.open('rb') as f:
        f.seek(max(0, f.seek(0, os.SEEK_END) - LAST_LINE_BYTES_MAX))
        lines = f.read().splitlines()
    try:
        return str(orjson.loads(lines[-1])['err'])[:ERROR_CHARS_MAX]
    except IndexError, KeyError, ValueError:
        return lines[-1].decode(errors='replace')[:ERROR_CHARS_MAX] if lines else ''
