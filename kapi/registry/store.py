"""The generic registry: create, update and delete as every kind does them, with their 409 conflicts.

A write takes upstream's steps in upstream's order:

1. The object as the client sent it gets its defaults and its managed fields.
2. Mutating admission runs, twice if a webhook or policy changes the object (`kapi.admission.reinvocation`).
3. The namespace and the resourceVersion are checked. What the request may not write is dropped, such as the status.
4. The server sets its own fields: a new object's name and uid, the strategy's `prepare`, the generation.
5. The object is validated. A Service gets its cluster IPs and node ports. Validating admission runs.
6. A patched custom resource is pruned, and the object is stored.

An update that no admission plugin may change takes step 1 after step 3. The result is the same, and the dropped parts
cost nothing.
Source: apiserver pkg/registry/generic/registry/store.go, pkg/registry/rest/{create,update,delete}.go.
"""

from kapi.errors import NotFound
from kapi.registry.kind import Kind
from kapi.registry.options import DeleteOptions
from kapi.registry.verbs.create import create
from kapi.registry.verbs.delete import delete
from kapi.registry.verbs.steps import Writer, converted
from kapi.registry.verbs.update import Transform, update
from kapi.registry.write import WriteContext
from kapi.storage.entries import CacheEntry
from kcore.meta.objects import Obj


class Registry(Writer):
    """Reads and writes the objects of all kinds, over one watch cache.

    A `Kind` describes a resource and has its strategy, a `WriteContext` holds a request's user and options, and a
    `CacheEntry` is one version of an object in the cache.
    """

    async def get(
        self, kind: Kind, namespace: str, name: str, *, any_version: bool = False, is_cache_fresh: bool = False
    ) -> CacheEntry:
        """Read one object from the watch cache, by default with a consistent (linearizable) read. Raises NotFound.

        any_version: the cache may be stale, as for `resourceVersion=0`.
        is_cache_fresh: the cache has already caught up with the store since the request arrived.
        """
        if not (any_version or is_cache_fresh):
            await self.cache.fresh()
        entry = self.cache.peek(self.key(kind, namespace, name))
        if entry is None:
            raise NotFound.of(kind.resource, name)
        return await converted(kind, entry, bypass_cache=not any_version)

    async def create(self, kind: Kind, namespace: str, obj: Obj, write: WriteContext) -> CacheEntry:
        """Store a new object, changing `obj` in place.

        Raises AlreadyExists, InvalidObject, and what admission raises.
        """
        return await create(self, kind, namespace, obj, write)

    async def update(
        self, kind: Kind, namespace: str, name: str, transform: Transform, write: WriteContext
    ) -> CacheEntry:
        """Replace the stored object with what `transform` makes of it. PUT, PATCH and apply all go through this.

        Raises NotFound, Conflict, InvalidObject, and the errors of `transform` and admission.
        """
        return await update(self, kind, (namespace, name), transform, write)

    async def delete(
        self, kind: Kind, namespace: str, name: str, options: DeleteOptions, write: WriteContext
    ) -> tuple[CacheEntry, bool]:
        """Remove an object, or set its deletionTimestamp if it has finalizers or a grace period.

        Returns the object and whether it was removed. Raises NotFound, Conflict, StorageUnavailable.
        """
        return await delete(self, kind, (namespace, name), options, write)
