"""The two figures of `bench growth` that are not divided by the size: the longest hold, and one small operation.

A case uses them like this:

    figures = Figures()
    with holds.longest(figures, server.pid):  # without a pid: every component that runs
        await work(size)
    await holds.small_operation(figures, one_small_write, server.pid)
    figures.add(cpu_s=...)

`held_ms` is the longest time for which an event loop was held, in CPU time of its thread. It comes from
`kcore.loop_delay`, which each component runs once it is ready. So it is up to 10 ms too short, and 0 means that no
hold of over 10 ms was seen. What caused a hold over the limit is printed to standard error.

A server in the benchmark's own process needs `with loop_delay.monitored():` inside its running loop, and `os.getpid()`
as its pid. Its clients then count too, if they share the loop.
"""

import contextlib
import json
import os
import sys
import tempfile
import time
from collections.abc import Awaitable, Callable, Iterator, Sequence
from pathlib import Path

from bench.figures import Figures
from kcore.loop_delay import FILE_VARIABLE
from tests.lab.usage import cpu_s

UNDIVIDED = ('held_ms', 'small_ms')
"""The figures whose names end like this are not divided by the size."""
LIMIT_MS = 50
REPEATS = 50
LAST_TURN_S = 0.05
"""A server records a hold in the next iteration of its loop, which can come after its client has the response."""


@contextlib.contextmanager
def recording() -> Iterator[None]:
    """Let the components that start within the block record their holds. `bench growth` does this for all cases."""
    with tempfile.NamedTemporaryFile(prefix='bench-holds-') as file:
        os.environ[FILE_VARIABLE] = file.name
        try:
            yield
        finally:
            del os.environ[FILE_VARIABLE]


@contextlib.contextmanager
def longest(figures: Figures, *pids: int, name: str = 'held_ms', components: Sequence[str] = ()) -> Iterator[None]:
    """Add the longest hold within the block, of these processes or else of all.

    components: count only the processes that log under these names, for those whose pids are not known yet.
    """
    with Path(os.environ[FILE_VARIABLE]).open('rb') as file:
        file.seek(0, os.SEEK_END)
        yield
        time.sleep(LAST_TURN_S)
        holds = [hold for hold in map(json.loads, file) if not pids or hold['pid'] in pids]
    holds = [hold for hold in holds if not components or hold.get('component') in components]
    worst = max(holds, key=lambda hold: hold['cpu_ms'], default={'cpu_ms': 0})
    figures.add(**{name: worst['cpu_ms']})
    if worst['cpu_ms'] > LIMIT_MS:
        print(f'longest hold: {json.dumps(worst)}', file=sys.stderr)


async def small_operation(
    figures: Figures,
    operation: Callable[[int], Awaitable[object]],
    *pids: int,
    repeats: int = REPEATS,
    name: str = 'small_ms',
) -> None:
    """Add the mean CPU time that one `operation` costs these processes. Its argument counts up from 0.

    The first call is not measured, because it may fill caches.
    """
    await operation(0)
    before = sum(map(cpu_s, pids))
    for number in range(1, repeats + 1):
        await operation(number)
    figures.add(**{name: (sum(map(cpu_s, pids)) - before) / repeats * 1000})
