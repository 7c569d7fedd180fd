"""The monitor's tracer. It tells the test about each thread, because the clock moves only while all sleep."""

import errno
import itertools

from kcore.tracing import seccomp
from kcore.tracing.answers import PROCEED, RESTART_CALL, Steps
from kcore.tracing.engine import TracingEngine, kill
from kcore.tracing.stops import CallStops
from kcore.tracing.syscalls import SYSCALL_NUMBERS
from kcore.tracing.system import has_handler, status_field
from kcore.tracing.thread import Memory
from knode.node.linux import host
from kubeling.guard.home.cover import Cover
from kubeling.lockstep import programs
from kubeling.lockstep.contract import MonitorPlan, Report, SharedMemory
from kubeling.lockstep.files import Files
from kubeling.lockstep.network import Network
from kubeling.lockstep.threads import CommandThread
from kubeling.lockstep.waits import Waits


class CommandEngine(TracingEngine[CommandThread]):
    """Traces one command with all its processes."""

    def __init__(self, plan: MonitorPlan, memory: SharedMemory, report: Report) -> None:
        self.status: int | None = None
        """The status of the command's first process, once that has ended."""
        self._first = 0
        self._virtual = plan.virtual
        self._memory = memory
        self._report = report
        self.waits = Waits(memory, report)
        network = Network(plan, report)
        self._calls = dict(network.calls)
        self._rules = network.rules()
        self._calls |= Files(plan.paths, Cover(plan.covers or {})).calls
        if plan.virtual:
            self._calls |= self.waits.calls
            self._rules += self.waits.rules()
        self._table = {
            SYSCALL_NUMBERS[name]: (name, handler) for name, handler in self._calls.items() if name in SYSCALL_NUMBERS
        }
        # Until its exec, the first process runs the monitor's code, and looks for the command on the machine.
        super().__init__(CallStops(dict.fromkeys(self._table, ('', lambda _: PROCEED))), {})

    def filter_calls(self) -> None:
        """Let the calling process stop at the calls that have a handler. Raises OSError."""
        unseen = seccomp.filter_rule(['io_uring_setup'], seccomp.ERRNO | errno.ENOSYS)  # its work would pass no filter
        handled = seccomp.filter_rule(self._calls, seccomp.TRACE)
        host.prctl(host.PR_SET_NO_NEW_PRIVS, 1)
        seccomp.install(seccomp.build_filter(*self._rules, unseen, handled, foreign=seccomp.ALLOW))

    def admit(self, pid: int) -> None:
        """Trace the command's first process. Raises OSError."""
        self._first = pid
        self.threads[pid] = self._new_thread(pid, 0)
        self.threads[pid].seize_filtered()

    def on_birth(self, parent: CommandThread, tid: int) -> CommandThread:
        return self._new_thread(tid, parent.base)

    def on_exec(self, t: CommandThread, former_tid: int) -> None:
        self.stops.table = self._table
        for tid in {former_tid, t.tid}:  # the test must forget what it has measured under either id
            self._report('gone', tid)
        self._announce(t.tid)
        t.memory = Memory()
        t.base = t.slot = 0
        t.interrupted = None
        try:
            mapping = programs.prepare(t, self._memory.descriptor, virtual=self._virtual)
        except OSError as e:
            self._give_up(t, e)
        else:
            self.stops.before_first_call(t, self._or_give_up(t, mapping))

    def _or_give_up(self, t: CommandThread, mapping: Steps) -> Steps:
        try:
            yield from mapping
        except OSError as e:
            self._give_up(t, e)
        return RESTART_CALL

    def _give_up(self, t: CommandThread, error: OSError) -> None:
        t.load()  # raises ProcessLookupError if the error only means that it has been killed
        self._report('limit', f'One of its programs was killed, because it cannot be traced: {error.strerror}.')
        kill(t.tid)

    def on_suspension(self, t: CommandThread) -> None:
        t.is_suspended = True
        self._report('suspended', t.tid)

    def on_resume(self, t: CommandThread, number: int) -> int:
        if t.is_suspended:
            t.is_suspended = False
            self._announce(t.tid)
        if number and t.interrupted and has_handler(t.tid, number):
            t.interrupted = None  # the wait ends with EINTR, so the next one is new
        return number

    def on_end(self, t: CommandThread, status: int) -> None:
        if t.tid == self._first:
            self.status = status
            self.is_done = True
        else:
            self._report('gone', t.tid)

    def _new_thread(self, tid: int, base: int) -> CommandThread:
        taken = {t.slot_number for t in self.threads.values()}
        free = next(number for number in itertools.count(1) if number not in taken)  # slot 0 holds the clock
        self._announce(tid)
        return CommandThread(tid, free, base)

    def _announce(self, tid: int) -> None:
        pid = status_field(tid, b'Tgid')
        if pid > 0:
            self._report('thread', (tid, pid))
