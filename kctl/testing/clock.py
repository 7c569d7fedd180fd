"""The clock of a test cluster."""

from __future__ import annotations

import asyncio
import math
import re
from collections.abc import Callable, Coroutine
from contextlib import AbstractContextManager, nullcontext, suppress
from datetime import datetime, timedelta
from typing import Any

from kcore import routine, tasks
from kcore.meta.times import parse_time
from kcore.sim.live import LiveLoop
from kctl import durations
from kctl.testing.errors import UsageError, as_usage

Duration = float | str | timedelta
"""Seconds, or text such as `90s`, `1h30m` or `7d`."""
POLL_S = 0.1


def seconds(duration: Duration) -> float:
    if isinstance(duration, str):
        with as_usage():
            duration = durations.seconds(re.sub(r'^(\d+)d(?![a-z])', lambda days: f'{24 * int(days[1])}h', duration))
    value = duration.total_seconds() if isinstance(duration, timedelta) else duration
    if not 0 <= value < math.inf:
        raise UsageError(f'a duration must be finite and not negative: {value:g}s')
    return value


def live_loop(purpose: str) -> LiveLoop:
    loop = asyncio.get_running_loop()
    if not isinstance(loop, LiveLoop):
        raise UsageError(
            f"{purpose} needs Kubeling's event loop: mark the test with @pytest.mark.kubeling, "
            'or call kctl.testing.run() instead of asyncio.run()'
        )
    return loop


class Clock:
    """All clusters of one event loop move together. Each has its own wall time."""

    def __init__(self, start: datetime) -> None:
        self._loop = asyncio.get_running_loop()
        self._live = self._loop if isinstance(self._loop, LiveLoop) else None
        self.activity = routine.Activity()
        self.failure: asyncio.Future[BaseException] = self._loop.create_future()
        """An error of a component or an operator. It ends every wait."""
        self._changed = asyncio.Event()
        self._start, self._zero = start, self._loop.time()

    def set(self, moment: datetime) -> None:
        """Set the wall time, as an administrator would. No time passes."""
        self._start = moment - timedelta(seconds=self.monotonic())
        self.note_change()

    def monotonic(self) -> float:
        """Seconds since the cluster started."""
        return self._loop.time() - self._zero

    def wall(self) -> datetime:
        """The time that the cluster writes into objects."""
        return self._start + timedelta(seconds=self.monotonic())

    now = wall

    @property
    def virtual(self) -> bool:
        return self._live is not None and not self._live.modes['real']

    async def advance(self, duration: Duration) -> None:
        """Let time pass, with all that is due on the way. In real time the control plane leaps ahead in one step."""
        loop, span_s = live_loop('advance()'), seconds(duration)
        await loop.idle()
        if self.virtual:
            with self.forced():
                await self.wait(asyncio.Event().wait(), span_s)
        else:
            loop.leap(span_s)
        self.activity.note_change()  # brings heartbeats up to date
        await loop.idle()

    async def run_until(self, goal: datetime | str | Callable[[], Any], *, within: Duration = '24h') -> None:
        """Advance to a time, given as a datetime or in RFC 3339, or until a function returns a true value."""
        __tracebackhide__ = True
        if callable(goal):
            with self.forced():
                if not await self.wait(self.poll(goal), seconds(within)):
                    raise AssertionError(f'the condition of run_until() was not met within {within}')
            return
        with as_usage():
            moment = parse_time(goal) if isinstance(goal, str) else goal
        if moment.tzinfo is None or moment < self.now():
            raise UsageError(f"{moment} needs a time zone and must not be before the cluster's time, {self.now()}")
        await self.advance(moment - self.now())

    def freeze(self) -> AbstractContextManager[None]:
        """Inside the block, time passes only on request."""
        if not self.virtual:
            raise UsageError('freeze() needs virtual time')
        return live_loop('freeze()').mode('frozen')

    def forced(self) -> AbstractContextManager[None]:
        """Inside the block, virtual time passes even if it is frozen or a thread runs."""
        return self._live.mode('forced') if self._live else nullcontext()

    def thawed(self) -> AbstractContextManager[None]:
        return self.forced() if self._live and self._live.modes['frozen'] else nullcontext()

    def fail(self, error: BaseException) -> None:
        if not self.failure.done():
            self.failure.set_result(error)

    def raise_failure(self) -> None:
        """Each failure is raised once."""
        if self.failure.done():
            error, self.failure = self.failure.result(), self._loop.create_future()
            raise error

    async def wait(self, work: Coroutine[Any, Any, object], limit_s: float) -> bool:
        """Whether `work` ended in time. A frozen clock allows only what needs no time."""
        live = self._live
        frozen = live is not None and live.modes['frozen'] and not live.modes['forced']
        working = tasks.start_detached('wait', work)
        limit = tasks.start_detached('limit', self._limit(0 if frozen else limit_s))
        try:
            ends: list[asyncio.Future[Any]] = [working, limit, self.failure]
            await asyncio.wait(ends, return_when=asyncio.FIRST_COMPLETED)
            self.raise_failure()
            return working.done()
        finally:
            await tasks.stop(limit, working)

    async def _limit(self, limit_s: float) -> None:
        await asyncio.sleep(limit_s)
        if self._live:
            await self._live.idle()

    async def poll(self, check: Callable[[], Any]) -> None:
        """Call `check` until it is true: after changes in the cluster, and at intervals that grow with the wait."""
        began = self.monotonic()
        while True:
            changed = self._changed
            if await called(check):
                return
            with suppress(TimeoutError):
                async with asyncio.timeout(POLL_S + (self.monotonic() - began) / 100):
                    await changed.wait()

    def note_change(self) -> None:
        self.activity.note_change()
        if self._live:
            self._live.outside.note_news()
        self._changed.set()
        self._changed = asyncio.Event()


async def called(function: Callable[..., Any], *args: Any) -> Any:
    __tracebackhide__ = True
    result = function(*args)
    return await result if hasattr(result, '__await__') else result
