"""Request deadlines: one timer for all requests, because nearly none of them ever comes due."""

import asyncio
import math
from contextvars import Context
from functools import cached_property


class Deadline:
    """A timeout like `asyncio.timeout`, but for a plain `with` block and without its own timer. Raises TimeoutError."""

    __slots__ = ('_cancelling', '_deadlines', 'task')

    def __init__(self, deadlines: Deadlines, limit_s: float) -> None:
        task = asyncio.current_task(deadlines.loop)
        assert task is not None
        self._deadlines = deadlines
        self.task = task
        self._cancelling = task.cancelling()
        when = deadlines.due[self] = deadlines.loop.time() + limit_s
        if when < deadlines.timer_at:
            deadlines.arm(when)

    def __enter__(self) -> None:
        pass

    def __exit__(self, kind: object, error: BaseException | None, traceback: object) -> None:
        struck = self._deadlines.due.pop(self, None) is None
        if struck and self.task.uncancel() <= self._cancelling and kind is asyncio.CancelledError:
            raise TimeoutError from error


class Deadlines:
    """The deadlines of all running requests."""

    def __init__(self) -> None:
        self.due: dict[Deadline, float] = {}
        self._timer: asyncio.TimerHandle | None = None
        self.timer_at = math.inf

    @cached_property
    def loop(self) -> asyncio.AbstractEventLoop:
        return asyncio.get_running_loop()

    def close(self) -> None:
        if self._timer is not None:
            self._timer.cancel()

    def move(self, deadline: Deadline, limit_s: float) -> None:
        """Let a deadline come due `limit_s` from now, unless it has struck."""
        if deadline in self.due:
            when = self.due[deadline] = self.loop.time() + limit_s
            if when < self.timer_at:
                self.arm(when)

    def arm(self, when: float) -> None:
        self.close()
        # The timer serves all tasks, so it must not pause with the simulated host of the one that arms it.
        self._timer = self.loop.call_at(when, self._strike, context=Context())
        self.timer_at = when

    def _strike(self) -> None:
        now = self.loop.time()
        self._timer = None
        self.timer_at = math.inf
        for deadline in [d for d, when in self.due.items() if when <= now]:
            del self.due[deadline]
            deadline.task.cancel()
        first = min(self.due.values(), default=math.inf)
        if first < math.inf:
            self.arm(first)
