"""The life of one process: settings in, logging set up, event loop run, exit code out.

A component is `async def run(config, env, ready)`: it serves until cancelled and calls `ready()` once it does.
`python -m <package>` and the launcher's forked children enter through the same `main`.
"""

from __future__ import annotations

import asyncio
import contextlib
import functools
import gc
import os
from collections.abc import Awaitable, Callable
from typing import TYPE_CHECKING

from kcore import heap, log, loop_delay
from kcore.env import Env
from kcore.env.loop import Loop
from kcore.env.openfiles import raise_open_files
from kcore.priority import prefer_latency
from kcore.tasks import until_signalled

if TYPE_CHECKING:
    from kcore.settings import Config

GC_THRESHOLDS = (10_000, 3, 500)
"""The collector looks for cycles a good deal less often than Python's default of (700, 10, 10): nearly all of our
garbage has none. The second number bounds a pass over the young generations to 50,000 objects, or about 30 ms.
`kcore.heap` sees to the old generation."""

Ready = Callable[[], None]
type Run[C: Config] = Callable[[C, Env, Ready], Awaitable[None]]


def main[C: Config](component: str, run: Run[C], config: C, *, ready: Ready = lambda: None) -> int:
    """Run a component on uvloop until it ends or is signalled. Returns the exit code."""
    keep_descriptors()
    raise_open_files()
    log.setup(component, level=config.log_level)
    gc.set_threshold(*GC_THRESHOLDS)
    if config.latency_critical:
        prefer_latency()

    while_serving = contextlib.ExitStack()

    @functools.cache  # a component that starts again inside its process reports again
    def serving() -> None:
        gc.freeze()  # modules, schemas and the objects read first stay; the collector need not look at them again
        while_serving.enter_context(loop_delay.monitored())  # a blocked loop delays no request during startup
        ready()

    async def body() -> None:
        heap.keep_small()
        with while_serving:
            await run(config, Env.real(), serving)

    with asyncio.Runner(loop_factory=Loop) as runner:
        return runner.run(until_signalled(body()))


def keep_descriptors() -> None:
    """Let no program that is started from here inherit what this process was given beyond its three streams.

    A shell's lock or pipe would live in every container. uvloop, other than asyncio, closes nothing in its children.
    """
    with contextlib.suppress(FileNotFoundError):  # only Linux lists them there
        for number in map(int, os.listdir('/proc/self/fd')):
            with contextlib.suppress(OSError):  # that of the list itself
                if number > 2:
                    os.set_inheritable(number, False)
