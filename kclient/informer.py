"""Informers: one shared, indexed cache per (resource, namespace, selectors), kept in step by a reflector.

Handlers run synchronously on the event loop right after the store changed; they must be quick (enqueue a key).
After a relist they receive exactly the differences, deletions included, so a lost watch event is repaired there.
A long list is applied in steps, so other tasks can see a part of a relist's differences, as in client-go.
"""

from __future__ import annotations

import asyncio
import contextlib
from collections.abc import Callable, Iterable, Iterator, Mapping
from typing import Any, NoReturn

import structlog

from kclient.api import Client
from kclient.errors import BadRequest, ClientError, Expired, Invalid, NotFound, TooManyRequests
from kclient.progress import Position
from kclient.reflector import Begin, Commit, Delete, List, Lost, Put, Reflector, Refused, StoreOp, Stream, Watch
from kclient.store import IndexFn, Objects, Store
from kcore import routine
from kcore.backoff import Backoff
from kcore.meta.gvk import Resource
from kcore.meta.objects import Obj, key_of
from kcore.meta.sharing import share
from kcore.pacing import paced
from kcore.steps import Steps, at_once
from kcore.tasks import start_restarting, stop

log = structlog.get_logger('kclient.informer')

RELIST_BASE_S = 0.1
RELIST_CAP_S = 5.0
"""Longest pause between attempts to reach the API."""
INITIAL_EVENTS_S = 60.0
"""The time limit of a streamed list, after which pages are requested. Some servers never mark the list's end."""
HEALTHY_S = 1.0
"""How long a watch without events must last to count as successful."""
OBJECT_ROWS = 32
"""The cost of caching or delivering one object, in the unit of `kcore.steps`."""
UNSHARED_OBJECTS = 100
"""The first objects of a list share no parts with each other. For so few, comparing them costs more than it saves."""

Handler = Callable[[Obj | None, Obj | None], None]
"""A callback for a change, as (old, new). `old` is None for a new object, and `new` is None for a deleted one."""
Transform = Callable[[Obj], None]
"""Changes an object before it is kept, to make it smaller; it must keep name, namespace, uid and resourceVersion."""


def by_owner_uid(obj: Obj) -> Iterable[str]:
    """Index function: uids of all owners."""
    return [str(ref.get('uid')) for ref in obj['metadata'].get('ownerReferences') or ()]


def by_namespace(obj: Obj) -> Iterable[str]:
    """Index function: the object's namespace."""
    return (str(obj['metadata'].get('namespace') or ''),)


def strip_managed_fields(obj: Obj) -> None:
    """Remove `managedFields` from an object, as a `Transform`.

    They are half of most objects, and only the server needs them.
    """
    obj['metadata'].pop('managedFields', None)


class Informer:
    """Keeps `store` equal to what the API holds. `run` it in a task; `synced` returns after the first full list."""

    def __init__(
        self,
        client: Client,
        r: Resource,
        *,
        namespace: str | None = None,
        label_selector: str = '',
        field_selector: str = '',
        indexers: Mapping[str, IndexFn] | None = None,
        metadata_only: bool = False,
        transform: Transform | None = None,
    ) -> None:
        self.resource = r
        self.store = Store(indexers or {})
        self._transform = transform
        self._latest = dict[str, Any]()
        self._metadata_only = metadata_only
        self._client = client
        self._namespace = namespace
        self._label_selector = label_selector
        self._field_selector = field_selector
        self._handlers: list[Handler] = []
        self._staged: dict[str, Obj] | None = None
        self._synced = asyncio.Event()
        self._position = Position(r)
        self.resource_version = ''
        """Revision of the latest complete list."""
        self.is_dropped = False
        """Whether its `InformerSet` has stopped and forgotten it."""
        self.is_unserved = False
        """Whether the server does not serve its optional resource. The cache is then empty, but nothing was deleted."""
        self.seen_revision = 0
        """The revision up to which the cache has every change of this resource."""

    def on_change(self, handler: Handler) -> None:
        """Call `handler(old, new)` on every change; known objects are delivered at once as new."""
        self._handlers.append(handler)
        for obj in self.store.list():
            _notify((handler,), None, obj)

    def on_later_change(self, handler: Handler) -> None:
        """Like `on_change`, but known objects are not delivered."""
        self._handlers.append(handler)

    def subscribing(self, handler: Handler) -> Steps[None]:
        """Like `on_change`, but in steps. An object that changes before its turn is delivered as it is then."""
        if not self.store:
            self._handlers.append(handler)
            return
        waiting = set(self.store)

        def unless_waiting(old: Obj | None, new: Obj | None) -> None:
            if key_of(new or old or {}) not in waiting:
                handler(old, new)

        position = len(self._handlers)
        self._handlers.append(unless_waiting)
        for key in list(self.store):
            waiting.remove(key)
            obj = self.store.get(key)
            if obj is not None:
                _notify((handler,), None, obj)
            yield OBJECT_ROWS
        self._handlers[position] = handler

    @property
    def has_synced(self) -> bool:
        return self._synced.is_set()

    async def synced(self) -> None:
        await self._synced.wait()

    async def run(self) -> NoReturn:
        """List, watch, for ever; failures are retried with pauses of 0.1 s up to 5 s."""
        with self._client.progress.following(self._position):
            await self._reflect()

    async def _reflect(self) -> NoReturn:
        machine = Reflector()
        backoff = Backoff(RELIST_BASE_S, RELIST_CAP_S, self._client.env.rng)
        while True:
            began = self._client.env.clock.monotonic()
            wanted = self._client.progress.wanted
            progressed = absent = False
            try:
                progressed = await self._step(machine)
            except ClientError as e:
                absent = self.resource.optional and isinstance(e, NotFound)
                if absent:
                    self.apply((Begin(), Commit('')))
                    self._position.revision = wanted
                gone = absent or isinstance(e, Expired)
                machine.feed(Lost(gone=gone))
                if not (gone or isinstance(e, TooManyRequests)):
                    self._client.failing_since.setdefault(self.resource, self._client.env.clock.monotonic())
                say = log.debug if gone else log.warning
                say('list or watch failed', kind=self.resource.qualified, err=f'{type(e).__name__}: {e}')
            # A server that ends every call at once without news must not be asked in a tight loop.
            if progressed or self._client.env.clock.monotonic() - began >= HEALTHY_S:
                backoff.reset()
            elif absent:
                with contextlib.suppress(TimeoutError):
                    async with routine.timeout(backoff.next()):
                        await self._client.progress.wants_more_than(wanted)
            else:
                await asyncio.sleep(backoff.next())

    async def _step(self, machine: Reflector) -> bool:
        """Make the reflector's next request. Returns whether that made progress."""
        call = machine.next_call()
        if isinstance(call, List):
            page = await self._client.list(
                self.resource,
                self._namespace,
                label_selector=self._label_selector,
                field_selector=self._field_selector,
                limit=call.limit,
                continue_=call.continue_,
                metadata_only=self._metadata_only,
            )
            self._client.failing_since.pop(self.resource, None)
            await paced(self._applying(machine.feed(page)))
            return True
        try:
            return await self._follow(machine, call)
        except (BadRequest, Invalid):
            if not isinstance(call, Stream):
                raise
            machine.feed(Refused())
            return True

    async def _follow(self, machine: Reflector, call: Stream | Watch) -> bool:
        """Follow a watch until it ends. Returns whether it delivered anything."""
        streams = isinstance(call, Stream)
        events = self._client.watch(
            self.resource,
            self._namespace,
            resource_version='' if isinstance(call, Stream) else call.resource_version,
            label_selector=self._label_selector,
            field_selector=self._field_selector,
            initial_events=streams,
            metadata_only=self._metadata_only,
        )
        progressed = False
        with contextlib.suppress(TimeoutError):
            async with asyncio.timeout(INITIAL_EVENTS_S if streams else None) as patience, contextlib.aclosing(events):
                async for event in events:
                    ops = machine.feed(event)
                    if machine.in_step and patience.when() is not None:  # the event ends the streamed list
                        patience.reschedule(None)
                        await paced(self._applying(ops))
                    else:
                        self.apply(ops)
                    if event.type == 'BOOKMARK' and machine.in_step:
                        self._client.progress.note_bookmark(self._position, event.object)
                    progressed = progressed or event.type != 'ERROR'
                    if event.type == 'ERROR':
                        break
        machine.feed(Lost())
        return progressed

    def apply(self, ops: Iterable[StoreOp]) -> None:
        """Apply the reflector's operations to the store, and call the handlers."""
        for op in ops:
            match op:
                case Put(object=obj):
                    key = key_of(obj)
                    obj = self._condensed(key, obj)
                    if self._staged is not None:
                        self._staged[key] = obj
                    else:
                        self._put(key, obj)
                        self._see(obj['metadata'].get('resourceVersion'))
                case Begin():
                    self._staged = {}
                case Delete(object=obj) if self._staged is not None:
                    self._staged.pop(key_of(obj), None)
                case Delete(object=obj):
                    self._remove(key_of(obj))
                    self._see(obj['metadata'].get('resourceVersion'))
                case Commit(resource_version=rv):
                    at_once(self._commit(rv))

    def _applying(self, ops: Iterable[StoreOp]) -> Steps[None]:
        """Like `apply`, but in steps."""
        for op in ops:
            if isinstance(op, Commit):
                yield from self._commit(op.resource_version)
            else:
                self.apply((op,))
                yield OBJECT_ROWS

    def _condensed(self, key: str, obj: Obj) -> Obj:
        """Transform an object, and share its equal parts with its last version, or else with the object before it."""
        if self._transform is not None:
            self._transform(obj)
        known = self.store.get(key)
        if known is None and self._staged is not None and len(self._staged) < UNSHARED_OBJECTS:
            self._latest = obj
        else:
            self._latest = share(obj, known if known is not None else self._latest)
        return self._latest

    def _commit(self, resource_version: str) -> Steps[None]:
        staged = self._staged or {}
        self._staged = None
        self.is_unserved = not resource_version
        for key in sorted(self.store.keys() - staged.keys()):
            self._remove(key)
            yield OBJECT_ROWS
        for key, obj in staged.items():
            self._put(key, obj)
            yield OBJECT_ROWS
        self.resource_version = resource_version
        self._see(resource_version)
        self._synced.set()

    def _see(self, revision: str | None) -> None:
        if revision and revision.isdigit():
            self.seen_revision = max(self.seen_revision, int(revision))

    def _put(self, key: str, obj: Obj) -> None:
        known = self.store.get(key)
        if known is not None:
            before = known['metadata']
            after = obj['metadata']
            if before.get('resourceVersion') == after.get('resourceVersion'):
                return
            if before.get('uid') != after.get('uid'):
                self._remove(key)  # deleted and recreated during a gap in the watch
        _notify(self._handlers, self.store.put(obj), obj)

    def _remove(self, key: str) -> None:
        old = self.store.remove(key)
        if old is not None:
            _notify(self._handlers, old, None)


def _notify(handlers: Iterable[Handler], old: Obj | None, new: Obj | None) -> None:
    """Call the handlers and log their exceptions, which must not stop the shared cache."""
    for handler in handlers:
        try:
            handler(old, new)
        except Exception as e:
            log.error('informer handler failed', err=f'{type(e).__name__}: {e}', exc_info=e)


class InformerSet:
    """Shared informers: asking twice for the same (resource, namespace, selectors) gives the same one.

    `transform` applies to all of them.
    """

    def __init__(self, client: Client, *, transform: Transform | None = None) -> None:
        self._client = client
        self._transform = transform
        self._informers: dict[tuple[Resource, str | None, str, str, bool], Informer] = {}
        self._group: asyncio.TaskGroup | None = None
        self._tasks: dict[Informer, asyncio.Task[NoReturn]] = {}

    def get(
        self,
        r: Resource,
        *,
        namespace: str | None = None,
        label_selector: str = '',
        field_selector: str = '',
        indexers: Mapping[str, IndexFn] | None = None,
        metadata_only: bool = False,
    ) -> Informer:
        """An informer; it runs from `start` on, or at once when the set was started already.

        metadata_only: its objects may be without spec and status (PartialObjectMetadata). An existing informer of whole
        objects is reused.
        """
        whole = (r, namespace, label_selector, field_selector, False)
        identity = (*whole[:4], True) if metadata_only and whole not in self._informers else whole
        informer = self._informers.get(identity)
        if informer is None:
            informer = Informer(
                self._client,
                r,
                namespace=namespace,
                label_selector=label_selector,
                field_selector=field_selector,
                metadata_only=identity[-1],
                transform=self._transform,
            )
            self._informers[identity] = informer
            if self._group is not None:
                self._run(self._group, informer)
        for name, fn in (indexers or {}).items():
            informer.store.add_indexer(name, fn)
        return informer

    def start(self, group: asyncio.TaskGroup) -> None:
        """Run every informer as a restarting task of `group`."""
        self._group = group
        for informer in self._informers.values():
            self._run(group, informer)

    async def synced(self) -> None:
        """Wait until all informers so far have listed once, except those of optional resources."""
        for informer in self:
            if not informer.resource.optional:
                await informer.synced()

    def __iter__(self) -> Iterator[Informer]:
        return iter([*self._informers.values()])

    def _run(self, group: asyncio.TaskGroup, informer: Informer) -> None:
        name = f'informer {informer.resource.qualified}'
        self._tasks[informer] = start_restarting(group, name, informer.run, self._client.env)

    async def drop(self, r: Resource) -> None:
        """Stop and forget every informer of `r` (the kind is no longer served); their stores stay readable.

        Informers of an optional resource go on, and wait for it to return.
        """
        for identity in [i for i in self._informers if i[0] == r and not i[0].optional]:
            informer = self._informers.pop(identity)
            informer.is_dropped = True
            await stop(self._tasks.pop(informer, None))


__all__ = [
    'Handler',
    'IndexFn',
    'Informer',
    'InformerSet',
    'Objects',
    'Store',
    'by_namespace',
    'by_owner_uid',
    'key_of',
    'strip_managed_fields',
]
