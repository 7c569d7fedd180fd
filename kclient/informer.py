"""Informers: one shared, indexed cache per (resource, namespace, selectors), which a reflector keeps current.

Handlers run synchronously on the event loop right after the store has changed, so they must be quick (enqueue a key).
After a relist they receive exactly the differences, deletions included, which repairs a lost watch event.
A long list is applied in steps between which other tasks run (`kcore.steps`). Those tasks can see a part of a
relist's differences, as in client-go. Unlike client-go's informers, these have no periodic resync.

An informer also lists again if the store may have gone back (`kclient.continuity`). Handlers can then get an object
with an older resourceVersion, one with the same version and other content, and a uid that was deleted.
"""

import asyncio
import contextlib
from collections.abc import Callable, Iterable, Iterator, Mapping
from typing import Any, NoReturn

from kclient.api import Client
from kclient.continuity import Continuity
from kclient.errors import BadRequest, ClientError, Expired, Invalid, NotFound, TooManyRequests
from kclient.progress import Position
from kclient.reflector import Begin, Commit, Delete, List, Lost, Put, Reflector, Refused, StoreOp, Stream, Watch
from kclient.store import IndexFn, Store
from kcore import routine
from kcore.backoff import Backoff
from kcore.loggers import LibraryLogger
from kcore.meta.gvk import Resource
from kcore.meta.objects import Obj, key_of
from kcore.meta.sharing import share
from kcore.pacing import run_in_slices
from kcore.steps import Steps, at_once
from kcore.tasks import start_restarting, stop

log = LibraryLogger('kclient.informer')

RELIST_BASE_S = 0.1
RELIST_CAP_S = 5.0
"""The longest backoff between attempts to reach the API server."""
INITIAL_EVENTS_S = 60.0
"""The timeout of a streamed list (WatchList), after which pages are requested. Some servers never mark its end."""
HEALTHY_S = 1.0
"""How long a watch without events must last to count as successful."""
OBJECT_STEP_COST = 32
"""The cost of caching or delivering one object, in the unit of `kcore.steps`."""
UNSHARED_OBJECTS = 100
"""The first objects of a list share no parts with each other. For so few, comparing them costs more than it saves."""

Handler = Callable[[Obj | None, Obj | None], None]
"""A callback for a change, as (old, new). `old` is None for a new object, and `new` is None for a deleted one."""
Transform = Callable[[Obj], None]
"""Changes an object before it is cached, to make it smaller. It must keep name, namespace, uid and resourceVersion."""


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
    """A cache of one resource: `store` follows the API server through list and watch.

    Run `run` in a task. `synced` returns after the first complete list.
    """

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
        self._last_object = dict[str, Any]()
        self._metadata_only = metadata_only
        self._client = client
        self._namespace = namespace
        self._label_selector = label_selector
        self._field_selector = field_selector
        self._handlers: list[Handler] = []
        self._relist_handlers: list[Callable[[], None]] = []
        self._staged: dict[str, Obj] | None = None
        """The objects of the list that is being received, by key; None between lists."""
        self._synced = asyncio.Event()
        self._position = Position(r)
        """How far the handlers have got, for the catch-up protocol of `kclient.progress`."""
        self.resource_version = ''
        """The resourceVersion of the latest complete list."""
        self.is_dropped = False
        """Whether its `InformerSet` has stopped and forgotten it."""
        self.is_unserved = False
        """Whether the server does not serve its optional resource. The cache is then empty, but nothing was deleted."""
        self.seen_revision = 0
        """The revision up to which the cache has every change of this resource."""

    def on_change(self, handler: Handler) -> None:
        """Add a handler, which is called as `handler(old, new)`. The cached objects are delivered at once as new."""
        self._handlers.append(handler)
        for obj in self.store.list():
            _notify((handler,), None, obj)

    def on_later_change(self, handler: Handler) -> None:
        """Like `on_change`, but the cached objects are not delivered."""
        self._handlers.append(handler)

    def on_relist(self, handler: Callable[[], None]) -> None:
        """Add a handler that is called after each list but the first, and after its differences were delivered.

        The store may have gone back, and lost writes that this cache had not shown yet. Those make no difference.
        """
        self._relist_handlers.append(handler)

    def subscribing(self, handler: Handler) -> Steps[None]:
        """Like `on_change`, but in steps, so that a large cache does not block the event loop.

        An object that changes before it is delivered is delivered once, in its new state.
        """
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
            yield OBJECT_STEP_COST
        self._handlers[position] = handler

    @property
    def has_synced(self) -> bool:
        """Whether the first complete list is in the store."""
        return self._synced.is_set()

    async def synced(self) -> None:
        """Wait until the first complete list is in the store."""
        await self._synced.wait()

    async def run(self) -> NoReturn:
        """List and watch until cancelled. Failures are retried with a backoff of 0.1 s to 5 s."""
        with self._client.progress.following(self._position):
            await self._list_and_watch()

    async def _list_and_watch(self) -> NoReturn:
        reflector = Reflector()
        continuity = Continuity()
        backoff = Backoff(RELIST_BASE_S, RELIST_CAP_S, self._client.env.rng)
        while True:
            began = self._client.env.clock.monotonic()
            target_revision = self._client.progress.target_revision
            progressed = is_unserved = False
            try:
                progressed = await self._request_once(reflector, continuity)
            except ClientError as e:
                is_unserved = self.resource.optional and isinstance(e, NotFound)
                if is_unserved:
                    self.apply((Begin(), Commit('')))
                    self._position.revision = target_revision
                gone = is_unserved or isinstance(e, Expired)
                reflector.feed(Lost(gone=gone, doubted=continuity.is_broken_by(e)))
                if not (gone or isinstance(e, TooManyRequests)):
                    self._client.failing_since.setdefault(self.resource, self._client.env.clock.monotonic())
                log_failure = log.debug if gone else log.warning
                log_failure('list or watch failed', kind=self.resource.qualified, err=f'{type(e).__name__}: {e}')
            # A server that ends every request at once and without events must not be asked in a tight loop.
            if progressed or self._client.env.clock.monotonic() - began >= HEALTHY_S:
                backoff.reset()
            elif is_unserved:  # a catch-up request ends the backoff, since the resource may be served by now
                with contextlib.suppress(TimeoutError):
                    async with routine.timeout(backoff.next()):
                        await self._client.progress.wait_for_target_beyond(target_revision)
            else:
                await asyncio.sleep(backoff.next())

    async def _request_once(self, reflector: Reflector, continuity: Continuity) -> bool:
        """Make the reflector's next request. Returns whether that made progress."""
        call = reflector.next_call()
        continuity.requesting(resumes=isinstance(call, Watch))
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
            await run_in_slices(self._apply_in_steps(reflector.feed(page)))
            return True
        try:
            return await self._watch(reflector, call, continuity)
        except BadRequest, Invalid:
            if not isinstance(call, Stream):
                raise
            reflector.feed(Refused())
            return True

    async def _watch(self, reflector: Reflector, call: Stream | Watch, continuity: Continuity) -> bool:
        """Apply a watch's events until it ends. Returns whether it delivered any but an error."""
        is_streamed_list = isinstance(call, Stream)
        events = self._client.watch(
            self.resource,
            self._namespace,
            resource_version='' if isinstance(call, Stream) else call.resource_version,
            label_selector=self._label_selector,
            field_selector=self._field_selector,
            initial_events=is_streamed_list,
            metadata_only=self._metadata_only,
            continuity=continuity,
        )
        progressed = False
        with contextlib.suppress(TimeoutError):
            async with (
                asyncio.timeout(INITIAL_EVENTS_S if is_streamed_list else None) as list_timeout,
                contextlib.aclosing(events),
            ):
                async for event in events:
                    ops = reflector.feed(event)
                    if reflector.in_step and list_timeout.when() is not None:  # the event ends the streamed list
                        list_timeout.reschedule(None)
                        await run_in_slices(self._apply_in_steps(ops))
                    else:
                        self.apply(ops)
                    if event.type == 'BOOKMARK' and reflector.in_step:
                        self._client.progress.record_bookmark(self._position, event.object)
                    progressed = progressed or event.type != 'ERROR'
                    if event.type == 'ERROR':
                        break
        reflector.feed(Lost())
        return progressed

    def apply(self, ops: Iterable[StoreOp]) -> None:
        """Apply the reflector's operations to the store, and call the handlers."""
        for op in ops:
            match op:
                case Put(object=obj):
                    key = key_of(obj)
                    obj = self._transform_and_share(key, obj)
                    if self._staged is not None:
                        self._staged[key] = obj
                    else:
                        self._put(key, obj)
                        self._advance_seen_revision(obj['metadata'].get('resourceVersion'))
                case Begin():
                    self._staged = {}
                case Delete(object=obj) if self._staged is not None:
                    self._staged.pop(key_of(obj), None)
                case Delete(object=obj):
                    self._remove(key_of(obj))
                    self._advance_seen_revision(obj['metadata'].get('resourceVersion'))
                case Commit(resource_version=rv):
                    at_once(self._commit_list(rv))

    def _apply_in_steps(self, ops: Iterable[StoreOp]) -> Steps[None]:
        """Like `apply`, but in steps."""
        for op in ops:
            if isinstance(op, Commit):
                yield from self._commit_list(op.resource_version)
            else:
                self.apply((op,))
                yield OBJECT_STEP_COST

    def _transform_and_share(self, key: str, obj: Obj) -> Obj:
        """Transform an object, and save memory by sharing its equal parts with another.

        That is its cached version, or else the object that was received before it.
        """
        if self._transform is not None:
            self._transform(obj)
        known = self.store.get(key)
        if known is None and self._staged is not None and len(self._staged) < UNSHARED_OBJECTS:
            self._last_object = obj
        else:
            self._last_object = share(obj, known if known is not None else self._last_object)
        return self._last_object

    def _commit_list(self, resource_version: str) -> Steps[None]:
        """Replace the store's content with the staged list, and call the handlers with the differences."""
        staged = self._staged or {}
        self._staged = None
        self.is_unserved = not resource_version
        if resource_version.isdigit():  # the store may have gone back
            self.seen_revision = min(self.seen_revision, int(resource_version))
            self._position.revision = min(self._position.revision, int(resource_version))
        for key in sorted(self.store.keys() - staged.keys()):
            self._remove(key)
            yield OBJECT_STEP_COST
        for key, obj in staged.items():
            self._put(key, obj)
            yield OBJECT_STEP_COST
        self.resource_version = resource_version
        self._advance_seen_revision(resource_version)
        for handler in self._relist_handlers if self.has_synced else ():
            handler()
        self._synced.set()

    def _advance_seen_revision(self, revision: str | None) -> None:
        if revision and revision.isdigit():
            self.seen_revision = max(self.seen_revision, int(revision))

    def _put(self, key: str, obj: Obj) -> None:
        """Add or update an object in the store and call the handlers, unless it equals the cached one."""
        known = self.store.get(key)
        if known is not None:
            before = known['metadata']
            after = obj['metadata']
            if before.get('resourceVersion') == after.get('resourceVersion') and known == obj:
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
    """Shared informers, like client-go's SharedInformerFactory: one for each (resource, namespace, selectors).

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
        """Get or create a shared informer. It runs from `start` on, or at once if the set has been started.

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
                self._start_informer(self._group, informer)
        for name, fn in (indexers or {}).items():
            informer.store.add_indexer(name, fn)
        return informer

    def start(self, group: asyncio.TaskGroup) -> None:
        """Run every informer as a task of `group`, which is restarted if it crashes."""
        self._group = group
        for informer in self._informers.values():
            self._start_informer(group, informer)

    async def synced(self) -> None:
        """Wait until all informers so far have listed once, except those of optional resources."""
        for informer in self:
            if not informer.resource.optional:
                await informer.synced()

    def __iter__(self) -> Iterator[Informer]:
        return iter([*self._informers.values()])

    def _start_informer(self, group: asyncio.TaskGroup, informer: Informer) -> None:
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
