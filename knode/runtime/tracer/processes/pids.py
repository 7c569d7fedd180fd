"""The calls that take or give a process id, apart from those for signals. See `pid_namespace`.

Source: the manual pages of the calls; the kernel's posix-timers.h for the ids of CPU clocks.
"""

import errno
import os
import re
import struct

from kcore.tracing.answers import PROCEED, Answer, Steps
from kcore.tracing.system import failure, status_field
from knode.node.linux import host
from knode.runtime.tracer.files import devices
from knode.runtime.tracer.threads import Handler, PodThread

_INT = struct.Struct('i')
_IOPRIO_WHO_USER = 3
_PID_OF_DIRECTORY = re.compile(rb'/proc/(\d+)')
_PID_OF_PIDFD = re.compile(rb'^Pid:\t(\d+)', re.MULTILINE)
_SIGEVENT = struct.Struct('12sii44s')
"""struct sigevent around its sigev_notify and the id of the thread to notify."""
_SIGEV_THREAD_ID = 4
_CLOCK_KIND_BITS = 3
CLOCKS_OF_INIT = [(~1 << _CLOCK_KIND_BITS | kind) & 0xFFFFFFFF for kind in (0, 1, 2, 4, 5, 6)]
"""The ids of the three CPU clocks of process 1, and of thread 1. Each has the inverted pid above its kind."""
P_PGID = 2

_F_GETLK = 5
_F_SETOWN = 8
_F_GETOWN = 9
_F_SETOWN_EX = 15
_F_GETOWN_EX = 16
_F_OFD_GETLK = 36
_OWNER_PID = 4
"""The offset of the pid in struct f_owner_ex."""
_LOCK_PID = 24
"""The offset of the pid in struct flock."""

_TIOCGPGRP = 0x540F
_TIOCSPGRP = 0x5410
_TIOCGSID = 0x5429
_FIOSETOWN = 0x8901
_SIOCSPGRP = 0x8902
_FIOGETOWN = 0x8903
_SIOCGPGRP = 0x8904
_IOCTLS_OWNING = (_FIOSETOWN, _SIOCSPGRP)
_IOCTLS_GIVING = (_TIOCGPGRP, _TIOCGSID, _FIOGETOWN, _SIOCGPGRP)
IOCTLS = (_TIOCSPGRP, *_IOCTLS_OWNING, *_IOCTLS_GIVING, devices.TIOCGPTPEER)


def getpid(t: PodThread) -> int:
    return t.container.pids.shown(t.process.pid)


def gettid(t: PodThread) -> int:
    """Programs recognise their first thread by `gettid() == getpid()`.

    The C library has the machine's id from set_tid_address, and that is the one which it puts into futexes.
    """
    return t.container.pids.shown(t.tid)


def getppid(t: PodThread) -> int:
    return t.container.shown_parent(t.process.pid, status_field(t.tid, b'PPid'))


def getpgrp(t: PodThread) -> int:
    return t.container.pids.shown(os.getpgid(t.tid))


def getpgid(t: PodThread) -> int:
    return t.container.pids.shown(os.getpgid(_seen(t, t.integer(0)) or t.tid))


def getsid(t: PodThread) -> int:
    return t.container.pids.shown(os.getsid(_seen(t, t.integer(0)) or t.tid))


def _seen(t: PodThread, pid: int) -> int:
    """The machine's id for a pid. Raises OSError if the container does not see that process."""
    if pid <= 0:
        return pid
    real = t.container.pids.real(pid)
    if not t.container.sees(real):
        raise failure(errno.ESRCH)
    return real


def named_process(t: PodThread, at: int) -> int:
    """Give the kernel the machine's id for the pid at a position, and return it. Raises OSError."""
    real = _seen(t, t.integer(at))
    if real != t.integer(at):
        t.change(at, real)
    return real


def for_process(t: PodThread) -> Answer:
    """Serve a call whose first argument is a pid."""
    named_process(t, 0)
    return PROCEED


def behind_descriptor(t: PodThread) -> int:
    """The process of the pidfd, or of the directory in /proc, in the first argument; 0 if there is none.

    Raises OSError if the container does not see it.
    """
    fd = t.integer(0)
    if fd < 0:
        return 0  # a constant for the caller itself, or a fault that the kernel names
    found = _PID_OF_DIRECTORY.fullmatch(t.descriptor(fd))
    found = found or _PID_OF_PIDFD.search(host.read_file(f'/proc/{t.tid}/fdinfo/{fd}'))
    if found and not t.container.sees(int(found[1])):
        raise failure(errno.ESRCH)
    return int(found[1]) if found else 0


def _inspect(t: PodThread, pid: int) -> Answer:
    """Check a call that reaches into a process. Across domains, only a kernel without Landlock lets it succeed."""
    try:
        t.check_inspection(pid if pid > 0 else t.tid)
    except PermissionError:
        return -errno.EPERM
    return PROCEED


def inspect_first(t: PodThread) -> Answer:
    return _inspect(t, named_process(t, 0))


def inspect_second(t: PodThread) -> Answer:
    return _inspect(t, named_process(t, 1))


def inspect_descriptor(t: PodThread) -> Answer:
    return _inspect(t, behind_descriptor(t))


def for_second(t: PodThread) -> Answer:
    """Serve a call whose second argument is a process or group. That is not checked, as a group outlasts its leader."""
    if t.integer(1) == 1:
        t.change(1, t.container.pids.init)
    return PROCEED


def setpgid(t: PodThread) -> Answer:
    named_process(t, 0)
    return for_second(t)


def kcmp(t: PodThread) -> Answer:
    return inspect_first(t) or inspect_second(t)


def priority(t: PodThread) -> Answer:
    """Serve a call for the priority of a process, a group or a user. A user's processes would be the machine's."""
    is_for_user = t.integer(0) == (_IOPRIO_WHO_USER if t.call.startswith('ioprio') else os.PRIO_USER)
    if not is_for_user:
        named_process(t, 1)
    elif t.call in {'setpriority', 'ioprio_set'}:
        return -errno.EPERM
    return PROCEED


def for_clock(t: PodThread) -> Answer:
    """Serve a call whose first argument is a clock."""
    clock = t.arguments[0] & 0xFFFFFFFF
    if clock in CLOCKS_OF_INIT:
        t.change(0, ~t.container.pids.init << _CLOCK_KIND_BITS | clock % (1 << _CLOCK_KIND_BITS))
    return PROCEED


def timer_create(t: PodThread) -> Answer:
    if t.arguments[1]:
        before, notify, tid, after = _SIGEVENT.unpack(t.read(t.arguments[1], _SIGEVENT.size))
        if notify == _SIGEV_THREAD_ID and tid == 1:
            t.change(1, t.put(_SIGEVENT.pack(before, notify, t.container.pids.init, after)))
    return for_clock(t)


def _take_pid(t: PodThread, offset: int = 0) -> Answer:
    """Serve a call whose third argument points to a structure that ends with a pid."""
    given = t.read(t.arguments[2], offset + _INT.size)
    [pid] = _INT.unpack_from(given, offset)
    if abs(pid) == 1:
        t.change(2, t.put(given[:offset] + _INT.pack(t.container.pids.real(pid))))
    return PROCEED


def _give_pid(t: PodThread, offset: int = 0) -> Steps:
    """Serve a call that writes a pid into the structure that its third argument points to."""
    result = yield PROCEED
    if result == 0:
        [pid] = _INT.unpack(t.read(t.arguments[2] + offset, _INT.size))
        t.write(t.arguments[2] + offset, _INT.pack(t.container.pids.shown(pid)))
    return result


def _check_owner(t: PodThread, pid: int) -> None:
    """Raise OSError unless the container sees a process or a group, to which an open file is to send its signals."""
    container = t.container
    real = abs(container.pids.real(pid))
    if real and not container.sees(real) and real not in map(group_of, container.processes()):
        raise failure(errno.ESRCH)


def group_of(pid: int) -> int:
    """The process group of a process; 0 if it has ended."""
    try:
        return os.getpgid(pid)
    except ProcessLookupError:
        return 0


def _take_owner(t: PodThread, offset: int = 0) -> Answer:
    _check_owner(t, *_INT.unpack(t.read(t.arguments[2] + offset, _INT.size)))
    return _take_pid(t, offset)


def _set_owner(t: PodThread) -> Answer:
    _check_owner(t, t.integer(2))
    t.change(2, t.container.pids.real(t.integer(2)))
    return PROCEED


def _get_owner(t: PodThread) -> Steps:
    return t.container.pids.shown((yield PROCEED))


FCNTLS: dict[int, Handler] = {
    _F_SETOWN: _set_owner,
    _F_GETOWN: _get_owner,
    _F_SETOWN_EX: lambda t: _take_owner(t, _OWNER_PID),
    _F_GETOWN_EX: lambda t: _give_pid(t, _OWNER_PID),
    _F_GETLK: lambda t: _give_pid(t, _LOCK_PID),
    _F_OFD_GETLK: lambda t: _give_pid(t, _LOCK_PID),
}
"""The commands of fcntl that stop."""


def fcntl(t: PodThread) -> Answer:
    return FCNTLS[t.integer(1)](t)


class Ioctls:
    """Serves the requests for terminals, and for the owner of a socket. The rest go on to `other`."""

    def __init__(self, other: Handler | None) -> None:
        self._other = other

    def ioctl(self, t: PodThread) -> Answer:
        if t.integer(1) == devices.TIOCGPTPEER:
            return devices.open_peer(t)
        if t.integer(1) == _TIOCSPGRP:
            return _take_pid(t)
        if t.integer(1) in _IOCTLS_OWNING:
            return _take_owner(t)
        if t.integer(1) in _IOCTLS_GIVING:
            return _give_pid(t)
        return self._other(t) if self._other else PROCEED
