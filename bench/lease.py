"""Keep leases alive. Each client has its own, and the keys are spread over them."""

import asyncio
import contextlib
from collections.abc import Awaitable, Callable
from functools import partial
from typing import Any

from bench.common import Settings, Target, clients_of, compare, go, latencies, load, now, put_all, reusing, shares_of
from bench.figures import Figures
from bench.sizes import LEASE, Size

TTL_S = 60
PUTS_PER_S_MIN = 100
"""The rate that a lease's TTL allows for the writing of the keys."""


async def worker(target: Target, options: dict[str, Any], pipe: Any) -> list[float]:
    size = options['size']
    times: list[float] = []

    async def one(renew: Callable[[], Awaitable[object]]) -> None:
        while (started := now()) < end:
            await renew()
            times.append(now() - started)

    async with contextlib.AsyncExitStack() as stack:
        renewals = []
        for number, driver in (await clients_of(target, options, stack)).items():
            lease = await driver.grant(TTL_S + (size.clients + size.keys) // PUTS_PER_S_MIN)
            keys = (b'lease/%d' % n for n in range(number, size.keys, size.clients))
            await put_all(driver, keys, size.value, lease=lease)
            renewals.append(driver.renewal(lease))
        await go(pipe)
        end = now() + options['seconds']
        await asyncio.gather(*map(one, renewals))
    return times


@reusing
def run(settings: Settings) -> None:
    def rate(size: Size, target: Target) -> Figures:
        shares = shares_of(size, seconds=settings.seconds)
        return latencies(settings.seconds, [t for times in load(worker, target, shares) for t in times])

    for case, size in settings.cases_of(LEASE).items():
        compare(settings, 'lease', case, partial(rate, size))
