"""The pass that stores all objects in today's form. A server runs it before it loads its cache.

No client can tell a rewritten object from the old one, except by its resourceVersion: this server serves nothing
before its pass ends, and one that has left old values converts each at its read in the same way. So no rollout starts.
The exception is `--keep-stored-templates`; see `kapi.migrations.unconverted`.

No server writes an old form over a new one. So the pages need no common revision, several servers can run the pass at
once, and one that was cut starts over. Its last write notes the result in the release record.

Irreversible: a value is replaced by its conversion, conditional on the revision that was converted.
"""

import asyncio
from collections.abc import Sequence
from contextlib import suppress

import structlog

from kapi.config import ApiConfig
from kapi.migrations.forms import OldForms
from kapi.migrations.unconverted import WORKLOADS, Unconverted, is_old_workload
from kapi.registry.kind import Kind
from kapi.release import record
from kapi.storage.base import KeyMissing, Storage, StorageFull, ValueTooLarge, Versioned
from kapi.storage.encryption import MAGIC
from kcore.features import ungated

log = structlog.get_logger('kapi.migrations')

PAGE_KEYS = 500
WRITES_MAX = 32
"""The most concurrent writes. They share the store's syncs."""


async def migrated(storage: Storage, kinds: Sequence[Kind], config: ApiConfig) -> tuple[Storage, int]:
    """Convert what the release record calls unconverted. Raises StorageUnavailable.

    Returns a storage that shows only today's form, and the first revision at which it does.
    """
    prefix, since = await record.unconverted(storage)
    if not prefix:
        return storage, since
    forms = OldForms(kinds)
    try:
        left = await _rewrite_all(storage, forms, prefix, config)
        if left != prefix:
            since = await record.note_unconverted(storage, left)
            prefix = left
    except (StorageFull, ValueTooLarge) as e:  # users need the server to make room
        log.warning('stored objects will be converted at the next start', err=str(e))
    if not prefix:
        return storage, since
    is_1_33 = not kinds[0].strategy.gates.is_enabled(ungated.EMPTY_TIMESTAMP_OMITTED)
    return Unconverted(storage, forms, prefix, as_stored=config.keep_stored_templates and is_1_33), since


async def _rewrite_all(storage: Storage, forms: OldForms, prefix: str, config: ApiConfig) -> str:
    """Convert the values under a prefix, and return the prefix of those that are left; empty if there are none."""

    async def convert(current: Versioned) -> bytes:
        return forms.converted(current.key, current.value)

    async def rewrite(item: Versioned) -> None:
        ttl_s = config.event_ttl_s if item.key.startswith('/registry/events/') else 0
        with suppress(KeyMissing):
            await storage.update(item.key, convert, ttl_s=ttl_s, origin=item)

    has_kept = False
    has_unread = config.skip_unreadable_secrets
    after = ''
    while True:
        page = await storage.list(prefix, limit=PAGE_KEYS, after=after)
        due = []
        for item in page.items:
            has_unread |= item.value.startswith(MAGIC)  # the server was started without its keys
            if config.keep_stored_templates and is_old_workload(item.key, item.value):
                has_kept = True
            elif await convert(item) != item.value:
                due.append(item)
        for start in range(0, len(due), WRITES_MAX):
            for error in await asyncio.gather(*map(rewrite, due[start : start + WRITES_MAX]), return_exceptions=True):
                if error is not None:
                    raise error
        if due:
            log.info('stored objects were converted', count=len(due), keys_left=page.remaining)
        if not page.remaining:
            break
        after = page.items[-1].key
    if has_unread:
        return prefix
    return WORKLOADS if has_kept else ''
