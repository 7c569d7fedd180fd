"""Follows the checked threads of a pod, and answers the notifications of those that are still root."""

import contextlib
import ctypes
import os
import signal
import struct

from kcore.tracing import system, tracee
from kcore.tracing.engine import TracingEngine, kill
from kcore.tracing.notifications import Notification
from kcore.tracing.registers import CALL
from kcore.tracing.stops import CallStops
from kcore.tracing.syscalls import SYSCALL_NUMBERS
from knode.runtime.shim.permissions import calls, ids
from knode.runtime.shim.permissions.threads import CheckedContainer, CheckedThread, read_status
from knode.runtime.shim.permissions.view import inspecting
from knode.runtime.tracer.files import rights
from knode.runtime.tracer.threads import Process
from knode.runtime.tracer.user import User

NOT_SWITCHED = 'not switched: '
"""Begins a report that is no refused call, but says why a process keeps seeing root."""
_REPEATED_FAULTS = frozenset((signal.SIGSEGV, signal.SIGBUS, signal.SIGILL, signal.SIGFPE))
_FAULTS = _REPEATED_FAULTS | {signal.SIGTRAP, signal.SIGSYS}
_CODE = struct.Struct('8xi')
"""si_code in siginfo_t. It is positive if the kernel has sent the signal."""
_STOPS_PER_TURN = 256
"""After so many stops without a pause, `follow` returns so that requests and notifications are served."""


class _Stops(CallStops[CheckedThread]):
    def __init__(self, engine: CheckingEngine) -> None:
        super().__init__(calls.TABLE)
        self._engine = engine
        self._count = 0

    def at_filter(self, t: CheckedThread) -> None:
        self._count += 1
        self._engine.is_done = not self._count % _STOPS_PER_TURN
        if self._engine.beside_untraced:
            self._engine.forget_vanished()
        super().at_filter(t)

    def at_call(self, t: CheckedThread) -> None:
        if t.steps:
            super().at_call(t)
            return
        t.is_recalled = False
        t.load()
        # A signal handler may run first. The call then sends another notification.
        is_switch = self.table.get(t.registers[CALL], ('',))[0] in calls.SWITCHES
        self.at_filter(t) if is_switch else t.run()


def new_thread(tid: int, container: CheckedContainer, user: User) -> CheckedThread:
    """Describe a thread that is not traced yet, with the capabilities that it has in the kernel. Raises OSError."""
    status = read_status(tid)
    pid = int(status['Tgid'])
    siblings = (t.process for t in container.pod.threads.values() if t.process.pid == pid)
    process = next(siblings, None) or Process(pid, int(status['Umask'], 8), domain=0)
    return CheckedThread(tid, container, process, ids.with_kernel_capabilities(user, status))


class CheckingEngine(TracingEngine[CheckedThread]):
    """Traces the threads of one pod that have been seized, and all their descendants."""

    def __init__(self, threads: dict[int, CheckedThread]) -> None:
        super().__init__(_Stops(self), threads)
        self.beside_untraced: set[int] = set()
        """The first threads whose processes had other threads when they were seized."""

    def seize(self, t: CheckedThread) -> None:
        """Begin to trace a thread. Raises OSError."""
        with inspecting():
            t.seize_filtered()
        self.threads[t.tid] = t

    def forget_vanished(self) -> None:
        """Forget each first thread whose id an untraced thread has taken by an exec. The kernel reports no end."""
        for tid in [*self.beside_untraced]:
            try:
                os.waitid(os.P_PID, tid, os.WEXITED | os.WNOHANG | os.WNOWAIT | tracee.WALL)
            except ChildProcessError:
                self.beside_untraced.remove(tid)
                self._ended(tid, 0)

    def answer(self, asked: Notification, container: CheckedContainer, root: User) -> None:
        """Serve a notification. root: the user with which the container has started. Raises OSError."""
        self.forget_vanished()
        t = self.threads.get(asked.tid)
        if t is None:
            t = new_thread(asked.tid, container, root)
            t.read_user_namespace()
        name, handler = (calls.TABLE if t.is_filtered else calls.TABLE_OF_UNTRACED)[SYSCALL_NUMBERS[asked.call]]
        if name in calls.SWITCHES and not t.has_kernel_ids:
            self._recall(asked, t, name)
            return
        t.call = name
        t.arguments = tuple(ctypes.c_long(word).value for word in asked.arguments)  # signed, as at a stop
        try:
            if t.memory.fd < 0:
                t.memory.open(t.tid)
        except PermissionError:  # the machine forbids tracing
            asked.answer(0) if name in calls.CHOWNS else asked.leave_to_kernel()
            return
        try:
            result = handler(t)
        except OSError as e:
            result = -(e.errno or 0)
        if isinstance(result, int):
            asked.answer(max(result, 0), error=max(-result, 0))
        else:
            asked.leave_to_kernel()

    def _recall(self, asked: Notification, t: CheckedThread, name: str) -> None:
        """Have a thread make its call again and stop there, because it cannot make other calls in a notification."""
        try:
            if t.tid not in self.threads:
                self.seize(t)
                if t.tid == t.process.pid and system.status_field(t.tid, b'Threads') > 1:
                    self.beside_untraced.add(t.tid)
        except PermissionError:
            if name.endswith('uid'):
                program = read_status(t.tid)['Name']
                why = 'the kernel does not let the node trace it'
                t.container.report(f'{NOT_SWITCHED}{program} has switched its user, but keeps seeing root: {why}')
            asked.answer(0)
        else:
            t.is_recalled = True
            t.interrupt()

    def _changed(self, tid: int, status: int) -> None:
        if status >> 16 == tracee.PTRACE_EVENT_EXEC and tid not in self.threads:
            # A thread has switched its user alone, and now takes the id of a first thread that was not traced.
            t = self.threads[tracee.Tracee(tid).other_thread()]
            self.threads[tid] = CheckedThread(tid, t.container, t.process, t.user)
        super()._changed(tid, status)

    def on_birth(self, parent: CheckedThread, tid: int) -> CheckedThread:
        process = parent.process
        is_thread = os.access(f'/proc/{process.pid}/task/{tid}', os.F_OK)
        if not is_thread:
            process = Process(tid, process.umask, domain=0)
        child = CheckedThread(tid, parent.container, process, parent.user)
        child.is_filtered = parent.is_filtered
        if is_thread:
            child.memory = parent.memory
            child.has_kernel_ids = parent.has_kernel_ids
        else:
            with contextlib.suppress(FileNotFoundError):  # it has been killed
                child.read_user_namespace()
        return child

    def on_exec(self, t: CheckedThread, former_tid: int) -> None:
        self.beside_untraced.discard(t.tid)
        t.renew()
        before = t.user
        try:
            t.read_user_namespace()
            if t.is_filtered:
                t.user = rights.user_after_exec(t, t.view.behind(t, b'/proc/%d/exe' % t.tid))
            else:
                t.user = t.user.after_exec(None, None, None)
        except OSError:  # it has been killed
            kill(t.tid)
        if t.user.permitted & ~before.permitted:
            self.stops.before_first_call(t, ids.stay_dumpable())

    def on_suspension(self, t: CheckedThread) -> None:
        t.is_suspended = True

    def on_resume(self, t: CheckedThread, number: int) -> int:
        t.is_suspended = False
        if number not in _FAULTS or not _is_spared(t, number):
            return number
        if number in _REPEATED_FAULTS:  # it ends with its own signal when it makes the fault again
            t.release()
            del self.threads[t.tid]
        else:
            kill(t.tid)
        return 0

    def on_fault(self, tid: int, error: Exception) -> None:
        """A fault of the tracer ends one process, and not the pod."""
        t = self.threads.get(tid)
        if t:
            t.container.report(f'{t.call} ({type(error).__name__} in the tracer)')
        kill(tid)

    def on_end(self, t: CheckedThread, status: int) -> None:
        """Do nothing, because the kernel ends a container with its first process."""


def _is_spared(t: CheckedThread, number: int) -> bool:
    """Whether a thread would survive a fault. The kernel does not end process 1 for one while it is traced."""
    [code] = _CODE.unpack_from(t.signal_info())
    return code > 0 and not system.has_handler(t.tid, number) and read_status(t.tid)['NStgid'].split()[-1] == '1'
