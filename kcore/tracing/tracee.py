"""The requests of ptrace that seize, stop and resume a thread, and the events that it reports. Source: ptrace(2)."""

import ctypes
import errno
import signal

from kcore.tracing import system
from kcore.tracing.registers import Registers, ptrace

WALL = 0x40000000
"""__WALL, the option of waitpid(2) that includes threads."""
AT_CALL = signal.SIGTRAP | 0x80
"""The signal number of a stop at the entry or the exit of a system call."""

PTRACE_EVENT_FORK = 1
PTRACE_EVENT_VFORK = 2
PTRACE_EVENT_CLONE = 3
PTRACE_EVENT_EXEC = 4
PTRACE_EVENT_SECCOMP = 7
PTRACE_EVENT_STOP = 128
"""The event of an interruption, of a stop by job control, and of the first stop of a new thread."""
BIRTHS = (PTRACE_EVENT_FORK, PTRACE_EVENT_VFORK, PTRACE_EVENT_CLONE)

PTRACE_CONT = 7
_PTRACE_PEEKDATA = 2
_PTRACE_POKEDATA = 5
_PTRACE_DETACH = 17
_PTRACE_SYSCALL = 24
_PTRACE_GETEVENTMSG = 0x4201
_PTRACE_GETSIGINFO = 0x4202
_PTRACE_SETSIGINFO = 0x4203
_PTRACE_SEIZE = 0x4206
_PTRACE_INTERRUPT = 0x4207
_PTRACE_LISTEN = 0x4208
_PTRACE_GETSIGMASK = 0x420A
_PTRACE_SETSIGMASK = 0x420B

_PTRACE_O_TRACESYSGOOD = 1
_PTRACE_O_EXITKILL = 1 << 20
# The option that asks for an event is the bit with the event's number.
_OPTIONS = _PTRACE_O_TRACESYSGOOD | sum(1 << event for event in (*BIRTHS, PTRACE_EVENT_EXEC))
_FILTER_OPTIONS = 1 << PTRACE_EVENT_SECCOMP | _PTRACE_O_EXITKILL
"""The threads end with their tracer, because without one each call that the filter selects would fail."""

_SIGSET_BYTES = 8
_ALL_SIGNALS = b'\xff' * _SIGSET_BYTES
_Word = ctypes.c_ulong * 1
_message = _Word()
_SIGINFO_BYTES = 128
_signal_info = ctypes.create_string_buffer(_SIGINFO_BYTES)


class Tracee(Registers):
    """A traced thread. Methods that read or change it raise ProcessLookupError once it has been killed."""

    def __init__(self, tid: int) -> None:
        super().__init__(tid)
        self._mask = _Word()

    def resume(self, number: int = 0) -> None:
        """Let it run to the next entry or exit of a call, and deliver the signal `number` if that is not 0."""
        ptrace(_PTRACE_SYSCALL, self.tid, None, number)

    def seize_filtered(self) -> None:
        """Begin to trace the calls that a seccomp filter selects. Raises PermissionError."""
        system.trace(_PTRACE_SEIZE, self.tid, 0, _OPTIONS | _FILTER_OPTIONS)

    def run(self, number: int = 0) -> None:
        """Like `resume`, but it stops at no call that the filter does not select."""
        ptrace(PTRACE_CONT, self.tid, None, number)

    def interrupt(self) -> None:
        """Make it leave the call in which it waits, and stop. Nothing happens if it has been killed."""
        ptrace(_PTRACE_INTERRUPT, self.tid, None, None)

    def stay_stopped(self) -> None:
        """Leave it in the stop of job control, from which SIGCONT wakes it."""
        system.trace(_PTRACE_LISTEN, self.tid)

    def release(self) -> None:
        system.trace(_PTRACE_DETACH, self.tid)

    def other_thread(self) -> int:
        """The id of the new thread at a birth, and the thread's former id at an exec."""
        if ptrace(_PTRACE_GETEVENTMSG, self.tid, None, _message):
            raise ProcessLookupError(errno.ESRCH, 'the thread has ended')
        return int(_message[0])

    def signal_info(self) -> bytearray:
        """The siginfo_t of the signal at which it has stopped."""
        if ptrace(_PTRACE_GETSIGINFO, self.tid, None, _signal_info):
            raise ProcessLookupError(errno.ESRCH, 'the thread has ended')
        return bytearray(_signal_info)

    def set_signal_info(self, info: bytearray) -> None:
        system.trace(_PTRACE_SETSIGINFO, self.tid, 0, info)

    def write_without_proc(self, address: int, data: bytes | bytearray) -> None:
        """Write to its memory, word by word if the kernel has no better call. Raises OSError."""
        try:
            system.write_memory(self.tid, address, bytes(data))
        except OSError as e:
            if e.errno != errno.ENOSYS:
                raise
            for at in range(0, len(data), 8):
                word = bytearray(8)
                part = data[at : at + 8]
                if len(part) < 8:
                    system.trace(_PTRACE_PEEKDATA, self.tid, address + at, word)
                word[: len(part)] = part
                system.trace(_PTRACE_POKEDATA, self.tid, address + at, int.from_bytes(word, 'little'))

    def block_signals(self) -> None:
        """Hold back its signals until `unblock_signals`. Nothing happens if it has been killed."""
        ptrace(_PTRACE_GETSIGMASK, self.tid, _SIGSET_BYTES, self._mask)
        ptrace(_PTRACE_SETSIGMASK, self.tid, _SIGSET_BYTES, _ALL_SIGNALS)

    def unblock_signals(self) -> None:
        ptrace(_PTRACE_SETSIGMASK, self.tid, _SIGSET_BYTES, self._mask)
