"""Notices that the watch cache no longer follows the store, and then ends all watches.

A watch of the store is silent both when nothing changes and when its member is cut off. So the server asks for the
store's revision when the cache has stood still. Leaders renew their Leases more often, so a healthy cluster never asks.
"""

import asyncio
from typing import NoReturn

import structlog

from kapi.storage.base import StorageError
from kapi.storage.cache import Cache
from kcore import routine

log = structlog.get_logger('kapi.cache')

PERIOD_S = 2.5
"""How long the cache may stand still before the store is asked."""
PATIENCE_S = 7.5
"""How long the store may then take. That is enough for an election, and for a second attempt."""
RETRY_S = 1.0


async def end_stale_watches(cache: Cache) -> NoReturn:
    while True:
        revision = cache.revision
        await routine.sleep(PERIOD_S, settle_s=PERIOD_S)
        try:
            async with asyncio.timeout(PATIENCE_S):
                await _confirm(cache, revision)
        except TimeoutError:
            if cache.revision == revision and not cache.is_stale:
                log.warning('watches were ended, because this server cannot follow the store', rv=revision)
                cache.mark_stale()


async def _confirm(cache: Cache, revision: int) -> None:
    """Return once the cache has moved beyond `revision`, or the store has confirmed that it is current."""
    while cache.revision == revision:
        try:
            await cache.fresh()
            return
        except StorageError as e:
            log.debug('the store did not confirm the cache', err=str(e))
            await asyncio.sleep(RETRY_S)
