"""Runs work that can pause (see `kcore.steps`) between the other work of the event loop."""

from __future__ import annotations

import asyncio
import contextlib

from kcore.steps import TURN_ROWS, Job, Steps, T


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


async def finish(job: Job[T]) -> T:
    with contextlib.closing(job):
        while not job.advance():  # noqa: ASYNC110 — this lets other work run, and waits for nothing
            await asyncio.sleep(0)
    return job.result


async def paced(steps: Steps[T]) -> T:
    """Do the work. Short work is done without a pause."""
    return await finish(Job(steps))


def begin(steps: Steps[None]) -> None:
    """Begin work in a callback, which cannot wait for it. Short work is done on return, and the rest follows."""
    _advance(Job(steps))


def _advance(job: Job[None]) -> None:
    if not job.advance():
        asyncio.get_running_loop().call_soon(_advance, job)
