"""The names that have occurred in a test cluster: of objects, labels, conditions, fields, images and callers."""

from collections import defaultdict, deque
from collections.abc import Iterator
from typing import Any, NamedTuple

import orjson

from kcore.meta.gvk import CRDS
from kcore.meta.objects import Obj

Steps = tuple[str, ...]
"""The path of a field, without list indices."""


class Sighting(NamedTuple):
    """The namespace, name and labels with which an object has existed."""

    namespace: str
    name: str
    labels: frozenset[tuple[str, str]]


class Traits:
    """The names that have occurred in the objects of one resource."""

    def __init__(self) -> None:
        self.objects: set[Sighting] = set()
        self.conditions: set[str] = set()
        self.phases: set[str] = set()
        self.images: set[str] = set()
        self.fields: set[Steps] = set()
        """The fields that a custom resource has had, because its schema may leave fields out."""


class Seen:
    """The names that have occurred. A resource has its qualified name here, such as `deployments.apps`."""

    def __init__(self) -> None:
        self.custom: set[str] = set()
        """The resources that a CRD has defined."""
        self.callers: set[tuple[str, str]] = set()
        """The user and the user agent of each request."""
        self._traits: defaultdict[str, Traits] = defaultdict(Traits)
        self._unread: defaultdict[str, deque[tuple[str, str, bytes]]] = defaultdict(deque)
        """The namespace, name and JSON of the versions that are not decoded yet. A test asks about few resources."""

    def note(self, resource: str, namespace: str, name: str, value: bytes) -> None:
        self._unread[resource].append((namespace, name, value))
        if resource == CRDS.qualified:
            self.custom.add(name)

    def of(self, resource: str) -> Traits:
        """The traits of a resource so far. Ask again to see later writes."""
        unread = self._unread.get(resource)
        while unread:
            self._read(resource, *unread.popleft())
        return self._traits[resource]

    def read_all(self) -> dict[str, Traits]:
        """The traits of each resource so far. No stored version is referred to afterwards."""
        return {resource: self.of(resource) for resource in [*self._traits, *self._unread]}

    def _read(self, resource: str, namespace: str, name: str, value: bytes) -> None:
        obj = orjson.loads(value)
        traits = self._traits[resource]
        labels = _mapping(_mapping(obj.get('metadata')).get('labels'))
        traits.objects.add(Sighting(namespace, name, frozenset(labels.items())))
        status = _mapping(obj.get('status'))
        spec = _mapping(obj.get('spec'))
        traits.conditions.update(_texts(status.get('conditions'), 'type'))
        traits.phases.update(_texts([status], 'phase'))
        if resource == 'pods':
            traits.conditions.update(_texts(spec.get('readinessGates'), 'conditionType'))
            for kind in ('containers', 'initContainers', 'ephemeralContainers'):
                traits.images.update(_texts(spec.get(kind), 'image'))
        elif resource in self.custom:
            traits.fields.update(fields_of({key: part for key, part in obj.items() if key != 'metadata'}))

    def update(self, other: Seen) -> Seen:
        """Add all that the other has seen, and return self."""
        self.custom |= other.custom
        self.callers |= other.callers
        for resource, traits in other.read_all().items():
            for name, values in vars(traits).items():
                vars(self._traits[resource])[name].update(values)
        return self


def _mapping(value: object) -> dict[str, Any]:
    """The value if it is a mapping, or else an empty one. A custom resource can have any value in any place."""
    return value if isinstance(value, dict) else {}


def _texts(items: object, key: str) -> Iterator[str]:
    values = (_mapping(item).get(key) for item in (items if isinstance(items, list) else ()))
    return (value for value in values if isinstance(value, str))


def fields_of(root: Obj) -> Iterator[Steps]:
    """The paths of all fields that are not null."""
    todo: list[tuple[Steps, object]] = [((), root)]
    while todo:
        steps, value = todo.pop()
        yield steps
        if isinstance(value, dict):
            todo += (((*steps, key), inner) for key, inner in value.items() if inner is not None)
        elif isinstance(value, list):
            todo += ((steps, item) for item in value)
