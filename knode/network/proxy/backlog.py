"""Keeps one owner's large amount of work from delaying other owners, or the agent's other tasks."""

import asyncio
from collections import OrderedDict
from collections.abc import Iterator
from itertools import chain

from kclient.progress import Wakeup
from kcore.env import Clock

SLICE_S = 0.005
"""How long a loop may run before it lets other tasks run."""


class Backlog[T]:
    """A queue without duplicates, in which the owners take turns."""

    def __init__(self) -> None:
        self._queues: OrderedDict[str, OrderedDict[T, None]] = OrderedDict()
        self._filled = Wakeup()

    def __bool__(self) -> bool:
        return bool(self._queues)

    def __iter__(self) -> Iterator[T]:
        return chain.from_iterable(self._queues.values())

    def put(self, owner: str, item: T) -> None:
        self._queues.setdefault(owner, OrderedDict())[item] = None
        self._filled.set()

    def take(self) -> T:
        """Remove and return the next owner's next item. Raises KeyError if the backlog is empty."""
        owner, queue = self._queues.popitem(last=False)
        item, _ = queue.popitem(last=False)
        if queue:
            self._queues[owner] = queue
        elif not self._queues:
            self._filled.clear()
        return item

    def has_work(self) -> bool:
        """Whether items remain, or the consumer is not back in `wait`."""
        return self._filled.has_work()

    async def wait(self) -> None:
        """Wait until the backlog is not empty."""
        await self._filled.wait()


class Slicer:
    """Interrupts a long loop from time to time, so that other tasks run."""

    def __init__(self, clock: Clock) -> None:
        self._clock = clock
        self._until = 0.0

    async def pause(self) -> None:
        """Let the other tasks run, if they have not for SLICE_S."""
        if self._clock.monotonic() >= self._until:
            await asyncio.sleep(0)
            self._until = self._clock.monotonic() + SLICE_S
