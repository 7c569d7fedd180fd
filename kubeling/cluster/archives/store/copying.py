"""Copy all objects from one `Storage` to another, and compare them one by one. Secrets stay encrypted."""

import asyncio
import hashlib
from collections.abc import AsyncIterator, Collection, Sequence

from kapi.history.records import NOTE_PREFIX
from kapi.storage.base import Storage, StorageError, Versioned
from kapi.storage.cache import MASTER_LEASES, REGISTRY
from kcore import tasks
from kubeling.cluster.errors import ClusterError

EVENTS = '/registry/events/'
PAGE_KEYS = 250
WRITERS = 32


async def require_unused(storage: Storage, name: str, stopped: Collection[str] = ()) -> None:
    """Raise ClusterError if an API server uses the store. stopped: addresses of servers whose leases may linger."""
    for lease in (await storage.list(MASTER_LEASES)).items:
        address = lease.key.removeprefix(MASTER_LEASES)
        if address not in stopped:
            raise ClusterError(f'the API server at {address} uses {name}; stop it first.')


async def copy(source: Storage, target: Storage, event_ttl_s: int) -> None:
    """Copy all objects from `source` to `target`. Raises ClusterError, StorageError."""
    turns = asyncio.Semaphore(WRITERS)

    async def write(item: Versioned) -> None:
        async with turns:
            try:
                await target.create(item.key, item.value, ttl_s=event_ttl_s if item.key.startswith(EVENTS) else 0)
            except StorageError as e:
                raise ClusterError(f'{item.key} was not copied: {e}.') from e

    async for page in _pages(source):
        async with asyncio.TaskGroup() as group:
            for item in page:
                tasks.start(group, 'copy', write(item))


async def verify(source: Storage, target: Storage, rv: int) -> int:
    """Compare source and target, and return the number of objects.

    rv: the source's before the copy. Raises ClusterError.
    """
    copies = {item.key: (_digest(item), item.rv) async for page in _pages(target) for item in page}
    count = len(copies)
    async for page in _pages(source):
        for item in page:
            digest, copied_at = copies.pop(item.key, (b'', 0))
            if item.rv > rv:
                raise ClusterError(f'another program wrote {item.key} during the move.')
            if digest != _digest(item) or copied_at <= rv:
                raise ClusterError(f'the copy of {item.key} differs from the original.')
    for key in copies:
        if not key.startswith(EVENTS):  # they expire
            raise ClusterError(f'another program deleted {key} during the move.')
    return count


async def _pages(storage: Storage) -> AsyncIterator[Sequence[Versioned]]:
    """The stored objects in pages, without the keys of running API servers.

    Each page is current, so compaction is harmless.
    """
    after = ''
    while items := (await storage.list(REGISTRY, limit=PAGE_KEYS, after=after)).items:
        yield [item for item in items if not item.key.startswith((MASTER_LEASES, NOTE_PREFIX))]
        after = items[-1].key


def _digest(item: Versioned) -> bytes:
    return hashlib.sha256(item.value).digest()
