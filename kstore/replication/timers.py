"""The timers of a node: Raft's ticks, and the flush of messages that the leader has deferred.

A member sleeps through the ticks in which nothing can happen (`roles.ticks_until_due`), and counts them when it next
wakes up. Each heartbeat moves a follower's timer, so that the timer never fires while the leader lives. A stalled
process counts only the ticks that it meant to sleep through: a stall of the whole machine therefore causes no election.
"""

import asyncio
import contextvars
from collections.abc import Callable

from kstore.raft import roles
from kstore.raft.core import RaftCore

DEFER_S = 0.002
"""Longest delay of a message to a follower that serves watches. The first commit in this time is sent at once."""
STALL_S = 0.01
"""Time without progress after which the leader turns to its standbys."""


class Timers:
    """The timers of a Raft node. Call `catch_up` before the core gets input, and `arm` once its output is processed."""

    def __init__(self, core: RaftCore, tick_s: float, tick: Callable[[int], None], iterate: Callable[[], None]) -> None:
        self._core = core
        self._tick_s = tick_s
        self._tick = tick
        self._iterate = iterate
        self._loop = asyncio.get_running_loop()
        self._context = contextvars.copy_context()
        self._counted_at = self._loop.time()
        """Time of the last tick that was counted."""
        self._planned = 0
        """The ticks from `_counted_at` until the timer fires."""
        self._ticker: asyncio.TimerHandle | None = None
        self._flusher: asyncio.Handle | None = None
        self._hurried_at = 0.0
        self._stall: asyncio.TimerHandle | None = None
        self._awaited: tuple[int, int] | None = None

    def uncounted(self) -> int:
        """The ticks that the next `catch_up` will count."""
        return min(int((self._loop.time() - self._counted_at) / self._tick_s), self._planned)

    def catch_up(self) -> None:
        passed = int((self._loop.time() - self._counted_at) / self._tick_s)
        if passed:
            self._count(min(passed, self._planned))

    def arm(self) -> None:
        core = self._core
        slack = roles.ticks_until_due(core)
        if slack != self._planned:
            self._planned = slack
            if self._ticker is not None:
                self._ticker.cancel()
            due = self._counted_at + slack * self._tick_s
            self._ticker = self._loop.call_at(due, self._ticked, context=self._context)
        awaited = None if core.leading is None else core.leading.oldest_without_quorum
        if core.leading is not None and core.leading.has_deferred:
            self._plan_flush(committed=awaited is None)
        if awaited != self._awaited:
            self._awaited = awaited
            if self._stall is not None:
                self._stall.cancel()
            self._stall = self._loop.call_later(STALL_S, self._stalled, context=self._context) if awaited else None

    def _plan_flush(self, *, committed: bool) -> None:
        now = self._loop.time() if committed else None
        if now is not None and now >= self._hurried_at + DEFER_S:
            self._hurried_at = now
            if self._flusher is not None:
                self._flusher.cancel()
            self._flusher = self._loop.call_soon(self._flush, context=self._context)
        elif self._flusher is None:
            self._flusher = self._loop.call_later(DEFER_S, self._flush, context=self._context)

    def close(self) -> None:
        for timer in (self._ticker, self._flusher, self._stall):
            if timer is not None:
                timer.cancel()

    def _count(self, ticks: int) -> None:
        self._planned -= ticks
        self._counted_at = self._counted_at + ticks * self._tick_s if self._planned else self._loop.time()
        self._tick(ticks)

    def _ticked(self) -> None:
        self._counted_at = self._loop.time() - (self._planned + 1) * self._tick_s  # timers may fire slightly early
        self._iterate()

    def _flush(self) -> None:
        self._flusher = None
        self._core.flush_deferred(to_all=False)
        self._iterate()

    def _stalled(self) -> None:
        self.catch_up()
        self._core.flush_deferred(to_all=True)
        if self._core.leading is not None:
            self._core.leading.heartbeats.interrupt()
        self._iterate()
