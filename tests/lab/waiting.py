"""Waiting for a condition that sends no event. Where there is an event or a watch, wait for that instead.

    await until(lambda: queue.empty())
    pod = await until(lambda: client.get(PODS, 'web', 'default'), is_ready)
    until_sync(path.exists)

Both return the first value of `look()` that `holds` accepts, by default the first true one. The deadline only ends a
wait that would never end; the failure shows the last value, which says most if `look` and `holds` are given apart.
A script names `what` it waits for, and the class of the `failure` that it reports without a traceback.

A look that is expensive, such as a command, is repeated less often than `every_s` says. Otherwise it would take a
whole core from the processes for which it waits.
"""

import asyncio
import inspect
import time
from collections.abc import Callable
from typing import Any

WITHIN_S = 60.0
EVERY_S = 0.01
PAUSE_PER_LOOK = 2
"""The pause after a look is this many times as long as the look was, so that polling takes a third of a core."""
LONGEST_PAUSE_S = 1.0
"""The bound of that pause. A look that takes much longer than this has mostly been waiting itself."""


def pause_after(look_s: float, every_s: float) -> float:
    """The seconds until the next look, after one that took `look_s`."""
    return max(every_s, min(PAUSE_PER_LOOK * look_s, LONGEST_PAUSE_S))


async def until(
    look: Callable[[], Any],
    holds: Callable[[Any], object] = bool,
    *,
    within_s: float = WITHIN_S,
    every_s: float = EVERY_S,
    what: str = 'a condition',
    failure: type[Exception] = AssertionError,
) -> Any:
    """Poll `look`, which may return an awaitable, until `holds`. Time is the running loop's, so it may be virtual."""
    __tracebackhide__ = True
    last = 'the first look never ended'
    now = asyncio.get_running_loop().time
    try:
        async with asyncio.timeout(within_s) as deadline:
            while True:
                began = now()
                seen = look()
                if inspect.isawaitable(seen):
                    seen = await seen
                if holds(seen):
                    return seen
                last = f'last seen: {seen!r}'
                await asyncio.sleep(pause_after(now() - began, every_s))
    except TimeoutError:
        if not deadline.expired():
            raise
    raise failure(f'waited {within_s:g} s for {what}; {last}')


def until_sync(
    look: Callable[[], Any],
    holds: Callable[[Any], object] = bool,
    *,
    within_s: float = WITHIN_S,
    every_s: float = EVERY_S,
    what: str = 'a condition',
    failure: type[Exception] = AssertionError,
) -> Any:
    """`until` for code without an event loop."""
    __tracebackhide__ = True
    deadline = time.monotonic() + within_s
    while True:
        began = time.monotonic()
        seen = look()
        if holds(seen):
            return seen
        if time.monotonic() > deadline:
            raise failure(f'waited {within_s:g} s for {what}; last seen: {seen!r}')
        time.sleep(pause_after(time.monotonic() - began, every_s))
