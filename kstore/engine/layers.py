"""Ordered tables under the state machine: recent writes in memory, the rest in a backend that is flushed behind.

The log on disk makes an acknowledged write durable, so the tables may follow lazily. Writes go to the *active* layer;
a flush freezes it, hands it to the backend as one atomic batch together with the index of the last applied entry,
and drops it once the batch is on disk. Reads look at active, frozen and backend, in this order. A crash loses the
layers and nothing else: the log is replayed from the index that the backend's last batch carried. A large write
brings frozen layers of its own: see `draft.py`.

Keys of one table are unique and ordered bytewise; `longkeys.py` holds those that no backend could.
All calls come from the event loop's thread.
"""

import asyncio
import heapq
from bisect import bisect_left, insort
from collections.abc import Iterator, Sequence
from enum import IntEnum
from itertools import filterfalse, islice
from typing import NamedTuple, Protocol

from kstore.engine import longkeys
from kstore.engine.longkeys import STORED_BYTES_MAX, LongKeys

LAYER_RECORDS_MAX = 8_192
"""The number of changed records in memory that triggers a flush."""
LAYER_BYTES_MAX = 16 * 1024 * 1024
"""The size of the changed records in memory that triggers a flush."""
LEAP_ROWS = 1_024
"""The stored rows that one leap passes, and the most unflushed changes among them."""
_START_BYTES = STORED_BYTES_MAX + 1
"""The length to which a scan's start key is cut for the backend. No stored key lies between the cut and the whole."""


class Table(IntEnum):
    """The tables of the store. Their numbers are part of the snapshot format."""

    KEYS = 0
    """Live key → place of its newest version."""
    DEAD = 1
    """Deleted key → place of its tombstone, until that is compacted."""
    LOG = 2
    """Revision and sub-revision → the version written then."""
    META = 3
    """The store's counters by name, and under prefixes: auth, alarms, and the long keys of all tables."""
    LEASED = 4
    """Lease id and key → nothing: which keys hang on which lease."""
    LEASES = 5
    """Lease id → TTL."""
    SESSIONS = 6
    """Client id → its recent results."""
    MEMBERS = 7
    """Member id → address, empty after its removal. Members without a record have the address in `--peers`."""


Records = Iterator[tuple[bytes, bytes]]
Visits = Iterator[tuple[bytes, bytes | None]]
"""An iterator of keys and values, in which None is the value of a record whose deletion is not flushed yet."""
Batch = dict[bytes, bytes | None]
"""Changes of one table. None deletes a record."""


class Leap(NamedTuple):
    """A part of a range whose records were counted without being read."""

    records: int
    stop: bytes
    """The key at which the rest of the range begins."""
    cost: int
    """The work of counting them: see `kcore.steps`."""


class View(Protocol):
    """A snapshot of all tables.

    Close it, because it pins pages. Scans raise OSError once the backend has revoked it.
    """

    def scan(self, table: Table, start: bytes, end: bytes | None) -> Records: ...

    def close(self) -> None: ...


class Backend(Protocol):
    """The durable storage of the tables. A read that finds damage raises Corrupt, and so does every write after it."""

    @property
    def applied(self) -> int:
        """Index that the newest durable batch carried; 0 when empty."""

    @property
    def size_bytes(self) -> int:
        """Bytes on the disk."""

    @property
    def used_bytes(self) -> int:
        """Bytes in use; the rest is reused before the file grows."""

    def get(self, table: Table, key: bytes) -> bytes | None: ...

    def scan(self, table: Table, start: bytes, end: bytes | None) -> Records:
        """Records with start <= key < end, ascending; `None` has no end. Use it up before the next `write` ends."""

    def key_after(self, table: Table, start: bytes, rows: int) -> bytes | None:
        """The key that follows the first `rows` records from `start` on; None if the table ends before."""

    def view(self) -> View: ...

    async def write(self, layers: Sequence[Layer], applied: int) -> None:
        """Write all `layers`, oldest first, and `applied` atomically.

        It is durable and visible on return, or this raises OSError.
        """

    async def clear(self) -> None:
        """Forget everything, `applied` included."""

    async def compact(self) -> None:
        """Give unused space back to the disk. Not during `write`. Raises OSError; then nothing has changed."""

    def close(self) -> None: ...


class Tables(Protocol):
    """The reads and writes that an `Engine` and a draft have in common."""

    def get(self, table: Table, key: bytes) -> bytes | None: ...

    def put(self, table: Table, key: bytes, value: bytes) -> None: ...

    def delete(self, table: Table, key: bytes) -> None: ...

    def update(self, table: Table, records: Batch) -> None:
        """Put and delete records, which come by ascending key."""

    def scan(self, table: Table, start: bytes = b'', end: bytes | None = None) -> Records: ...

    def visit(self, table: Table, start: bytes, end: bytes | None) -> Visits: ...

    def leap(self, table: Table, start: bytes, end: bytes | None) -> Leap | None: ...


class Layer:
    """Changed records of every table: a value, or `None` for a deleted record."""

    __slots__ = ('bytes', 'keys', 'records', 'successor', 'values')

    def __init__(self) -> None:
        self.values: list[dict[bytes, bytes | None]] = [{} for _ in Table]
        self.keys: list[list[bytes]] = [[] for _ in Table]
        """The changed keys of each table, sorted, so that a scan needs no sorting."""
        self.records = 0
        self.bytes = 0
        self.successor: Layer | None = None
        """The layer that takes the writes while this one is flushed."""

    @property
    def records_behind(self) -> int:
        """The records that were written since this layer's flush began."""
        return self.successor.records if self.successor else 0

    def set(self, table: int, key: bytes, value: bytes | None) -> None:
        values = self.values[table]
        if key not in values:
            keys = self.keys[table]
            if not keys or key > keys[-1]:
                keys.append(key)
            else:
                insort(keys, key)
            self.records += 1
        values[key] = value
        self.bytes += len(key) + (len(value) if value is not None else 0)

    def update(self, table: int, records: Batch) -> None:
        """`set` many records, which come by ascending key."""
        values = self.values[table]
        keys = self.keys[table]
        new = list(filterfalse(values.__contains__, records))
        among = bisect_left(new, keys[-1]) if keys else 0
        for key in new[:among]:
            insort(keys, key)
        keys += new[among:]
        values.update(records)
        self.records += len(new)
        self.bytes += sum(map(len, records)) + sum(map(len, filter(None, records.values())))

    def over(self, base: Visits, table: int, start: bytes, end: bytes | None) -> Visits:
        """`base` with this layer's changes in a range on top of it. It does no work ahead of its reader."""
        keys = self.keys[table]
        low = bisect_left(keys, start)
        high = len(keys) if end is None else bisect_left(keys, end)
        return self._merge(base, table, low, high) if low < high else base

    def _merge(self, base: Visits, table: int, at: int, high: int) -> Visits:
        keys = self.keys[table]
        values = self.values[table]
        for record in base:
            while at < high and keys[at] <= record[0]:
                yield keys[at], values[keys[at]]
                at += 1
            if record[0] not in values:
                yield record
        for rest in range(at, high):
            yield keys[rest], values[keys[rest]]

    def __iter__(self) -> Iterator[tuple[Table, bytes, bytes | None]]:
        return ((table, key, value) for table in Table for key, value in self.values[table].items())

    def copy(self) -> Layer:
        twin = Layer()
        twin.values = [dict(v) for v in self.values]
        twin.keys = [list(k) for k in self.keys]
        twin.records = self.records
        twin.bytes = self.bytes
        return twin


def _visit(
    base: Backend | View, layers: tuple[Layer, ...], long: LongKeys, table: Table, span: tuple[bytes, bytes | None]
) -> Visits:
    """The records of `base` between a start and an end, with `layers` (oldest first) and the long keys on top."""
    start, end = span
    found: Visits = base.scan(table, start[:_START_BYTES], end)
    for layer in layers:
        found = layer.over(found, table, start, end)
    return heapq.merge(found, long.scan(table, start, end)) if long.values else found


def present(visits: Visits) -> Records:
    """The records that are not deleted."""
    return ((key, value) for key, value in visits if value is not None)


class Engine:
    """The tables: layers in memory over one backend."""

    def __init__(self, backend: Backend) -> None:
        self.backend = backend
        self._active = Layer()
        self._frozen: list[Layer] = []
        """The layers that no longer change, newest first."""
        self._has_adopted = False
        """Whether a layer was adopted since the last flush began."""
        self._long = LongKeys(backend.scan(Table.META, longkeys.PREFIX, longkeys.END))
        self.lock = asyncio.Lock()
        """Held while the tables are flushed, compacted or replaced."""

    @property
    def durable_index(self) -> int:
        return self.backend.applied

    @property
    def dirty(self) -> bool:
        return self._active.records > 0 or self._has_adopted

    @property
    def full(self) -> bool:
        """Whether the recent writes ask for a flush now."""
        return self._active.records >= LAYER_RECORDS_MAX or self._active.bytes >= LAYER_BYTES_MAX or self._has_adopted

    @property
    def pending_bytes(self) -> int:
        return self._active.bytes + sum(layer.bytes for layer in self._frozen)

    def get(self, table: Table, key: bytes) -> bytes | None:
        values = self._active.values[table]
        if key in values:
            return values[key]
        for layer in self._frozen:
            values = layer.values[table]
            if key in values:
                return values[key]
        return self._long.get(table, key) if len(key) > STORED_BYTES_MAX else self.backend.get(table, key)

    def put(self, table: Table, key: bytes, value: bytes) -> None:
        if len(key) > STORED_BYTES_MAX:
            self._set_long(table, key, value)
        else:
            self._active.set(table, key, value)

    def delete(self, table: Table, key: bytes) -> None:
        if len(key) > STORED_BYTES_MAX:
            self._set_long(table, key, None)
        else:
            self._active.set(table, key, None)

    def update(self, table: Table, records: Batch) -> None:
        """Make changes one by one. Only a draft gets batches that are large enough for `Layer.update` to pay."""
        for key, value in records.items():
            if len(key) > STORED_BYTES_MAX:
                self._set_long(table, key, value)
            else:
                self._active.set(table, key, value)

    def merge(self, layer: Layer) -> None:
        """Make the changes of a layer."""
        for table, records in zip(Table, layer.values, strict=True):
            if records:
                self.update(table, records)

    def adopt(self, layer: Layer) -> None:
        """Take over a layer without long keys, in a time that does not grow with its size."""
        if layer.records < LAYER_RECORDS_MAX:
            self.merge(layer)
            return
        if self._active.records:
            self._freeze()
        self._frozen.insert(0, layer)
        self._has_adopted = True

    def _freeze(self) -> None:
        self._frozen.insert(0, self._active)
        self._active = Layer()

    def _set_long(self, table: Table, key: bytes, value: bytes | None) -> None:
        self._long.set(table, key, value)
        self._active.records += 1  # the flush moves the row there
        self._active.bytes += len(key)

    def scan(self, table: Table, start: bytes = b'', end: bytes | None = None) -> Records:
        """Records with start <= key < end, ascending. Use it up before the next write or `await`."""
        return present(self.visit(table, start, end))

    def visit(self, table: Table, start: bytes, end: bytes | None) -> Visits:
        """Scan a range, including deleted records, so that a reader can count them against its limit of work."""
        return _visit(self.backend, (*reversed(self._frozen), self._active), self._long, table, (start, end))

    def leap(self, table: Table, start: bytes, end: bytes | None, above: Sequence[Layer] = ()) -> Leap | None:
        """Count the first records of a range, about ten times as fast as a scan. `above` are the layers of a draft.

        Returns None if the range is too short for that, or if too much of it is not flushed.
        """
        stop = self.backend.key_after(table, start[:_START_BYTES], LEAP_ROWS)
        if stop is None or (end is not None and stop > end):
            return None
        unflushed: Visits = self._long.scan(table, start, stop)
        for layer in (*reversed(self._frozen), self._active, *above):
            unflushed = layer.over(unflushed, table, start, stop)
        changes = list(islice(unflushed, LEAP_ROWS))
        if len(changes) == LEAP_ROWS:
            return None
        records = LEAP_ROWS
        for key, value in changes:
            is_stored = len(key) <= STORED_BYTES_MAX and self.backend.get(table, key) is not None
            records += (value is not None) - is_stored
        return Leap(records, stop, 1 + LEAP_ROWS // 8 + 2 * len(changes))

    def view(self) -> EngineView:
        """A fixed state, unmoved by later writes and flushes."""
        return EngineView(self.backend.view(), (*reversed(self._frozen), self._active.copy()), self._long.copy())

    async def flush(self, applied: int) -> None:
        """Make everything written so far durable, as the state after entry `applied`. The caller holds `lock`."""
        for name, row in self._long.take_unsaved():
            self._active.set(Table.META, name, row)
        if self._frozen and not self._has_adopted:
            self._fold()
        self._freeze()
        self._has_adopted = False
        self._frozen[0].successor = self._active
        count = len(self._frozen)
        await self.backend.write(self._frozen[::-1], applied)
        self._frozen.pop()
        for _ in range(count - 1):
            await asyncio.sleep(0)  # freeing a large layer takes milliseconds
            self._frozen.pop()

    def _fold(self) -> None:
        """Put the newest layer of a failed flush under the active one, so that retries do not pile layers up."""
        folded = self._frozen.pop(0).copy()  # a view may share it
        for record in self._active:
            folded.set(*record)
        self._active = folded

    async def compact(self) -> None:
        """Give unused space back to the disk; writes meanwhile stay in memory. Raises OSError."""
        async with self.lock:
            await self.backend.compact()

    async def clear(self) -> None:
        """Forget everything, layers included. The caller holds `lock`."""
        await self.backend.clear()
        self._active = Layer()
        self._frozen = []
        self._has_adopted = False
        self._long = LongKeys()

    def close(self) -> None:
        self.backend.close()


class EngineView:
    """A snapshot of the engine's tables, which later writes and flushes do not change."""

    def __init__(self, base: View, layers: tuple[Layer, ...], long: LongKeys) -> None:
        self._base = base
        self._layers = layers
        self._long = long

    def scan(self, table: Table, start: bytes = b'', end: bytes | None = None) -> Records:
        return present(self.visit(table, start, end))

    def visit(self, table: Table, start: bytes = b'', end: bytes | None = None) -> Visits:
        return _visit(self._base, self._layers, self._long, table, (start, end))

    def close(self) -> None:
        self._base.close()
