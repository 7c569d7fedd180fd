"""A concurrency limit whose slots expire, so that no task waits long for one that hangs."""

import asyncio
from contextlib import AbstractAsyncContextManager


class Turns:
    """A semaphore whose slots expire after a time."""

    def __init__(self, at_once: int, patience_s: float) -> None:
        """A task loses its slot after `patience_s`: it may be blocked on a task that waits for one.

        If no task has finished for that long, all waiting tasks go on without a slot. A queue that moves keeps its
        limit, however long it is.
        """
        self._free = asyncio.Semaphore(at_once)
        self._patience_s = patience_s
        self._began: dict[object, float] = {}
        """When each occupied slot was taken, oldest first."""
        self._waiting: dict[asyncio.Timeout, None] = {}
        self._moved_at = 0.0
        self._watchdog: asyncio.TimerHandle | None = None

    def slot(self) -> AbstractAsyncContextManager[None]:
        """Hold a slot during the block."""
        return _Turn(self)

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
        waiting = self._waiting
        self._waiting = {}
        self._watchdog = None
        for stalled in waiting:
            stalled.reschedule(moved_at)

    def _write_off(self) -> None:
        overdue = asyncio.get_running_loop().time() - self._patience_s
        while self._began and next(iter(self._began.values())) <= overdue:
            self._end(next(iter(self._began)))

    def _end(self, turn: object) -> None:
        if self._began.pop(turn, None) is not None:
            self._free.release()


class _Turn:
    """The context manager that holds one slot.

    Each request needs one, and a generator would cost three times as much.
    """

    def __init__(self, turns: Turns) -> None:
        self._turns = turns
        self._now = asyncio.get_running_loop().time

    async def __aenter__(self) -> None:
        turns = self._turns
        if await (turns._wait() if turns._free.locked() else turns._free.acquire()):
            turns._began[self] = self._now()

    async def __aexit__(self, *_: object) -> None:
        self._turns._moved_at = self._now()
        self._turns._end(self)
