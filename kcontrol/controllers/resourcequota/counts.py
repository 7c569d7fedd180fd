"""Keeps each quota's usage equal to the caches, at a cost that depends only on what has changed."""

from collections.abc import Mapping

from kclient.informer import Informer
from kcontrol.controller import NAMESPACE_INDEX
from kcontrol.controllers.resourcequota.plan import Usage
from kcore.meta.objects import Obj, key_of, namespace_of, spec_of, uid_of
from kcore.meta.quota import ExtendedDevices
from kcore.steps import Steps

OBJECT_ROWS = 64
"""The cost of counting one object, in the unit of `kcore.steps`."""


class Count:
    """The usage of one quota, and the objects that have changed since they were counted."""

    def __init__(self, quota: Obj, informers: Mapping[str, Informer]) -> None:
        """informers: the cache of each counted resource, by the resource's name."""
        self.usage = Usage(quota, informers)
        self._namespace = namespace_of(quota)
        self._uid = uid_of(quota)
        self._spec = spec_of(quota)
        self._informers = informers
        self._changed: dict[tuple[str, str], None] = {}
        """The resources and keys of the objects that have to be counted again."""
        for resource in informers:
            self.note_all(resource)

    def is_for(self, quota: Obj, informers: Mapping[str, Informer]) -> bool:
        """Whether this counts what the quota limits now, from these caches."""
        return uid_of(quota) == self._uid and spec_of(quota) == self._spec and informers == self._informers

    def note(self, resource: str, key: str) -> None:
        """Note that an object of the quota's namespace has changed."""
        if resource in self._informers:
            self._changed[resource, key] = None

    def note_all(self, resource: str) -> None:
        for obj in self.objects(resource):
            self.note(resource, key_of(obj))

    def objects(self, resource: str) -> list[Obj]:
        return self._informers[resource].store.by_index(NAMESPACE_INDEX, self._namespace)

    def find(self, plural: str, name: str) -> Obj | None:
        """A cached object of the quota's namespace, if its resource is counted."""
        stores = (informer.store for informer in self._informers.values() if informer.resource.plural == plural)
        return next(filter(None, (store.get(f'{self._namespace}/{name}') for store in stores)), None)

    def update(self, extended: ExtendedDevices | None) -> Steps[None]:
        """Count the changed objects. At the end nothing is left, although more may change between the steps."""
        while self._changed:
            for resource, key in list(self._changed):
                self.usage.put(resource, key, self._informers[resource].store.get(key), extended)
                del self._changed[resource, key]
                yield OBJECT_ROWS
