"""Keeps signals inside the container, checks the sender's user, and applies the rules of process 1.

Process 1 gets no signal that it has no handler for. Only from outside its container can it be killed or stopped.
Source: kill(2), pid_namespaces(7), signal(7), sigaction(2).
"""

import contextlib
import errno
import os
import resource
import signal
import struct
import sys

from kcore.tracing import system
from kcore.tracing.answers import PROCEED, Answer, Steps
from knode.runtime.tracer.processes.pids import behind_descriptor, group_of, named_process
from knode.runtime.tracer.threads import PodThread
from knode.runtime.tracer.user import CAP_KILL

_FAULTS = frozenset((signal.SIGSEGV, signal.SIGBUS, signal.SIGILL, signal.SIGFPE, signal.SIGTRAP, signal.SIGSYS))
_DUMPING = _FAULTS | {signal.SIGQUIT, signal.SIGABRT, signal.SIGXCPU, signal.SIGXFSZ}
_UNCATCHABLE = frozenset((signal.SIGKILL, signal.SIGSTOP))
_FREQUENT = frozenset((signal.SIGCHLD, signal.SIGURG))
"""These pass unread. The kernel sends the first, Go preempts with the second, and by default both are ignored."""
_ALWAYS_PASSED = frozenset((signal.SIGSTOP, signal.SIGCONT, signal.SIGWINCH))
"""A SIGSTOP that arrives has come from outside. The others do nothing to a process without a handler."""

_SIGINFO = struct.Struct('8si4xiI')
"""The start of siginfo_t: what precedes si_code, then si_code, si_pid and si_uid."""
_SI_USER = 0
_SI_MESGQ = -3
_SI_TKILL = -6
_SIGINFO_BYTES = 128


def delivered(t: PodThread, number: int) -> int:
    """The signal that a thread gets in place of one that has been sent to it; 0 for none."""
    if number in _FREQUENT:
        return number
    if number in _DUMPING:  # the kernel would write the dump into the working directory, which may be a layer's
        with contextlib.suppress(PermissionError):  # gVisor, which writes none
            resource.prlimit(t.tid, resource.RLIMIT_CORE, (0, 0))
    info = t.signal_info()
    if _correct_sender(t, info):
        t.set_signal_info(info)
    if number in _ALWAYS_PASSED or not t.container.pids.is_init(t.process.pid):
        return number
    _, code, _, _ = _SIGINFO.unpack_from(info)
    is_fault = number in _FAULTS and code > _SI_USER  # if it were held back, it would only happen again
    return number if is_fault or system.has_handler(t.tid, number) else 0


def _correct_sender(t: PodThread, info: bytearray) -> bool:
    """Put the sender's ids into a siginfo_t as the receiver knows them. Returns whether that has changed it.

    glibc cancels threads and changes their user by signals, and ignores those whose sender is not `getpid()`.
    """
    start, code, pid, uid = _SIGINFO.unpack_from(info)
    if code not in {_SI_USER, _SI_TKILL, _SI_MESGQ}:
        return False
    container = t.container
    is_relayed = pid == os.getpid()
    number = int.from_bytes(start[:4], sys.byteorder)
    sender = t.process.senders.get(number) if is_relayed else container.pod.threads.get(pid)
    if sender:
        shown = (container.pids.shown(sender.process.pid if is_relayed else pid), sender.user.ids.uids.real)
    elif pid == container.pod.shim and container.pids.has_init:
        shown = (0, 0)
    else:
        return False
    _SIGINFO.pack_into(info, 0, start, code, *shown)
    return shown != (pid, uid)


def rt_sigtimedwait(t: PodThread) -> Steps:
    result = yield PROCEED
    if result > 0:
        info = bytearray(t.read(t.arguments[1], _SIGINFO.size))
        if _correct_sender(t, info):
            t.write(t.arguments[1], info)
    return result


def may_send(t: PodThread, tid: int, number: int) -> bool:
    """Whether a thread's user may signal another thread. A process outside the pod counts as root's."""
    if t.user.effective & CAP_KILL:
        return True
    threads = t.container.pod.threads
    ours = {t.user.ids.uids.real, t.user.ids.uids.effective}
    target = threads.get(tid)
    if not target:
        parent = system.status_field(tid, b'PPid')
        has_ended = parent < 0 or parent in threads
        return has_ended or 0 in ours
    theirs = {target.user.ids.uids.real, target.user.ids.uids.saved}
    if ours & theirs or target.process is t.process:
        return True
    return number == signal.SIGCONT and os.getsid(tid) == os.getsid(t.tid)


def _is_spared(t: PodThread, tid: int, number: int) -> bool:
    """Whether a signal for process 1 has to be dropped when it is sent, because `delivered` could not do that."""
    pids = t.container.pids
    target = t.container.pod.threads.get(tid)
    if not target:
        return pids.is_init(tid)  # the shim is not traced
    return number in _UNCATCHABLE and pids.is_init(target.process.pid)


def _send(t: PodThread, call: str, ids: tuple[int, ...]) -> Answer:
    """Check a signal. call: the one by which the tracer would send it. ids: the machine's, for its first arguments."""
    tid = ids[-1]
    number = t.integer(len(ids))
    if tid <= 0 or not 0 <= number < signal.NSIG:
        return PROCEED  # the kernel names the fault
    if not may_send(t, tid, number):
        return -errno.EPERM
    if _is_spared(t, tid, number):
        return 0
    if t.is_in_domain(tid):
        return PROCEED
    info = [t.read(t.arguments[len(ids) + 1], _SIGINFO_BYTES)] if call.endswith('queueinfo') else []
    _note_sender(t, tid, number)
    return system.call(call, *ids, number, *info)


def _note_sender(t: PodThread, tid: int, number: int) -> None:
    target = t.container.pod.threads.get(tid)
    if target:
        target.process.senders[number] = t


def to_process(t: PodThread) -> Answer:
    """Serve a call whose arguments begin with a process or thread, and a signal."""
    return _send(t, t.call, (named_process(t, 0),))


def to_thread(t: PodThread) -> Answer:
    """Serve a call whose arguments begin with a process, one of its threads, and a signal."""
    return _send(t, t.call, (named_process(t, 0), named_process(t, 1)))


def pidfd_send_signal(t: PodThread) -> Answer:
    return _send(t, 'rt_sigqueueinfo' if t.arguments[2] else 'kill', (behind_descriptor(t),))


def kill(t: PodThread) -> Answer:
    pid = t.integer(0)
    number = t.integer(1)
    if pid > 0:
        return to_process(t)
    # The kernel would send to all processes of the user, or to a group that reaches beyond the container.
    container = t.container
    if pid == -1:
        others = container.processes() - {t.process.pid, container.pids.init}
        _send_each(t, {other for other in others if may_send(t, other, number)}, number)
        return 0 if others else -errno.ESRCH
    group = -pid or group_of(t.tid)
    members = {other for other in container.processes() if group_of(other) == group}
    permitted = {member for member in members if may_send(t, member, number)}
    targets = {member for member in permitted if not _is_spared(t, member, number)}
    if targets == members and container.sees(group) and all(map(t.is_in_domain, members)):
        return PROCEED
    _send_each(t, targets, number)
    if not members:
        return -errno.ESRCH
    return 0 if permitted else -errno.EPERM


def _send_each(t: PodThread, pids: set[int], number: int) -> None:
    for pid in pids:
        with contextlib.suppress(ProcessLookupError):
            os.kill(pid, number)
            _note_sender(t, pid, number)
