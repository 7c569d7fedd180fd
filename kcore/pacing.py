"""Runs work that can pause (see `kcore.steps`) between the other work of the event loop."""

from __future__ import annotations

import asyncio
import contextlib

from kcore.steps import Job, Steps, T


async def finish(job: Job[T]) -> T:
    with contextlib.closing(job):
        while not job.advance():  # noqa: ASYNC110 — this lets other work run, and waits for nothing
            await asyncio.sleep(0)
    return job.result


async def paced(steps: Steps[T]) -> T:
    """Do the work. Short work is done without a pause."""
    return await finish(Job(steps))
