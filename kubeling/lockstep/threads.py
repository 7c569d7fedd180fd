"""What the monitor keeps for each thread of the command."""

from collections.abc import Callable
from typing import NamedTuple

from kcore.tracing.answers import Answer
from kcore.tracing.thread import Memory, Thread
from kubeling.lockstep.contract import SLOT_BYTES

Handler = Callable[['CommandThread'], Answer]


class Interrupted(NamedTuple):
    """A wait that the kernel is about to repeat. It must keep its deadline, although its timeout begins anew."""

    arguments: tuple[int, ...]
    deadline: int


class CommandThread(Thread):
    """A thread of the command. Its slot lies in the shared memory."""

    def __init__(self, tid: int, slot_number: int, base: int) -> None:
        super().__init__(tid, Memory(), SLOT_BYTES)
        self.slot_number = slot_number
        self.base = base
        """The address of the shared memory in its process; 0 until its program has mapped that."""
        self.interrupted: Interrupted | None = None
        self.is_suspended = False
        """Whether job control has stopped it."""

    def take_slot(self) -> int:
        return self.base + self.slot_number * SLOT_BYTES
