"""Blocking work that must end before its caller releases what it uses."""

import asyncio
from collections.abc import Callable

from kcore.env import Env
from kcore.tasks import start_detached


async def to_the_end[T](env: Env, work: Callable[[], T], hurry: Callable[[], None] = lambda: None) -> T:
    """Run `work` on a thread. A thread cannot be cancelled, so a cancellation calls `hurry` and waits for it."""
    task = start_detached('log store thread', env.disk.offload(work))
    cancellation = None
    while not task.done():
        try:
            await asyncio.wait([task])
        except asyncio.CancelledError as e:
            cancellation = e
            hurry()
    if cancellation is not None:
        raise cancellation from task.exception()
    return task.result()
