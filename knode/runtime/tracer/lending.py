"""Gives traced threads a short path to a file that the tracer has open."""

import contextlib
import fcntl
import itertools
import os
import shutil

from kcore.tracing.answers import PROCEED, Steps


class Held:
    """A descriptor of the tracer that stays open while anything refers to it. Traced threads reach it at `path`."""

    def __init__(self, fd: int) -> None:
        self.fd = fd
        self.link = b'/proc/%d/fd/%d' % (os.getpid(), fd)
        self.path = self.link

    def during_call(self) -> Steps:
        """Steps that make a thread's own call, and keep the descriptor open until that has ended."""
        return (yield PROCEED)

    def __del__(self) -> None:
        os.close(self.fd)
        if self.path != self.link:
            with contextlib.suppress(FileNotFoundError):
                os.unlink(self.path)


class Lender:
    """Makes `Held` files. The /proc of a guarded tracer is closed to its threads, so they get a link or a copy."""

    def __init__(self, directory: bytes, *, guarded: bool) -> None:
        self._directory = directory
        self._guarded = guarded
        self._names = itertools.count()
        self._numbers = itertools.cycle(range(256, 768))

    def lend(self, fd: int) -> Held:
        """Take over a descriptor. Raises OSError."""
        held = Held(fd)
        if self._guarded:
            held.path = b'%s/lent-%d' % (self._directory, next(self._names))
            target = os.readlink(held.link)
            if os.path.exists(target):
                os.symlink(target, held.path)
            else:
                shutil.copyfile(held.link, held.path)
        return held

    def lend_distinct(self, host: bytes) -> Held:
        """Lend a file at a path that differs from those of the latest calls. Raises OSError."""
        opened = Held(os.open(host, os.O_PATH))
        return self.lend(fcntl.fcntl(opened.fd, fcntl.F_DUPFD, next(self._numbers)))
