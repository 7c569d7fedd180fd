"""Deletes a key, and waits for the deletion of one, in ways that survive late writes and compactions."""

from kstore.client import StoreClient
from kstore.errors import Compacted
from kstore.model import KeyValue


async def delete(client: StoreClient, key: bytes, mod_revision: int = 0) -> None:
    """Delete the present version of a key, and never a later one. `mod_revision` is a guess, which saves a read."""
    while True:
        reply = await client.cad(key, mod_revision)
        if reply.succeeded or reply.kv is None:
            return
        mod_revision = reply.kv.mod_revision


async def gone(client: StoreClient, kv: KeyValue, revision: int) -> None:
    """Wait until the key of `kv` is deleted. It is known to have existed at `revision`."""
    while True:
        try:
            async with client.watch(kv.key, None, revision=revision + 1, prev_kv=False) as stream:
                async for batch in stream:
                    if any(event.type == 'delete' for event in batch.events):
                        return
        except Compacted:  # we were out of reach for as long as history is kept
            reply = await client.get(kv.key)
            if reply.kv is None or reply.kv.create_revision != kv.create_revision:
                return
            revision = reply.revision
