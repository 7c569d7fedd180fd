"""ptrace for the shim: stops a thread at its system calls, changes their results, and has it make other calls.

Nothing here waits. Work that spans several stops is a generator, which is sent each `Stop` of its thread.
Source: ptrace(2); syscall(2) for the registers of each architecture.
"""

from __future__ import annotations

import signal
import struct
from collections.abc import Generator, Sequence
from typing import NamedTuple

from knode.runtime.shim import kernel
from knode.runtime.shim.syscalls import AARCH64, AUDIT_ARCH, NUMBERS

ALL_CHILDREN = 0x40000000
"""The option of waitpid(2) that includes threads."""
AT_CALL = signal.SIGTRAP | 0x80
"""The signal number of a stop at a system call."""
BIRTHS, EXEC, FILTERED, PAUSE = (1, 2, 3), 4, 7, 128
"""Other stops: fork, vfork and clone; exec; a seccomp filter; an interruption or a stop by job control."""
_DETACH = 17
_SYSCALL = 24
_GET_MESSAGE = 0x4201
_GET_REGISTERS = 0x4204
_SET_REGISTERS = 0x4205
_SEIZE, _INTERRUPT, _LISTEN, _GET_MASK, _SET_MASK, _GET_CALL = 0x4206, 0x4207, 0x4208, 0x420A, 0x420B, 0x420E
_OPTIONS = 0x1F  # marked stops at calls, births and exec
_CONTINUE = 7
_FILTER_OPTION = 0x80
_GENERAL = 1
_ARM_CALL = 0x404
_X86_CALL = 15
_STOP = struct.Struct('=B3xI8xQq6Q')
_RESTARTS = range(-516, -511)
"""The kernel's results for a call that has to be made again."""

if AARCH64:
    _REGISTERS = struct.Struct('34q')
    _NUMBER = 8
    _RESULT = 0
    _ARGUMENTS = (0, 1, 2, 3, 4)
    _COUNTER = 32
    _CALL_BYTES = 4
else:
    _REGISTERS = struct.Struct('27q')
    _NUMBER = 10
    _RESULT = 10
    _ARGUMENTS = (14, 13, 12, 7, 9)
    _COUNTER = 16
    _CALL_BYTES = 2


class Stop(NamedTuple):
    entering: bool
    native: bool
    """False for the calls of a 32-bit program."""
    stack: int
    value: int
    """The call's number at its entry, and its result at its exit."""
    arguments: Sequence[int]


class Tracee:
    """A thread that the shim traces. All methods raise ProcessLookupError once it has been killed."""

    def __init__(self, tid: int) -> None:
        self.tid = tid
        self._again: list[int] = []
        self._mask = bytearray(8)

    def seize(self) -> None:
        """Begin to trace. A call in which the thread waits is interrupted and made again. Raises PermissionError."""
        kernel.trace(_SEIZE, self.tid, 0, _OPTIONS)
        kernel.trace(_INTERRUPT, self.tid)

    def resume(self, number: int = 0) -> None:
        """Let it run to its next stop, and deliver the signal `number` if that is not 0."""
        kernel.trace(_SYSCALL, self.tid, 0, number)

    def seize_filtered(self) -> None:
        """Begin to trace the calls that a seccomp filter selects. Raises PermissionError."""
        kernel.trace(_SEIZE, self.tid, 0, _OPTIONS | _FILTER_OPTION)

    def run(self, number: int = 0) -> None:
        """Like `resume`, but it stops at no call that the filter does not select."""
        kernel.trace(_CONTINUE, self.tid, 0, number)

    def skip(self, result: int) -> None:
        """Give the call at which the filter has stopped it this result, without making it."""
        registers = self._registers()
        registers[_RESULT] = result
        if AARCH64:
            kernel.trace_set(_SET_REGISTERS, self.tid, _ARM_CALL, bytearray(struct.pack('i', -1)))
        else:
            registers[_X86_CALL] = -1
        self._set(registers)

    def stay_stopped(self) -> None:
        kernel.trace(_LISTEN, self.tid)

    def release(self) -> None:
        kernel.trace(_DETACH, self.tid)

    def other_thread(self) -> int:
        """The id of the new thread at a birth, and the thread's former id at an exec."""
        kernel.trace(_GET_MESSAGE, self.tid, 0, message := bytearray(8))
        return int.from_bytes(message, 'little')

    def stop(self) -> Stop:
        kernel.trace(_GET_CALL, self.tid, _STOP.size, found := bytearray(_STOP.size))
        kind, architecture, stack, value, *arguments = _STOP.unpack(found)
        return Stop(kind == 1, architecture == AUDIT_ARCH, stack, value, arguments)

    def set_result(self, value: int) -> None:
        registers = self._registers()
        registers[_RESULT] = value
        self._set(registers)

    def postpone(self, entry: Stop) -> Generator[None, Stop, None]:
        """Put off the call that the thread is entering, so that it can `call` others. No signal handler runs."""
        kernel.trace(_GET_MASK, self.tid, 8, self._mask)
        kernel.trace(_SET_MASK, self.tid, 8, bytearray(b'\xff' * 8))
        registers = self._registers()
        self._again = list(registers)
        self._again[_COUNTER] -= _CALL_BYTES
        self._again[_NUMBER] = entry.value
        if AARCH64:
            kernel.trace_set(_SET_REGISTERS, self.tid, _ARM_CALL, bytearray(struct.pack('i', NUMBERS['getpid'])))
        else:
            registers[_X86_CALL] = NUMBERS['getpid']
            self._set(registers)
        yield

    def call(self, name: str, *arguments: int) -> Generator[None, Stop, int]:
        """Have the thread make a call. Returns its result, or its negated errno."""
        registers = list(self._again)
        registers[_NUMBER] = NUMBERS[name]
        for place, register in enumerate(_ARGUMENTS):
            registers[register] = arguments[place] if place < len(arguments) else 0
        while True:
            self._set(registers)
            yield
            result = (yield).value
            if result not in _RESTARTS:
                return result

    def catch_up(self) -> None:
        """Have the thread make the call that was put off, as soon as it runs again."""
        self._set(self._again)
        kernel.trace(_SET_MASK, self.tid, 8, self._mask)

    def _registers(self) -> list[int]:
        kernel.trace_set(_GET_REGISTERS, self.tid, _GENERAL, found := bytearray(_REGISTERS.size))
        return list(_REGISTERS.unpack(found))

    def _set(self, registers: Sequence[int]) -> None:
        kernel.trace_set(_SET_REGISTERS, self.tid, _GENERAL, bytearray(_REGISTERS.pack(*registers)))
