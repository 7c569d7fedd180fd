"""Registers the cached CustomResourceDefinitions as kinds in the catalog, and updates them before every request.

`sync` compares one counter when nothing changed, so any API server serves what its cache knows, with no task in
between. A request for a kind that is not known first makes the cache fresh: a client that saw `Established` through
one server finds the kind at every other.
"""

import asyncio
from collections.abc import Callable
from dataclasses import dataclass

import structlog

from kapi.backends import BackendTransport
from kapi.crd.conversion import Converter, Renaming
from kapi.crd.definition import Version, build
from kapi.crd.rules import RuleError
from kapi.crd.stranded import Stranded, manager_warning, warning
from kapi.crd.webhook import Webhook
from kapi.registry.catalog import Catalog, key_prefix
from kapi.registry.conversion import Definition
from kapi.server.schemas import Schemas
from kapi.storage.cache import Cache
from kapi.storage.entries import CacheEntry
from kapi.storage.follower import ChangeFollower
from kapi.worker import Worker
from kcore.contracts.gap_recorder import GapRecorder
from kcore.contracts.gaps import Gap
from kcore.meta.gvk import Resource
from kcore.meta.objects import Obj, condition_is, get_path

log = structlog.get_logger('kapi.crd')

CRD_PREFIX = '/registry/apiextensions.k8s.io/customresourcedefinitions/'
WATCH_GRACE_S = 1.0
"""How long the watches of a changed or removed kind may still deliver events before they end."""


@dataclass(slots=True)
class Known:
    """The registration of one CustomResourceDefinition."""

    edition: tuple[str, int, bool]
    """The definition's uid, generation and whether it is terminating. Only these change what is served."""
    versions: tuple[Version, ...]


class CrdRegistrar:
    """Keeps the catalog and the schemas in step with the definitions."""

    def __init__(
        self,
        cache: Cache,
        catalog: Catalog,
        schemas: Schemas,
        transport: BackendTransport,
        new_uid: Callable[[], str],
        *,
        gaps: GapRecorder | None,
        worker: Worker,
    ) -> None:
        self._cache = cache
        self._catalog = catalog
        self._schemas = schemas
        self._transport = transport
        self._new_uid = new_uid
        self._gaps = gaps
        self._worker = worker
        self.stranded: dict[str, Stranded] = {}
        """The objects of removed versions, by the prefix of their keys. It is usually empty."""
        self._follower = ChangeFollower(cache.resource(CRD_PREFIX), self._changed)
        self._known: dict[str, Known] = {}
        """The registered definitions, by their key in the store."""

    async def sync(self) -> None:
        """Register the definitions that have changed in the cache."""
        await self._follower.catch_up()

    @property
    def is_behind(self) -> bool:
        return self._follower.is_behind

    async def settle(self) -> None:
        """Wait until the cache has caught up with the store, then `sync`. Raises StorageUnavailable."""
        await self._cache.fresh()
        await self.sync()

    def versions(self, name: str) -> tuple[Version, ...]:
        """The versions of a registered definition; empty for one that is not."""
        known = self._known.get(CRD_PREFIX + name)
        return known.versions if known is not None else ()

    def report_stranded(self, resource: Resource) -> list[str]:
        """The warning for a request of a kind that has objects of a removed version. This also records the gap."""
        stranded = self.stranded.get(key_prefix(resource))
        example = stranded.example() if stranded else None
        if example is None:
            self.stranded.pop(key_prefix(resource), None)
            return []
        if self._gaps:
            self._gaps.record(Gap.REMOVED_VERSIONS, example)
        return [warning(example)]

    def report_managers(self, definition: Definition, live: Obj) -> list[str]:
        """The warning for an apply beside a field manager of a removed version. This also records the gap."""
        for entry in live['metadata'].get('managedFields') or ():
            if entry.get('apiVersion') not in definition.schemas:
                if self._gaps:
                    self._gaps.record(Gap.REMOVED_VERSIONS, live)
                return [manager_warning(live, entry)]
        return []

    def _changed(self, key: str, entry: CacheEntry | None) -> None:
        if entry is not None:
            self._take(key, entry.obj, self._known.get(key))
        elif key in self._known:
            self._drop(self._known.pop(key))

    def _take(self, key: str, crd: Obj, known: Known | None) -> None:
        if not condition_is(crd, 'Established'):
            return
        meta = crd['metadata']
        edition = (meta['uid'], int(meta.get('generation') or 0), condition_is(crd, 'Terminating'))
        if known is not None and known.edition == edition:
            return
        try:
            versions = build(crd, self._converter(crd), self._catalog.gates)
        except RuleError as e:
            log.warning('a definition cannot be served', crd=meta['name'], err=str(e))
            versions = ()
        if known is not None:
            self._drop(known)
        for version in versions:
            if version.served:
                self._schemas.add_custom(version.kind.resource, version.schema)
                self._catalog.add(version.kind)
        self._known[key] = Known(edition, versions)
        if versions:
            self._find_stranded([version.kind.resource for version in versions])

    def _find_stranded(self, versions: list[Resource]) -> None:
        prefix = key_prefix(versions[0])
        stranded = Stranded(self._cache.resource(prefix), versions[0].kind, [one.api_version for one in versions])
        if stranded.example():
            self.stranded[prefix] = stranded

    def _converter(self, crd: Obj) -> Converter:
        if get_path(crd, 'spec.conversion.strategy') == 'Webhook':
            return Webhook(crd, self._transport, self._new_uid, self._worker)
        return Renaming()

    def _drop(self, known: Known) -> None:
        for version in known.versions:
            if version.served:
                self._schemas.remove_custom(version.kind.resource)
                self._catalog.remove(version.kind.resource)
        if known.versions:
            prefix = key_prefix(known.versions[0].kind.resource)
            self.stranded.pop(prefix, None)
            hub = self._cache.resource(prefix).hub
            loop = asyncio.get_running_loop()
            for watcher in hub.everyone():
                loop.call_later(WATCH_GRACE_S, watcher.end)
