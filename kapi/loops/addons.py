"""Installs the built-in add-ons. Each object is created once and belongs to the user afterwards.

A ConfigMap records, for each add-on, the digest of its manifest and the objects that were installed. So a start with
unchanged manifests parses nothing, and an object that the user deleted stays deleted.

Irreversible: the upgrade of an add-on, like that of a default role, is decided inside the conditional update.
"""

import asyncio
import hashlib
from collections.abc import Iterable
from typing import NoReturn

import structlog

from kapi import addons
from kapi.crd.registrar import CRD_PREFIX, CrdRegistrar
from kapi.errors import ApiError
from kapi.kinds.core import configmap
from kapi.loops.triggers import Changes
from kapi.registry.catalog import Catalog, key_prefix
from kapi.registry.kind import Kind
from kapi.registry.own import OwnWrites
from kcore.meta.gvk import SERVICEACCOUNTS, Resource
from kcore.meta.objects import Obj, annotations_of, key_of

log = structlog.get_logger('kapi.addons')

RECORD: Obj = {'metadata': {'namespace': 'kube-system', 'name': 'kubeling-addons'}}
RETRY_S = 10.0


class AddonInstaller:
    def __init__(self, own: OwnWrites, catalog: Catalog, registrar: CrdRegistrar, names: Iterable[str]) -> None:
        self._own = own
        self._catalog = catalog
        self._registrar = registrar
        self._pending = {name: hashlib.sha256(addons.manifest(name)).hexdigest()[:16] for name in names}
        """The manifest digest of each add-on that is not known to be completely installed, by name."""
        self._parsed: dict[str, list[Obj]] = {}

    async def run(self) -> NoReturn:
        """Keep installing what the start could not: refused objects, and custom resources of new definitions."""
        with Changes(self._own.cache, CRD_PREFIX) as changes:
            while True:
                await self.install()
                await changes.wait(RETRY_S if self._pending else None)

    async def install(self) -> None:
        """Install the pending add-ons. Raises StorageUnavailable."""
        await self._registrar.sync()
        for name in list(self._pending):
            try:
                await self._install(name)
            except ApiError as e:
                log.warning('an add-on was refused and will be written later', addon=name, err=str(e))

    async def _install(self, name: str) -> None:
        record = self._own.cached(configmap.KIND, RECORD) or {}
        digest, *installed = (record.get('data') or {}).get(name, '').split('\n')
        if digest != self._pending[name]:
            if name not in self._parsed:
                self._parsed[name] = addons.objects(name)
            wanted = {f'{obj["kind"]}/{key_of(obj)}': obj for obj in self._parsed[name]}
            written = await asyncio.gather(*(self._write(obj, key in installed) for key, obj in wanted.items()))
            keys = {*installed, *(key for key, done in zip(wanted, written, strict=True) if done)}
            entry = '\n'.join([self._pending[name] if all(written) else 'incomplete', *sorted(keys)])
            await self._own.ensure(configmap.KIND, RECORD)
            await self._own.change(configmap.KIND, RECORD, lambda obj: obj.setdefault('data', {}).update({name: entry}))
            if not all(written):
                return
            del self._parsed[name]
        del self._pending[name]

    async def _write(self, wanted: Obj, installed: bool) -> bool:
        """Create or upgrade one object of an add-on. Returns False if it must wait until its kind is served."""
        group, _, version = wanted['apiVersion'].rpartition('/')
        kind = self._catalog.by_kind(group, version, wanted['kind'])
        if kind is None:
            return installed
        stored = self._own.cached(kind, wanted)
        if stored is None and not installed:
            await self._own.ensure(kind, self._marked(kind, wanted))
        elif stored is not None and not _contains(stored, _content(wanted) | {'metadata': _notes(wanted)}):
            await self._own.reconcile(kind, wanted, _upgrade)
        return True

    def _marked(self, kind: Kind, wanted: Obj) -> Obj:
        """The add-on's object, marked as the default class only if that cannot change what existing manifests mean."""
        # Controllers create service accounts, and they reach no API server before it has installed its add-ons.
        too_late = addons.NEW_CLUSTERS_ONLY in annotations_of(wanted) and self._all(SERVICEACCOUNTS)
        return addons.marked(wanted, self._all(kind.resource), default=not too_late)

    def _all(self, resource: Resource) -> list[Obj]:
        return [entry.obj for entry in self._own.cache.resource(key_prefix(resource)).entries.values()]


def _content(obj: Obj) -> Obj:
    return {key: value for key, value in obj.items() if key not in ('apiVersion', 'kind', 'metadata', 'status')}


def _notes(obj: Obj) -> Obj:
    """The labels and annotations that an upgrade writes. Which class is the default is decided only once."""
    meta = addons.marked(obj, (), default=False)['metadata']
    return {key: meta[key] for key in ('labels', 'annotations') if key in meta}


def _contains(stored: object, wanted: object) -> bool:
    """Whether `stored` equals `wanted`, apart from fields that only `stored` has, such as defaults."""
    if isinstance(stored, dict) and isinstance(wanted, dict):
        return all(_contains(stored.get(key), value) for key, value in wanted.items())
    return stored == wanted


def _upgrade(stored: Obj, wanted: Obj) -> None:
    """Give the object the manifest's content, unless a user has written to it."""
    if addons.is_untouched(stored):
        stored.update(_content(wanted))
        for key, values in _notes(wanted).items():
            stored['metadata'][key] = stored['metadata'].get(key, {}) | values
