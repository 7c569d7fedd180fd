"""Put new keys through the leader; then memory and disk after a number of distinct keys."""

import asyncio
import contextlib
from dataclasses import replace
from functools import partial
from typing import Any

from bench.common import Settings, Target, clients_of, compare, go, latencies, load, now, reusing, shares_of
from bench.drivers import Driver
from bench.figures import Figures
from bench.sizes import FILL, PUT, Size
from tests.lab.live_files import paths_below, stats_of
from tests.lab.usage import rss_mb


async def worker(target: Target, options: dict[str, Any], pipe: Any) -> list[float]:
    value = options['size'].value
    times: list[float] = []

    async def one(number: int, driver: Driver) -> None:
        n = 0
        while (started := now()) < end:
            n += 1
            await driver.put(f'bench/{options["prefix"]}{number}/{n}'.encode(), value)
            times.append(now() - started)

    async with contextlib.AsyncExitStack() as stack:
        clients = await clients_of(target, options, stack)
        await go(pipe)
        end = now() + options['seconds']
        await asyncio.gather(*map(one, clients, clients.values(), strict=False))
    return times


def measure(target: Target, size: Size, seconds: float, prefix: str = '') -> list[float]:
    return [t for times in load(worker, target, shares_of(size, seconds=seconds, prefix=prefix)) for t in times]


@reusing
def rates(settings: Settings) -> None:
    def rate(size: Size, target: Target) -> Figures:
        return latencies(settings.seconds, measure(target, size, settings.seconds))

    for case, size in PUT.cases(settings.sizes._replace(keys=()), smoke=settings.smoke).items():
        compare(settings, 'put', case, partial(rate, size))


def run(settings: Settings) -> None:
    """Measure rates and space. --keys selects the space alone, and the other sizes without it the rates."""
    if not settings.sizes.keys:
        rates(settings)
    if settings.sizes.keys or not any(settings.sizes):
        repeated = settings if settings.sizes.keys else replace(settings, runs=1)  # memory and disk hardly vary
        for case, size in settings.cases_of(FILL).items():
            compare(repeated, 'put', case, partial(space, size), 'rss_mb', each_s=3 + size.keys / 8000)


def space(size: Size, target: Target) -> Figures:
    """Memory and disk of the biggest member after the puts of distinct keys."""
    figures = Figures()
    started = now()
    load(filler, target, shares_of(size))
    took = now() - started
    asyncio.run(asyncio.sleep(1.0))
    members = [stats_of(paths_below(path)) for path in target.data.iterdir() if path.is_dir()]
    disk = [sum(stat.st_blocks * 512 for stat in stats.values()) for stats in members]
    figures.add(rss_mb=max(map(rss_mb, target.pids)), disk_mb=max(disk) / 1e6, fill_s=took)
    return figures


async def filler(target: Target, options: dict[str, Any], pipe: Any) -> None:
    size = options['size']
    value = size.value
    share = options['clients']
    numbers = iter(range(len(range(share.start, size.keys, share.step))))
    driver = await target.open()
    await go(pipe)

    async def one() -> None:
        for n in numbers:
            await driver.put(f'fill/{share.start}/{n:08d}'.encode(), value)

    await asyncio.gather(*(one() for _ in share))
    await driver.close()
