"""A loop in virtual time that also serves real sockets, threads and programs.

When no callback is ready, its clock does one of three things. It stands still while the outside owes an answer. It runs
at real speed while a thread or a program works. Otherwise it jumps to the next timer. See `kcore.sim.outside`.

It replaces private methods of CPython's selector loop. tests/unit/kcore/test_live.py pins them.
"""

import asyncio
import contextlib
import itertools
import math
import random
import selectors
import time
from collections import Counter, defaultdict
from collections.abc import Callable, Iterator
from contextvars import Context
from heapq import heapify, heappop, heappush
from typing import Any, Literal
from weakref import WeakSet

from kcore.env.simulated.loop import CURRENT_HOST, Deadlock, SimClock, SimLoop, host_of, is_step
from kcore.sim.inlining import Inliner, Subtask
from kcore.sim.outside import ANSWER_S, REACTION_S, CountedSocket, Outside

TICKS_PER_S = 1 << 20
"""The resolution of timers. As a power of two it keeps sums exact, so a run does not depend on its start time."""
POLL_TURNS = 50
"""A busy loop polls its sockets once in so many turns."""
CREEP_TURNS = 2_000
CREEP_S = 0.5
"""Time advances by CREEP_S every CREEP_TURNS even in a loop that is never idle, so that timeouts end a hot loop."""
STUCK_S = 10.0
"""Real time after which a frozen clock without any work counts as a deadlock."""
SHORT_NAPS = 3
SHORT_NAP_S = 0.0002
LONG_NAP_S = 0.02
"""The pauses between two looks at a follower that works. The first are shorter than a selector can wait."""

Mode = Literal['real', 'frozen', 'unfrozen', 'forced']
"""How the loop's clock moves.

real: it follows the machine's. frozen: it does not jump. unfrozen: it jumps despite `frozen`. forced: it jumps despite
`frozen` and long jobs.
"""


class LiveLoop(SimLoop):
    def __init__(self, seed: int = 0) -> None:
        self._sockets = selectors.DefaultSelector()
        super().__init__(SimClock(), random.Random(seed), self._sockets)  # noqa: S311
        self.set_exception_handler(None)
        self.outside = Outside(self)
        self.shuffled: set[str] = set()
        """Hosts whose tasks run in an order drawn from the seed."""
        self.interrupts: list[BaseException] = []
        """Errors to raise out of the loop before its next turn."""
        self.modes: Counter[Mode] = Counter()
        self._tasks: defaultdict[str, WeakSet[asyncio.Task[Any]]] = defaultdict(WeakSet)
        """The tasks of each host. `asyncio.all_tasks` would also visit those of all clusters that await collection."""
        self._timers: list[tuple[float, int, asyncio.TimerHandle]] = []
        self._inliner = Inliner()
        self._numbers = itertools.count()
        self._purge_at = 1_000
        self._idlers: list[asyncio.Future[None]] = []
        self._busy_turns = 0
        self._stuck_s = 0.0
        self._naps = 0
        self._real_zero: float | None = None
        """In real time, the machine's time at which the loop's was 0."""
        self.observers: list[Callable[[], None]] = []
        """The callbacks that run after each step of the clock and each change of its mode."""

    def reseed(self, seed: int) -> None:
        """Reset the random order of tasks, so that the same seed gives the same order from here on."""
        self._rng.seed(seed)
        self._tasks_made = self._busy_turns = 0

    @contextlib.contextmanager
    def mode(self, mode: Mode) -> Iterator[None]:
        self._count(mode, 1)
        try:
            yield
        finally:
            self._count(mode, -1)

    def inlining(self, *, awaited: bool) -> contextlib.AbstractContextManager[None]:
        """See `kcore.tasks.inlined_subtasks`."""
        self._ready.divert = self._inliner.take  # a loop that never inlines does without this call for each callback
        return self._inliner.as_parent(awaited=awaited)

    def _count(self, mode: Mode, change: int) -> None:
        self.modes[mode] += change
        if mode == 'real':
            self._clock.advance(max(0.0, self.time() - self._clock.monotonic()))
            self._real_zero = time.monotonic() - self._clock.monotonic() if self.modes['real'] else None
            self.leap(0.0)

    def time(self) -> float:
        """The loop's current time. Reading it changes nothing, because other threads read it too."""
        zero = self._real_zero
        return self._clock.monotonic() if zero is None else time.monotonic() - zero

    def leap(self, seconds: float) -> None:
        """Move the clock in one step, as after a suspend. All timers on the way are due at once."""
        self._clock.advance(seconds)
        if self._real_zero is not None:
            self._real_zero -= seconds
        for observer in self.observers:
            observer()

    async def idle(self) -> None:
        """Return when nothing can happen until time passes, or when the loop seems to stay busy for ever."""
        self._idlers.append(self.create_future())
        await self._idlers[-1]

    def tasks_of(self, host: str) -> list[asyncio.Task[Any]]:
        """Unfinished tasks that were started with this `CURRENT_HOST`, oldest first."""
        left = sorted((task for task in self._tasks[host] if not task.done()), key=hash)
        if not left:
            del self._tasks[host]
        return left

    # --- one turn

    def _run_once(self) -> None:
        if self.interrupts:
            raise self.interrupts.pop()
        ready = self._ready
        inliner = self._inliner
        if inliner.due:  # a task was cancelled while the loop did not run
            inliner.run_due()
        next_s = self._take_due()
        if ready or self._stopping:  # type: ignore[attr-defined]
            self._work_on()
        elif not self._poll(0):
            self._pass_time(next_s)
        self._reorder()
        for _ in range(len(ready)):
            handle = ready.popleft()
            if not handle.cancelled():
                handle._run()
                if inliner.due:
                    inliner.run_due()

    def _shuffled(self, ready: list[asyncio.Handle]) -> list[asyncio.Handle]:
        """Shuffle neighbouring task steps of the `shuffled` hosts.

        Everything else keeps asyncio's order for libraries.
        """
        order: list[asyncio.Handle] = []
        steps: list[asyncio.Handle] = []
        for handle in ready:
            if is_step(handle) and host_of(handle) in self.shuffled:
                steps.append(handle)
                continue
            if len(steps) > 1:
                self._rng.shuffle(steps)
            order += steps
            order.append(handle)
            steps.clear()
        if len(steps) > 1:
            self._rng.shuffle(steps)
        return order + steps

    def _take_due(self) -> float:
        """Make the due timers ready. Returns the time until the next one."""
        timers = self._timers
        now = self.time()
        while timers and (timers[0][0] <= now or timers[0][2].cancelled()):
            handle = heappop(timers)[2]
            if not handle.cancelled():
                self._ready.append(handle)
        return timers[0][0] - now if timers else math.inf

    def _work_on(self) -> None:
        self._busy_turns = self._busy_turns + 1
        self._stuck_s = 0.0
        if not self._busy_turns % POLL_TURNS:
            self._poll(0)
        if not self._busy_turns % CREEP_TURNS and not (self.modes['real'] or self.frozen):
            self.leap(CREEP_S)
        if not self._busy_turns % (2 * CREEP_TURNS):
            self._wake_idlers()

    @property
    def frozen(self) -> bool:
        return bool(self.modes['frozen']) and not (self.modes['unfrozen'] or self.modes['forced'])

    def _pass_time(self, next_s: float) -> None:
        outside = self.outside
        if outside.followers and not self.modes['real']:
            if self._wait_for_followers():
                return
            next_s = self._take_due()
            if self._ready:
                return
        if not self.modes['real'] and outside.stops_time():
            self._poll(REACTION_S)
            return
        if self._ready:  # a thread has delivered its result and ended since the turn began
            return
        self._busy_turns = 0
        if self._idlers:
            self._wake_idlers()
        elif self.modes['real'] or next_s == math.inf:
            self._poll(min(next_s, 1.0))
        elif self.frozen:
            if not self._poll(REACTION_S) and not outside.has_jobs:
                self._stuck_s += REACTION_S
            if self._stuck_s > STUCK_S:
                self._stuck_s = 0.0
                raise Deadlock('every task waits, and the clock is frozen')
        elif (outside.has_jobs and not self.modes['forced']) or outside.may_react():
            began = time.monotonic()
            most_s = min(next_s, REACTION_S)
            self._poll(most_s)
            self.leap(min(next_s, _on_grid(min(time.monotonic() - began, most_s))))
        else:
            self.leap(next_s)

    def _wait_for_followers(self) -> bool:
        """Wait a moment if a follower works. Returns False if all rest, and all that they have sent was read."""
        if not any(follower.works() for follower in self.outside.followers):
            self._naps = 0
            return self._poll(0)
        self._naps += 1
        if self._naps <= SHORT_NAPS:
            time.sleep(SHORT_NAP_S)
        elif self._poll(min(self._naps * SHORT_NAP_S, LONG_NAP_S)):
            self._naps = 0
        return True

    def _wake_idlers(self) -> None:
        for idler in self._idlers:
            if not idler.done():
                idler.set_result(None)
        self._idlers.clear()

    def _poll(self, timeout_s: float) -> bool:
        events = self._sockets.select(timeout_s)
        self._process_events(events)  # type: ignore[attr-defined]
        return bool(events)

    def call_at(  # type: ignore[override]
        self, when: float, callback: Callable[..., object], *args: Any, context: Context | None = None
    ) -> asyncio.TimerHandle:
        """Schedule a timer. Timers for the same instant run in the order of their creation."""
        handle = asyncio.TimerHandle(when, callback, args, self, context)
        if len(self._timers) > self._purge_at:
            self._timers = [timer for timer in self._timers if not timer[2].cancelled()]
            heapify(self._timers)
            self._purge_at = 2 * len(self._timers) + 1_000
        if when < math.inf:
            heappush(self._timers, (_on_grid(when), next(self._numbers), handle))
        return handle

    # --- what starts work outside

    def _make_task(self, _: asyncio.AbstractEventLoop, coro: Any, **options: Any) -> Any:
        if self._inliner.parents and asyncio.current_task(self) in self._inliner.parents:
            return Subtask(self, coro, options)
        task: Any = super()._make_task(self, coro, **options)
        self._tasks[CURRENT_HOST.get()].add(task)
        return task

    def run_in_executor(self, executor: Any, func: Callable[..., Any], *args: Any) -> asyncio.Future[Any]:  # type: ignore[override]
        future = super().run_in_executor(executor, func, *args)
        self.outside.add_job(lambda: not future.done())
        return future

    async def shutdown_default_executor(self, *args: Any) -> None:
        with self.outside.job():
            await super().shutdown_default_executor(*args)

    async def sock_connect(self, sock: Any, address: Any) -> None:
        with self.outside.job(ANSWER_S):
            await super().sock_connect(sock, address)

    async def _make_subprocess_transport(self, *args: Any, **options: Any) -> Any:
        transport = await super()._make_subprocess_transport(*args, **options)  # type: ignore[misc]
        self.outside.add_job(lambda: transport.get_returncode() is None)
        return transport

    def _make_socket_transport(self, sock: Any, *args: Any, **options: Any) -> Any:
        return super()._make_socket_transport(self._counted(sock, options), *args, **options)  # type: ignore[misc]

    def _make_ssl_transport(self, sock: Any, *args: Any, **options: Any) -> Any:
        return super()._make_ssl_transport(self._counted(sock, options), *args, **options)  # type: ignore[misc]

    def _counted(self, sock: Any, options: dict[str, Any]) -> CountedSocket:
        return CountedSocket(sock, self.outside, accepted=bool(options.get('server') or options.get('server_side')))


def _on_grid(seconds: float) -> float:
    return math.ceil(seconds * TICKS_PER_S) / TICKS_PER_S
