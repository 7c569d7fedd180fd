"""Carries the locks of flock(2) from a file of the image to its copy.

Such a lock belongs to an open file, which several processes may share. So the tracer opens and locks the copy once,
before any process can, and sends that open file to each of those processes over a Unix socket.
"""

import fcntl
import os
import re
from typing import NamedTuple

from knode.runtime.tracer.held import Held
from knode.runtime.tracer.threads import PodThread

_FLOCK = re.compile(rb'FLOCK +ADVISORY +(READ|WRITE) +(\d+ \S+)')
"""A lock in /proc/PID/fdinfo: its mode, then the process that took it and the inode."""


class Lock(NamedTuple):
    """A lock of flock(2). The descriptors of one open file have equal ones."""

    operation: int
    identity: bytes


def held_by(t: PodThread, fd: int) -> Lock | None:
    """The lock of a thread's descriptor, if it has one."""
    try:
        with open(b'/proc/%d/fdinfo/%d' % (t.tid, fd), 'rb') as info:
            found = _FLOCK.search(info.read())
    except FileNotFoundError, PermissionError, ProcessLookupError:  # it has closed the file, or has ended
        return None
    if not found:
        return None
    return Lock(fcntl.LOCK_EX if found[1] == b'WRITE' else fcntl.LOCK_SH, found[2])


def open_locked(path: bytes, lock: Lock) -> Held:
    """Open a file in the tracer, and take a lock of the same mode. Raises OSError."""
    held = Held(os.open(path, os.O_RDONLY))
    fcntl.flock(held.fd, lock.operation | fcntl.LOCK_NB)
    return held
