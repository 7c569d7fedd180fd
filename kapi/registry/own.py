"""The API server's own writes: made as the system user, through the same registry as a client's.

Several API servers make the same writes at the same time. So an object that exists already, or is gone already, is no
error. All methods raise StorageError, and ApiError when admission or validation refuses.

Irreversible: a retired FlowSchema, a local APIService or a slice of the API is deleted in its cached version. The last
two are derived, and would be written again.
"""

from collections.abc import Callable
from contextlib import suppress

from kapi import addons
from kapi.authn.user import API_SERVER_USER
from kapi.errors import AlreadyExists, Conflict, NotFound
from kapi.registry.kind import Kind
from kapi.registry.options import DeleteOptions, WriteOptions
from kapi.registry.store import Registry
from kapi.registry.write import STATUS_RULES, WriteContext
from kapi.storage.codec import clone
from kcore.env import Clock
from kcore.meta.objects import Obj, name_of, namespace_of, uid_of

Edit = Callable[[Obj], object]
"""A function that changes a private copy of the stored object in place. It may run several times."""
OWN_FIELD_MANAGER = 'kube-apiserver'


class OwnWrites:
    def __init__(self, registry: Registry, clock: Clock, manager: str = OWN_FIELD_MANAGER) -> None:
        self._options = WriteOptions(field_manager=manager)
        self._registry = registry
        self.cache = registry.cache
        self.gates = registry.gates
        self.clock = clock

    def of_additions(self) -> OwnWrites:
        """A writer for the built-in objects that upstream lacks. A user's object of the same name may replace them."""
        return OwnWrites(self._registry, self.clock, addons.ADDON_MANAGER)

    def cached(self, kind: Kind, obj: Obj) -> Obj | None:
        entry = self.cache.peek(self._registry.key(kind, namespace_of(obj), name_of(obj)))
        return entry.obj if entry is not None else None

    async def ensure(self, kind: Kind, wanted: Obj) -> bool:
        """Create the object unless it exists. Returns whether this call created it."""
        if self.cached(kind, wanted) is not None:
            return False
        obj = {'apiVersion': kind.resource.api_version, 'kind': kind.resource.kind, **clone(wanted)}
        try:
            await self._registry.create(kind, namespace_of(obj), obj, WriteContext(API_SERVER_USER, self._options))
        except AlreadyExists:
            return False
        return True

    async def reconcile(self, kind: Kind, wanted: Obj, merge: Callable[[Obj, Obj], object]) -> None:
        """Create the object, or edit the stored one by `merge(stored, wanted)` if that changes it."""
        stored = self.cached(kind, wanted)
        if stored is None:
            await self.ensure(kind, wanted)
            return
        merged = clone(stored)
        merge(merged, wanted)
        if merged != stored:
            await self.change(kind, stored, lambda obj: merge(obj, clone(wanted)))

    async def change(self, kind: Kind, obj: Obj, edit: Edit) -> None:
        """Edit the current version of `obj`. If `obj` has a uid, a successor of the same name is left alone."""
        await self._update(kind, obj, edit, WriteContext(API_SERVER_USER, self._options))

    async def apply_status(self, kind: Kind, obj: Obj, status: Obj, *, manager: str) -> None:
        """Write a status by a forced server-side apply."""
        options = WriteOptions(field_manager=manager, force=True)
        write = WriteContext(
            API_SERVER_USER,
            options,
            subresource='status',
            rules=STATUS_RULES,
            operation='Apply',
            recorded=True,
            replaces=True,
        )
        config = {'apiVersion': kind.resource.api_version, 'kind': kind.resource.kind, 'status': status}

        async def transform(current: Obj) -> Obj:
            _check_same(kind, obj, current)
            return clone(await self._registry.ownership.apply(kind, current, config, write))

        with suppress(NotFound):
            await self._registry.update(kind, namespace_of(obj), name_of(obj), transform, write)

    async def change_status(self, kind: Kind, obj: Obj, edit: Edit, *, manager: str = OWN_FIELD_MANAGER) -> None:
        write = WriteContext(
            API_SERVER_USER, WriteOptions(field_manager=manager), subresource='status', rules=STATUS_RULES
        )
        await self._update(kind, obj, edit, write)

    async def _update(self, kind: Kind, obj: Obj, edit: Edit, write: WriteContext) -> None:
        async def transform(current: Obj) -> Obj:
            _check_same(kind, obj, current)
            edit(current)
            return current

        with suppress(NotFound):
            await self._registry.update(kind, namespace_of(obj), name_of(obj), transform, write)

    async def delete(self, kind: Kind, obj: Obj, *, any_version: bool = False) -> None:
        """Delete `obj` unless it has changed since it was seen.

        any_version:  no edit can remove the reason, so only a successor of the same name is left alone.
        """
        version = None if any_version else obj['metadata']['resourceVersion']
        options = DeleteOptions(uid=uid_of(obj), resource_version=version)
        with suppress(NotFound, Conflict):
            await self._registry.delete(kind, namespace_of(obj), name_of(obj), options, WriteContext(API_SERVER_USER))


def _check_same(kind: Kind, seen: Obj, current: Obj) -> None:
    """Raise NotFound if `seen` is gone, and `current` is another object of its name."""
    if seen['metadata'].get('uid') not in (None, uid_of(current)):
        raise NotFound.of(kind.resource, name_of(seen))
