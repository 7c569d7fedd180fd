"""Runs work that can pause (see `kcore.steps`) between the other work of the event loop."""

import asyncio
import contextlib

from kcore.steps import TURN_ROWS, SteppedJob, Steps

SHARED_ROWS_MIN = 128
"""A `SharedPacer` ignores a lower cost, because counting needs a callback in the next iteration."""


class Pacer:
    """Paces a loop that awaits other things too, and so cannot be written as `Steps`. Costs have the same unit."""

    def __init__(self) -> None:
        self._cost = 0

    async def spend(self, cost: int) -> None:
        """Count some work, and pause if the work since the last pause is enough for one event-loop iteration."""
        self._cost += cost
        if self._cost >= TURN_ROWS:
            self._cost = 0
            await asyncio.sleep(0)


class SharedPacer:
    """Keeps the large steps of several tasks out of one event-loop iteration, where their costs would add up.

    Each task awaits `turn`, and then calls `spend` as soon as it knows the cost of its step.
    """

    def __init__(self) -> None:
        self._cost = 0
        self._queue = asyncio.Lock()
        """Serves the waiting tasks in order. Only the first of them wakes in each iteration."""

    async def turn(self) -> None:
        if self._cost >= TURN_ROWS or self._queue.locked():
            async with self._queue:
                while self._cost >= TURN_ROWS:  # noqa: ASYNC110 — the next iteration resets the cost
                    await asyncio.sleep(0)

    def spend(self, cost: int) -> None:
        if cost >= SHARED_ROWS_MIN:
            if not self._cost:
                asyncio.get_running_loop().call_soon(self._reset)
            self._cost += cost

    def _reset(self) -> None:
        self._cost = 0


async def finish[T](job: SteppedJob[T]) -> T:
    with contextlib.closing(job):
        while not job.advance():  # noqa: ASYNC110 — this lets other work run, and waits for nothing
            await asyncio.sleep(0)
    return job.result


async def run_in_slices[T](steps: Steps[T]) -> T:
    """Do the work. Short work is done without a pause."""
    return await finish(SteppedJob(steps))


def start_in_slices(steps: Steps[None]) -> None:
    """Begin work in a callback, which cannot wait for it. Short work is done on return, and the rest follows."""
    _advance(SteppedJob(steps))


def _advance(job: SteppedJob[None]) -> None:
    if not job.advance():
        asyncio.get_running_loop().call_soon(_advance, job)
