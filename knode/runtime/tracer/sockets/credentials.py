"""The credentials that a program attaches to a message on a Unix socket. The kernel accepts only the machine's ids.

Source: unix(7) for SCM_CREDENTIALS, cmsg(3).
"""

from __future__ import annotations

import errno
import os
import socket
import struct

from kcore.tracing.system import failure
from knode.node.linux.credentials import CAP_SETUID
from knode.runtime.tracer.threads import PodThread
from knode.runtime.tracer.user import CAP_SETGID, CAP_SYS_ADMIN

UCRED = struct.Struct('iII')
_SCM_CREDENTIALS = 2
_TAIL = struct.Struct('=20sqQ8s')
"""What follows the address in struct msghdr, around msg_control and msg_controllen."""
_CMSGHDR = struct.Struct('Qii')
_CONTROL_BYTES_MAX = 2048
"""Enough for credentials beside the most descriptors that one message can have."""


def with_real_credentials(t: PodThread, tail: bytes) -> bytes:
    """The tail of a struct msghdr for the kernel. It is unchanged if the message has no credentials. Raises OSError."""
    before, address, size, after = _TAIL.unpack(tail)
    if not 0 < size <= _CONTROL_BYTES_MAX:
        return tail
    control = bytearray(t.read(address, size))
    at = 0
    while at + _CMSGHDR.size + UCRED.size <= size:
        length, level, kind = _CMSGHDR.unpack_from(control, at)
        if (level, kind) == (socket.SOL_SOCKET, _SCM_CREDENTIALS):
            _check(t, *UCRED.unpack_from(control, at + _CMSGHDR.size))
            UCRED.pack_into(control, at + _CMSGHDR.size, t.process.pid, os.getuid(), os.getgid())
            return _TAIL.pack(before, t.put(control), size, after)
        at += max(length + 7 & ~7, _CMSGHDR.size)  # each part begins at a whole word
    return tail


def _check(t: PodThread, pid: int, uid: int, gid: int) -> None:
    """Raise OSError unless the ids are the thread's own, or it has the capabilities to claim others."""
    needed = 0 if t.container.pids.real(pid) == t.process.pid else CAP_SYS_ADMIN
    needed |= 0 if uid in t.user.ids.uids else 1 << CAP_SETUID
    needed |= 0 if gid in t.user.ids.gids else CAP_SETGID
    if needed & ~t.user.effective:
        raise failure(errno.EPERM)
