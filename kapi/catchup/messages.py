"""The messages between API servers, and the Lease that carries them.

The servers share nothing but the store, and a component's watches and answers can reach any of them. So each message is
one version of an ordinary Lease. Only its changes are read, never its stored state, and it expires soon.
"""

import asyncio
from collections.abc import Iterator
from contextlib import contextmanager
from dataclasses import dataclass, field
from typing import Annotated

import structlog
from pydantic_core import SchemaValidator, ValidationError, to_json

from kapi.storage import codec
from kapi.storage.base import KeyExists, KeyMissing, Versioned
from kapi.storage.cache import Cache
from kapi.storage.watchers import Watcher
from kcore.contracts.catchup import CATCH_UP_ANNOTATION, LAGS_MAX
from kcore.env import Env
from kcore.meta.objects import Obj, annotations_of
from kcore.meta.times import format_time
from kcore.validation import Bounds, schema_of

log = structlog.get_logger('kapi.catchup')

LEASES = '/registry/coordination.k8s.io/leases/'
CATCH_UP_LEASE = 'kubeling-catch-up'
CATCH_UP_KEY = f'{LEASES}kube-system/{CATCH_UP_LEASE}'
TTL_S = 60

Name = Annotated[str, Bounds(max_length=400)]


@dataclass(frozen=True, slots=True)
class Answer:
    """A component's report on a revision, which lists the parts of the component that have not applied it yet."""

    revision: int
    lags: Annotated[list[Name], Bounds(max_length=LAGS_MAX)]
    dependencies: Annotated[list[Name], Bounds(max_length=64)]


@dataclass(frozen=True, slots=True)
class Roster:
    """The components that watch through one API server process. Several processes can share an address."""

    revision: int
    process: str
    address: str
    components: list[str]


@dataclass(frozen=True, slots=True)
class Message:
    """A question about a revision, a server's roster, or answers by the components' names."""

    question: int = 0
    roster: Roster | None = None
    answers: dict[str, Answer] = field(default_factory=dict)


ANSWER_VALIDATOR = SchemaValidator(schema_of(Answer))
_MESSAGES = SchemaValidator(schema_of(Message))


class Channel:
    """Sends messages to all API servers, including this one."""

    def __init__(self, cache: Cache, env: Env) -> None:
        self._cache = cache
        self._env = env
        self._writing = asyncio.Lock()
        self._unsent: dict[str, Answer] = {}

    @contextmanager
    def subscription(self) -> Iterator[Watcher]:
        """A watcher for `receive`, which gets the messages from now on."""
        watcher = self._cache.subscribe(LEASES, CATCH_UP_KEY, self._cache.revision, None)
        try:
            yield watcher
        finally:
            self._cache.unsubscribe(LEASES, CATCH_UP_KEY, watcher)

    async def send(self, message: Message) -> None:
        """Send a message. Raises StorageError."""
        async with self._writing:
            await self._write(message)

    async def send_answer(self, component: str, answer: Answer) -> None:
        """Send a component's catch-up answer, batched with the other waiting ones. Raises StorageError."""
        self._unsent[component] = answer
        async with self._writing:
            if self._unsent:
                message = Message(answers=self._unsent)
                self._unsent = {}
                await self._write(message)

    async def _write(self, message: Message) -> None:
        text = to_json(message).decode()

        async def change(stored: Versioned) -> bytes:
            lease = codec.decode(stored.value, stored.rv)
            # The revision makes a repeated message differ from the stored one, which would not be written again.
            lease['metadata']['annotations'] = {
                CATCH_UP_ANNOTATION: text,
                f'{CATCH_UP_ANNOTATION}-after': str(stored.rv),
            }
            return codec.encode(lease)

        try:
            await self._cache.update(CATCH_UP_KEY, change, ttl_s=TTL_S)
        except KeyMissing:
            try:
                await self._cache.create(CATCH_UP_KEY, codec.encode(self._new_lease(text)), ttl_s=TTL_S)
            except KeyExists:
                await self._cache.update(CATCH_UP_KEY, change, ttl_s=TTL_S)

    def _new_lease(self, text: str) -> Obj:
        metadata = {
            'name': CATCH_UP_LEASE,
            'namespace': 'kube-system',
            'uid': self._env.new_uid(),
            'creationTimestamp': format_time(self._env.clock.wall()),
            'annotations': {CATCH_UP_ANNOTATION: text},
        }
        return {'kind': 'Lease', 'apiVersion': 'coordination.k8s.io/v1', 'metadata': metadata, 'spec': {}}


async def receive(watcher: Watcher) -> dict[int, Message]:
    """Wait for messages, and return them by the revisions of their writes. Raises Ended."""
    messages = {}
    for delivery in await watcher.take():
        if delivery.type == 'DELETED':
            continue
        text = annotations_of(delivery.entry.obj).get(CATCH_UP_ANNOTATION, '')
        try:
            messages[delivery.event.rv] = _MESSAGES.validate_json(text)
        except ValidationError:
            log.warning('a change of the lease is no message', object=CATCH_UP_LEASE)
    return messages
