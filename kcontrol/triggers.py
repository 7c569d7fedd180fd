"""Remembers which change put a key into a controller's queue. The reconcile names it as the cause of its writes."""

from typing import NamedTuple

from kcore.contracts.causes import object_reference
from kcore.meta.gvk import Resource
from kcore.meta.objects import Obj, deleting, key_of


class Trigger(NamedTuple):
    weight: int
    version: str
    """A reference to the changed object's version."""


def trigger_of(resource: Resource, old: Obj | None, new: Obj | None, *, primary: bool) -> Trigger:
    """The trigger that describes a change, with a weight that ranks it against other changes of the same key.

    A new spec of the reconciled object outweighs a deletion, and a deletion outweighs all other changes.
    """
    obj = new or old
    assert obj is not None
    meta = obj['metadata']
    if primary and (old is None or old['metadata'].get('generation') != meta.get('generation')):
        weight = 2
    else:
        weight = int(old is not None and not deleting(old) and (new is None or deleting(new)))
    return Trigger(weight, object_reference(resource, key_of(obj), meta.get('resourceVersion', '')))


class Triggers:
    """The trigger of each queued key. Of several changes it keeps the heaviest, and the latest among equals."""

    def __init__(self) -> None:
        self._waiting: dict[str, Trigger] = {}

    def add(self, key: str, trigger: Trigger) -> None:
        if key not in self._waiting or trigger.weight >= self._waiting[key].weight:
            self._waiting[key] = trigger

    def take(self, key: str) -> Trigger | None:
        return self._waiting.pop(key, None)

    def put_back(self, key: str, trigger: Trigger) -> None:
        """Restore a key's trigger for a reconcile that will be repeated, unless a heavier one is waiting."""
        if key not in self._waiting or trigger.weight > self._waiting[key].weight:
            self._waiting[key] = trigger
