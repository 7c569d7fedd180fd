"""The calls of a checked thread that concern the user of another process. Source: kill(2), unix(7)."""

import contextlib
import errno
import os

from kcore.tracing.answers import PROCEED, Answer
from kcore.tracing.system import SO_PEERCRED
from knode.node.linux import host, kernel
from knode.runtime.shim.permissions.threads import CheckedThread
from knode.runtime.shim.permissions.view import inspecting
from knode.runtime.tracer.processes import signals
from knode.runtime.tracer.sockets.credentials import UCRED
from knode.runtime.tracer.user import CAP_KILL


def _ids_of(t: CheckedThread, pid: int) -> tuple[int, int]:
    """The user and group that a process sees for itself; the thread's if it has ended or is in another pod."""
    traced = t.container.pod.threads.get(pid)
    if not traced:
        with contextlib.suppress(OSError, IndexError):  # a user namespace may have no ids yet
            uid, gid = (int(host.read_file(f'/proc/{pid}/{name}').split()[0]) for name in ('uid_map', 'gid_map'))
            return uid, gid
    uids, gids = (traced or t).user.ids
    return uids.effective, gids.effective


def getsockopt(t: CheckedThread) -> Answer:
    """Answer SO_PEERCRED. The kernel would name the caller's own user."""
    try:
        with inspecting():
            pid, uid, _ = UCRED.unpack(kernel.socket_option(t.process.pid, t.integer(0), SO_PEERCRED, UCRED.size))
    except OSError:  # the kernel names the fault
        return PROCEED
    if uid != os.geteuid() or int.from_bytes(t.read(t.arguments[4], 4), 'little') != UCRED.size:
        return PROCEED
    t.write(t.arguments[3], UCRED.pack(t.container.pids.shown(pid), *_ids_of(t, pid)))
    return 0


def kill(t: CheckedThread) -> Answer:
    """Refuse a signal for the process of another user."""
    if t.user.effective & CAP_KILL or t.integer(0) <= 0:
        return PROCEED
    pid = t.container.pids.real(t.integer(0))
    is_allowed = signals.may_send(t, pid, t.integer(1)) if pid in t.container.pod.threads else _is_own(t, pid)
    return PROCEED if is_allowed else -errno.EPERM


def _is_own(t: CheckedThread, pid: int) -> bool:
    """Whether a process that is not traced has the thread's user. One that has ended may have had it."""
    return _ids_of(t, pid)[0] in t.user.ids.uids or not host.start_ticks(pid)
