"""Runs the pure steps of a request, such as its validation: on the event loop, or in a thread if they are long.

A request is *heavy* if its object is large (`kapi.schemas.sizes`), or once its steps have spent QUICK_EFFORT
(`kcore.effort`). The step that spends the last of it starts over in the thread, so each step must be repeatable.
A step may read shared state, but changes only what belongs to its request.

One step at a time runs in a thread, because each competes with the event loop for the GIL.
"""

import asyncio
from collections.abc import Callable
from typing import Any

from kapi.errors import TooLarge
from kcore import tasks
from kcore.effort import METER, Exhausted, Meter
from kcore.env import Disk

QUICK_EFFORT = 200_000
"""What all steps of a request may spend on the event loop."""
EFFORT_MAX = 50_000_000
"""What one step may spend. It is five times the budget of an object's CEL rules."""


class Load(Meter):
    """The work of one request."""

    __slots__ = ('has_begun', 'is_heavy', 'is_shallow')

    def __init__(self) -> None:
        self.left = QUICK_EFFORT
        self.is_heavy = False
        self.is_shallow = False
        """Whether the body has too few lists and maps to be nested too deeply, and nothing has added to it."""
        self.has_begun = False
        """Whether a step has run in the thread."""


class Worker:
    def __init__(self, disk: Disk) -> None:
        self._disk = disk
        self._thread = asyncio.Lock()
        self._entrance = asyncio.Lock()
        """Lets one new request at a time queue for the thread. The others wait before they take much memory."""

    async def run[T](self, load: Load, step: Callable[..., T], *args: Any) -> T:
        """Run a step of a request. Raises TooLarge if it spends more than EFFORT_MAX."""
        if not load.is_heavy:
            try:
                with METER.set(load):
                    return step(*args)
            except Exhausted:
                load.is_heavy = True
        if load.has_begun:
            return await self._in_thread(step, args)
        async with self._entrance:
            load.has_begun = True
            return await self._in_thread(step, args)

    async def _in_thread[T](self, step: Callable[..., T], args: tuple[Any, ...]) -> T:
        meter = Meter(EFFORT_MAX)
        await self._thread.acquire()
        running = tasks.start_detached('heavy step', self._disk.offload(_metered, meter, step, args))
        running.add_done_callback(lambda _: self._thread.release())
        try:
            result: T = await tasks.shielded(running)
            return result
        finally:
            meter.left = 0  # no thread can be cancelled, but this ends the step when it next spends
            del running  # else its exception would hold this frame in a cycle, and with it the object


def _metered[T](meter: Meter, step: Callable[..., T], args: tuple[Any, ...]) -> T:
    try:
        with METER.set(meter):
            return step(*args)
    except Exhausted:
        raise TooLarge(f'the work on this object is over the limit of {EFFORT_MAX} units of cost') from None
