"""Follows the watch cache and writes its changes to the archive, in batches and away from all requests.

A write only appends to a queue. What the queue held at a crash is read from the store again at the next start. If
changes are lost for good, a new segment starts with a snapshot and names the reason for the gap.
"""

import asyncio
from collections.abc import AsyncGenerator, Callable, Iterable, Sequence
from contextlib import aclosing, suppress
from functools import partial
from typing import NoReturn, cast

import orjson
import structlog

from kapi.history.archive import FAILURES, Archive, SnapshotTooLarge
from kapi.history.notes import Notes
from kapi.history.records import LEASE_PREFIX, NOTE_PREFIX, SECOND, UNRECORDED, Record, is_recorded, micros
from kapi.history.segment import Span
from kapi.history.writer import Queued, Snapshot, Writer
from kapi.storage.base import Batch, Event, StorageError, Versioned
from kapi.storage.cache import MASTER_LEASES, REGISTRY, Cache, CacheObserver
from kcore import tasks
from kcore.env import Clock
from kcore.meta.times import parse_time

log = structlog.get_logger('kapi.history')

FLUSH_S = 5.0
FLUSH_BYTES = 2 * 2**20
"""The queue is written when it reaches this size, after FLUSH_S, or before a query."""
QUEUE_BYTES_MAX = 128 * 2**20
"""The size limit of the queued changes. Beyond it the queue is dropped, which leaves a gap in the history."""
PROGRESS = 30 * SECOND
"""An idle server saves its revision this often, so that the store still has it after a crash."""
NOTE_WAIT = 3 * SECOND
"""How long the recording of a change waits for the note that names its author."""
NOTE_POLL_S = 0.05
RETRY_S = 30.0
"""The pause before the recording is tried again after a failure."""
REPLAY_S = 60.0
REPLAY_ITEMS = 2_000
STOP_S = 1.0
_SPECIAL = (*UNRECORDED, LEASE_PREFIX)


class Recorder(CacheObserver):
    """Receives the watch cache's changes while `run` runs, and writes them to the archive."""

    def __init__(
        self, cache: Cache, clock: Clock, archive: Archive, notes: Notes, seal: Callable[[str, bytes], bytes]
    ) -> None:
        self._cache = cache
        self._clock = clock
        self._archive = archive
        self._notes = notes
        self._writer = Writer(archive, seal)
        self._queue: list[Queued] = []
        self._queue_bytes = 0
        self._seen_at = self._saved_at = 0
        self._due = asyncio.Event()
        self._urgent = asyncio.Event()
        self._waiting: list[tuple[int, asyncio.Event]] = []
        self._writing = False
        self._activity = asyncio.Event()
        self.failure = ''
        """Why nothing is being recorded."""

    def now(self) -> int:
        return micros(self._clock.wall())

    # — called by the cache and by requests —

    def wrote(self, stored: Versioned, replaced: bytes | None) -> None:
        if not stored.key.startswith(_SPECIAL) or is_recorded(Event(stored.key, stored.rv, stored.value, replaced)):
            self._notes.add(stored.rv, self.now())

    def changed(self, events: Iterable[Event]) -> None:
        if self.failure:
            return
        now = self._seen_at = self.now()
        for event in events:
            if event.key == self._notes.key:
                continue
            for item in self._items(event) if event.key.startswith(_SPECIAL) else (event,):
                self._queue.append((now, item))
                self._queue_bytes += len(item.value)
                self._activity.set()
        if self._queue or now - self._saved_at > PROGRESS:
            self._due.set()
        if self._queue_bytes > FLUSH_BYTES:
            self._urgent.set()
            if self._queue_bytes > QUEUE_BYTES_MAX:
                self._fail('the disk was too slow')

    def _items(self, event: Event) -> Sequence[Event | Record]:
        if event.key.startswith(NOTE_PREFIX) and not event.deleted:
            return self._notes.receive(event.value)
        return (event,) if is_recorded(event) else ()

    def reloaded(self) -> None:
        if not self.failure:
            self._queue.append(self._snapshot('this API server lost its connection to the store'))

    def remark(self, record: Record) -> None:
        self._notes.share(record)
        if not self.failure:
            self._queue.append((record.at, record))
            self._queue_bytes += len(record.value)
            self._due.set()

    def next_change(self) -> asyncio.Event:
        """An event that the next recorded change sets."""
        if self._activity.is_set():
            self._activity = asyncio.Event()
        return self._activity

    async def flushed(self) -> None:
        """Wait until the archive has all that the cache has seen, or until writing has failed."""
        if (self._queue or self._writing) and not self.failure:
            done = asyncio.Event()
            self._waiting.append((self._cache.revision, done))
            self._due.set()
            self._urgent.set()
            await done.wait()

    # — the task —

    async def run(self) -> NoReturn:
        self._cache.observers.append(self)
        publisher = tasks.start_detached('history notes', self._notes.run())
        try:
            while True:
                try:
                    await self._record_if_it_fits()
                except FAILURES as e:
                    self._fail(f'it could not be written ({e.strerror if isinstance(e, OSError) else e})')
                await asyncio.sleep(RETRY_S)
        finally:
            self._cache.observers.remove(self)
            await tasks.stop(publisher)
            await self._finish()

    async def _record_if_it_fits(self) -> None:
        """Record changes. If the snapshot is too large, wait until its objects have shrunk. Raises FAILURES.

        Each attempt writes all objects, so an attempt in every RETRY_S would wear the disk out.
        """
        try:
            await self._record()
        except SnapshotTooLarge as e:
            self._fail(f'it could not be written ({e})')
            needed = e.excess / 2  # a record can be larger than its object, by encryption and the index
        else:
            return
        while self._freed_bytes() < needed:
            await asyncio.sleep(RETRY_S)
            self._notes.forget(self._cache.revision)
            await self._archive.run(self._archive.trim)

    def _freed_bytes(self) -> int:
        """By how much the objects of the refused snapshot have shrunk, which includes the deleted ones."""
        freed = 0
        for key, size in self._writer.refused_sizes.items():
            entry = self._cache.peek(key)
            freed += size if entry is None else max(0, size - entry.size)
        return freed

    async def _record(self) -> None:
        """Open the archive, catch up, and record changes. This returns or raises only after a failure."""
        at, snapshot = self._snapshot(self.failure or 'this API server was not running')
        self._queue = []
        self._queue_bytes = 0
        self.failure = ''
        self._writing = True
        last = await self._archive.run(self._archive.open)
        await self._archive.run(self._archive.trim)
        missed = None
        if last is not None and last.usable and self._notes.key and last.span.rv <= snapshot.rv:
            self._writer.latest = await self._archive.run(last.latest)
            await self._archive.run(partial(self._writer.fit, snapshot))
            missed = await self._replay(last.span, snapshot.rv)
        self._queue[:0] = [(at, snapshot)] if missed is None else [*missed, (at, snapshot._replace(gap=''))]
        if self._notes.key:
            await self._flush()  # a later start can replay only from a saved snapshot
        self._writing = False
        while not self.failure:
            await self._due.wait()
            with suppress(TimeoutError):
                async with asyncio.timeout(FLUSH_S):
                    await self._urgent.wait()
            await self._flush()

    def _snapshot(self, gap: str) -> tuple[int, Snapshot]:
        resources = (r for r in self._cache.under(REGISTRY) if not r.prefix.startswith(UNRECORDED))
        self._due.set()
        return self.now(), Snapshot([e for r in resources for e in r.select(r.prefix)], self._cache.revision, gap)

    async def _flush(self, *, patient: bool = True) -> None:
        if self.failure:
            return
        now = self.now()
        queue = self._queue
        notes = self._notes.by_revision
        count = len(queue)
        end = self._seen_at
        rv = self._cache.revision
        for index, (seen, item) in enumerate(queue if patient else ()):
            if isinstance(item, Event) and item.rv not in notes and 0 <= now - seen < NOTE_WAIT:
                count = index
                end = 0
                rv = item.rv - 1
                break
        items = queue[:count]
        self._queue = queue[count:]
        self._queue_bytes = sum(len(item.value) for _, item in self._queue if not isinstance(item, Snapshot))
        served = [done for revision, done in self._waiting if revision <= rv]
        self._urgent.clear()
        if not self._queue:
            self._due.clear()
        if items or not self._queue:
            self._writing = True
            await self._write(items, end, rv)
            self._writing = False
        for done in served:
            done.set()
        self._waiting = [waiter for waiter in self._waiting if not waiter[1].is_set()]
        if self._archive.wants_segment(now) and not any(isinstance(item, Snapshot) for _, item in self._queue):
            self._queue.append(self._snapshot(''))
        if self._waiting:
            self._urgent.set()
        if count < len(queue):
            await asyncio.sleep(NOTE_POLL_S)

    async def _write(self, items: Sequence[Queued], end: int, rv: int) -> None:
        now = self.now()
        notes = self._notes.by_revision

        def write() -> None:
            self._writer.write(items, notes, min(end, now), rv)
            self._archive.trim()

        await self._archive.run(write)
        self._notes.forget(rv)
        self._saved_at = now

    def _fail(self, reason: str) -> None:
        log.warning('history is not being recorded', reason=reason)
        self._drop(reason)

    def _drop(self, reason: str) -> None:
        self.failure = reason
        self._queue = []
        self._queue_bytes = 0
        self._notes.forget(self._cache.revision)
        while self._waiting:
            self._waiting.pop()[1].set()

    async def _finish(self) -> None:
        """Save the queue at an orderly stop. After an interrupted write, the next start replays it instead."""
        try:
            async with asyncio.timeout(STOP_S):
                if self._archive.is_durable and not self._writing:
                    await self._flush(patient=False)
                await self._notes.publish()
        except FAILURES as e:  # includes the time-out
            log.info('the end of the history was not saved', err=str(e))
        finally:
            self._drop('this API server was not recording')

    async def _replay(self, saved: Span, up_to_rv: int) -> list[Queued] | None:
        """Read the changes that the recorder missed from the store.

        Returns those not yet written, or None if the store has lost some.
        """
        items: list[Queued] = []
        if saved.rv == up_to_rv:
            return items
        at = saved.end
        size = 0
        watch = cast('AsyncGenerator[Batch]', self._cache.storage.watch(REGISTRY, from_rv=saved.rv))
        try:
            async with asyncio.timeout(REPLAY_S), aclosing(watch):
                async for batch in watch:
                    for event in (e for e in batch.events if e.rv <= up_to_rv):
                        if event.key.startswith(MASTER_LEASES):  # their renewals date the changes without a note
                            at = max(at, micros(parse_time(orjson.loads(event.value)['renewed'])))
                        items += ((at, item) for item in self._items(event))
                        size += len(event.value)
                    if batch.rv >= up_to_rv:
                        return self._dated(items)
                    if len(items) > 2 * REPLAY_ITEMS or size > QUEUE_BYTES_MAX:
                        # The notes of the newer half may still be ahead in the stream.
                        older = items[: len(items) // 2]
                        items = items[len(items) // 2 :]
                        size = size // 2
                        await self._write(self._dated(older), 0, max((item.rv for _, item in older), default=0))
        except (StorageError, TimeoutError) as e:
            log.info('missed changes were not read from the store', err=str(e), rv=saved.rv)
        return None

    def _dated(self, items: Iterable[Queued]) -> list[Queued]:
        """The replayed changes, each dated with the time that the writing server has noted."""
        notes = self._notes.by_revision
        now = self.now()
        return [
            (min(now, item.at if isinstance(item, Record) else notes.get(item.rv, (at,))[0]), item)
            for at, item in items
        ]
