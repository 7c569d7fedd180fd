"""Runs the pass of `kapi.migrations.owners` once the last API server of an earlier release has gone.

Such a server accepts references that its cluster would keep. So if one returns, the pass is due again.
"""

import asyncio
from typing import NoReturn

import structlog

from kapi.crd.registrar import CrdRegistrar
from kapi.loops.triggers import Changes
from kapi.migrations import owners
from kapi.registry.catalog import Catalog
from kapi.release import record
from kapi.storage.cache import MASTER_LEASES, Cache

log = structlog.get_logger('kapi.migrations')

DRAIN_S = 5.0
"""How long the pass waits. A server that stops deletes its lease first, and then finishes its open requests."""
RETRY_S = 300.0
"""The pause after a pass that could not finish, as in a full store."""


async def keep_corrected(cache: Cache, catalog: Catalog, custom: CrdRegistrar, *, skips_secrets: bool) -> NoReturn:
    """Raises StorageError."""
    with Changes(cache, MASTER_LEASES) as leases:
        while True:
            while owners.is_finished(cache):
                await leases.wait()
            if owners.is_noted(cache):
                await record.note_owners(cache, are_corrected=False)
            while owners.has_earlier_server(cache):
                await leases.wait()
            await asyncio.sleep(DRAIN_S)
            await custom.settle()
            if owners.is_noted(cache) or owners.has_earlier_server(cache):
                continue
            try:
                await owners.correct_all(cache, catalog, skips_secrets=skips_secrets)
            except owners.Unfinished as e:
                log.warning('misnamed owner references may be left, so they still keep their dependents', err=str(e))
                await asyncio.sleep(RETRY_S)
            await cache.fresh()
