"""Compare-and-swap: contenders read, swap, and try again at once. They are spread over the keys."""

import asyncio
import contextlib
from functools import partial
from typing import Any

from bench.common import Settings, Target, clients_of, compare, go, latencies, load, now, reusing, shares_of
from bench.drivers import Driver
from bench.figures import Figures
from bench.sizes import CAS, Size


async def worker(target: Target, options: dict[str, Any], pipe: Any) -> tuple[list[float], int]:
    size = options['size']
    value = size.value
    wins: list[float] = []
    losses = 0

    async def one(number: int, driver: Driver) -> None:
        nonlocal losses
        key = b'cas/%d' % (number % size.keys)
        mod = await driver.get(key)
        started = now()
        while now() < end:
            succeeded, mod = await driver.cas(key, mod, value)
            if succeeded:
                wins.append(now() - started)
                started = now()
                mod = await driver.get(key)
            else:
                losses += 1

    async with contextlib.AsyncExitStack() as stack:
        clients = await clients_of(target, options, stack)
        await go(pipe)
        end = now() + options['seconds']
        await asyncio.gather(*map(one, clients, clients.values(), strict=False))
    return wins, losses


@reusing
def run(settings: Settings) -> None:
    def rate(size: Size, target: Target) -> Figures:
        results = load(worker, target, shares_of(size, seconds=settings.seconds))
        figures = latencies(settings.seconds, [t for wins, _ in results for t in wins], 'wins_per_s')
        figures.add(losses_per_s=sum(losses for _, losses in results) / settings.seconds)
        return figures

    for case, size in settings.cases_of(CAS).items():
        compare(settings, 'cas', case, partial(rate, size), 'wins_per_s')
