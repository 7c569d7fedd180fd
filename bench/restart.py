"""The space that one member's tables take, and its restart after `kill -9`, until it has acknowledged a put.

Keys and values are random. Each kill directly follows a burst of puts, so that the member
has entries of its log to replay. The files stay in the page cache.
"""

import asyncio
import contextlib
import random
import statistics
from dataclasses import replace
from functools import partial
from typing import Any

from bench.common import STORE_ERRORS, Settings, Target, compare, go, load, now
from bench.figures import Figures
from bench.sizes import RESTART, Size, Sizes
from kcore.env import Env
from kcore.etcd.client import Client
from tests.lab.usage import cpu_s

MANY_KEYS = 1_000_000
"""The size of a case that runs only if `--case` names it, because it takes many minutes to fill."""
RESTARTS = 3
BURST_SHARE = 0.01
"""The share of the keys that is written between two restarts."""
PROBE_S = 0.01
START_S_MAX = 120.0


async def filler(target: Target, options: dict[str, Any], pipe: Any) -> None:
    driver = await target.open()
    await go(pipe)
    rng = random.Random(options['seed'])
    numbers = iter(range(options['keys']))

    async def one() -> None:
        for _ in numbers:
            await driver.put(b'/fill/%016x' % rng.getrandbits(64), rng.randbytes(options['size'].value_bytes))

    await asyncio.gather(*(one() for _ in range(options['size'].clients)))
    await driver.close()


async def first_put(target: Target) -> None:
    """Wait until the member listens, and then until it has acknowledged a put."""
    async with asyncio.timeout(START_S_MAX):
        while True:
            try:
                _, writer = await asyncio.open_connection(*target.endpoints[0])  # a driver would back off
                writer.close()
                async with contextlib.AsyncExitStack() as stack:
                    driver = await target.open()
                    stack.push_async_callback(driver.close)
                    await driver.put(b'restarted', b'')
                return
            except STORE_ERRORS:
                await asyncio.sleep(PROBE_S)


async def tables_bytes(target: Target) -> int:
    """The size of the tables with their free pages, as both stores report it through etcd's protocol."""
    with contextlib.closing(await Client.connect(Env.real(), *target.endpoints[0])) as client:
        return int((await client.call('Maintenance/Status')).dbSize)


def measure(size: Size, target: Target) -> Figures:
    assert target.restart is not None, 'the benchmark has started this store'
    bursts = [int(size.keys * BURST_SHARE)] * (RESTARTS - 1)
    wall = []
    cpu = []
    for seed, count in enumerate([size.keys - sum(bursts), *bursts]):
        load(filler, target, [{'keys': count, 'seed': seed, 'size': size}])
        pid = target.restart()
        began = now()
        asyncio.run(first_put(target))
        wall.append(now() - began)
        cpu.append(cpu_s(pid))
    asyncio.run(asyncio.sleep(1.0))  # the replayed entries reach the tables
    figures = Figures()
    figures.add(
        cpu_ms=statistics.median(cpu) * 1000,
        wall_ms=statistics.median(wall) * 1000,
        tables_mb=asyncio.run(tables_bytes(target)) / 1e6,
    )
    return figures


def run(settings: Settings) -> None:
    ours, *peers = (replace(side, start=partial(side.start, members=1)) for side in settings.sides)
    runs = settings.runs if any(settings.sizes) else 1  # each run restarts several times
    alone = replace(settings, ours=ours, peers=tuple(peers), runs=runs)
    cases = settings.cases_of(RESTART)
    if settings.cases is not None and not (settings.smoke or any(settings.sizes)):
        cases |= RESTART.cases(Sizes(keys=(MANY_KEYS,)))
    for case, size in cases.items():
        compare(alone, 'restart', case, partial(measure, size), 'cpu_ms', each_s=6 + size.keys / 4_000)
