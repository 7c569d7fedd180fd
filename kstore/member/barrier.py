"""The read barrier: wait until the local state contains every write that was acknowledged before the call.

Callers are batched into one `Node.read_index` round at a time. A failed round is repeated until their deadlines.
"""

import asyncio
from collections.abc import Callable
from typing import Any

from kcore.env import Clock
from kstore.errors import NoLeader, StoreError
from kstore.replication.node import Node

Passed = Callable[[StoreError | None], None]


class ReadBarrier:
    """The linearizable reads that wait at one member."""

    def __init__(self, node: Node, clock: Clock, timeout_s: float, wake: Callable[[], None]) -> None:
        """Set up the barrier. `wake` makes the router begin to retry and expire waiting requests."""
        self._node = node
        self._now = clock.monotonic
        self._timeout_s = timeout_s
        self._wake = wake
        self._loop = asyncio.get_running_loop()
        self._scheduled = self.in_round = False
        self.waiting: list[tuple[Passed, float]] = []
        """The readers that have no read round yet, with their deadlines."""
        self.failed = 0

    def read(self, ready: Passed) -> None:
        """Call `ready(None)` once the local state is up to date, or `ready(error)` at the deadline."""
        self.waiting.append((ready, self._now() + self._timeout_s))
        if self.in_round or not self._node.is_leader:  # the node itself watches over a round of the leader
            self._wake()
        if not self._scheduled and not self.in_round:
            self._scheduled = True
            self._loop.call_soon(self._start_now)

    async def passed(self) -> None:
        """Wait until the local state is up to date. Raises NoLeader at the deadline."""
        done: asyncio.Future[StoreError | None] = self._loop.create_future()
        self.read(lambda error: None if done.done() else done.set_result(error))
        error = await done
        if error:
            raise error

    def sweep(self, now: float) -> None:
        """Fail overdue callers and start a round for the others."""
        overdue = [ready for ready, deadline in self.waiting if deadline <= now]
        if overdue:
            self.waiting = [(ready, deadline) for ready, deadline in self.waiting if deadline > now]
            self.failed += len(overdue)
            for ready in overdue:
                ready(NoLeader('no leader confirmed the read in time'))
        self._start_round()

    def _start_now(self) -> None:
        self._scheduled = False
        self._start_round()
        self._node.received()

    def _start_round(self) -> None:
        if self.in_round or not self.waiting:
            return
        self.in_round = True
        batch = self.waiting
        self.waiting = []

        def done(result: Any) -> None:
            self.in_round = False
            if not isinstance(result, int):  # no leader, or leadership moved: the next sweep asks again
                self.waiting = batch + self.waiting
                self._wake()
                return
            for ready, _ in batch:
                ready(None)
            if self.waiting:
                self._start_round()

        self._node.read_index(done)
