"""The CPU time of one store member for work beside a large state. With `--vs etcd`, an etcd member does the same."""

import asyncio
import functools
from collections.abc import Awaitable, Callable
from dataclasses import replace
from typing import Any

from bench.common import VALUE, Settings, Side, Target, compare
from bench.figures import Figures
from bench.growth import SMOKE_FRACTION
from bench.growth.store_client import connected, each, fill, passing_watch, under, watch_all
from kcore.etcd.client import Client
from tests.lab.usage import cpu_s

WRITES_OF_A_KEY = 11
SETTLE_S = 0.6
"""The pause in which a member writes its tables, which is no part of the measured work."""

Work = Callable[[int], Awaitable[object]]
"""One repetition of the measured work. Its argument counts up from 0."""
Preparation = Callable[[Client, int], Awaitable[Work]]


async def _resuming(scope: Callable[[bytes], dict[str, Any]], client: Client, count: int) -> Work:
    """Watchers resume from the first revision. Each has its own key, and each write its own revision."""
    keys = [b'/watched/%d/' % number for number in range(count)]
    writes = WRITES_OF_A_KEY * count
    await each(writes, lambda number: client.call('KV/Put', key=keys[number % count], value=VALUE))
    return lambda _: watch_all(client, [scope(key) | {'start_revision': 1} for key in keys], events=writes)


async def _passing(client: Client, count: int) -> Work:
    """A watch of a prefix comes and goes beside those of other prefixes."""
    stream = await watch_all(client, [under(b'/watched/%d/' % number) for number in range(count)])
    return functools.partial(passing_watch, client, stream)


async def _counting(options: dict[str, Any], client: Client, count: int) -> Work:
    """A range returns one key or none, and counts all."""
    await fill(client, (b'/keys/%08d' % number for number in range(count)))

    async def read(_: int) -> None:
        found = await client.call('KV/Range', **under(b'/keys/'), **options)
        if found.count != count:
            raise RuntimeError(f'the store counted {found.count} of {count} keys')

    return read


CASES: dict[str, tuple[Preparation, int, int]] = {
    'store-resume-keys': (functools.partial(_resuming, lambda key: {'key': key}), 1_000, 1),
    'store-resume-prefixes': (functools.partial(_resuming, under), 1_000, 1),
    'store-passing-watch': (_passing, 5_000, 200),
    'store-limit-1': (functools.partial(_counting, {'limit': 1}), 100_000, 20),
    'store-count-only': (functools.partial(_counting, {'count_only': True}), 100_000, 20),
}
"""Each case with its size, and with the repetitions of its work."""


def _measured(prepare: Preparation, size: int, repeats: int, target: Target) -> Figures:
    async def measure() -> Figures:
        [pid] = target.pids
        async with connected(target) as client:
            work = await prepare(client, size)
            await asyncio.sleep(SETTLE_S)
            before = cpu_s(pid)
            for number in range(repeats):
                await work(number)
            return Figures({'cpu_ms': [(cpu_s(pid) - before) / repeats * 1000]})

    return asyncio.run(measure())


def _alone(side: Side) -> Side:
    return replace(side, start=functools.partial(side.start, 1))


def run(settings: Settings) -> None:
    settings = replace(settings, ours=_alone(settings.ours), peers=tuple(map(_alone, settings.peers)))
    for name, (prepare, size, repeats) in CASES.items():
        measure = functools.partial(_measured, prepare, size // SMOKE_FRACTION if settings.smoke else size, repeats)
        compare(replace(settings, rehearsal=True), 'growth', name, measure, each_s=5)
        compare(settings, 'growth', name, measure, 'cpu_ms')
