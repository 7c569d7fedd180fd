"""The workers of one queue, whose number grows while all of them hang."""

import asyncio
from collections.abc import Callable

STALL_S = 1.0
"""The workers double when all are busy and none has finished for this long."""


class Crew:
    """Each worker does its work on one item inside `with crew:`.

    A few items that wait for a webhook would otherwise hold all workers, and so delay everybody's items.
    Workers are never dismissed, since an idle one costs only a waiting task.
    """

    def __init__(self, start_worker: Callable[[int], object], size_max: int) -> None:
        """`start_worker` gets the number of a new worker. There is none before `grow_to`."""
        self.size = 0
        self._start_worker = start_worker
        self._size_max = size_max
        self._busy = 0
        self._stall: asyncio.TimerHandle | None = None

    def grow_to(self, size: int) -> None:
        while self.size < min(size, self._size_max):
            self._start_worker(self.size)
            self.size += 1

    def __enter__(self) -> None:
        self._busy += 1
        if self._busy == self.size < self._size_max:
            self._cancel()
            self._stall = asyncio.get_running_loop().call_later(STALL_S, self._double, asyncio.current_task())

    def __exit__(self, *_: object) -> None:
        self._busy -= 1
        self._cancel()

    def _double(self, worker: asyncio.Task[object] | None) -> None:
        if worker is not None and not worker.cancelling():  # a group that is ending takes no new task
            self.grow_to(2 * self.size)

    def _cancel(self) -> None:
        if self._stall is not None:
            self._stall.cancel()
            self._stall = None
