"""Reading and following the log of a container.

A reader starts in the live file, as upstream does. A follower then goes through every later file. It locks the file
that it reads, which keeps the shim from deleting that file and the newer ones (`knode.runtime.shim.logs`). If it falls
behind further than the shim allows, a line in the stream reports the gap; upstream reports read errors there too.
Source: pkg/kubelet/kuberuntime/logs/logs.go.
"""

from __future__ import annotations

import asyncio
import contextlib
import fcntl
import os
from collections.abc import AsyncGenerator, Callable, Iterator
from pathlib import Path

import structlog

from kcore.tasks import first
from knode.inotify import DirectoryWatch
from knode.logs.records import Formatter, LogOptions
from knode.runtime.shim.logs import BACKLOG_FILES_MAX, FILE_BYTES_MAX, FILES_MAX, drop_backlog, rotated

log = structlog.get_logger('knode.logs')

READ_BYTES = 1 << 17
CHECK_S = 1.0
"""How often a follower looks at a quiet log."""
GAP = (
    'kubeling: log lines are missing here: they were deleted before this client read them '
    f'(at most {BACKLOG_FILES_MAX * FILE_BYTES_MAX >> 20} MiB are kept for a slow client, less on a full disk)'
)


class _File:
    """One open file of the log at `path`. Its age is the number of rotations since it was the live file."""

    def __init__(self, path: Path, age: int = 0) -> None:
        """Raises FileNotFoundError."""
        self._path, self._age, self._rest = path, age, b''
        self._fd = os.open(rotated(str(path), age), os.O_RDONLY | os.O_CLOEXEC)
        with contextlib.suppress(BlockingIOError):  # the shim is deleting it, which `deleted` will report
            fcntl.flock(self._fd, fcntl.LOCK_SH | fcntl.LOCK_NB)

    def seek_tail(self, records: int) -> None:
        position, seen = os.fstat(self._fd).st_size, 0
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

    def _has_age(self, age: int) -> bool:
        try:
            return os.path.samestat(os.stat(rotated(str(self._path), age)), os.fstat(self._fd))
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

    def successor(self) -> _File | None:
        """The next newer file; None: it has no name at this moment, or this file is deleted.

        The shim may rotate meanwhile. It renames the oldest file first, so the neighbour is the right one if this file
        has the same age before and after the neighbour is opened.
        """
        for age in range(max(self._age, 1), BACKLOG_FILES_MAX + 1):
            if self._has_age(age):
                newer = _open(self._path, age - 1)
                if self._has_age(age):
                    return newer
                if newer is not None:
                    newer.close()
        return None

    def close(self) -> None:
        os.close(self._fd)


def _open(path: Path, *ages: int) -> _File | None:
    """The first of these files that exists."""
    for age in ages:
        with contextlib.suppress(FileNotFoundError):
            return _File(path, age)
    return None


async def read_log(
    path: Path, options: LogOptions, ended: Callable[[], bool], changed: asyncio.Event
) -> AsyncGenerator[bytes]:
    """Pieces of text up to the byte limit or the end of the log. A followed log ends when `ended()` is true.

    changed:  set when the result of `ended` may have changed.
    """
    if options.follow and not ended():
        _create(path)
    file = _open(path, 0, 1)  # there is no live file for a moment of each rotation
    if file is None:
        return
    if options.tail_lines is not None:
        file.seek_tail(options.tail_lines)
    formatter = Formatter(options)
    blocks = _follow(path, file, ended, changed) if options.follow else _once(file)
    try:
        async for block in blocks:
            if text := formatter.notice(GAP) if block is None else formatter.text(block):
                yield text
            if formatter.full:
                return
            await asyncio.sleep(0)  # a fast client must not keep the agent from its other work
    finally:
        await blocks.aclose()
        drop_backlog(str(path))


async def _once(file: _File) -> AsyncGenerator[bytes | None]:
    with contextlib.closing(file):
        for block in file.read():
            yield block


async def _follow(
    path: Path, file: _File, ended: Callable[[], bool], changed: asyncio.Event
) -> AsyncGenerator[bytes | None]:
    """Blocks of records from `file` on; None stands for a gap."""
    with contextlib.ExitStack() as stack:
        stack.callback(lambda: file.close())  # noqa: PLW0108 — `file` changes
        watch = DirectoryWatch(path.parent)
        try:
            stack.enter_context(watch)
        except OSError as e:  # a user has 128 inotify instances by default
            log.info('log is polled', path=str(path), err=str(e))
        while True:
            watch.changed.clear()
            changed.clear()
            over, complete = ended(), not file.live  # checked first, so that the read covers the last write
            for block in file.read():
                yield block
            newer = file.successor() if complete else None
            if complete and newer is None and file.deleted:
                newer = _open(path, *reversed(range(FILES_MAX)))
                if newer is None:  # the whole log is deleted
                    if file.full:
                        yield None
                    return
                file.close()
                file = newer
                yield None
            elif newer is not None:
                file.close()
                file = newer
            elif complete or file.live:  # otherwise it was rotated during the read
                if over:
                    return
                await first(watch.changed.wait(), changed.wait(), asyncio.sleep(CHECK_S))


def _create(path: Path) -> None:
    """Create the log of a container that has written nothing yet, unless the pod's directory is gone."""
    with contextlib.suppress(FileNotFoundError):
        for folder in (path.parent.parent, path.parent):
            folder.mkdir(0o750, exist_ok=True)
        os.close(os.open(path, os.O_WRONLY | os.O_CREAT | os.O_CLOEXEC, 0o640))
