"""The clock of a test cluster."""

import asyncio
from collections.abc import Awaitable, Callable, Coroutine, Iterator
from contextlib import AbstractContextManager, contextmanager, nullcontext, suppress
from datetime import datetime, timedelta
from typing import Any

from kcore import routine, tasks
from kcore.meta.times import parse_time
from kcore.sim.live import LiveLoop
from kubeling.testing.errors import UsageError, as_usage
from kubeling.testing.mistakes import Ledger, awaited, entered
from kubeling.text import durations

Duration = durations.Duration
POLL_S = 0.1


def seconds(duration: Duration) -> float:
    with as_usage():
        return durations.seconds_of(duration)


def live_loop(purpose: str) -> LiveLoop:
    loop = asyncio.get_running_loop()
    if not isinstance(loop, LiveLoop):
        raise UsageError(
            f"{purpose} needs Kubeling's event loop: mark the test with @pytest.mark.kubeling, "
            'or call kubeling.testing.run() instead of asyncio.run()'
        )
    return loop


class Clock:
    """A test cluster's clock. All clusters of one event loop move together, and each has its own wall time."""

    def __init__(self, start: datetime, ledger: Ledger | None = None) -> None:
        self._ledger = ledger or Ledger()
        self._loop = asyncio.get_running_loop()
        self._live = self._loop if isinstance(self._loop, LiveLoop) else None
        self.activity = routine.Activity()
        self.failure: asyncio.Future[BaseException] = self._loop.create_future()
        """An error of a component or an operator. It ends every wait."""
        self._changed = asyncio.Event()
        self._start = start
        self._zero = self._loop.time()
        self._observers: list[Callable[[], None]] = self._live.observers if self._live else []
        self.diagnose: Callable[[], Awaitable[str]] | None = None
        """Explains a timeout of `run_until`."""

    @contextmanager
    def observed(self, observer: Callable[[], None]) -> Iterator[None]:
        """During the block, call the function whenever the time has jumped."""
        self._observers.append(observer)
        try:
            yield
        finally:
            self._observers.remove(observer)

    def set(self, moment: datetime) -> None:
        """Set the wall time, as an administrator would. No time passes."""
        if moment.tzinfo is None:
            raise UsageError(f'{moment} needs a time zone')
        self._start = moment - timedelta(seconds=self.monotonic())
        for observer in self._observers:
            observer()
        self.note_change()

    def monotonic(self) -> float:
        """Seconds since the cluster started."""
        return self._loop.time() - self._zero

    def wall(self) -> datetime:
        """The time that the cluster writes into objects."""
        return self._start + timedelta(seconds=self.monotonic())

    now = wall

    def offset(self) -> float:
        """The wall time in seconds since 1970, minus the time of the event loop."""
        return self._start.timestamp() - self._zero

    @property
    def virtual(self) -> bool:
        return self._live is not None and not self._live.modes['real']

    @awaited
    async def advance(self, duration: Duration) -> None:
        """Let time pass, with all that is due on the way. In real time the control plane leaps ahead in one step."""
        loop = live_loop('advance()')
        span_s = seconds(duration)
        await loop.idle()
        if self.virtual:
            with self.forced():
                await self.wait(asyncio.Event().wait(), span_s)
        else:
            loop.leap(span_s)
        self.activity.note_change()  # brings heartbeats up to date
        await loop.idle()

    @awaited
    async def run_until(self, goal: datetime | str | Callable[[], Any], *, within: Duration = '24h') -> None:
        """Advance to a time, given as a datetime or in RFC 3339, or until a function returns a true value."""
        __tracebackhide__ = True
        if callable(goal):
            with self.forced():
                if not await self.wait(self.poll(goal), seconds(within)):
                    cause = await self.diagnose() if self.diagnose else ''
                    raise AssertionError(f'the condition of run_until() was not met within {within}{cause}')
            return
        with as_usage():
            moment = parse_time(goal) if isinstance(goal, str) else goal
        if moment.tzinfo is None or moment < self.now():
            raise UsageError(f"{moment} needs a time zone and must not be before the cluster's time, {self.now()}")
        await self.advance(moment - self.now())

    @entered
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

    def unfrozen(self) -> AbstractContextManager[None]:
        """Inside the block, virtual time passes even if it is frozen, but it still waits for threads and programs."""
        return self._live.mode('unfrozen') if self._live else nullcontext()

    def fail(self, error: BaseException) -> None:
        if not self.failure.done():
            self.failure.set_result(error)

    def raise_failure(self) -> None:
        """Raise the pending failure, if any. Each one is raised once."""
        if self.failure.done():
            error = self.failure.result()
            self.failure = self._loop.create_future()
            raise error

    async def wait(self, work: Coroutine[Any, Any, object], limit_s: float) -> bool:
        """Wait for `work`, and return whether it ended in time. A frozen clock allows only what needs no time."""
        frozen = self._live is not None and self._live.frozen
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

    def next_change(self) -> asyncio.Event:
        """An event that the next change in the cluster sets."""
        return self._changed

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
