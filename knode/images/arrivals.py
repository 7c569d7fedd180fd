"""Tells pods that wait for an image when the node may have got it.

It polls, and only while a pod waits: a push to the cluster's registry is written by another process.
"""

import asyncio
from collections.abc import Callable
from dataclasses import dataclass

from kcore import routine
from kcore.tasks import start_detached, stop

PERIOD_S = 0.25


@dataclass(frozen=True, slots=True, eq=False)
class ImageWaiter:
    """A pod that waits for an image."""

    reference: str
    seen: str
    """The result of `Arrivals.offer` for this image when the pod last tried to get it."""
    wake: Callable[[], None]


class Arrivals:
    """Wakes the pods whose images have been loaded or pushed."""

    def __init__(self, offer: Callable[[str], str]) -> None:
        """Watch for new images.

        offer: returns a text that changes whenever an image of that name arrives.
        """
        self.offer = offer
        self._waiters: dict[ImageWaiter, None] = {}
        self._task: asyncio.Task[None] | None = None

    def add(self, waiter: ImageWaiter) -> None:
        """Register a waiter, which is woken once when the node's image of that name changes."""
        self._waiters[waiter] = None
        if self._task is None or self._task.done():
            self._task = start_detached('image arrivals', self._poll())

    def remove(self, waiter: ImageWaiter) -> None:
        self._waiters.pop(waiter, None)

    async def close(self) -> None:
        await stop(self._task)

    async def _poll(self) -> None:
        while self._waiters:
            await routine.sleep(PERIOD_S)
            offers = {name: self.offer(name) for name in {waiter.reference for waiter in self._waiters}}
            for waiter in [waiter for waiter in self._waiters if offers[waiter.reference] != waiter.seen]:
                self.remove(waiter)
                waiter.wake()
