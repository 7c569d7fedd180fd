"""The names that have occurred in a test cluster: of objects, labels, conditions, fields, images and callers."""

from __future__ import annotations

from collections import defaultdict
from collections.abc import Iterator
from typing import Any, NamedTuple

from kcore.meta.gvk import CRDS
from kcore.meta.objects import Obj

Steps = tuple[str, ...]
"""The path of a field, without list indices."""


class Sighting(NamedTuple):
    """The namespace, name and labels with which an object has existed."""

    namespace: str
    name: str
    labels: frozenset[tuple[str, str]]


class Seen:
    """The names that have occurred. Each table is keyed by a qualified resource, such as `deployments.apps`."""

    def __init__(self) -> None:
        self.objects: defaultdict[str, set[Sighting]] = defaultdict(set)
        self.conditions: defaultdict[str, set[str]] = defaultdict(set)
        self.phases: defaultdict[str, set[str]] = defaultdict(set)
        self.fields: defaultdict[str, set[Steps]] = defaultdict(set)
        """The fields that custom resources have had, because their schemas may leave fields out."""
        self.custom: set[str] = set()
        """The resources that a CRD has defined."""
        self.images: set[str] = set()
        self.callers: set[tuple[str, str]] = set()
        """The user and the user agent of each request."""

    def note(self, resource: str, namespace: str, name: str, obj: Obj) -> None:
        labels = _mapping(_mapping(obj.get('metadata')).get('labels'))
        self.objects[resource].add(Sighting(namespace, name, frozenset(labels.items())))
        status = _mapping(obj.get('status'))
        spec = _mapping(obj.get('spec'))
        self.conditions[resource].update(_texts(status.get('conditions'), 'type'))
        self.phases[resource].update(_texts([status], 'phase'))
        if resource == 'pods':
            self.conditions[resource].update(_texts(spec.get('readinessGates'), 'conditionType'))
            for kind in ('containers', 'initContainers', 'ephemeralContainers'):
                self.images.update(_texts(spec.get(kind), 'image'))
        elif resource == CRDS.qualified:
            self.custom.add(name)
        elif resource in self.custom:
            self.fields[resource].update(fields_of({key: value for key, value in obj.items() if key != 'metadata'}))

    def update(self, other: Seen) -> Seen:
        """Add all that the other has seen, and return self."""
        for name, theirs in vars(other).items():
            own = vars(self)[name]
            if isinstance(own, set):
                own.update(theirs)
            else:
                for resource, values in theirs.items():
                    own[resource].update(values)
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
