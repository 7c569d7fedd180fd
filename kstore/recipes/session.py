"""The session: a lease that renews itself, and to which locks and elections belong."""

import asyncio
from collections.abc import Coroutine
from typing import Any, Self

from kstore.client import StoreClient
from kstore.recipes.lease import HeldLease, Work
from kstore.recipes.turns import Turns

TTL_S = 10
"""The default time to live of a session's lease."""


class Session:
    """A lease that is kept alive while the session is open. When it ends, every key attached to it is deleted."""

    def __init__(self, client: StoreClient, ttl_s: int = TTL_S) -> None:
        self.client = client
        self.lease = 0
        self.lost = asyncio.Event()
        """Set when the open session has lost its lease, or cannot be sure of it for much longer."""
        self._ttl_s = ttl_s
        self._held = HeldLease(client, ttl_s, self.lost)
        self._turns = Turns()

    async def __aenter__(self) -> Self:
        held = HeldLease(self.client, self._ttl_s, self.lost)
        await held.open()
        self.lost.clear()
        self.lease = held.id
        self._held = held
        self._turns = Turns()
        return self

    async def __aexit__(self, *exc: object) -> None:
        await self._held.close()

    async def until_lost[T](self, work: Coroutine[Any, Any, T]) -> T:
        """Await `work`, and return its result. If the session is lost first, cancel it and raise LockLost."""
        try:
            await self._held.require('working')
            with Work(self._held, 'working'):
                return await work
        finally:
            work.close()  # it may not have begun
