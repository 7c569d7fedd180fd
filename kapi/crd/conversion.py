"""One stored object, several served versions: what readers of each version see, and what is written.

A stored value may be older than the definition: it is pruned and defaulted under the version it was written in, then
converted and pruned again. With strategy None that is a new apiVersion, with Webhook a ConversionReview for many
objects of a list at once. The first result is kept beside the cache entry until either changes, as in upstream's watch
cache. A read that upstream serves from etcd calls the webhook again, because it may have changed or failed since.
Source: apiextensions-apiserver pkg/apiserver/conversion/{converter,webhook_converter}.go.
"""

import weakref
from collections.abc import Iterator, Mapping, Sequence
from typing import Protocol

from kapi.registry.encoding import dry_run_value
from kapi.schemas.structural import StructuralSchema
from kapi.storage.entries import CacheEntry
from kapi.storage.scans import cost_of, map_entries
from kcore.meta.objects import Obj

WEIGHT = 4
"""The cost of a conversion, relative to decoding the object. It also applies defaults, prunes and encodes."""
REVIEW_ROWS_MAX = 4_096
"""The highest cost of the objects of a ConversionReview, in the unit of `kcore.steps`: about 500 kB or 400 objects.

A review is encoded, and its response is checked, without a pause.
"""


class Converter(Protocol):
    """Turns whole objects into another version, for admission. As upstream, it is not pruned."""

    async def convert(self, objects: Sequence[Obj], api_version: str) -> list[Obj]:
        """Convert the objects, keeping their order and number. Raises InternalError."""


class Renaming:
    """The conversion strategy None, which changes only apiVersion because all versions have one shape."""

    async def convert(self, objects: Sequence[Obj], api_version: str) -> list[Obj]:
        return [{**o, 'apiVersion': api_version} for o in objects]


def _batches(entries: Sequence[CacheEntry]) -> Iterator[list[CacheEntry]]:
    """Divide entries among ConversionReviews."""
    batch: list[CacheEntry] = []
    cost = 0
    for entry in entries:
        if batch and cost + cost_of(entry) > REVIEW_ROWS_MAX:
            yield batch
            batch = []
            cost = 0
        batch.append(entry)
        cost += cost_of(entry)
    if batch:
        yield batch


class _Reviewed:
    """The name under which entries keep the results of a view's webhook, apart from its other results."""


class VersionView:
    """The objects of a definition as one version shows them; a `Conversion` of `kapi.registry.kind`."""

    def __init__(
        self, api_version: str, storage_version: str, schemas: Mapping[str, StructuralSchema], converter: Converter
    ) -> None:
        self._api_version = api_version
        self._group = api_version.partition('/')[0] + '/'
        self.storage_version = storage_version
        self._schemas = schemas
        """The schema of each version, by apiVersion."""
        self._converter = converter
        self._reviewed = _Reviewed()
        self._review_key = weakref.ref(self._reviewed)
        self._key = weakref.ref(self)
        """Entries know this view by a weak reference, so that they can tell when nothing uses it any more."""

    @property
    def simple(self) -> bool:
        """Whether every entry can be shown in this version without a webhook call."""
        return isinstance(self._converter, Renaming)

    def seen(self, entry: CacheEntry) -> CacheEntry | None:
        """The entry in this version, when that is already known or needs no webhook."""
        return entry.served_as(self._key) or entry.served_as(self._review_key) or self._without_webhook(entry)

    async def served(self, entries: Sequence[CacheEntry], *, bypass_cache: bool = False) -> list[CacheEntry]:
        """The entries converted to this version. Raises InternalError when the webhook fails.

        With `bypass_cache`, no earlier result of the webhook is used.
        """
        found = {entry: entry.served_as(self._key) for entry in entries}
        missing = [entry for entry, served in found.items() if served is None]
        if missing:
            found.update(zip(missing, await map_entries(self.seen, missing, weight=WEIGHT), strict=True))
            missing = [e for e in missing if found[e] is None or (bypass_cache and e.served_as(self._review_key))]
        for batch in _batches(missing):
            found.update(zip(batch, await self._by_webhook(batch), strict=True))
        return [served for served in map(found.get, entries) if served is not None]

    def _without_webhook(self, entry: CacheEntry) -> CacheEntry | None:
        """Convert the entry and keep the result; None if that takes the webhook."""
        stored = entry.glance() if entry.rv else entry.decoded
        settled = self._settled(stored)
        if settled.get('apiVersion') == self._api_version:
            made = entry if entry.rv and settled is stored else self._entry_of(entry, settled)
        elif self.simple:
            renamed = {**settled, 'apiVersion': self._api_version}
            made = self._entry_of(entry, self._pruned(renamed) if settled['apiVersion'] in self._schemas else renamed)
        else:
            return None
        entry.keep_served(self._key, made)
        return made

    async def _by_webhook(self, entries: Sequence[CacheEntry]) -> list[CacheEntry]:
        objects = await map_entries(lambda entry: self._settled(entry.decoded), entries, weight=WEIGHT)
        converted = dict(zip(entries, await self._converter.convert(objects, self._api_version), strict=True))

        def take(entry: CacheEntry) -> CacheEntry:
            made = self._entry_of(entry, self._pruned(converted[entry]))
            if entry.served_as(self._review_key) is None:
                entry.keep_served(self._review_key, made)
            return made

        return await map_entries(take, entries, weight=WEIGHT)

    async def stored(self, obj: Obj) -> Obj:
        """Convert an object of this version to the storage version."""
        if self._api_version == self.storage_version:
            return obj
        return self._pruned(await self.converted(obj, self.storage_version))

    async def converted(self, obj: Obj, api_version: str) -> Obj:
        """Convert an object of this version to another version."""
        if self._api_version == api_version:
            return obj
        (converted,) = await self._converter.convert([obj], api_version)
        return converted

    def _pruned(self, converted: Obj) -> Obj:
        """A converted object without unknown fields, and without the empty labels that a webhook may return."""
        metadata = {name: value for name, value in converted['metadata'].items() if value != {}}
        return self._schemas[converted['apiVersion']].pruned({**converted, 'metadata': metadata})

    def _settled(self, obj: Obj) -> Obj:
        """A stored object as its own version's schema shapes it today. That of a removed version stays whole."""
        kind = self._schemas[self._api_version].kind
        # A stored object may have a type that an admission webhook patched in.
        if obj.get('kind') != kind:
            obj = {**obj, 'kind': kind}
        if not str(obj.get('apiVersion')).startswith(self._group):
            obj = {**obj, 'apiVersion': self.storage_version}
        schema = self._schemas.get(obj['apiVersion'])
        return schema.settled(obj) if schema is not None else obj

    def _entry_of(self, entry: CacheEntry, obj: Obj) -> CacheEntry:
        """An entry for `obj`, which is the form of `entry` in this version."""
        made = CacheEntry(entry.key, dry_run_value(obj, 'selfLink' if entry.rv else 'resourceVersion'), entry.rv)
        made.keep_served(self._key, made)
        return made
