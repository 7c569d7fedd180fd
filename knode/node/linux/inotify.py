"""File change notices from the kernel, as something to await. Linux's inotify through ctypes; no thread, no polling."""

import asyncio
import contextlib
import ctypes
import errno
import os
import struct
from collections.abc import Callable, Iterable
from pathlib import Path
from typing import ClassVar, Self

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

    def __enter__(self) -> Self:
        self._instance = _Instance.shared(self._events)
        self._number = self._instance.add(self._path, self.changed)
        return self

    def __exit__(self, *_: object) -> None:
        self._instance.remove(self._number, self.changed)


class _Instance:
    """The inotify instance of all watches of one loop for the same events. It ends with the last of them.

    A user has only 128 instances by default, for all programs of the machine. Each followed log needs a watch.
    """

    _open: ClassVar[dict[tuple[asyncio.AbstractEventLoop, int], _Instance]] = {}

    @classmethod
    def shared(cls, events: int) -> _Instance:
        key = asyncio.get_running_loop(), events
        if key not in cls._open:
            cls._open[key] = cls(key)
        return cls._open[key]

    def __init__(self, key: tuple[asyncio.AbstractEventLoop, int]) -> None:
        if not hasattr(_libc, 'inotify_init1'):
            raise OSError(errno.ENOSYS, 'this system has no inotify')
        self._key = key
        self._fd = _libc.inotify_init1(_FLAGS)
        if self._fd < 0:
            raise _failure()
        self._watches: dict[int, dict[asyncio.Event, None]] = {}
        """By the kernel's number of a watch, which is the same for all watches of a directory."""
        self._watcher = watch_readable(self._fd, self._read)

    def add(self, path: Path, changed: asyncio.Event) -> int:
        number: int = _libc.inotify_add_watch(self._fd, os.fsencode(path), self._key[1])
        if number < 0:
            error = _failure(str(path))
            self._close_if_unused()
            raise error
        self._watches.setdefault(number, {})[changed] = None
        return number

    def remove(self, number: int, changed: asyncio.Event) -> None:
        del self._watches[number][changed]
        if not self._watches[number]:
            del self._watches[number]
            _libc.inotify_rm_watch(self._fd, number)  # it fails if the directory is gone, and with it the watch
            self._close_if_unused()

    def _close_if_unused(self) -> None:
        if not self._watches:
            del self._open[self._key]
            self._watcher.close()
            os.close(self._fd)

    def _read(self) -> None:
        for number in _fired(self._fd, self._watches):
            for changed in self._watches.get(number, ()):
                changed.set()


def _fired(fd: int, watches: Iterable[int]) -> list[int]:
    """Read all events of an instance, and return their watches. After an overflow of its queue, that is all of them."""
    fired: dict[int, None] = {}
    with contextlib.suppress(BlockingIOError):
        while events := os.read(fd, 1 << 14):
            at = 0
            while at < len(events):
                watch, _, _, name_bytes = _EVENT.unpack_from(events, at)
                at += _EVENT.size + name_bytes
                fired[watch] = None
    return list(watches if -1 in fired else fired)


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
        for watch in _fired(self._fd, self._armed) if self._fd >= 0 else ():
            path = self._armed.pop(watch, None)
            if path is not None:
                self._changed(path)

    def close(self) -> None:
        if self._fd >= 0:
            self._watcher.close()
            os.close(self._fd)
            self._fd = -1


def _failure(path: str | None = None) -> OSError:
    number = ctypes.get_errno()
    return OSError(number, os.strerror(number), path)
