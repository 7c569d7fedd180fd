"""A thread that the shim follows from call to call while it switches its user. See `switches`.

It has no filter that selects its calls, and is released after a few of them, so `kcore.tracing.engine` does not fit.
Nothing here waits. Work that spans several stops is a generator, which is sent each `Stop` of its thread.
Source: ptrace(2).
"""

import struct
from collections.abc import Generator, Sequence
from typing import NamedTuple

from kcore.tracing import system
from kcore.tracing.answers import RESTART_CODES
from kcore.tracing.registers import CALL_BYTES, COUNTER, NUMBER, RESULT
from kcore.tracing.syscalls import AUDIT_ARCH, SYSCALL_NUMBERS
from kcore.tracing.tracee import Tracee

_PTRACE_GET_SYSCALL_INFO = 0x420E
_PTRACE_SYSCALL_INFO_ENTRY = 1
_STOP = struct.Struct('=B3xI8xQq6Q')
"""struct ptrace_syscall_info."""


class Stop(NamedTuple):
    entering: bool
    native: bool
    """False for the calls of a 32-bit program."""
    stack: int
    value: int
    """The call's number at its entry, and its result at its exit."""
    arguments: Sequence[int]


class Stepped(Tracee):
    """A thread that stops at the entry and at the exit of each call."""

    def __init__(self, tid: int) -> None:
        super().__init__(tid)
        self._again = b''
        """The registers with which it makes the call that was put off."""

    def stop(self) -> Stop:
        system.trace(_PTRACE_GET_SYSCALL_INFO, self.tid, _STOP.size, found := bytearray(_STOP.size))
        kind, architecture, stack, value, *arguments = _STOP.unpack(found)
        return Stop(kind == _PTRACE_SYSCALL_INFO_ENTRY, architecture == AUDIT_ARCH, stack, value, arguments)

    def set_result(self, value: int) -> None:
        self.load()
        self.registers[RESULT] = value
        self.store()

    def postpone(self, entry: Stop) -> Generator[None, Stop]:
        """Put off the call that the thread is entering, so that it can make others. No signal handler runs."""
        self.block_signals()
        self.load()
        again = memoryview(bytearray(self.raw)).cast('q')
        again[COUNTER] -= CALL_BYTES
        again[NUMBER] = entry.value
        self._again = again.tobytes()
        self.replace_call(SYSCALL_NUMBERS['getpid'])
        self.store()
        yield

    def make_call(self, name: str, *arguments: int) -> Generator[None, Stop, int]:
        """Have the thread make a call. Returns its result, or its negated errno."""
        self.raw[:] = self._again
        self.registers[NUMBER] = SYSCALL_NUMBERS[name]
        self.set_arguments(arguments)
        while True:
            self.store()
            yield
            result = (yield).value
            if result not in RESTART_CODES:
                return result

    def catch_up(self) -> None:
        """Have the thread make the call that was put off, as soon as it runs again."""
        self.raw[:] = self._again
        self.store()
        self.unblock_signals()
