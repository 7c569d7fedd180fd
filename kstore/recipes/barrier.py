"""The barrier: a key for whose deletion clients wait.

A release can arrive after its call has timed out. So it compares the key's mod revision, and each `hold` writes the
key: a late release cannot open a barrier that was closed again.
"""

from kstore.client import StoreClient
from kstore.recipes import keys


class Barrier:
    """A barrier at which clients wait until a key is deleted."""

    def __init__(self, client: StoreClient, key: bytes) -> None:
        self._client = client
        self._key = key

    async def hold(self) -> None:
        """Close the barrier; closing a closed one is fine."""
        await self._client.put(self._key, b'')

    async def release(self) -> None:
        await keys.delete(self._client, self._key)

    async def wait(self) -> None:
        """Return once the barrier is open."""
        reply = await self._client.get(self._key)
        if reply.kv is not None:
            await keys.gone(self._client, reply.kv, reply.revision)
