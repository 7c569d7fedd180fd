"""The rate limit of a controller's requests, for `--pace kubernetes`."""

import asyncio
from collections.abc import AsyncIterator
from contextlib import asynccontextmanager

from kclient.api import PATIENCE_S
from kclient.events import Pace
from kcore.contracts.pace import REQUEST_BURST, REQUESTS
from kcore.turns import Turns

FACTORS = {'gc': (2, 1), 'namespace': (20, 100)}
"""The multiples of the rate and the burst that upstream gives. Source: cmd/kube-controller-manager/app/core.go."""


class Throttle(Turns):
    """A limit on concurrent requests that also keeps upstream's rate."""

    def __init__(self, controller: str, at_once: int) -> None:
        super().__init__(at_once, PATIENCE_S)
        rate_factor, burst_factor = FACTORS.get(controller, (1, 1))
        self._bucket = Pace(rate_factor / REQUESTS.seconds, burst_factor * REQUEST_BURST)

    @asynccontextmanager
    async def slot(self) -> AsyncIterator[None]:
        await asyncio.sleep(self._bucket.take(asyncio.get_running_loop().time()))
        async with super().slot():
            yield
