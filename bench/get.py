"""Get keys, linearizable and serializable. The clients read one key after the other."""

import asyncio
import contextlib
import itertools
from functools import partial
from typing import Any

from bench.common import Settings, Target, clients_of, compare, go, latencies, load, now, put_all, reusing, shares_of
from bench.drivers import Driver
from bench.figures import Figures
from bench.sizes import GET, Size


async def worker(target: Target, options: dict[str, Any], pipe: Any) -> list[float]:
    size = options['size']
    share = options['clients']
    keys = [b'bench/%d' % n for n in range(size.keys)]
    turns = itertools.cycle(keys)
    times: list[float] = []

    async def one(driver: Driver) -> None:
        while (started := now()) < end:
            await driver.get(next(turns), serializable=options['serializable'])
            times.append(now() - started)

    async with contextlib.AsyncExitStack() as stack:
        clients = await clients_of(target, options, stack)
        await put_all(clients[share.start], keys[share.start :: share.step], size.value)
        await go(pipe)
        end = now() + options['seconds']
        await asyncio.gather(*map(one, clients.values()))
    return times


@reusing
def run(settings: Settings) -> None:
    def rate(size: Size, target: Target, *, serializable: bool) -> Figures:
        shares = shares_of(size, seconds=settings.seconds, serializable=serializable)
        return latencies(settings.seconds, [t for times in load(worker, target, shares) for t in times])

    for bench, serializable in (('get', False), ('get-serializable', True)):
        for case, size in settings.cases_of(GET).items():
            compare(settings, bench, case, partial(rate, size, serializable=serializable))
