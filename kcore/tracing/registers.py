"""The registers of a stopped thread, and the ptrace requests that are made at every stop.

A tracer spends most of its time here, so all buffers are made once and the C functions are called without wrappers.
Source: ptrace(2); syscall(2) for the registers of each architecture.
"""

import ctypes
import errno
import operator
import struct

from kcore.tracing.syscalls import AARCH64

# CALL, NUMBER, RESULT, ARGUMENTS, COUNTER and STACK are places among the COUNT words of struct user_regs_struct.
# CALL_BYTES is the length of the instruction that makes a call.
if AARCH64:
    COUNT = 34
    CALL = 8  # x8
    NUMBER = 8  # x8
    RESULT = 0  # x0, which is also the first argument
    ARGUMENTS = (0, 1, 2, 3, 4, 5)  # x0 to x5
    COUNTER = 32  # pc
    STACK = 31  # sp
    CALL_BYTES = 4
else:
    COUNT = 27
    CALL = 15  # orig_rax
    """Holds the number of the call that the thread is in."""
    NUMBER = 10  # rax
    """Takes the number of the call that the thread is about to make."""
    RESULT = 10  # rax
    ARGUMENTS = (14, 13, 12, 7, 9, 8)  # rdi, rsi, rdx, r10, r8, r9
    COUNTER = 16  # rip
    STACK = 19  # rsp
    CALL_BYTES = 2
X86_RCX = 11
NO_CALL = -1
"""The number with which the kernel skips a call, and leaves the register of the result alone."""

_PTRACE_GETREGS = 12
_PTRACE_SETREGS = 13
_PTRACE_GETREGSET = 0x4204
_PTRACE_SETREGSET = 0x4205
_GET = _PTRACE_GETREGSET if AARCH64 else _PTRACE_GETREGS
_SET = _PTRACE_SETREGSET if AARCH64 else _PTRACE_SETREGS
"""The requests for the registers. Those of aarch64 take an iovec."""
_NT_PRSTATUS = 1
_NT_ARM_SYSTEM_CALL = 0x404
_PLACES = tuple(enumerate(ARGUMENTS))
_NO_ARGUMENTS = (0,) * len(ARGUMENTS)
_Vector = ctypes.c_uint64 * 2
_Values = ctypes.c_int64 * COUNT

arguments_of = operator.itemgetter(*ARGUMENTS)
ptrace = ctypes.PyDLL(None).ptrace
"""The C function, which returns 0 on success. A request for a stopped thread fails only if that has been killed."""


class Registers:
    """A copy of a thread's registers. All methods raise ProcessLookupError once the thread has been killed."""

    def __init__(self, tid: int) -> None:
        self.tid = tid
        values = _Values()
        self._vector = _Vector(ctypes.addressof(values), ctypes.sizeof(values))
        self._buffer = ctypes.byref(self._vector if AARCH64 else values)
        self.raw = memoryview(values).cast('B')
        self.registers = self.raw.cast('q')

    def load(self) -> None:
        if ptrace(_GET, self.tid, _NT_PRSTATUS, self._buffer):
            raise ProcessLookupError(errno.ESRCH, 'the thread has ended')

    def store(self) -> None:
        if ptrace(_SET, self.tid, _NT_PRSTATUS, self._buffer):
            raise ProcessLookupError(errno.ESRCH, 'the thread has ended')
        if AARCH64:
            self._vector[1] = len(self.raw)  # gVisor clears it

    def replace_call(self, number: int) -> None:
        """Change the number of the call that the thread is entering. A `store` must follow."""
        if AARCH64:  # the kernel has read x8 already, and keeps the number apart from the registers
            value = ctypes.create_string_buffer(struct.pack('i', number))
            ptrace(_SET, self.tid, _NT_ARM_SYSTEM_CALL, _Vector(ctypes.addressof(value), 4))
        else:
            self.registers[CALL] = number

    def set_arguments(self, arguments: tuple[int, ...]) -> None:
        """Set the first arguments of a call, and clear the others."""
        registers = self.registers
        padded = arguments + _NO_ARGUMENTS
        for position, register in _PLACES:
            registers[register] = padded[position]
