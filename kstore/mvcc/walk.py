"""Goes through the keys of a range as they were at one moment, a batch at a time, while the store goes on writing."""

import heapq
from collections.abc import Callable, Iterable, Iterator
from itertools import islice
from operator import itemgetter
from typing import NamedTuple, Protocol

from kcore.steps import ROW_BYTES, Steps
from kstore.engine.layers import Table, Tables
from kstore.model import NO_END, KeyValue
from kstore.mvcc.records import HEAD, LOG_KEY, NOWHERE, PLACE
from kstore.wire import unpack

BATCH_ROWS = 256
"""The rows that one scan takes from the tables."""
PIECE_BYTES = 256 * 1024
"""The bytes of key-values that are read without a pause."""
NEWS_ROWS_MAX = 4_096
"""The most work for reading what was written during a pause of a count. With more, the count reads each key."""
_NO_VERSION = bytes(8)

Row = tuple[bytes, bytes]
"""A key, and the packed place of its version."""


class Versions(Protocol):
    """What a read needs of `kstore.mvcc.store.Store`."""

    engine: Tables
    revision: int
    remaining: dict[tuple[bytes, bytes | None, int], int]

    def check_retained(self, revision: int) -> None: ...


class Moment(NamedTuple):
    """The state after a revision, and after the first `writes` of the transaction that makes the next one."""

    revision: int
    writes: int = 0

    @property
    def unseen(self) -> bytes:
        """The first log key that is too new."""
        return LOG_KEY.pack(self.revision + 1, self.writes)


class RangeScan:
    """A scan of a key range as of one moment. Hold that revision (see `Store.holding`) while the scan may pause."""

    def __init__(
        self, store: Versions, key: bytes, end: bytes | None, moment: Moment, *, writing: bool = False
    ) -> None:
        """`writing`: a transaction has written at the next revision, and has not ended yet."""
        self._store = store
        self._start = key
        self._end = key + b'\0' if end is None else end
        self._moment = moment
        self._writing = writing
        self._news_from = moment.unseen
        """The log key from which `_created` lacks the writes."""
        self._created: dict[bytes, int] = {}
        """For each key, how much more often it was created than deleted since the moment."""
        self.is_done = False

    def batch(self) -> Steps[list[Row]]:
        """The next rows, which may be none although more follow. Raises Stopped."""
        self._store.check_retained(self._moment.revision)
        rows = list(islice(self._scan(), BATCH_ROWS))
        cost = len(rows) + 1
        self.is_done = len(rows) < BATCH_ROWS
        if not self.is_done:
            self._start = rows[-1][0]
            while rows[-1][0] == self._start:  # both tables may name a key
                rows.pop()
        found = []
        unseen = self._moment.unseen
        for key, place in rows:
            if place is not None and place[8:20] >= unseen:
                place = yield from _earlier(self._store, place[8:20], self._moment)  # noqa: PLW2901
            if place is not None and place[20:28] != _NO_VERSION:
                found.append((key, place))
        yield cost
        return found

    def count(self) -> Steps[int]:
        """Count the remaining keys. Raises Stopped.

        The tables can count their present keys quickly, and the log tells which of these came or went since the moment.
        """
        total = 0
        may_leap = True
        while not self.is_done:
            self._store.check_retained(self._moment.revision)
            end = None if self._end == NO_END else self._end
            leap = self._store.engine.leap(Table.KEYS, self._start, end) if may_leap else None
            news_cost = 0 if leap is None else self._read_news()
            may_leap = may_leap and news_cost < NEWS_ROWS_MAX
            if leap is None or not may_leap:
                total += len((yield from self.batch()))
                continue
            total += leap.records - sum(n for key, n in self._created.items() if self._start <= key < leap.stop)
            self._start = leap.stop
            yield leap.cost + news_cost + len(self._created) // 8
        return total

    def _read_news(self) -> int:
        """Bring `_created` up to the present, and return the cost. It gives up at NEWS_ROWS_MAX."""
        cost = 0
        for log_key, record in self._store.engine.scan(Table.LOG, self._news_from):
            kv = KeyValue(*unpack(record[HEAD:]))
            is_ahead = self._start <= kv.key and (kv.key < self._end or self._end == NO_END)
            if is_ahead and kv.version <= 1:  # a deletion has version 0
                self._created[kv.key] = self._created.get(kv.key, 0) + (1 if kv.version else -1)
            self._news_from = log_key + b'\0'
            cost += cost_of(record)
            if cost >= NEWS_ROWS_MAX:
                break
        return cost

    def key_values(self, rows: Iterable[Row]) -> Iterator[bytes]:
        """The packed key-values of rows, each read when it is asked for. Drop it before a pause. Raises Stopped."""
        self._store.check_retained(self._moment.revision)
        get = self._store.engine.get
        log = Table.LOG
        for _, place in rows:
            record = get(log, place[8:20])
            assert record is not None, 'a live version is always in the log'
            yield record[HEAD:]

    def key_value(self, row: Row) -> bytes:
        """The packed key-value of a row. Raises Stopped."""
        (kv,) = self.key_values([row])
        return kv

    def each(self, take: Callable[[bytes], bool]) -> Steps[None]:
        """Pass each packed key-value to `take`, until that returns False. Raises Stopped."""
        while not self.is_done:
            rows = yield from self.batch()
            while rows:
                kvs, size = leading(self.key_values(rows), PIECE_BYTES)
                if not all(map(take, kvs)):
                    return
                del rows[: len(kvs)]
                yield 2 * len(kvs) + size // ROW_BYTES

    def _scan(self) -> Iterator[tuple[bytes, bytes | None]]:
        engine = self._store.engine
        end = None if self._end == NO_END else self._end
        live = engine.visit(Table.KEYS, self._start, end)
        if self._moment.revision >= self._store.revision + self._writing:
            return live
        return heapq.merge(live, engine.visit(Table.DEAD, self._start, end), key=itemgetter(0))


def place_at(store: Versions, key: bytes, moment: Moment) -> Steps[bytes | None]:
    """The packed place of a key's version at a held moment; None if the key did not exist. Raises Stopped."""
    store.check_retained(moment.revision)
    place = store.engine.get(Table.KEYS, key) or store.engine.get(Table.DEAD, key)
    if place is not None and place[8:20] >= moment.unseen:
        place = yield from _earlier(store, place[8:20], moment)
    return None if place is None or place[20:28] == _NO_VERSION else place


def _earlier(store: Versions, log_key: bytes, moment: Moment) -> Steps[bytes | None]:
    """Follow a key's versions back to the moment. Returns the place of that version; None if there was none."""
    unseen = moment.unseen
    while log_key != NOWHERE:
        store.check_retained(moment.revision)
        record = store.engine.get(Table.LOG, log_key)
        if record is None:
            break
        yield cost_of(record)
        if log_key < unseen:
            kv = KeyValue(*unpack(record[HEAD:]))
            return PLACE.pack(kv.create_revision, *LOG_KEY.unpack(log_key), kv.version, kv.lease)
        log_key = record[:12]
    return None


def leading(items: Iterable[bytes], room: int) -> tuple[list[bytes], int]:
    """The first items, up to the one that fills the room, and their size."""
    taken = []
    size = 0
    for item in items:
        taken.append(item)
        size += len(item)
        if size >= room:
            break
    return taken, size


def cost_of(record: bytes) -> int:
    """The cost of reading a record, in rows: see `kcore.steps`."""
    return 2 + len(record) // ROW_BYTES
