"""A concurrency limit whose slots expire, so that no task waits long for one that hangs."""

from __future__ import annotations

import asyncio
import contextlib
from collections.abc import AsyncIterator


class Turns:
    def __init__(self, at_once: int, patience_s: float) -> None:
        """A task loses its slot after `patience_s`: it may be blocked on a task that waits for one.

        If no task has finished for that long, all waiting tasks go on without a slot. A queue that moves keeps its
        limit, however long it is.
        """
        self._free, self._patience_s = asyncio.Semaphore(at_once), patience_s
        self._began: dict[object, float] = {}
        """When each occupied slot was taken, oldest first."""
        self._waiting: dict[asyncio.Timeout, None] = {}
        self._moved_at = 0.0
        self._watchdog: asyncio.TimerHandle | None = None

    @contextlib.asynccontextmanager
    async def turn(self) -> AsyncIterator[None]:
        loop, mine = asyncio.get_running_loop(), object()
        if await (self._wait() if self._free.locked() else self._free.acquire()):
            self._began[mine] = loop.time()
        try:
            yield
        finally:
            self._moved_at = loop.time()
            self._end(mine)

    async def _wait(self) -> bool:
        """Wait in the queue, and return whether the task got a slot."""
        self._write_off()
        if self._watchdog is None:
            self._moved_at = asyncio.get_running_loop().time()
            self._arm()
        stalled = asyncio.timeout(None)
        self._waiting[stalled] = None
        try:
            async with stalled:
                return await self._free.acquire()
        except TimeoutError:
            return False
        finally:
            self._waiting.pop(stalled, None)
            if not self._waiting and self._watchdog is not None:
                self._watchdog.cancel()
                self._watchdog = None

    def _arm(self) -> None:
        due = self._moved_at + self._patience_s
        self._watchdog = asyncio.get_running_loop().call_at(due, self._check, self._moved_at)

    def _check(self, moved_at: float) -> None:
        if self._moved_at > moved_at:
            self._write_off()
            self._arm()
            return
        waiting, self._waiting, self._watchdog = self._waiting, {}, None
        for stalled in waiting:
            stalled.reschedule(moved_at)

    def _write_off(self) -> None:
        overdue = asyncio.get_running_loop().time() - self._patience_s
        while self._began and next(iter(self._began.values())) <= overdue:
            self._end(next(iter(self._began)))

    def _end(self, turn: object) -> None:
        if self._began.pop(turn, None) is not None:
            self._free.release()
