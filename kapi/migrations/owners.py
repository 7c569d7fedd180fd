"""The pass that corrects misnamed owner references, which have their owner's uid with another name, kind or group.

The garbage collector looks an owner up by the reference's name, as Kubernetes does. That of earlier releases went by
the uid, so a store may hold dependents that it would now delete. The invariant is that no dependent which an earlier
release would have kept is deleted because of the upgrade. Two rules give that:

- The collector goes by the uid until `is_finished`. Its deletions are conditional on the version that it has seen, so
  a reference in its cache that has been corrected since deletes nothing.
- The release record notes the end only after a complete pass that began when no earlier API server took writes any
  more. `kapi.loops.owners` chooses that time.

The pass reads the watch cache while the server serves. Several servers can run it at once, and one that was cut starts
over. It changes only metadata, so no rollout starts.

Irreversible: a reference gets the name and type of the object that has its uid, conditional on the dependent's
revision.
"""

from contextlib import suppress
from typing import NamedTuple

import orjson
import structlog

from kapi.aggregation.aggregator import APISERVICE_PREFIX, backend_of
from kapi.registry.catalog import Catalog, key_prefix, version_rank
from kapi.release import record
from kapi.storage.base import KeyMissing, StorageFull, ValueTooLarge, Versioned
from kapi.storage.cache import MASTER_LEASES, REGISTRY, Cache, resource_prefix
from kapi.storage.codec import encode
from kapi.storage.entries import CacheEntry
from kapi.storage.scans import map_entries
from kcore.contracts.owners import OWNERS_CORRECTED
from kcore.meta.objects import Obj, name_of, namespace_of, spec_of

log = structlog.get_logger('kapi.migrations')

LEASE_FIELD = 'correctsOwners'
"""The field by which an API server's lease says that it knows this pass."""
_EVENTS = '/registry/events/'
"""The collector ignores them."""


class Unfinished(Exception):
    """Some misnamed references may be left. The text says why."""


def has_earlier_server(cache: Cache) -> bool:
    """Whether an API server runs whose release does not know this pass."""
    return any(LEASE_FIELD not in lease.glance() for lease in cache.resource(MASTER_LEASES).entries.values())


def is_noted(cache: Cache) -> bool:
    return bool(_record(cache).get(OWNERS_CORRECTED))


def is_finished(cache: Cache) -> bool:
    """Whether the collector may delete the dependent of a misnamed reference."""
    return is_noted(cache) and not has_earlier_server(cache)


async def correct_all(cache: Cache, catalog: Catalog, *, skips_secrets: bool) -> None:
    """Correct the references in a fresh cache, and note the end. Raises Unfinished, StorageUnavailable."""
    survey = _Survey(catalog)
    resources = (resource for resource in cache.under(REGISTRY) if resource.prefix != _EVENTS)
    await map_entries(survey.add, [entry for resource in resources for entry in resource.entries.values()])
    try:
        for key in await map_entries(survey.key_if_misnamed, survey.dependents):
            if key:
                with suppress(KeyMissing):
                    await cache.update(key, survey.corrected)
                    log.warning('a misnamed owner reference was corrected; correct its manifest or program', key=key)
        if skips_secrets:
            raise Unfinished('--skip-unreadable-secrets may hide some')
        if survey.unread:
            raise Unfinished(f'{survey.unread} cannot be read')
        if remote := _unchecked_api(cache):
            raise Unfinished(f'another server stores the objects of the APIService {remote}')
        await record.note_owners(cache, are_corrected=True)
    except (StorageFull, ValueTooLarge) as e:
        raise Unfinished(str(e)) from e


def _record(cache: Cache) -> Obj:
    entry = cache.peek(record.KEY)
    return entry.glance() if entry else {}


def _unchecked_api(cache: Cache) -> str:
    """An aggregated API whose objects may own or depend by a misnamed reference; empty if there is none.

    The collector of a cluster with `is_exact` has judged those already, and metrics are never collected.
    """
    if _record(cache).get('is_exact'):
        return ''
    services = (entry.glance() for entry in cache.resource(APISERVICE_PREFIX).entries.values())
    remote = (name_of(service) for service in services if backend_of(spec_of(service)))
    return next((name for name in remote if not name.endswith('.metrics.k8s.io')), '')


class _Owner(NamedTuple):
    api_version: str
    kind: str
    name: str


def _group_of(api_version: object) -> str:
    return str(api_version).rpartition('/')[0]


class _Survey:
    """What all stored objects are called, and which of them have owners."""

    def __init__(self, catalog: Catalog) -> None:
        served = sorted((kind.resource for kind in catalog), key=lambda r: version_rank(r.version), reverse=True)
        self._types = {key_prefix(r): (r.api_version, r.kind) for r in served}
        """The preferred type of each resource. A custom resource may be stored in a version that is not served."""
        self._namespaced = {(r.group, r.kind) for r in served if r.namespaced}
        self._owners: dict[tuple[str, str], _Owner] = {}
        """The objects by their namespace and uid."""
        self.dependents: list[CacheEntry] = []
        self.unread = ''
        """The key of a value that is no object, such as a Secret at a server without the keys."""

    def add(self, entry: CacheEntry) -> None:
        try:
            obj = entry.decoded
            metadata = obj['metadata']
        except ValueError, LookupError, TypeError:
            self.unread = entry.key
            return
        if 'uid' in metadata:
            api_version, kind = self._types.get(resource_prefix(entry.key)) or (obj['apiVersion'], obj['kind'])
            self._owners[namespace_of(obj), metadata['uid']] = _Owner(api_version, kind, name_of(obj))
        if metadata.get('ownerReferences'):
            self.dependents.append(entry)

    def key_if_misnamed(self, entry: CacheEntry) -> str:
        return entry.key if self._correct(entry.decoded) else ''

    async def corrected(self, current: Versioned) -> bytes:
        obj = orjson.loads(current.value)
        return encode(obj) if self._correct(obj) else current.value

    def _correct(self, obj: Obj) -> bool:
        """Change the misnamed references of an object. Returns whether it had any."""
        namespace = namespace_of(obj)
        has_changed = False
        for ref in obj['metadata'].get('ownerReferences') or ():
            owner = self._owners.get((namespace, ref.get('uid'))) or self._owners.get(('', ref.get('uid')))
            named = (_group_of(ref.get('apiVersion')), ref.get('kind'))
            # A cluster-scoped object that names a namespaced kind outlives its owner, which a correction would end.
            if owner is None or (not namespace and named in self._namespaced):
                continue
            if (*named, ref.get('name')) != (_group_of(owner.api_version), owner.kind, owner.name):
                ref |= {'apiVersion': owner.api_version, 'kind': owner.kind, 'name': owner.name}
                has_changed = True
        return has_changed
