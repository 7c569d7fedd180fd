"""Gives a server's unused memory back to the system from time to time.

Otherwise a server under steady load grows for hours, for two reasons. Closed connections and watches are garbage with
cycles, which is too old for the collector's frequent passes. And malloc keeps the freed pages between the large buffers
of TLS connections, which move about in its heap until they have touched all of it.

A collection holds the event loop for about 0.7 µs per object, and CPython cannot divide it. So many old objects are
frozen, which hides them from the collector. Those without a cycle are still freed when they lose their last reference.
The others wait for a collection of the whole heap, which runs when the process has doubled in size, or has lost most
of its many connections.

The size is measured in resident bytes and in allocated objects. Bytes alone would let the process double again and
again: a collection leaves holes between the live objects, which stay resident while new garbage fills them.
"""

import asyncio
import gc
import sys
from dataclasses import dataclass

from kcore import linux
from kcore.env.openfiles import Peak

PERIOD_S = 120.0
OBJECTS_MAX = 50_000
"""The most objects that a periodic collection examines. More are frozen instead."""
GROWTH_MAX = 2
"""Frozen objects are examined again when the process's memory or its objects have grown by this factor."""
FROZEN_PERIODS_MIN = 30
"""The least number of periods between two collections of the whole heap for that reason."""
CLOSED_MIN = 500
"""The heap is also collected once so many descriptors have closed, if they were more than half of all."""


def keep_small() -> None:
    """Release unused memory once in every period, for as long as the event loop runs."""
    _Keeper(asyncio.get_running_loop()).wait()


@dataclass(slots=True)
class _Keeper:
    loop: asyncio.AbstractEventLoop
    baseline_bytes: int = 0
    """The memory in use at the first freeze, or after the last collection of the whole heap. It is 0 before both."""
    baseline_objects: int = 0
    """The allocated objects at the same moment."""
    frozen_periods: int = 0
    """The periods since `baseline_bytes` was measured."""

    def wait(self) -> None:
        self.loop.call_later(PERIOD_S, self._collect_young)

    def _collect_young(self) -> None:
        gc.collect(1)  # so that young garbage is not frozen
        self.loop.call_soon(self._collect_old)

    def _collect_old(self) -> None:
        if self.baseline_bytes:
            self.frozen_periods += 1
        if (self.frozen_periods >= FROZEN_PERIODS_MIN and self._has_grown()) or _has_lost_connections():
            gc.unfreeze()
            gc.collect()
            self.baseline_bytes = self.frozen_periods = Peak.descriptors = 0
        is_large = len(gc.get_objects()) > OBJECTS_MAX
        if is_large:
            gc.freeze()
        else:
            gc.collect()
        linux.trim_heap()
        if is_large and not self.baseline_bytes:
            self.baseline_bytes = _resident_bytes()
            self.baseline_objects = sys.getallocatedblocks()
        self.wait()

    def _has_grown(self) -> bool:
        has_more_objects = sys.getallocatedblocks() > GROWTH_MAX * self.baseline_objects
        return has_more_objects or _resident_bytes() > GROWTH_MAX * self.baseline_bytes


def _has_lost_connections() -> bool:
    if Peak.descriptors < CLOSED_MIN:
        return False
    import psutil  # noqa: PLC0415 — only a large process needs it

    left = int(psutil.Process().num_fds())
    return Peak.descriptors - left >= max(CLOSED_MIN, left)


def _resident_bytes() -> int:
    import psutil  # noqa: PLC0415 — only a large process needs it

    return int(psutil.Process().memory_info().rss)
