"""Keys with revisions: reads at any retained revision, and the two writes everything else is made of.

One record per written version, under (revision, sub-revision) in `Table.LOG`; it names the version before it, so the
versions of a key form a chain from `Table.KEYS` (or `Table.DEAD`, for a deleted key) into the past. A read at an old
revision follows the chain, a watch reads the log in order, and compaction forgets what a newer version up to the
compacted revision has replaced: it only looks at records written since the compaction before.

The stored key-value is already in wire form, `[key, value, create, mod, version, lease]`: reads glue bytes.
Semantics: etcd's, see api/etcdserverpb/rpc.proto and server/storage/mvcc there.
"""

import contextlib
import copy
from collections.abc import Iterable, Iterator
from dataclasses import dataclass
from itertools import chain, islice
from struct import Struct

from kcore.steps import Steps, at_once
from kstore.engine.layers import Batch, Records, Table, Tables
from kstore.errors import Compacted, FutureRevision, Stopped
from kstore.model import NO_END, RangeQuery, prefix_end
from kstore.mvcc import select
from kstore.mvcc.lease import Lease, LeaseTable
from kstore.mvcc.reading import COUNT_ONLY, FRAME, KEYS_ONLY, PACKED, AnswerLimits, Listing, RangeRead, RangeResult
from kstore.mvcc.records import HEAD, LOG_KEY, NOWHERE, PLACE, Fields, VersionPlace
from kstore.mvcc.walk import BATCH_ROWS, Moment, RangeScan, Row
from kstore.wire import pack

COMPACT_STEP_RECORDS = 512
"""The most log records that one step of a compaction examines."""
COMPACT_STEP_BYTES = 4 * 1024 * 1024
"""The most bytes of log records that one step of a compaction examines."""

_U64 = Struct('>Q')
_LEASE = Struct('>q')
# for puts and gets: each look-up in the enum takes 0.1 µs
_KEYS = Table.KEYS
_DEAD = Table.DEAD
_LOG = Table.LOG


@dataclass(slots=True)
class Change:
    """One applied write, as watches see it."""

    revision: int
    key: bytes
    record: bytes
    """Log record: `prev` reference, kind, key-value."""
    sub: int
    """The position of this write among the writes of its revision."""

    @property
    def is_put(self) -> bool:
        return self.record[12] == 1

    @property
    def key_value(self) -> bytes:
        """The packed key-value. That of a deletion has only the key and the revision."""
        return self.record[HEAD:]


def leases_in(rows: Records) -> Iterator[tuple[int, int, int]]:
    """The id, the TTL and the remaining seconds in each row of `Table.LEASES`."""
    for raw, times in rows:
        yield _LEASE.unpack(raw)[0], int.from_bytes(times[:8], 'big'), int.from_bytes(times[8:], 'big')


def _counter(tables: Tables, name: bytes, default: int) -> int:
    raw = tables.get(Table.META, name)
    return default if raw is None else int(_U64.unpack(raw)[0])


def is_one(query: RangeQuery) -> bool:
    """Whether the query is a plain read of one key's newest version."""
    return query.end is None and query.revision <= 0 and not select.is_special(query)


class Store:
    """The versions of all keys. Writes belong to a transaction, see `kstore.mvcc.txn`."""

    def __init__(self, engine: Tables) -> None:
        self.engine = engine
        self._held: list[int] = []
        """The revisions that reads under way need. See `holding`."""
        self.load(at_once(self.stored_leases()))

    def stored_leases(self) -> Steps[LeaseTable]:
        """Read the leases and their keys from the tables, which must not change meanwhile."""
        book = LeaseTable()
        for lease in leases_in(self.engine.scan(Table.LEASES)):
            book.grant(*lease)
            yield 3
        for raw, _ in self.engine.scan(Table.LEASED):
            book.attach(raw[8:], _LEASE.unpack_from(raw)[0])
            yield 2
        return book

    def load(self, leases: LeaseTable) -> None:
        """Read the counters again and take the `stored_leases`, after a start or a restored snapshot."""
        self.revision = _counter(self.engine, b'revision', 1)
        """The revision of the newest write; an empty store is at 1."""
        self.compacted = _counter(self.engine, b'compacted', 0)
        """Reads below this revision fail."""
        self.remaining: dict[tuple[bytes, bytes | None, int], int] = {}
        """The number of remaining keys of paged lists, by the next page's key, end and revision."""
        self._retained = self.compacted
        """The oldest revision whose versions the sweep after a compaction must keep."""
        self._swept_sub = 0
        """The sub-revision within `_swept` at which the removal of compacted versions continues."""
        self._swept = _counter(self.engine, b'swept', 0)
        self._swept_for = self._swept
        self.leases = leases
        self.whole = True
        """False while a snapshot replaces the tables, whose contents are inconsistent until then."""

    def over(self, draft: Tables) -> Store:
        """A store that writes to a draft of these tables, and counts its own revisions.

        Both share the leases, so `Lease.keys` shows the draft's changes before they are committed.
        """
        twin = copy.copy(self)
        twin.engine = draft
        return twin

    def save(self) -> None:
        """Put the counters into the engine; before a flush and before a view."""
        for name, value in ((b'revision', self.revision), (b'compacted', self.compacted), (b'swept', self._swept)):
            self.engine.put(Table.META, name, _U64.pack(value))

    # -- reads ---------------------------------------------------------------------------------------------------

    def place(self, key: bytes) -> VersionPlace | None:
        raw = self.engine.get(_KEYS, key)
        return None if raw is None else VersionPlace.of(raw)

    def current(self, key: bytes) -> bytes | None:
        """The packed newest version, None when the key does not exist."""
        raw = self.engine.get(_KEYS, key)
        return None if raw is None else self.record(raw[8:20])[HEAD:]

    def check_whole(self) -> None:
        """Raise Stopped while a snapshot is being installed, which sends the client to another member."""
        if not self.whole:
            raise Stopped('this member is taking over a snapshot')

    def check_revision(self, revision: int) -> None:
        """Check that `revision` can be read. Raises FutureRevision, Compacted, Stopped."""
        self.check_whole()
        if revision > self.revision:
            raise FutureRevision(f'revision {revision} is in the future: the store is at {self.revision}')
        if 0 < revision < self.compacted:
            raise Compacted(f'revision {revision} has been compacted', self.compacted)

    def check_retained(self, revision: int) -> None:
        """Raise Stopped if a read at a held revision cannot go on, because a snapshot has replaced the tables."""
        if not self.whole or revision < self._retained:
            raise Stopped('this member is taking over a snapshot')

    @contextlib.contextmanager
    def holding(self, revision: int) -> Iterator[None]:
        """Keep the versions of a revision in this member's tables, even if it is compacted meanwhile."""
        self._held.append(revision)
        try:
            yield
        finally:
            self._held.remove(revision)

    @contextlib.contextmanager
    def walking(self, key: bytes, end: bytes | None, revision: int) -> Iterator[RangeScan]:
        """A walk through a range at a revision, where 0 is the present. Raises what `check_revision` raises."""
        self.check_revision(revision)
        revision = revision or self.revision
        with self.holding(revision):
            yield RangeScan(self, key, end, Moment(revision))

    def reading(
        self, query: RangeQuery, limits: AnswerLimits = FRAME, *, listing: Listing = PACKED, written: bool = False
    ) -> Steps[RangeResult]:
        """Read a range of keys in steps. Raises what `check_revision` raises; BadRequest for an unknown sort.

        written: from within a transaction that has already written something, at the revision after the present one.
        """
        if is_one(query):
            return self.read_one(query, listing)
        self.check_revision(query.revision)
        select.check_sort(query)
        revision = query.revision if query.revision > 0 else self.revision + written
        with self.holding(revision):
            read = RangeRead(self, query, Moment(revision), limits, listing=listing, writing=written)
            return (yield from read.result())

    def range(self, query: RangeQuery) -> RangeResult:
        """Read a range of keys at once, without the pauses of `reading`."""
        return at_once(self.reading(query))

    def read_one(self, query: RangeQuery, listing: Listing = PACKED) -> RangeResult:
        """Answer a query for which `is_one` holds. Raises Stopped."""
        self.check_whole()
        place = self.engine.get(_KEYS, query.key)
        if place is None:
            return RangeResult(self.revision, 0, False, [], False)
        if query.flags & COUNT_ONLY:
            return RangeResult(self.revision, 1, False, [], False)
        if query.flags & KEYS_ONLY:
            return RangeResult(self.revision, 1, False, listing.without_values([(query.key, place)]), False)
        return RangeResult(self.revision, 1, False, listing.with_values([self.record(place[8:20])[HEAD:]]), False)

    def keys(self, key: bytes, end: bytes | None) -> list[bytes]:
        """Existing keys of a range, ascending."""
        return [found for batch in self.visit(key, end) for found, place in batch if place is not None]

    def visit(self, key: bytes, end: bytes | None) -> Iterator[list[tuple[bytes, bytes | None]]]:
        """The keys of a range in ascending batches, each with its packed place; None if deleted. Raises Stopped.

        The reader may write and pause. A key that comes or goes meanwhile may be among them or not.
        """
        if end is None:
            return iter([[(key, self.engine.get(_KEYS, key))]])
        return self._batches(_KEYS, key, end)

    def leased(self, lease_id: int) -> Iterator[bytes | None]:
        """The keys attached to a lease, ascending, with None for each deleted row that the scan passes."""
        prefix = _LEASE.pack(lease_id)
        rows = chain.from_iterable(self._batches(Table.LEASED, prefix, prefix_end(prefix)))
        return (None if row is None else name[len(prefix) :] for name, row in rows)

    def first_leased(self, lease_id: int, start: bytes) -> bytes | None:
        """The lowest key from `start` on that is attached to a lease."""
        prefix = _LEASE.pack(lease_id)
        end = prefix_end(prefix)
        rows = self.engine.scan(Table.LEASED, prefix + start, None if end == NO_END else end)
        return next((name[len(prefix) :] for name, _ in rows), None)

    def _batches(self, table: Table, start: bytes, end: bytes) -> Iterator[list[tuple[bytes, bytes | None]]]:
        while True:
            self.check_whole()
            rows = list(islice(self.engine.visit(table, start, None if end == NO_END else end), BATCH_ROWS))
            yield rows
            if len(rows) < BATCH_ROWS:
                return
            start = rows[-1][0] + b'\0'

    def record(self, log_key: bytes) -> bytes:
        """The log record of a version that a retained revision has."""
        record = self.engine.get(_LOG, log_key)
        assert record is not None, 'a live version is always in the log'
        return record

    def previous(self, change: Change) -> bytes | None:
        """The packed version before the revision of `change`; None at creation and when it is compacted."""
        log_key = change.record[:12]
        record = None if log_key == NOWHERE else self.engine.get(Table.LOG, log_key)
        if record is not None and not change.record[12] and log_key[:8] == _U64.pack(change.revision):
            record = self.engine.get(Table.LOG, record[:12])  # one transaction put the key and then deleted it
        return record[HEAD:] if record is not None and record[12] else None

    def history(self, start: int, end: int, sub: int = 0) -> Iterator[Change]:
        """Changes with start <= revision < end, in order. Use it up before the next write or `await`.

        `sub` is where to begin within the first revision.
        """
        for log_key, record in self.engine.scan(Table.LOG, LOG_KEY.pack(start, sub), LOG_KEY.pack(end, 0)):
            revision, position = LOG_KEY.unpack(log_key)
            yield Change(revision, select.key_of(record, HEAD), record, position)

    def versions(self, key: bytes, start: int) -> Iterator[Change]:
        """The changes of one key from revision `start` on, newest first. Use it up before the next write or `await`."""
        place = self.engine.get(_KEYS, key) or self.engine.get(_DEAD, key)
        log_key = NOWHERE if place is None else place[8:20]
        first = LOG_KEY.pack(start, 0)
        while log_key != NOWHERE and log_key >= first:
            record = self.engine.get(_LOG, log_key)
            if record is None:  # a later write of the compacted revision has replaced it
                return
            revision, position = LOG_KEY.unpack(log_key)
            yield Change(revision, key, record, position)
            log_key = record[:12]

    # -- writes --------------------------------------------------------------------------------------------------

    def put(self, key: bytes, value: bytes, lease: int, revision: int, sub: int) -> Change:
        """Write a version of `key` at `revision`; the caller has checked that `lease` exists."""
        return self._write(key, value, lease, revision, sub, raw=self.engine.get(_KEYS, key))

    def swap(self, key: bytes, mod: int, value: bytes, lease: int) -> Change | None:
        """`put` at a new revision, if the key's newest version has the revision `mod`, which is 0 for no version."""
        raw = self.engine.get(_KEYS, key)
        if (0 if raw is None else int.from_bytes(raw[8:16], 'big')) != mod:
            return None
        self.revision += 1
        return self._write(key, value, lease, self.revision, 0, raw=raw)

    def _write(self, key: bytes, value: bytes, lease: int, revision: int, sub: int, *, raw: bytes | None) -> Change:
        """Write a new version of a key. `raw` is the packed `VersionPlace` of its current version, if it has one."""
        engine = self.engine
        if raw is None:
            create = revision
            version = 1
            before = NOWHERE
            dead = engine.get(_DEAD, key)
            if dead is not None:
                before = dead[8:20]
                engine.delete(_DEAD, key)
        else:
            create, _, _, version, old_lease = PLACE.unpack(raw)
            version = version + 1
            before = raw[8:20]
            if old_lease and old_lease != lease:
                self._detach(key, old_lease)
        if lease:
            self._attach(key, lease)
        record = before + b'\x01' + pack((key, value, create, revision, version, lease))
        place = PLACE.pack(create, revision, sub, version, lease)
        engine.put(_KEYS, key, place)
        engine.put(_LOG, place[8:20], record)
        return Change(revision, key, record, sub)

    def delete(self, rows: Iterable[Row], revision: int, first_sub: int) -> list[Change]:
        """Write tombstones at `revision` for rows of `Table.KEYS`, which come by ascending key."""
        changes = []
        dead: Batch = {}
        log: Batch = {}
        for sub, (key, raw) in enumerate(rows, first_sub):
            lease = PLACE.unpack(raw)[4]
            if lease:
                self._detach(key, lease)
            dead[key] = place = PLACE.pack(0, revision, sub, 0, 0)
            log[place[8:20]] = record = raw[8:20] + b'\x00' + pack((key, b'', 0, revision, 0, 0))
            changes.append(Change(revision, key, record, sub))
        self.engine.update(_KEYS, dict.fromkeys(dead))
        self.engine.update(_DEAD, dead)
        self.engine.update(_LOG, log)
        return changes

    def _attach(self, key: bytes, lease: int) -> None:
        if self.leases.attach(key, lease):
            self.engine.put(Table.LEASED, _LEASE.pack(lease) + key, b'')

    def _detach(self, key: bytes, lease: int) -> None:
        self.leases.detach(key, lease)
        self.engine.delete(Table.LEASED, _LEASE.pack(lease) + key)

    def adopt(self, kv: Fields, sub: int) -> None:
        """Write a version of another store, whose earlier ones may be compacted. Version 0 is a deletion."""
        key, _, create, mod, version, lease = kv
        engine = self.engine
        live = engine.get(_KEYS, key)
        before = live or engine.get(_DEAD, key)
        if live is not None and (old_lease := VersionPlace.of(live).lease):
            self._detach(key, old_lease)
        if lease:
            self._attach(key, lease)
        if before is not None and (live is None) == bool(version):  # the key changes its table
            engine.delete(_DEAD if live is None else _KEYS, key)
        place = PLACE.pack(create, mod, sub, version, lease)
        engine.put(_KEYS if version else _DEAD, key, place)
        head = (NOWHERE if before is None else before[8:20]) + (b'\x01' if version else b'\x00')
        engine.put(_LOG, place[8:20], head + pack(kv))

    def save_lease(self, lease: Lease) -> None:
        self.engine.put(Table.LEASES, _LEASE.pack(lease.id), _U64.pack(lease.ttl_s) + _U64.pack(lease.remaining_s))

    def drop_lease(self, lease_id: int) -> None:
        self.leases.revoke(lease_id)
        self.engine.delete(Table.LEASES, _LEASE.pack(lease_id))

    # -- compaction ----------------------------------------------------------------------------------------------

    def compact(self, revision: int) -> None:
        """Forget what only reads below `revision` need; at once for readers, on the disk by `sweep`.

        Raises Compacted, FutureRevision.
        """
        if revision > self.revision:
            raise FutureRevision(f'revision {revision} is in the future: the store is at {self.revision}')
        if revision <= self.compacted:
            raise Compacted(f'revision {revision} has been compacted', self.compacted)
        self.compacted = revision

    @property
    def sweeping(self) -> bool:
        """Whether compacted versions still wait for `sweep`."""
        return self._swept_for < self.compacted

    def sweep(self) -> int:
        """Delete one slice of compacted versions from the tables, and return the number of records examined.

        It does nothing while a read holds a compacted revision.
        """
        target = self.compacted
        if any(revision < target for revision in self._held):
            return 0
        if self._swept == self._retained != target:
            self._swept_sub = 0  # the deletions of that revision were spared so far
        self._retained = target
        seen = size = 0
        doomed: list[tuple[Table, bytes]] = []
        start = LOG_KEY.pack(self._swept, self._swept_sub)
        for log_key, record in self.engine.scan(Table.LOG, start, LOG_KEY.pack(target + 1, 0)):
            revision, sub = LOG_KEY.unpack(log_key)
            if seen >= COMPACT_STEP_RECORDS or size >= COMPACT_STEP_BYTES:
                self._swept = revision
                self._swept_sub = sub
                break
            seen += 1
            size += len(record)
            if record[:12] != NOWHERE:
                doomed.append((Table.LOG, record[:12]))
            if not record[12] and revision < target:  # a watch may still start at `target` itself
                doomed.append((Table.LOG, log_key))
                key = select.key_of(record, HEAD)
                dead = self.engine.get(Table.DEAD, key)
                if dead is not None and dead[8:20] == log_key:
                    doomed.append((Table.DEAD, key))
        else:
            self._swept = self._swept_for = target
            self._swept_sub = 0
        for table, key in doomed:
            self.engine.delete(table, key)
        return seen
