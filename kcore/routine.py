"""Timers of routine work: heartbeats, repairs and other periodic passes that find nothing new in an unchanged cluster.

In production they are plain timers. A cluster in virtual time sets `ACTIVITY`. A routine timer there waits for the next
change once the cluster is quiet, so an idle day costs no CPU. Work that is due at a certain time needs a plain timer.
"""

import asyncio
from collections.abc import AsyncIterator, Callable
from contextlib import asynccontextmanager
from contextvars import ContextVar, copy_context


class Activity:
    """When a cluster last changed, and the timers that wait for its next change."""

    def __init__(self) -> None:
        self._loop = asyncio.get_running_loop()
        self.changed_at = self._loop.time()
        self.parked: dict[Timer, None] = {}

    def note_change(self) -> None:
        self.changed_at = self._loop.time()
        parked = self.parked
        self.parked = {}
        for timer in parked:
            timer.arm()


ACTIVITY: ContextVar[Activity | None] = ContextVar('ACTIVITY', default=None)


class Timer:
    """Calls back after `period_s`, but waits for a change if the last one is more than `settle_s` ago."""

    def __init__(self, period_s: float, callback: Callable[[], object], settle_s: float = 0.0) -> None:
        self._loop = asyncio.get_running_loop()
        self._context = copy_context()
        self._callback = callback
        self._activity = ACTIVITY.get()
        self._handle: asyncio.TimerHandle | None = None
        now = self._loop.time()
        self._due = now + period_s
        if self._activity is not None and now > self._activity.changed_at + settle_s:
            self._activity.parked[self] = None
        else:
            self.arm()

    def arm(self) -> None:
        self._handle = self._loop.call_at(self._due, self._callback, context=self._context)

    def cancel(self) -> None:
        if self._handle is not None:
            self._handle.cancel()
        elif self._activity is not None:
            self._activity.parked.pop(self, None)


def note_change() -> None:
    """Report a change that no write to the API shows."""
    activity = ACTIVITY.get()
    if activity is not None:
        activity.note_change()


async def sleep(period_s: float, settle_s: float = 0.0) -> None:
    """`asyncio.sleep` between two routine passes."""
    due = asyncio.Event()
    timer = Timer(period_s, due.set, settle_s)
    try:
        await due.wait()
    finally:
        timer.cancel()


@asynccontextmanager
async def timeout(period_s: float, settle_s: float = 0.0) -> AsyncIterator[None]:
    """`asyncio.timeout` around the wait between two routine passes."""
    async with asyncio.timeout(None) as limit:
        timer = Timer(period_s, lambda: limit.reschedule(0), settle_s)
        try:
            yield
        finally:
            timer.cancel()
