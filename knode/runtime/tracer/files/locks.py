"""Carries the locks of flock(2) from a file of the image to its copy.

Such a lock belongs to an open file, which several processes may share. So the tracer opens and locks the copy once,
before any process can, and sends that open file to each of those processes over a Unix socket.
"""

import errno
import fcntl
import os
import re
import socket
import struct
from typing import NamedTuple

from kcore.tracing.answers import InjectedCall, Steps
from kcore.tracing.system import failure
from knode.runtime.tracer.lending import Held
from knode.runtime.tracer.threads import PodThread

_FLOCK = re.compile(rb'FLOCK +ADVISORY +(READ|WRITE) +(\d+ \S+)')
"""A lock in /proc/PID/fdinfo: its mode, then the process that took it and the inode."""
_MESSAGE = struct.Struct('7Q')
"""struct msghdr: the name, the vectors and the control data, each with its length; then the flags."""
_CONTROL = struct.Struct('Qiii4x')
"""struct cmsghdr with one descriptor."""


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


def hand_over(t: PodThread, held: Held) -> Steps:
    """Give a thread a new descriptor for an open file of the tracer, and return its number. Raises OSError."""
    name = b'\0kubeling-lock-%d-%d' % (os.getpid(), t.tid)
    address = struct.pack('H', socket.AF_UNIX) + name
    receiver = yield from call('socket', socket.AF_UNIX, socket.SOCK_DGRAM)
    try:
        yield from call('bind', receiver, t.put(address), len(address))
        with socket.socket(socket.AF_UNIX, socket.SOCK_DGRAM) as sender:
            sender.connect(name)
            socket.send_fds(sender, [b''], [held.fd])
        control = t.put(bytes(_CONTROL.size))
        message = t.put(_MESSAGE.pack(0, 0, 0, 0, control, _CONTROL.size, 0))
        yield from call('recvmsg', receiver, message, socket.MSG_DONTWAIT)
        length, _, _, fd = _CONTROL.unpack(t.read(control, _CONTROL.size))
        if not length:  # the kernel drops a descriptor for which the process has no room
            raise failure(errno.EMFILE)
    except OSError:  # no `finally`, because the steps of a thread that has died must not yield
        yield InjectedCall('close', receiver)
        raise
    yield InjectedCall('close', receiver)
    return int(fd)


def call(name: str, *arguments: int) -> Steps:
    """Let the thread make a call, and return its result. Raises OSError."""
    result = yield InjectedCall(name, *arguments)
    if result < 0:
        raise failure(-result)
    return result
