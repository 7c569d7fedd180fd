"""A traced thread as the handler of a call sees it: the call's arguments, and the memory of the process."""

import errno
import os
from collections.abc import Callable
from typing import Any, Literal

from kcore.tracing.answers import Steps
from kcore.tracing.registers import ARGUMENTS
from kcore.tracing.system import PATH_MAX, failure
from kcore.tracing.tracee import Tracee

_USUAL_PATH_BYTES = 256

NextStop = Literal['exit', 'entry', 'late entry', 'exit of exec', 'first entry']
"""The stop that a thread with steps is heading for.

exit:          The call of a step has ended, and the steps get its result.
entry:         The call of a step begins. The thread's signals are blocked on the way there.
late entry:    The first step begins. Only gVisor stops there, because Linux has passed the entry when a filter stops.
exit of exec:  The steps have not begun. They wait for the first call of a new program.
first entry:   That call begins, and the first step takes its place.
"""


class Memory:
    """An address space. It is reached through /proc, because older profiles of Docker deny process_vm_readv."""

    def __init__(self) -> None:
        self.fd = -1
        """Opened at the first use, because many forks execute another program before that."""

    def open(self, tid: int) -> int:
        """Open the memory through one of its threads, and return the descriptor. Raises OSError."""
        try:
            self.fd = os.open(b'/proc/%d/mem' % tid, os.O_RDWR)
        except PermissionError:  # gVisor's file can only be read
            self.fd = os.open(b'/proc/%d/mem' % tid, os.O_RDONLY)
        return self.fd

    def __del__(self) -> None:
        if self.fd >= 0:
            os.close(self.fd)


class InjectedSequence:
    """Calls that a process makes for its tracer in the middle of its program, while all its other threads wait.

    Each thread is interrupted, and the first one that stops outside a call makes the steps.
    """

    def __init__(self, steps_of: Callable[[Any], Steps]) -> None:
        self.steps_of = steps_of
        self.runner: Thread | None = None
        self.waiting: list[Thread] = []
        self._threads: list[Thread] = []

    def add(self, t: Thread) -> None:
        self._threads.append(t)
        t.errand = self
        t.interrupt()

    def renew(self, t: Thread) -> None:
        """Interrupt a thread again that has stopped for another reason, because any stop cancels an interruption."""
        if t is not self.runner:
            t.interrupt()

    def end(self) -> None:
        for t in self._threads:
            t.errand = None
        for t in self.waiting:
            t.run()


class Thread(Tracee):
    """A traced thread, and the call at which it has stopped. The methods for its memory raise OSError, as a call does.

    A changed or injected call needs room for what its arguments point to. The stack will not do, because that of a
    goroutine is tiny. So each tracer maps memory into its processes, and its subclass gives each thread a slot there.
    """

    def __init__(self, tid: int, memory: Memory, slot_bytes: int) -> None:
        super().__init__(tid)
        self.memory = memory
        self.call = ''
        """The name of the call."""
        self.arguments: tuple[int, ...] = ()
        """The six arguments as the thread gave them, whatever `change` has done."""
        self.changed = False
        """Whether the handler has changed an argument."""
        self.slot = 0
        """The address of its slot, once it has one."""
        self.used = 0
        """The bytes of the slot that this call has filled."""
        self._slot_bytes = slot_bytes
        self.errand: InjectedSequence | None = None

        # Only `stops` uses the rest.
        self.steps: Steps | None = None
        self.next_stop: NextStop = 'exit'
        self.saved = b''
        """The registers of its own call, while it makes the call of a step."""
        self.returns_to = 0
        """The address after its call, if that returns through the restoring code."""

    def integer(self, position: int) -> int:
        """An argument of the C type int. The upper half of its register may hold anything."""
        value = self.arguments[position] & 0xFFFFFFFF
        return value - (1 << 32) if value >> 31 else value

    def change(self, position: int, value: int) -> None:
        """Give the kernel another argument. After the call, the thread has its own again."""
        self.registers[ARGUMENTS[position]] = value
        self.changed = True

    def change_text(self, position: int, text: bytes) -> None:
        """Like `change`, for an argument that points to a string."""
        self.change(position, self.put(text + b'\0'))

    def read_some(self, address: int, size: int) -> bytes:
        """Like `read`, but it stops at the end of a mapping."""
        fd = self.memory.fd
        try:
            return os.pread(fd if fd >= 0 else self.memory.open(self.tid), size, address)
        except OSError, OverflowError:
            raise failure(errno.EFAULT) from None

    def read(self, address: int, size: int) -> bytes:
        data = self.read_some(address, size)
        if len(data) < size:
            raise failure(errno.EFAULT)
        return data

    def write(self, address: int, data: bytes | bytearray) -> None:
        fd = self.memory.fd
        try:
            written = os.pwrite(fd if fd >= 0 else self.memory.open(self.tid), data, address)
        except OSError as e:
            if e.errno not in {errno.EINVAL, errno.EBADF} or address < 0:
                raise failure(errno.EFAULT) from None
            self.write_without_proc(address, data)  # gVisor's file cannot be written
            return
        if written < len(data):
            raise failure(errno.EFAULT)

    def text(self, position: int) -> bytes:
        """The string that an argument points to."""
        try:
            text, end, _ = os.pread(self.memory.fd, _USUAL_PATH_BYTES, self.arguments[position]).partition(b'\0')
        except OSError:  # the memory is not open yet, or the pointer is bad
            end = b''
        if not end:
            text, end, _ = self.read_some(self.arguments[position], PATH_MAX).partition(b'\0')
            if not end:
                raise failure(errno.ENAMETOOLONG)
        return text

    def put(self, data: bytes | bytearray) -> int:
        """Copy data into the thread's slot, where it stays until the call has ended. Returns its address."""
        if not self.slot:
            self.slot = self.take_slot()
        address = self.slot + self.used
        self.used += len(data) + 7 & ~7  # the next structure is aligned too
        if self.used > self._slot_bytes:
            raise failure(errno.ENAMETOOLONG)
        self.write(address, data)
        return address

    def take_slot(self) -> int:
        """The address of a slot that no other thread uses."""
        raise NotImplementedError

    def abandon_call(self) -> None:
        """Forget a call that will never return, because the thread has ended or runs another program."""
        if self.steps:
            self.steps.close()
        if self.errand and self.errand.runner is self:
            self.errand.end()
        self.steps = None
        self.returns_to = 0
