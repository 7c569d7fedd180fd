"""The credentials that a program attaches to a message on a Unix socket. The kernel accepts only the machine's ids.

Source: unix(7), SCM_CREDENTIALS.
"""

import errno
import os
import socket
import struct

from kcore.tracing.system import failure
from knode.node.linux.credentials import CAP_SETUID
from knode.runtime.tracer.sockets.control import Control
from knode.runtime.tracer.threads import PodThread
from knode.runtime.tracer.user import CAP_SETGID, CAP_SYS_ADMIN

UCRED = struct.Struct('iII')
_SCM_CREDENTIALS = 2


def as_real(t: PodThread, message: Control) -> Control:
    """A control message that a thread sends, with the machine's ids if it has credentials. Raises OSError."""
    if (message.level, message.kind, len(message.data)) != (socket.SOL_SOCKET, _SCM_CREDENTIALS, UCRED.size):
        return message
    _check(t, *UCRED.unpack(message.data))
    return message._replace(data=UCRED.pack(t.process.pid, os.getuid(), os.getgid()))


def _check(t: PodThread, pid: int, uid: int, gid: int) -> None:
    """Raise OSError unless the ids are the thread's own, or it has the capabilities to claim others."""
    needed = 0 if t.container.pids.real(pid) == t.process.pid else CAP_SYS_ADMIN
    needed |= 0 if uid in t.user.ids.uids else 1 << CAP_SETUID
    needed |= 0 if gid in t.user.ids.gids else CAP_SETGID
    if needed & ~t.user.effective:
        raise failure(errno.EPERM)
