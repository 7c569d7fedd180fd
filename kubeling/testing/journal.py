"""Records what happens in a test cluster: the stored changes, and the requests of the code under test."""

from __future__ import annotations

from collections.abc import Iterable
from datetime import datetime
from typing import NamedTuple

import orjson

from kapi.catchup.messages import KEY as CATCH_UP_LEASE
from kapi.faults.rule import Request
from kapi.history.records import NOTES
from kapi.storage.base import Event
from kapi.storage.cache import MASTER_LEASES, REGISTRY, Cache, Observer, resource_prefix
from kcore.contracts.users import NODE_USER
from kubeling.testing.calls import Call
from kubeling.testing.clock import Clock
from kubeling.testing.seen import Seen

NODE_LEASES = '/registry/coordination.k8s.io/leases/kube-node-lease/'
HEARTBEATS = (MASTER_LEASES, NOTES, NODE_LEASES, CATCH_UP_LEASE)
CHATTER = frozenset({'events', 'leases.coordination.k8s.io'})
"""Resources whose writes are no sign that the cluster is changing."""
OWN_USERS = ('system:kube-', NODE_USER, 'kubeling:')
RECENT_CALLS = 100


class Write(NamedTuple):
    """One stored change of an object."""

    time: datetime
    verb: str
    """create, update or delete."""
    resource: str
    """The resource, such as `pods` or `deployments.apps`."""
    namespace: str
    name: str
    resource_version: int

    @property
    def object(self) -> str:
        return '/'.join(filter(None, (self.resource, self.namespace, self.name)))


def parse_key(key: str) -> tuple[str, str, str]:
    """The resource, namespace and name in a storage key."""
    prefix = resource_prefix(key)
    namespace, _, name = key.removeprefix(prefix).rpartition('/')
    return '.'.join(reversed(prefix.split('/')[2:-1])), namespace, name


class Journal(Observer):
    def __init__(self, clock: Clock) -> None:
        self._clock = clock
        self._cache: Cache | None = None
        self.writes: list[Write] = []
        self.calls: list[Call] = []
        self.seen = Seen()

    def observe(self, cache: Cache) -> None:
        self._cache = cache
        cache.observers.append(self)

    def reloaded(self) -> None:
        for resource in self._cache.under(REGISTRY) if self._cache else ():
            for entry in resource.entries.values():
                if not entry.key.startswith((MASTER_LEASES, NOTES)):
                    self.note_object(entry.key, entry.value)

    def clear(self) -> None:
        self.writes.clear()
        self.calls.clear()

    def changed(self, events: Iterable[Event]) -> None:
        for event in events:
            if not event.key.startswith(HEARTBEATS):
                self._note_event(event)
            elif event.prev is None and event.key.startswith(NODE_LEASES):
                self.note_object(event.key, event.value)

    def note_object(self, key: str, value: bytes) -> None:
        self.seen.note(*parse_key(key), orjson.loads(value))

    def _note_event(self, event: Event) -> None:
        if event.deleted:
            verb = 'delete'
        elif event.prev is None:
            verb = 'create'
        else:
            verb = 'update'
        write = Write(self._clock.now(), verb, *parse_key(event.key), event.rv)
        self.writes.append(write)
        self.note_object(event.key, event.value)
        if write.resource not in CHATTER:
            self._clock.note_change()
        for call in reversed(self.calls[-RECENT_CALLS:]) if verb == 'create' else ():
            if (call.resource, call.name) == (write.resource.partition('.')[0], write.name):
                call.created = call.verb in {'patch', 'update'} and write.namespace in {call.namespace, ''}
                break

    def note_request(self, request: Request) -> None:
        self.seen.callers.add((request.user, request.user_agent))
        if request.info.is_resource and not request.user.startswith(OWN_USERS):
            self.calls.append(Call.of(self._clock.now(), request))
