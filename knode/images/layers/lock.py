"""Named locks between the agents of one machine. Each is a byte of a common file, released when its holder exits."""

import asyncio
import errno
import fcntl
import hashlib
import os
import struct
from collections.abc import AsyncIterator, Callable
from contextlib import ExitStack, asynccontextmanager, suppress
from functools import partial
from pathlib import Path

from kcore import filelocks
from knode.node.linux.inotify import IN_CLOSE_WRITE, DirectoryWatch

F_OFD_GETLK = 36
F_OFD_SETLK = 37
"""The fcntl command that locks for an open file and not for the process, so that it also excludes other tasks."""
POLL_S = 1.0
"""Polling interval. The inotify event for a killed holder can arrive before its lock is released."""


@asynccontextmanager
async def held(file: Path, name: str) -> AsyncIterator[int]:
    """Wait for the lock and yield its descriptor. Raises OSError."""
    place = int.from_bytes(hashlib.sha256(name.encode()).digest()[:7])
    byte = struct.pack('hhqqi4x', fcntl.F_WRLCK, os.SEEK_SET, place, 1, 0)
    with ExitStack() as opened:
        fd = _open(file, opened)
        lock: Callable[[], object] = partial(fcntl.fcntl, fd, F_OFD_SETLK, byte)
        if not _succeeds(partial(fcntl.fcntl, fd, F_OFD_GETLK, byte), errno.EINVAL):
            # Older releases of gVisor lack these locks, so each name gets a file of its own.
            file = file.with_name(f'{file.name}-{place:x}')
            fd = _open(file, opened)
            lock = partial(filelocks.lock, fd, wait=False)
        take = partial(_succeeds, lock, errno.EAGAIN, errno.EACCES)
        if not take():
            with DirectoryWatch(file, IN_CLOSE_WRITE) as watch:
                while not take():
                    with suppress(TimeoutError):
                        async with asyncio.timeout(POLL_S):
                            await watch.changed.wait()
                    watch.changed.clear()
        yield fd


def _open(file: Path, opened: ExitStack) -> int:
    fd = os.open(file, os.O_RDWR | os.O_CREAT | os.O_CLOEXEC, 0o600)
    opened.callback(os.close, fd)
    return fd


def _succeeds(call: Callable[[], object], *expected_errors: int) -> bool:
    try:
        call()
    except OSError as e:
        if e.errno not in expected_errors:
            raise
        return False
    return True
