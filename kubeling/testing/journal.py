"""Records what happens in a test cluster: the stored changes, and the requests of the code under test."""

from collections.abc import Iterable
from contextlib import suppress
from contextvars import ContextVar
from dataclasses import dataclass
from datetime import datetime
from http import HTTPStatus
from typing import NamedTuple

import orjson

from kapi.catchup.messages import CATCH_UP_KEY
from kapi.faults.rule import MatchedRequest
from kapi.history.notes import CURRENT_REQUEST_NOTE, OWN_WRITE
from kapi.history.records import NOTE_PREFIX, RequestNote
from kapi.storage.base import Event, Versioned
from kapi.storage.cache import MASTER_LEASES, REGISTRY, Cache, CacheObserver, resource_prefix
from kcore.contracts.causes import Cause
from kcore.contracts.users import NODE_USER
from kcore.meta.objects import Obj
from kubeling.testing.calls import Call
from kubeling.testing.clock import Clock
from kubeling.testing.seen import Seen

NODE_LEASES = '/registry/coordination.k8s.io/leases/kube-node-lease/'
HEARTBEATS = (MASTER_LEASES, NOTE_PREFIX, NODE_LEASES, CATCH_UP_KEY)
NOISY_RESOURCES = frozenset({'events', 'leases.coordination.k8s.io'})
"""Resources whose writes are no sign that the cluster is changing."""
OWN_USERS = ('system:kube-', NODE_USER, 'kubeling:')
RECENT_CALLS = 100
ORIGINS_MAX = 2_000
"""The most revisions that wait for their write or their event. An object that expires has only the event."""
_CALL: ContextVar[Call | None] = ContextVar('call', default=None)
"""The request that the current task serves."""


@dataclass(slots=True)
class _Origin:
    """The request behind a revision. The write and its event reach the journal in either order, so both share this."""

    call: Call | None = None
    note: RequestNote = OWN_WRITE


class _WriteFields(NamedTuple):
    time: datetime
    verb: str
    """create, update or delete."""
    resource: str
    """The resource, such as `pods` or `deployments.apps`."""
    namespace: str
    name: str
    resource_version: int


class Write(_WriteFields):
    """One stored change of an object. Its author and content are not among the tuple's fields."""

    _origin = _Origin()
    _before: bytes | None = None
    _after: bytes | None = None

    @property
    def call(self) -> Call | None:
        """The request that asked for this change. The server's own writes and side effects have none."""
        return self._origin.call

    @property
    def user(self) -> str:
        return self._origin.note.user

    @property
    def cause(self) -> Cause:
        """The reason that a built-in controller gives for its write."""
        return Cause.parse(self._origin.note.cause)

    @property
    def before(self) -> Obj | None:
        """The stored object before the change, without its resourceVersion. It is None for a create."""
        return orjson.loads(self._before) if self._before else None

    @property
    def after(self) -> Obj | None:
        """The stored object after the change, without its resourceVersion. It is None for a delete."""
        return orjson.loads(self._after) if self._after else None

    @property
    def object(self) -> str:
        return '/'.join(filter(None, (self.resource, self.namespace, self.name)))


def parse_key(key: str) -> tuple[str, str, str]:
    """The resource, namespace and name in a storage key."""
    prefix = resource_prefix(key)
    namespace, _, name = key.removeprefix(prefix).rpartition('/')
    return '.'.join(reversed(prefix.split('/')[2:-1])), namespace, name


class Journal(CacheObserver):
    def __init__(self, clock: Clock) -> None:
        self._clock = clock
        self._cache: Cache | None = None
        self.writes: list[Write] = []
        self.calls: list[Call] = []
        self.seen = Seen()
        self._origins: dict[int, _Origin] = {}

    def observe(self, cache: Cache) -> None:
        self._cache = cache
        self._origins.clear()
        cache.observers.append(self)

    def reloaded(self) -> None:
        for resource in self._cache.under(REGISTRY) if self._cache else ():
            for entry in resource.entries.values():
                if not entry.key.startswith((MASTER_LEASES, NOTE_PREFIX)):
                    self.note_object(entry.key, entry.value)

    def clear(self) -> None:
        self.seen.read_all()  # or it would keep the content of these writes
        self.writes.clear()
        self.calls.clear()

    def changed(self, events: Iterable[Event]) -> None:
        for event in events:
            if not event.key.startswith(HEARTBEATS):
                self._note_event(event)
            elif event.prev is None and event.key.startswith(NODE_LEASES):
                self.note_object(event.key, event.value)

    def wrote(self, stored: Versioned, replaced: bytes | None) -> None:
        if stored.key.startswith(HEARTBEATS):
            return
        origin = self._origin_of(stored.rv)
        origin.note = CURRENT_REQUEST_NOTE.get()
        call = _CALL.get()
        if call and origin.note.verb and resource_prefix(stored.key).endswith(f'/{call.request.info.plural}/'):
            origin.call = call

    def _origin_of(self, revision: int) -> _Origin:
        """The origin of a revision. It is forgotten at the second call."""
        if len(self._origins) > ORIGINS_MAX:
            del self._origins[next(iter(self._origins))]
        return self._origins.pop(revision, None) or self._origins.setdefault(revision, _Origin())

    def note_object(self, key: str, value: bytes) -> None:
        self.seen.note(*parse_key(key), value)

    def _note_event(self, event: Event) -> None:
        if event.deleted:
            verb = 'delete'
        elif event.prev is None:
            verb = 'create'
        else:
            verb = 'update'
        write = Write(self._clock.now(), verb, *parse_key(event.key), event.rv)
        write._origin = self._origin_of(event.rv)
        write._before = event.value if event.deleted else event.prev
        write._after = None if event.deleted else event.value
        self.writes.append(write)
        self.seen.note(write.resource, write.namespace, write.name, event.value)
        if write.resource not in NOISY_RESOURCES:
            self._clock.note_change()
        if verb == 'create':
            self._note_creator(write)

    def _note_creator(self, write: Write) -> None:
        name = write.name
        for call in reversed(self.calls[-RECENT_CALLS:]):
            if call.name == name and call.resource == write.resource.partition('.')[0]:
                call.created = call.verb in {'patch', 'update'} and write.namespace in {call.namespace, ''}
                break

    def note_request(self, request: MatchedRequest) -> None:
        self.seen.callers.add((request.user, request.user_agent))
        call = Call.of(self._clock.now(), request)
        _CALL.set(call)
        if request.info.is_resource and not request.user.startswith(OWN_USERS):
            self.calls.append(call)

    def note_answer(self, status: int, body: object, warnings: list[str]) -> None:
        call = _CALL.get()
        if call is None:  # the request was not authenticated
            return
        _CALL.set(None)
        call.status = status
        call.warnings = tuple(warnings)
        if status >= HTTPStatus.BAD_REQUEST and isinstance(body, bytes):
            call.message = body.decode(errors='replace')
            with suppress(ValueError, LookupError, TypeError):  # not every error is a Status
                call.message = orjson.loads(body)['message']
