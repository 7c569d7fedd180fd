"""Finds a client that has died while the pod does not take its input.

The node does not read such a client's connection, so it does not see the end of it. Only a write shows that.
No pong is awaited: that of a live client waits behind its input, and some clients respond only while they read.
The pings also tell such a client that the node is there, although its own pings wait unanswered.
Other connections get no pings, as from a kubelet. TCP keepalive ends them if the client's machine is gone.
"""

import asyncio
import contextlib
from collections.abc import Awaitable, Callable

PING_S = 15.0
"""The interval of the pings to a client whose input is stalled."""


class Stalls:
    """Watches the deliveries of one client's input to the pod."""

    def __init__(self) -> None:
        self._delivery: Awaitable[object] | None = None

    async def watch[T](self, delivery: Awaitable[T]) -> T:
        self._delivery = delivery
        try:
            return await delivery
        finally:
            self._delivery = None

    async def until_lost(self, ping: Callable[[], Awaitable[None]]) -> None:
        """Ping the client in each interval that ends while a delivery waits, and return when that fails."""
        with contextlib.suppress(ConnectionError):
            while True:
                await asyncio.sleep(PING_S)
                if self._delivery is not None:
                    await ping()
