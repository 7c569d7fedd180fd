"""What the links within a cluster and those between clusters share: their start and their hand-over."""

import asyncio
import contextlib
from collections.abc import AsyncIterator, Callable

from knode.network.mesh.carrier import Carrier
from knode.network.mesh.inbound import Listener


class Links:
    """Base class for an agent's links. With a `run`, it implements `knode.network.proxy.proxier.Machines`."""

    def __init__(self, warn: Callable[[str, str], None]) -> None:
        """warn: emits an event about this node."""
        self.warn = warn
        self._changed = asyncio.Event()
        self.dialled = asyncio.Event()
        self._running: tuple[Carrier, Listener] | None = None

    @contextlib.asynccontextmanager
    async def _using(self, carrier: Carrier, listener: Listener) -> AsyncIterator[None]:
        self._running = carrier, listener
        try:
            yield
        finally:
            listener.close()
            await carrier.close()

    async def leave(self) -> None:
        """Return when the other agents use their links to this agent's successor."""
        if self._running is not None:
            await self._running[1].leave()

    async def flush(self) -> None:
        """End all links after what was sent on them."""
        if self._running is not None:
            carrier, listener = self._running
            await asyncio.gather(*(link.close() for link in (*carrier.links(), *listener.links)))
