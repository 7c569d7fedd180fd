"""Gathers the writes of a busy server, so that they reach the store together.

Flow control starts one request in each event-loop iteration. Sent at once, each write would cost its own consensus
round, its own sync and its own wake-up of every watcher. A write waits only while other requests are queued behind it
and further writes keep coming.
"""

import asyncio
from collections.abc import Callable

from kapi.storage.watchers import wake

WRITES_MAX = 32
"""A batch is sent when it has this many writes."""
WAIT_S_MAX = 0.03
"""A batch is sent when it has waited this long."""
QUIET_TURNS_MAX = 8
"""A batch is sent after this many event-loop iterations without a new write."""


class WriteBatches:
    def __init__(self) -> None:
        self.backlog: Callable[[], bool] = lambda: False
        """Returns whether other requests wait for the event loop, so that a write is worth delaying for a batch."""
        self._waiting: dict[str, asyncio.Future[None]] = {}
        self._check: asyncio.Handle | None = None
        self._quiet_turns = 0

    async def join(self, key: str) -> None:
        """Wait until the write of this key should be sent."""
        if key in self._waiting or len(self._waiting) >= WRITES_MAX:
            self._release()  # of two writes of one key, one would fail
        if self._waiting or self.backlog():
            loop = asyncio.get_running_loop()
            if not self._waiting:
                self._check = loop.call_soon(self._turn, loop, loop.time() + WAIT_S_MAX)
            self._quiet_turns = 0
            released = self._waiting[key] = loop.create_future()
            await released

    def _turn(self, loop: asyncio.AbstractEventLoop, latest: float) -> None:
        self._quiet_turns += 1
        if self._quiet_turns > QUIET_TURNS_MAX or loop.time() >= latest:
            self._release()
        else:
            self._check = loop.call_soon(self._turn, loop, latest)

    def _release(self) -> None:
        assert self._check is not None
        self._check.cancel()
        wake(self._waiting.values())
        self._waiting.clear()
