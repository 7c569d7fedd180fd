"""Carries out the answer to a stopped call.

A program relies on a call to leave the registers of its arguments as they were. So a thread whose arguments were
changed stops again at the call's exit, where it gets them back. On x86-64 it can return through X86_RESTORE instead,
which saves that stop.

To inject a call, the thread is sent from the exit of one call to an instruction that makes the next.
Source: ptrace(2), "Syscall-stops" and "PTRACE_EVENT_SECCOMP stops".
"""

import errno
import struct
from collections.abc import Callable, Mapping
from types import GeneratorType

from kcore.tracing.answers import PROCEED, RESTART_CODES, Answer, PrecededCall, Result, Step, Steps, WithPath
from kcore.tracing.executables import machine_code
from kcore.tracing.registers import (
    ARGUMENTS,
    CALL,
    CALL_BYTES,
    COUNTER,
    NO_CALL,
    NUMBER,
    RESULT,
    X86_RCX,
    arguments_of,
    ptrace,
)
from kcore.tracing.syscalls import SYSCALL_NUMBERS
from kcore.tracing.thread import InjectedSequence, Thread
from kcore.tracing.tracee import PTRACE_CONT

type HandlerTable[T: Thread] = Mapping[int, tuple[str, Callable[[T], Answer]]]
"""The name and the handler of each call, by its number."""

X86_RESTORE = """
0f05              syscall
488b39            mov rdi, [rcx]
488b7108          mov rsi, [rcx + 8]
488b5110          mov rdx, [rcx + 16]
4c8b5118          mov r10, [rcx + 24]
4c8b4120          mov r8, [rcx + 32]
4c8b4928          mov r9, [rcx + 40]
ff6130            jmp [rcx + 48]
"""
"""The restoring code. It needs a register that every call may overwrite, here rcx, and aarch64 has none.

A call returns to the second instruction. The first is there because the kernel repeats an interrupted call by going
one instruction back.
"""
_RESTORED = struct.Struct('7q')
"""What rcx points to: the six arguments, and the address after the thread's own call."""
X86_SERIES = """
498b01            next: mov rax, [r9]
498b7908          mov rdi, [r9 + 8]
498b7110          mov rsi, [r9 + 16]
498b5118          mov rdx, [r9 + 24]
4d8b5120          mov r10, [r9 + 32]
4d8b4128          mov r8, [r9 + 40]
4983c130          add r9, 48
0f05              syscall
49833900          cmp qword ptr [r9], 0
79dd              jns next
498d4908          lea rcx, [r9 + 8]
eb02              jmp . + 4
"""
"""Makes the calls of a `PrecededCall` without a stop. r9 points to the next row of their table.

It stands just before X86_RESTORE, and ends in the second instruction of that. The filter must let its calls pass.
"""
_SERIES = machine_code(X86_SERIES)
SERIES_CALL = _SERIES.index(machine_code('0f05 syscall')) - len(_SERIES)
"""The place of its instruction for calls, relative to X86_RESTORE."""
_SERIES_ROW = struct.Struct('6q')
"""The number of a call, and five arguments."""
_SERIES_END = struct.pack('q', -1)
_R9 = ARGUMENTS[5]
_UNKNOWN = ('', lambda _: -errno.ENOSYS)
"""For a call that a filter of the program itself has stopped. The kernel answers so if there is no tracer."""


class CallStops[T: Thread]:
    """Handles the stops of threads at calls. All methods raise ProcessLookupError if the thread has been killed."""

    def __init__(self, table: HandlerTable[T], *, free_call: int = 0, restoring: range = range(0)) -> None:
        """A tracer that has its own code in every process names it here, which saves stops.

        free_call:  the address of an instruction whose calls the filter does not stop.
        restoring:  the addresses of X86_RESTORE, which X86_SERIES precedes.
        """
        self.table = table
        self._free_call = free_call
        self._restoring = restoring
        self._series = range(restoring.start - len(_SERIES), restoring.start)
        self._restore_at = restoring.start + CALL_BYTES if restoring else 0
        self._enters_late: bool | None = None
        """Whether this kernel has the stop `late entry`. It is None until the first step shows it."""

    def at_filter(self, t: T) -> None:
        """Answer the call at which the filter has stopped a thread. This is the hot path."""
        if t.errand:
            t.errand.renew(t)
        if t.steps:  # the call of a step has no handler
            t.resume()
            return
        t.load()
        registers = t.registers
        if t.returns_to and registers[COUNTER] == self._restore_at:
            self._restore(t)  # the kernel repeats a call, and the arguments are still ours
        t.returns_to = t.used = 0
        t.changed = False
        t.arguments = arguments_of(registers)
        t.call, handler = self.table.get(registers[CALL], _UNKNOWN)
        try:
            answer = handler(t)
            if type(answer) is WithPath or (answer is PROCEED and t.changed):
                answer = self._proceed_changed(t, answer)
            elif type(answer) is PrecededCall:
                answer = self._begin_series(t, answer)
            if type(answer) is GeneratorType:
                self._begin(t, answer, next(answer))
                return
        except StopIteration as end:  # the steps needed no call
            answer = end.value
        except OSError as e:
            answer = -(e.errno or errno.EIO)
        if isinstance(answer, int):
            if t.changed:
                t.set_arguments(t.arguments)
            registers[RESULT] = answer
            t.replace_call(NO_CALL)
            t.store()
        ptrace(PTRACE_CONT, t.tid, None, None)

    def _proceed_changed(self, t: T, change: WithPath | None) -> Steps | None:
        """Arrange that a thread gets its own arguments back after the call. Returns steps if that takes a stop."""
        if not self._restore_at:
            if change:
                t.change_text(change.position, change.path)
            return _own_call()
        registers = t.registers
        returns_to = registers[COUNTER]
        restored = _RESTORED.pack(*t.arguments, returns_to)
        if change:
            address = t.put(restored + change.path + b'\0')
            registers[ARGUMENTS[change.position]] = address + _RESTORED.size
        else:
            address = t.put(restored)
        t.returns_to = returns_to
        registers[X86_RCX] = address
        registers[COUNTER] = self._restore_at
        t.store()
        return PROCEED

    def _begin_series(self, t: T, answer: PrecededCall) -> Steps | None:
        """Send a thread to X86_SERIES. Returns steps where there is no such code."""
        if not self._restore_at:
            return answer.as_steps()
        registers = t.registers
        calls = [(call.number, *call.arguments, 0, 0, 0, 0, 0) for call in answer.calls]
        calls.append((registers[CALL], *arguments_of(registers)))
        table = b''.join([_SERIES_ROW.pack(*call[:6]) for call in calls])
        registers[_R9] = t.put(table + _SERIES_END + _RESTORED.pack(*t.arguments, registers[COUNTER]))
        t.returns_to = registers[COUNTER]
        registers[COUNTER] = self._series.start
        t.replace_call(NO_CALL)
        t.store()
        return PROCEED

    def _leave_series(self, t: T) -> None:
        """Take a thread out of X86_SERIES. Unless it has made its own call, which is the last, it begins that anew."""
        registers = t.registers
        is_at_last_row = registers[_R9] == t.slot + t.used - _RESTORED.size - len(_SERIES_END)
        if is_at_last_row and registers[COUNTER] > self._series.stop + SERIES_CALL:
            registers[COUNTER] = t.returns_to
        else:
            registers[NUMBER] = SYSCALL_NUMBERS[t.call]
            registers[COUNTER] = t.returns_to - CALL_BYTES
        t.set_arguments(t.arguments)
        t.store()

    def _restore(self, t: T) -> None:
        """Do the work of the restoring code for a thread that has stopped in it."""
        is_about_to_repeat = t.registers[COUNTER] < self._restore_at
        t.set_arguments(t.arguments)
        t.registers[COUNTER] = t.returns_to - CALL_BYTES if is_about_to_repeat else t.returns_to
        t.store()

    def _leave_restoring(self, t: T) -> None:
        if t.returns_to:
            t.load()
            if t.registers[COUNTER] in self._restoring:  # the calls of a signal handler would overwrite the slot
                self._restore(t)
            elif t.registers[COUNTER] in self._series:
                self._leave_series(t)
            t.returns_to = 0

    def go_on(self, t: T, signal: int) -> None:
        """Let a thread run after a stop that is not at a call, and deliver a signal unless that is 0."""
        self._leave_restoring(t)
        if t.steps:
            t.resume(signal)
        else:
            t.run(signal)

    def at_errand(self, t: T, errand: InjectedSequence) -> None:
        """Let an interrupted thread run the errand of its process, or wait for its end. It needs `free_call`."""
        self._leave_restoring(t)
        if errand.runner:
            errand.waiting.append(t)
            return
        errand.runner = t
        t.load()
        t.steps = errand.steps_of(t)
        first = next(t.steps, None)
        if first:
            self._inject(t, first)
        else:
            _end_errand(t, errand)

    def before_first_call(self, t: T, steps: Steps) -> None:
        """Give steps to a thread that has stopped at an exec. They inject calls and return RESTART_CALL, or kill it.

        They wait for the new program's first call, because only that shows where it has an instruction for calls.
        """
        t.steps = steps
        t.next_stop = 'exit of exec'

    def _begin(self, t: T, steps: Steps, first: Step) -> None:
        """Make the first step. It takes the place of the call that the thread is entering."""
        t.steps = steps
        t.next_stop = 'late entry' if self._enters_late else 'exit'
        t.saved = t.raw.tobytes()
        if first:
            t.replace_call(first.number)
            t.set_arguments(first.arguments)
        if first or t.changed:
            t.store()
        t.resume()

    def at_call(self, t: T) -> None:
        """Go on with the steps of a thread that is entering or leaving a call. See `NextStop`."""
        assert t.steps
        if self._enters_late is None and t.next_stop == 'exit':
            t.load()
            # At an entry, x86-64 has ENOSYS in place of a result. No tracer begins with a call that fails so.
            self._enters_late = t.registers[RESULT] == -errno.ENOSYS
            if self._enters_late:
                t.next_stop = 'late entry'
        match t.next_stop:
            case 'exit':
                self._step(t, t.steps)
            case 'entry':
                t.unblock_signals()  # the call may wait, and a signal must be able to interrupt that
                t.next_stop = 'exit'
                t.resume()
            case 'late entry':
                t.next_stop = 'exit'
                t.resume()
            case 'exit of exec':
                t.next_stop = 'first entry'
                t.resume()
            case 'first entry':
                t.load()
                t.arguments = arguments_of(t.registers)
                self._begin(t, t.steps, next(t.steps, PROCEED))

    def _step(self, t: T, steps: Steps) -> None:
        """Give the steps the result of a call, and start their next one."""
        t.load()
        result = t.registers[RESULT]
        t.raw[:] = t.saved
        try:
            step = steps.send(result)
        except StopIteration as end:
            _finish(t, end.value, result)
        except OSError as e:
            _finish(t, -(e.errno or errno.EIO), result)
        else:
            self._inject(t, step)

    def _inject(self, t: T, step: Step) -> None:
        registers = t.registers
        t.saved = t.raw.tobytes()  # the steps may have changed an argument of the thread's own call
        registers[NUMBER] = step.number if step else registers[CALL]
        registers[COUNTER] = self._free_call or registers[COUNTER] - CALL_BYTES
        if step:
            t.set_arguments(step.arguments)
        t.store()
        t.block_signals()  # the calls of a signal handler would be taken for the step
        t.next_stop = 'entry'
        t.resume()


def _own_call() -> Steps:
    return (yield PROCEED)


def _end_errand(t: Thread, errand: InjectedSequence) -> None:
    """Send a thread back to where it was interrupted."""
    t.steps = None
    errand.end()
    t.store()
    t.interrupt()  # if it was waiting in a call, the kernel repeats that only on its way from such a stop
    t.run()


def _finish(t: Thread, result: Result, last: Result) -> None:
    """Return from the thread's own call with a result. last: the result of the last step."""
    if t.errand and t.errand.runner is t:
        _end_errand(t, t.errand)
        return
    t.steps = None
    t.set_arguments(t.arguments)
    if result in RESTART_CODES and last not in RESTART_CODES:
        # The kernel repeats a call only on its way to a signal. None may be pending, so the thread is set back here.
        t.registers[NUMBER] = t.registers[CALL]
        t.registers[COUNTER] -= CALL_BYTES
    else:
        t.registers[RESULT] = result
    t.store()
    t.run()
