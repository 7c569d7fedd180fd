"""The election: a lock whose holder publishes a value."""

import asyncio
import contextlib
from collections.abc import AsyncIterator, Sequence
from typing import Any

from kstore.errors import Compacted
from kstore.model import Do, KeyValue, SortOrder, SortTarget, TxnReply, prefix_end
from kstore.recipes.lock import Lock, queue_of
from kstore.recipes.session import Session


class Election:
    """One leader among candidates; all clients can read its value. The leader works under `Session.until_lost`."""

    def __init__(self, session: Session, prefix: bytes) -> None:
        self._session = session
        self._client = session.client
        self._queue = queue_of(prefix)
        self._lock = Lock(session, prefix)

    async def campaign(self, value: bytes) -> int:
        """Wait until we lead; returns the fencing token of this leadership. Raises LockLost.

        If the running task leads already, this only changes the value.
        """
        held = self._lock._own()
        if held is not None and held.task is asyncio.current_task():
            await self.proclaim(value)
            return held.token
        return await self._lock._acquire(value, is_block=False)

    async def proclaim(self, value: bytes) -> None:
        """Change our value while we lead. Raises LockLost."""
        await self.guard([(Do.PUT, self._lock.key, value, self._session.lease)])

    async def guard(self, operations: Sequence[Any]) -> TxnReply:
        """Do `operations` only if we still lead, checked in the same transaction. Raises LockLost."""
        return await self._lock.guard(operations)

    async def resign(self) -> None:
        await self._lock.release()

    async def leader(self) -> KeyValue | None:
        """The leader's key and value; None when there is none."""
        oldest_first = (SortTarget.CREATE, SortOrder.ASCEND)
        reply = await self._client.range(self._queue, prefix_end(self._queue), limit=1, sort=oldest_first)
        return reply.kvs[0] if reply.kvs else None

    async def observe(self) -> AsyncIterator[KeyValue]:
        """Each new leader or value, beginning with the present one. A slow reader gets only the latest."""
        shown: KeyValue | None = None
        while True:
            with contextlib.suppress(Compacted):  # the watch only says when to read again
                async with self._client.watch(self._queue, prefix_end(self._queue), prev_kv=False) as stream:
                    while True:
                        now = await self.leader()
                        if now is not None and now != shown:
                            shown = now
                            yield now
                        await anext(stream)
