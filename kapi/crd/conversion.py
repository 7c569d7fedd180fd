"""One stored object, several served versions: what readers of each version see, and what is written.

A stored value may be older than the definition: it is pruned and defaulted under the version it was written in, then
converted. With strategy None that is a new apiVersion, with Webhook a ConversionReview for all objects of a list at
once. The result is kept beside the cache entry until either changes.
Source: apiextensions-apiserver pkg/apiserver/conversion/{converter,webhook_converter}.go.
"""

from __future__ import annotations

from collections.abc import Mapping, Sequence
from typing import Any, Protocol

from kapi.errors import InternalError
from kapi.registry.encoding import unstored
from kapi.schemas.structural import Structural
from kapi.storage.entries import Entry
from kcore.meta.objects import Obj


class Converter(Protocol):
    """Turns whole objects into another version."""

    async def convert(self, objects: Sequence[Obj], api_version: str) -> list[Obj]:
        """Convert the objects, keeping their order and number. Raises InternalError."""


class Renaming:
    """The conversion strategy None, which changes only apiVersion because all versions have one shape."""

    async def convert(self, objects: Sequence[Obj], api_version: str) -> list[Obj]:
        return [{**o, 'apiVersion': api_version} for o in objects]


class VersionView:
    """The objects of a definition as one version shows them; a `Conversion` of `kapi.registry.kind`."""

    def __init__(
        self, api_version: str, storage_version: str, schemas: Mapping[str, Structural], converter: Converter
    ) -> None:
        self._api_version = api_version
        self.storage_version = storage_version
        self._schemas = schemas
        """The schema of each version, by apiVersion."""
        self._converter = converter

    @property
    def simple(self) -> bool:
        """Whether every entry can be shown in this version without a webhook call."""
        return isinstance(self._converter, Renaming)

    def seen(self, entry: Entry) -> Entry | None:
        """The entry in this version, when that is already known or needs no webhook."""
        found = entry.served_as(self)
        if found is not None:
            return found
        stored = _decoded(entry)
        settled = self._settled(stored)
        if settled.get('apiVersion') == self._api_version:
            return self._keep(entry, None if entry.rv and settled is stored else settled)
        if self.simple:
            return self._keep(entry, {**settled, 'apiVersion': self._api_version})
        return None

    async def served(self, entries: Sequence[Entry]) -> list[Entry]:
        """The entries converted to this version. Raises InternalError when the webhook fails."""
        found = [self.seen(e) for e in entries]
        missing = [i for i, e in enumerate(found) if e is None]
        if missing:
            objects = [self._settled(_decoded(entries[i])) for i in missing]
            converted = await self._converter.convert(objects, self._api_version)
            for i, obj in zip(missing, converted, strict=True):
                found[i] = self._keep(entries[i], obj)
        return [e for e in found if e is not None]

    async def stored(self, obj: Obj) -> Obj:
        """Convert an object of this version to the storage version."""
        return await self.converted(obj, self.storage_version)

    async def converted(self, obj: Obj, api_version: str) -> Obj:
        """Convert an object of this version to another version."""
        if self._api_version == api_version:
            return obj
        version = obj['metadata'].get('resourceVersion')
        converted = (await self._converter.convert([obj], api_version))[0]
        schema = self._schemas.get(api_version)
        if schema is not None:
            schema.prune(converted)
        if version:
            converted['metadata']['resourceVersion'] = version
        return converted

    def _settled(self, obj: Obj) -> Obj:
        schema = self._schemas.get(obj.get('apiVersion', ''))
        return schema.settled(obj) if schema is not None else obj

    def _keep(self, entry: Entry, obj: Obj | None) -> Entry:
        """Cache `obj` as the entry's form in this version. None means that the stored form needs no conversion."""
        kept = 'selfLink' if entry.rv else 'resourceVersion'
        made = entry if obj is None else Entry(entry.key, unstored(obj, kept), entry.rv)
        entry.keep_served(self, made)
        if made is not entry:
            made.keep_served(self, made)
        return made


def _decoded(entry: Entry) -> Obj:
    return entry.glance() if entry.rv else entry.decoded


def check_converted(before: Obj, after: Any, api_version: str) -> Obj:
    """Check that a conversion webhook kept the object's identity. Raises InternalError."""
    if not isinstance(after, dict) or not isinstance(after.get('metadata'), dict):
        raise InternalError('conversion webhook returned something that is no object')
    if after.get('apiVersion') != api_version or after.get('kind') != before.get('kind'):
        got = f'{after.get("apiVersion")}, Kind={after.get("kind")}'
        raise InternalError(f'conversion webhook returned an object of type {got}, expected {api_version}')
    kept = before['metadata']
    given = after['metadata']
    for field in kept.keys() | given.keys():
        if field not in {'labels', 'annotations'} and kept.get(field) != given.get(field):
            raise InternalError(f'conversion webhook must not change metadata.{field}')
    merged = {**kept, **{k: given[k] for k in ('labels', 'annotations') if k in given}}
    for field in ('labels', 'annotations'):
        if field not in given:
            merged.pop(field, None)
    return {**after, 'metadata': merged}
