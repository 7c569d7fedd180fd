"""Shares a member's time and places among its clients, so that one with many requests does not stall the others.

A client is a connection, of either protocol.
"""

import asyncio
import contextlib
from collections import Counter, OrderedDict, deque
from collections.abc import AsyncIterator, Callable, Hashable

from kcore.pacing import SHARED_ROWS_MIN
from kcore.steps import TURN_ROWS, SteppedJob
from kstore.errors import Overloaded

LONG_READS_MAX = 4
"""The reads that need several iterations and run at a time. One client gets half of these places."""
WAITING_READS_MAX = 10_000
"""The reads of one client that may wait for their first step, and as many for a place among the long ones."""


class FairQueue[T]:
    """A queue for each client. The clients take turns."""

    def __init__(self) -> None:
        self._queues: OrderedDict[Hashable, deque[T]] = OrderedDict()

    def __bool__(self) -> bool:
        return bool(self._queues)

    def count(self, client: Hashable) -> int:
        return len(self._queues.get(client, ()))

    def append(self, client: Hashable, item: T) -> None:
        self._queues.setdefault(client, deque()).append(item)

    def pop(self) -> T:
        client, queue = self._queues.popitem(last=False)
        item = queue.popleft()
        if queue:
            self._queues[client] = queue
        return item


class Places:
    """A semaphore of whose places one client gets only half. So no more than that wait ahead of another client."""

    def __init__(self, places: int, waiting_max: int, what: str) -> None:
        self._all = asyncio.Semaphore(places)
        self._each = places // 2
        self._waiting_max = waiting_max
        self._what = what
        self._own: dict[Hashable, asyncio.Semaphore] = {}
        self._users: Counter[Hashable] = Counter()

    def is_free(self, client: Hashable) -> bool:
        return self._users[client] < self._each and not self._all.locked()

    @contextlib.asynccontextmanager
    async def taken_by(self, client: Hashable) -> AsyncIterator[None]:
        """Wait for a place, and hold it. Raises Overloaded."""
        if self._users[client] >= self._waiting_max:
            raise Overloaded(f'more than {self._waiting_max} {self._what} of one connection are under way')
        self._users[client] += 1
        try:
            async with self._own.setdefault(client, asyncio.Semaphore(self._each)), self._all:
                yield
        finally:
            self._users[client] -= 1
            if not self._users[client]:
                del self._users[client], self._own[client]


class ReadTurns:
    """Begins reads of ranges. Those of one event-loop iteration share the work of one, and further ones queue."""

    def __init__(self) -> None:
        self.long = Places(LONG_READS_MAX, WAITING_READS_MAX, 'long reads')
        self._cost = 0
        self._waiting: FairQueue[Callable[[], None]] = FairQueue()
        self._is_scheduled = False

    def begin(self, client: Hashable, read: Callable[[], None]) -> None:
        """Call `read` in the client's turn. It takes its first step with `advance`. Raises Overloaded."""
        if self._cost < TURN_ROWS and not self._waiting:
            read()
        elif self._waiting.count(client) < WAITING_READS_MAX:
            self._waiting.append(client, read)
        else:
            raise Overloaded(f'more than {WAITING_READS_MAX} reads of one connection are waiting')

    def advance[T](self, job: SteppedJob[T]) -> bool:
        """Take the first step of a read, and return whether it is done."""
        is_done = job.advance()
        self._cost += job.cost
        if self._cost >= SHARED_ROWS_MIN:
            self._schedule()
        return is_done

    def _schedule(self) -> None:
        if not self._is_scheduled:
            self._is_scheduled = True
            asyncio.get_running_loop().call_soon(self._next_iteration)

    def _next_iteration(self) -> None:
        self._is_scheduled = False
        self._cost = 0
        try:
            while self._waiting and self._cost < TURN_ROWS:
                self._cost += 1
                self._waiting.pop()()
        finally:
            if self._cost:
                self._schedule()
