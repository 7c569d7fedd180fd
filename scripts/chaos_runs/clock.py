"""The time during which `scripts/chaos` inflicts faults. A signal cuts it short, and the run is judged as usual."""

import asyncio
import contextlib
import sys
from collections.abc import Callable, Iterator

from tests.lab import guard, progress

JUDGING_S = 8.0
"""About how long the last fault and the comparison at the end take."""


@contextlib.contextmanager
def breaking(seconds: float, stop: Callable[[], object] = lambda: None) -> Iterator[None]:
    """Show the progress of a block that inflicts faults for `seconds` and then judges.

    A signal calls `stop`, and sets `guard.stopped()`.
    """

    def announce() -> None:
        print('chaos: stopping the faults, to judge the run so far; Ctrl-C again ends it now', file=sys.stderr)
        stop()

    progress.restart(steady=True)
    progress.plan(1, seconds)
    progress.plan(1, JUDGING_S)
    progress.step('breaking things')
    with guard.winding_down(announce):
        yield


@contextlib.contextmanager
def breaking_until(until: asyncio.Event, seconds: float) -> Iterator[None]:
    """Like `breaking`, for an event loop: sets `until` after `seconds`, or at a signal."""
    loop = asyncio.get_running_loop()
    timer = loop.call_later(seconds, until.set)
    try:
        with breaking(seconds, lambda: loop.call_soon_threadsafe(until.set)):
            yield
    finally:
        timer.cancel()


def judging() -> None:
    """Say that the faults are over."""
    progress.step('judging')
