"""File change notices from the kernel, as something to await. Linux's inotify through ctypes; no thread, no polling."""

from __future__ import annotations

import asyncio
import contextlib
import ctypes
import errno
import os
import struct
from collections.abc import Callable
from pathlib import Path
from typing import Self

from kcore.env.readiness import watch_readable

IN_MODIFY = 0x2
IN_MOVED_TO = 0x80
IN_CREATE = 0x100
IN_MOVED_FROM = 0x40
IN_DELETE = 0x200
IN_CLOSE_WRITE = 0x8
IN_ONESHOT = 0x80000000
_EVENT = struct.Struct('iIII')
_EVENTS = IN_MODIFY | IN_MOVED_TO | IN_CREATE | IN_MOVED_FROM | IN_DELETE
_FLAGS = os.O_NONBLOCK | os.O_CLOEXEC  # IN_NONBLOCK and IN_CLOEXEC have the same values
_libc = ctypes.CDLL(None, use_errno=True)


class DirectoryWatch:
    """Sets the event `changed` when a directory changes. Use it in a `with` block. Raises OSError."""

    def __init__(self, path: Path, events: int = _EVENTS) -> None:
        self.changed = asyncio.Event()
        self._path = path
        self._events = events
        self._fd = -1

    def __enter__(self) -> Self:
        if not hasattr(_libc, 'inotify_init1'):
            raise OSError(errno.ENOSYS, 'this system has no inotify')
        self._fd = _libc.inotify_init1(_FLAGS)
        if self._fd < 0:
            raise _failure(self._path)
        if _libc.inotify_add_watch(self._fd, os.fsencode(self._path), self._events) < 0:
            error = _failure(self._path)
            os.close(self._fd)
            raise error
        self._watcher = watch_readable(self._fd, self._read)
        return self

    def _read(self) -> None:
        try:
            while os.read(self._fd, 1 << 14):
                pass
        except BlockingIOError:
            pass
        self.changed.set()

    def __exit__(self, *_: object) -> None:
        self._watcher.close()
        os.close(self._fd)


class DirectoryAlarms:
    """Reports the first change in each armed directory. Further changes cost nothing until it is armed again."""

    def __init__(self, changed: Callable[[Path], None]) -> None:
        self._changed = changed
        self._fd = -1
        self._armed: dict[int, Path] = {}

    def arm(self, path: Path) -> bool:
        """Watch for the directory's next change.

        False if that is impossible: a user has 128 inotify instances by default.
        """
        if self._fd < 0:
            self._fd = _libc.inotify_init1(_FLAGS)
            if self._fd < 0:
                return False
            self._watcher = watch_readable(self._fd, self.poll)
        watch: int = _libc.inotify_add_watch(self._fd, os.fsencode(path), ctypes.c_uint32(_EVENTS | IN_ONESHOT))
        if watch >= 0:
            self._armed[watch] = path
        return watch >= 0

    def poll(self) -> None:
        """Report the changes up to now."""
        with contextlib.suppress(BlockingIOError):
            while self._fd >= 0:
                events = os.read(self._fd, 1 << 14)
                at = 0
                while at < len(events):
                    watch, _, _, name_bytes = _EVENT.unpack_from(events, at)
                    at += _EVENT.size + name_bytes
                    for fired in list(self._armed) if watch < 0 else [watch]:  # negative: the queue has overflowed
                        path = self._armed.pop(fired, None)
                        if path is not None:
                            self._changed(path)

    def close(self) -> None:
        if self._fd >= 0:
            self._watcher.close()
            os.close(self._fd)
            self._fd = -1


def _failure(path: Path) -> OSError:
    number = ctypes.get_errno()
    return OSError(number, os.strerror(number), str(path))
