"""Named locks between the agents of one machine. Each is a byte of a common file, released when its holder exits."""

from __future__ import annotations

import asyncio
import errno
import fcntl
import hashlib
import os
import struct
from collections.abc import AsyncIterator
from contextlib import asynccontextmanager, suppress
from pathlib import Path

from knode.node.linux.inotify import IN_CLOSE_WRITE, DirectoryWatch

F_OFD_SETLK = 37
"""The fcntl command that locks for an open file and not for the process, so that it also excludes other tasks."""
POLL_S = 1.0
"""Polling interval. The inotify event for a killed holder can arrive before its lock is released."""


@asynccontextmanager
async def held(file: Path, name: str) -> AsyncIterator[int]:
    """Wait for the lock and yield its descriptor. Raises OSError."""
    place = int.from_bytes(hashlib.sha256(name.encode()).digest()[:7])
    fd = os.open(file, os.O_RDWR | os.O_CREAT | os.O_CLOEXEC, 0o600)
    try:
        if not _take(fd, place):
            with DirectoryWatch(file, IN_CLOSE_WRITE) as watch:
                while not _take(fd, place):
                    with suppress(TimeoutError):
                        async with asyncio.timeout(POLL_S):
                            await watch.changed.wait()
                    watch.changed.clear()
        yield fd
    finally:
        os.close(fd)


def _take(fd: int, place: int) -> bool:
    try:
        fcntl.fcntl(fd, F_OFD_SETLK, struct.pack('hhqqi4x', fcntl.F_WRLCK, os.SEEK_SET, place, 1, 0))
    except OSError as e:
        if e.errno not in {errno.EAGAIN, errno.EACCES}:
            raise
        return False
    return True
