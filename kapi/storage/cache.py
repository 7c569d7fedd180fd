"""The watch cache: the whole registry in memory, kept current by one watch, read by all requests.

Theory: the store has one revision counter, so one watch of `/registry/` gives every resource's changes in one order,
and its progress is the progress of all of them. Reads are linearizable because they ask the store for its revision
first and wait until the cache has seen it; concurrent readers share one question. Lists and watches never touch the
store otherwise. The cache is itself a `Storage`, so the conformance suite runs on it too.

Losing the watch with its place (`Compacted`) is the one case that cannot be bridged: the cache reads everything
again and ends all watchers, who then find their revision too old and list. Differs from upstream: one cache, not one
per resource with its own progress; see docs/reference/divergences.md.

A store can go back behind a lost connection, as when it returns from a disk image. So each new watch begins with the
last change that the cache has, which the store must repeat. If it does not, the server exits, because much that it has
derived from the cache is wrong too. Clients then notice its new run (`kcore.contracts.continuity`).
"""

import asyncio
from collections.abc import AsyncGenerator, AsyncIterator, Awaitable, Callable, Iterable
from contextlib import aclosing
from contextvars import ContextVar
from functools import lru_cache
from heapq import heapify, heappop, heappush
from typing import cast

import orjson
import structlog

from kapi.storage.barrier import Barrier
from kapi.storage.base import (
    USES_RESERVE,
    Batch,
    Change,
    Check,
    Compacted,
    Event,
    FutureRevision,
    KeyMissing,
    Page,
    Replaced,
    Storage,
    StorageFull,
    StorageUnavailable,
    Versioned,
)
from kapi.storage.batching import WriteBatches
from kapi.storage.entries import CacheEntry, CacheEvent
from kapi.storage.history import HISTORY_BYTES_MAX, RevisionAges, Total, WatchHistory, trim
from kapi.storage.resource import ResourceCache
from kapi.storage.runs import Runs
from kapi.storage.watchers import Watcher, WatchFilter, wake
from kcore.env import Env

log = structlog.get_logger('kapi.cache')

REGISTRY = '/registry/'
MASTER_LEASES = '/registry/masterleases/'
RELEASE_PREFIX = '/registry/release/'
DOTLESS_GROUPS = frozenset({'apps', 'autoscaling', 'batch', 'policy'})
FUTURE_WAIT_S = 3.0
"""How long a read waits for a revision that the cache has not seen (upstream's blockTimeout)."""
NUDGE_S = 0.05
"""How long a reader waits for a revision before the store is asked for the watch's progress.

The revision may belong to a key that the cache does not watch.
"""
RETRY_S = 0.1
LOAD_PAGE_KEYS = 5_000
"""The page size, in keys, with which the cache is loaded. It bounds one reply, not the total."""
BEFORE_WRITE: ContextVar[Callable[[str], Awaitable[None]] | None] = ContextVar('before write', default=None)
"""The hook of fault rules. It gets each key that the current task is about to change, and may raise."""


@lru_cache(32)  # one write asks several times for its key
def resource_prefix(key: str) -> str:
    """The resource prefix of a store key, such as `/registry/pods/` or `/registry/apps/deployments/`.

    A first segment that has a dot, or is in DOTLESS_GROUPS, is a group.
    Core plurals never contain a dot, and the dotless groups are few and fixed, so the key alone tells.
    """
    parts = key.split('/', 4)
    if '.' in parts[2] or parts[2] in DOTLESS_GROUPS:
        return f'/registry/{parts[2]}/{parts[3]}/'
    return f'/registry/{parts[2]}/'


class CacheObserver:
    """A listener to the changes of all resources in the cache. Its methods neither block nor raise."""

    def changed(self, events: Iterable[Event]) -> None:
        """Called after the cache has applied these events."""

    def reloaded(self) -> None:
        """Called after the cache has missed events and has loaded all objects again."""

    def wrote(self, stored: Versioned, replaced: bytes | None) -> None:
        """Called after a write, in the task that made it. `replaced` is the value before an update."""


class Cache:
    """A `Storage` that answers reads from memory. It follows the store only while `run` is running."""

    def __init__(self, storage: Storage, env: Env, history_bytes: int = HISTORY_BYTES_MAX) -> None:
        self.storage = storage
        self.observers: list[CacheObserver] = []
        self.on_forget: list[Callable[[str], None]] = []
        """Functions that get the prefix of each resource whose cache is dropped."""
        self._env = env
        self._resources: dict[str, ResourceCache] = {}
        self._remembered = Total(history_bytes)
        """The size of the histories of all resources together."""
        self._ages = RevisionAges()
        self.revision = 0
        """The cache reflects the store at this revision."""
        self.listable_from = 0
        """Lists at revisions before this one have expired, because the store's objects were not converted yet."""
        self.written = 0
        """The revision of this server's latest write, which the cache may not have reached."""
        self.notified = 0
        """How often a watcher was notified of a change."""
        self.closing = False
        """True while the server stops. Watches then end as they do at their time limit."""
        self.is_stale = False
        """True from `mark_stale` until the cache follows the store again."""
        self._waiting: list[tuple[int, int, asyncio.Future[None]]] = []
        self._ticket = 0
        self.batches = WriteBatches()
        self._barrier = Barrier(self._ask_revision)
        self._base = 0
        """The revision after which a resource without a cache has had no change. At first it is the last load's."""
        self._last_change: Event | None = None
        """The latest change since the last load."""
        self.runs = Runs(env.clock, 0)

    # — keeping up —

    async def start(self) -> None:
        """Start the storage and load all objects. The cache can answer reads afterwards."""
        await self.storage.start()
        await self.load()

    async def close(self) -> None:
        await self.storage.close()

    def copy_from(self, other: Cache) -> None:
        """Load the objects and the history from another cache whose store has the same past.

        This replaces the first load.
        """
        self._base = other._base
        self.revision = other.revision
        for prefix, theirs in other._resources.items():
            mine = self.resource(prefix)
            mine.replace(theirs.entries.copy())
            mine.history.copy_from(theirs.history)

    def end_watches(self) -> None:
        """Let all watches end in good order."""
        self.closing = True
        self._wake_watchers()

    def mark_stale(self) -> None:
        """Note that the cache cannot follow the store. Watches end, so that their clients can go elsewhere."""
        self.is_stale = True
        self._wake_watchers()

    @property
    def serves_watches(self) -> bool:
        return not (self.closing or self.is_stale)

    def _wake_watchers(self) -> None:
        for resource in self._resources.values():
            for watcher in resource.hub.everyone():
                watcher.wake()

    async def load(self) -> None:
        """Load all objects from a storage that has been started."""
        fresh: dict[str, dict[str, CacheEntry]] = {}
        page = await self.storage.list(REGISTRY, limit=LOAD_PAGE_KEYS)
        rv = page.rv
        if rv < self.revision:
            raise Replaced(f'the store went back from revision {self.revision} to {rv}, as after a disk image')
        while True:
            for item in page.items:
                fresh.setdefault(resource_prefix(item.key), {})[item.key] = CacheEntry(item.key, item.value, item.rv)
            if not page.remaining:
                break
            page = await self.storage.list(REGISTRY, rv=rv, limit=LOAD_PAGE_KEYS, after=page.items[-1].key)
        for resource in map(self.resource, [*(self._resources | fresh)]):
            for watcher in resource.hub.everyone():
                watcher.end()
            resource.replace(fresh.get(resource.prefix, {}))  # in place: other parts hold references to it
            resource.history.restart(rv)
        self._base = rv
        self._last_change = None
        self.runs = Runs(self._env.clock, rv)
        self._advance(rv)
        for observer in self.observers:
            observer.reloaded()
        log.info('registry loaded', rv=rv, resources=len(fresh))

    async def run(self) -> None:
        """Follow the store for ever; resumes after lost connections, reads all again after a compaction.

        Raises Replaced.
        """
        while True:
            try:
                await self._follow()
            except Compacted:
                log.warning('watch of the store lost its place', rv=self.revision)
                await self._reload()
            except StorageUnavailable as e:
                log.warning('watch of the store broke', err=str(e), rv=self.revision)
                await asyncio.sleep(RETRY_S)

    async def _follow(self) -> None:
        """Apply the store's changes until its watch has lost a connection. Raises what the watch does, and Replaced."""
        last = self._last_change
        position = last.rv - 1 if last else self.revision
        batches = self.storage.watch(REGISTRY, from_rv=position)
        async with aclosing(cast('AsyncGenerator[Batch]', batches)):
            async for batch in batches:
                if batch.is_resumed:
                    return
                if last is not None and position < self.revision:
                    self._confirm_repeated(last, position, batch)
                position = batch.rv
                self._absorb(batch)

    def _confirm_repeated(self, last: Event, position: int, batch: Batch) -> None:
        """Raise Replaced unless the batch after `position` agrees that `last` is the latest change in the cache."""
        is_lost = position < last.rv <= batch.rv and not any(_is_same(last, event) for event in batch.events)
        if is_lost or any(last.rv < event.rv <= self.revision for event in batch.events):
            raise Replaced(f'the store went back, as after a disk image: its changes up to {self.revision} differ')

    async def _reload(self) -> None:
        while True:
            try:
                return await self.load()
            except StorageUnavailable as e:
                log.warning('reading the store failed', err=str(e))
                await asyncio.sleep(RETRY_S)

    def _absorb(self, batch: Batch) -> None:
        events = [e for e in batch.events if e.rv > self.revision]  # a new watch repeats the last change
        for event in events:
            self._last_change = event
            if event.key.startswith(MASTER_LEASES):
                self.runs.observe(event)
        resources = [self.resource(resource_prefix(event.key)) for event in events]
        self.notified += sum(map(ResourceCache.apply, resources, events, strict=False))
        for resource in resources:
            resource.hub.flush()
        trim(self._remembered, (r.history for r in self._resources.values()))
        self._ages.reached(batch.rv, self._env.clock.monotonic())
        self._advance(batch.rv)
        for observer in self.observers:
            observer.changed(events)

    def _advance(self, rv: int) -> None:
        if rv > self.revision:
            self.revision = rv
            self.is_stale = False
        waiting = self._waiting
        while waiting and waiting[0][0] <= self.revision:
            _, _, future = heappop(waiting)
            if not future.done():
                future.set_result(None)

    # — reading —

    def resource(self, prefix: str) -> ResourceCache:
        cache = self._resources.get(prefix)
        if cache is None:
            cache = self._resources[prefix] = ResourceCache(prefix, WatchHistory(self._base, self._remembered))
        return cache

    def forget_if_unused(self, resource: ResourceCache) -> None:
        """Drop the cache of a resource that has no objects and no watchers. Nobody may keep a reference to it."""
        if resource.entries or resource.coming or resource.hub.everyone():
            return
        history = resource.history
        latest = history.latest(1)
        # If the resource returns, a watch from before these changes must get 410, and not miss them.
        self._base = max(self._base, latest[0].rv if latest else history.floor)
        history.restart(self._base)  # which takes its size off the total
        del self._resources[resource.prefix]
        for forget in self.on_forget:
            forget(resource.prefix)

    async def reach(self, rv: int, *, within_s: float = 0) -> None:
        """Wait until the cache reflects `rv`. Raises FutureRevision after `within_s`, by default FUTURE_WAIT_S."""
        if rv <= self.revision:
            return
        loop = asyncio.get_running_loop()
        future: asyncio.Future[None] = loop.create_future()
        self._ticket += 1
        heappush(self._waiting, (rv, self._ticket, future))
        timer: asyncio.TimerHandle

        def nudge() -> None:
            nonlocal timer
            timer = loop.call_later(FUTURE_WAIT_S - NUDGE_S, wake, [future])
            self.storage.nudge()

        timer = loop.call_later(within_s, wake, [future]) if within_s else loop.call_later(NUDGE_S, nudge)
        try:
            await future
            if rv > self.revision:
                raise FutureRevision(current=self.revision)
        finally:
            timer.cancel()
            if rv > self.revision:  # it may never come
                self._waiting = [waiter for waiter in self._waiting if not waiter[2].done()]
                heapify(self._waiting)

    def nudge(self) -> None:
        self.storage.nudge()

    async def fresh(self) -> int:
        """Make the cache as new as the store was when this was called; returns the cache's revision.

        Raises StorageUnavailable when the store has no quorum or its watch lags behind for FUTURE_WAIT_S.
        """
        rv = await self._barrier.revision()
        try:
            if rv > self.revision:
                await self.reach(rv)
        except FutureRevision:
            raise StorageUnavailable('the watch cache lags behind the store') from None
        self.is_stale = False
        return self.revision

    async def current_revision(self) -> int:
        return await self._barrier.revision()

    def _ask_revision(self) -> Awaitable[int]:
        return self.storage.current_revision()

    async def get(self, key: str) -> Versioned:
        await self.fresh()
        entry = self.peek(key)
        if entry is None:
            raise KeyMissing(key)
        return entry.versioned

    def peek(self, key: str) -> CacheEntry | None:
        """The cached entry of a key, without waiting for the cache to catch up with the store."""
        cache = self._resources.get(resource_prefix(key))
        return cache.entries.get(key) if cache is not None else None

    def entry_of(self, stored: Versioned) -> CacheEntry:
        """The cache entry for a value that was just read or written.

        The cache shares it, even if its event is yet to come.
        So the answer to a write, its event and later reads are converted and encoded once. Encoding a pod as protobuf
        takes 15 % of its creation.
        """
        resource = self.resource(resource_prefix(stored.key))
        is_coming = stored.rv > self.revision
        entry = (resource.coming if is_coming else resource.entries).get(stored.key)
        if entry is None or entry.rv != stored.rv or entry.value != stored.value:
            entry = CacheEntry(stored.key, stored.value, stored.rv)
            if is_coming:
                resource.coming[stored.key] = entry
        return entry

    async def list(self, prefix: str, *, rv: int = 0, limit: int = 0, after: str = '') -> Page:
        if rv and rv != self.revision:
            return await self.storage.list(prefix, rv=rv, limit=limit, after=after)
        now = rv or await self.fresh()
        entries = [c.entries[key] for c in self.under(prefix) for key in c.range(prefix, after)]
        taken = entries[:limit] if limit else entries
        return Page([e.versioned for e in taken], now, remaining=len(entries) - len(taken))

    def under(self, prefix: str) -> Iterable[ResourceCache]:
        related = (c for c in self._resources.values() if c.prefix.startswith(prefix) or prefix.startswith(c.prefix))
        return sorted(related, key=lambda c: c.prefix)

    # — writing —

    async def create(self, key: str, value: bytes, *, ttl_s: int = 0) -> Versioned:
        hook = BEFORE_WRITE.get()
        if hook is not None and self.peek(key) is None:
            await hook(key)
        expected = self._expected(key)
        try:
            expected.add(key)
            await self.batches.join(key)
            return self._wrote(await self.storage.create(key, value, ttl_s=ttl_s))
        finally:
            expected.discard(key)

    async def update(self, key: str, change: Change, *, ttl_s: int = 0, origin: Versioned | None = None) -> Versioned:
        origin = origin or _versioned(self.peek(key))
        tried: list[Versioned] = []
        value = b''
        expected = self._expected(key)

        async def attempt(current: Versioned) -> bytes:
            nonlocal value
            value = await change(current)
            hook = BEFORE_WRITE.get()
            if hook is not None and value != current.value:
                await hook(key)
            expected.add(key)
            if not tried:
                await self.batches.join(key)
            tried[:] = [current]
            return value

        try:
            stored = await self.storage.update(key, attempt, ttl_s=ttl_s, origin=origin)
        except StorageFull:
            if not _frees_space(key, value):
                raise
            with USES_RESERVE.set(True):
                stored = await self.storage.update(key, attempt, ttl_s=ttl_s)
        finally:
            expected.discard(key)
        return stored if stored.rv == tried[0].rv else self._wrote(stored, tried[0].value)

    async def delete(self, key: str, *, check: Check | None = None, origin: Versioned | None = None) -> Versioned:
        hook = BEFORE_WRITE.get()
        if hook is not None:
            await hook(key)
        origin = origin or _versioned(self.peek(key))
        expected = self._expected(key)
        try:
            expected.add(key)
            await self.batches.join(key)
            return self._wrote(await self.storage.delete(key, check=check, origin=origin))
        finally:
            expected.discard(key)

    def _expected(self, key: str) -> set[str]:
        return self.resource(resource_prefix(key)).hub.expected

    def _wrote(self, stored: Versioned, replaced: bytes | None = None) -> Versioned:
        self.written = stored.rv
        for observer in self.observers:
            observer.wrote(stored, replaced)
        return stored

    # — watching —

    def subscribe(self, prefix: str, scope: str, from_rv: int, only: WatchFilter | None) -> Watcher:
        """A watcher of `scope` that will get every change after `from_rv`. Raises Compacted; no await, so no gap."""
        cache = self.resource(prefix)
        oldest = cache.history.resumable_from(self._ages.aged(self._env.clock.monotonic()))
        if from_rv < oldest:
            raise Compacted(oldest=oldest)
        watcher = Watcher(only, [*cache.history.since(from_rv, scope)])
        cache.hub.add(scope, watcher)
        return watcher

    def unsubscribe(self, prefix: str, scope: str, watcher: Watcher) -> None:
        self.resource(prefix).hub.remove(scope, watcher)

    async def watch(self, prefix: str, *, from_rv: int) -> AsyncIterator[Batch]:
        own = resource_prefix(prefix)
        await self.reach(from_rv)
        watcher = self.subscribe(own, prefix, from_rv, None)
        try:
            while True:
                taken = await watcher.take()
                events = [_as_event(delivery.event) for delivery in taken]
                if events:
                    yield Batch(events[-1].rv, events)
        finally:
            self.unsubscribe(own, prefix, watcher)


def _is_same(one: Event, other: Event) -> bool:
    """Whether two events are one change. A compaction can take the previous value, which a deletion carries."""
    if (one.key, one.rv, one.deleted) != (other.key, other.rv, other.deleted):
        return False
    return one.deleted or one.value == other.value


def _frees_space(key: str, value: bytes) -> bool:
    """Whether an update is a step of a deletion, or renews a Lease, without which no controller would carry that on."""
    if key.startswith('/registry/coordination.k8s.io/leases/'):
        return True
    return b'"deletionTimestamp":' in value and 'deletionTimestamp' in orjson.loads(value)['metadata']


def _versioned(entry: CacheEntry | None) -> Versioned | None:
    return None if entry is None else entry.versioned


def _as_event(change: CacheEvent) -> Event:
    entry = change.entry
    prev = change.prev
    return Event(entry.key, change.rv, entry.value, prev.value if prev else None, change.type == 'DELETED')
