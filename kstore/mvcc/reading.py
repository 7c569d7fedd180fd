"""Answers a range query in steps: it counts, filters, sorts and lists.

The count covers the whole range: see `RangeScan.count`. Values are read only for the answer, or to sort by them.
The state machine uses this too, so a result must be the same, byte for byte, in every release.
"""

import heapq
from collections import deque
from collections.abc import Iterator, Sequence
from itertools import batched
from operator import itemgetter
from typing import NamedTuple

from kcore.steps import ROW_BYTES, Steps
from kstore.model import KeyValue, RangeFlag, RangeQuery, SortOrder, SortTarget
from kstore.mvcc import select
from kstore.mvcc.records import PLACE, Fields, VersionPlace, array_head
from kstore.mvcc.walk import BATCH_ROWS, PIECE_BYTES, Moment, RangeScan, Row, Versions, cost_of, leading
from kstore.wire import pack, unpack

RANGE_BYTES_MAX = 4 * 1024 * 1024
"""Bytes of key-values in one answer; a longer one is cut there, and the client fetches on at the same revision."""
RANGE_KEYS_MAX = 100_000
"""The most key-values in one answer, fewer than a frame may have items (`wire.ITEMS_MAX`). A longer one is cut."""
RUN_BYTES_MAX = 4 * 1024 * 1024
"""The bytes of values that are sorted without a pause."""
REMEMBERED_KEY_BYTES_MAX = 8_192
"""The count after a page is not remembered if the two keys that bound the rest are longer than this together."""
PAGES_REMEMBERED = 1_000
"""For how many paged lists in progress the number of remaining keys is cached."""
# `&` on a flag takes a microsecond
COUNT_ONLY = int(RangeFlag.COUNT_ONLY)
KEYS_ONLY = int(RangeFlag.KEYS_ONLY)
UNLIMITED = 1 << 62

_Ranked = tuple[bytes, Row]
"""A row after its sort key."""
_MEASURE = itemgetter(0)


class AnswerLimits(NamedTuple):
    """The size limits at which the answer to a range query is cut."""

    bytes: int = RANGE_BYTES_MAX
    keys: int = RANGE_KEYS_MAX
    counts_values: bool = True
    """Whether values count although only the keys are asked for."""


FRAME = AnswerLimits()
"""The limits of a range in the result of a transaction."""


def keys_only(rows: Sequence[Row]) -> Iterator[Fields]:
    """The key-values of rows, with empty values. A place has all other fields."""
    for key, place in rows:
        create, mod, _, version, lease = PLACE.unpack(place)
        yield key, b'', create, mod, version, lease


class Listing:
    """Encodes the key-values of an answer in the native protocol, each by itself. etcd's API has a subclass."""

    def with_values(self, kvs: list[bytes]) -> list[bytes]:
        """Encode packed key-values."""
        return kvs

    def without_values(self, rows: Sequence[Row]) -> list[bytes]:
        """Encode rows with empty values."""
        return list(map(pack, keys_only(rows)))


PACKED = Listing()


class RangeResult(NamedTuple):
    revision: int
    total: int
    more: bool
    kvs: list[bytes]
    """The key-values, as the `Listing` has encoded them."""
    cut: bool
    """Whether the answer's size limits, rather than the query's `limit`, ended the list."""

    def encode(self) -> bytes:
        head = b'\x95', pack(self.revision), pack(self.total), pack(self.more), array_head(len(self.kvs))
        return b''.join([*head, *self.kvs, pack(self.cut)])


class RangeRead:
    """The execution of one range query, whose revision and sort options are known to be valid."""

    def __init__(
        self,
        store: Versions,
        query: RangeQuery,
        moment: Moment,
        limits: AnswerLimits,
        *,
        listing: Listing,
        writing: bool = False,
    ) -> None:
        """Prepare the read. `writing` means that an unfinished transaction has written at the next revision."""
        self._store = store
        self._query = query
        self._limits = limits
        self._listing = listing
        self._revision = store.revision
        self._walk = RangeScan(store, query.key, query.end, moment, writing=writing)
        is_paged = not (writing or moment.writes or select.is_special(query))
        self._paged_at = moment.revision if is_paged else 0
        """The revision for which the number of remaining keys may be cached."""
        self._limit = query.limit if query.limit > 0 else UNLIMITED
        self._most = 0 if query.flags & COUNT_ONLY else min(self._limit, limits.keys)
        self._descending = query.sort_order == SortOrder.DESCEND
        self._kvs: list[bytes] = []
        self._listed = 0
        self._last_key = b''
        self._size = 0
        self._total = 0
        self._matches = 0

    def result(self) -> Steps[RangeResult]:
        """Run the query in steps, and return its result. Raises Stopped."""
        if self._most and (self._descending or self._query.sort_target != SortTarget.KEY):
            yield from self._list_sorted()
        else:
            yield from self._list_by_key()
        listed = self._listed
        more = bool(self._most) and self._matches > listed
        if more and self._paged_at:
            self._remember(self._last_key + b'\0', self._total - listed)
        return RangeResult(self._revision, self._total, more, self._kvs, more and listed < self._limit)

    def _remember(self, next_key: bytes, rest: int) -> None:
        """Remember how many keys remain after this page, so that a paged list counts them only once."""
        if len(next_key) + len(self._query.end or b'') > REMEMBERED_KEY_BYTES_MAX:
            return
        remaining = self._store.remaining
        remaining[next_key, self._query.end, self._paged_at] = rest
        if len(remaining) > PAGES_REMEMBERED:
            del remaining[next(iter(remaining))]

    def _matching(self) -> Steps[list[Row]]:
        """The next rows that pass the filters."""
        rows = yield from self._walk.batch()
        self._total += len(rows)
        if self._most and select.has_filter(self._query):
            yield len(rows)
            rows = [row for row in rows if select.passes(self._query, VersionPlace.of(row[1]))]
        self._matches += len(rows)
        return rows

    @property
    def _is_full(self) -> bool:
        return self._listed >= self._most or self._size >= self._limits.bytes

    def _list(self, rows: Sequence[Row]) -> Steps[None]:
        """Add rows to the answer, until it is full."""
        keys_only = self._query.flags & KEYS_ONLY
        reads_values = self._limits.counts_values or not keys_only
        while rows and not self._is_full:
            rows = rows[: self._most - self._listed]
            room = min(self._limits.bytes - self._size, PIECE_BYTES)
            read, size = leading(self._walk.key_values(rows) if reads_values else map(b''.join, rows), room)
            count = len(read)
            self._kvs += self._listing.without_values(rows[:count]) if keys_only else self._listing.with_values(read)
            self._listed += count
            self._last_key = rows[count - 1][0]
            self._size += size
            rows = rows[count:]
            yield 2 * count + size // ROW_BYTES

    def _list_by_key(self) -> Steps[None]:
        known = self._store.remaining.get((self._query.key, self._query.end, self._paged_at))
        while not self._walk.is_done:
            yield from self._list((yield from self._matching()))
            if known is not None and self._is_full:
                self._total = self._matches = known
                return
            if self._is_full and self._matches > self._listed:
                self._total += yield from self._walk.count()

    def _list_sorted(self) -> Steps[None]:
        """Sort each batch by itself, and merge these runs. Rows with equal measures stay in the order of their keys."""
        runs: list[list[_Ranked]] = []
        count = size = 0
        while not self._walk.is_done:
            rows = deque((yield from self._matching()))
            while rows:
                run, run_bytes = yield from self._sorted_run(rows)
                runs.append(run)
                count += len(run)
                size += run_bytes
                if count > 2 * self._most or size > 2 * self._limits.bytes:
                    best, size = yield from self._best(runs)
                    runs = [best]
                    count = len(best)
        for ranked in batched(self._merged(runs), BATCH_ROWS, strict=False):
            yield len(ranked)
            yield from self._list([row for _, row in ranked])
            if self._is_full:
                break

    def _sorted_run(self, rows: deque[Row]) -> Steps[tuple[list[_Ranked], int]]:
        """Take the first rows and sort them. Returns them with the bytes of values that they hold."""
        run = []
        size = 0
        while rows and size < RUN_BYTES_MAX:
            row = rows.popleft()
            measure = yield from self._measure(row)
            run.append((measure, row))
            size += self._value_bytes(measure)
        run.sort(key=_MEASURE, reverse=self._descending)
        return run, size

    def _measure(self, row: Row) -> Steps[bytes]:
        if self._query.sort_target != SortTarget.VALUE:
            yield 1
            return select.measure(self._query.sort_target, *row)
        kv = self._walk.key_value(row)
        yield 1 + cost_of(kv)
        return KeyValue(*unpack(kv)).value

    def _value_bytes(self, measure: bytes) -> int:
        return len(measure) if self._query.sort_target == SortTarget.VALUE else 0

    def _merged(self, runs: list[list[_Ranked]]) -> Iterator[_Ranked]:
        return iter(heapq.merge(*runs, key=_MEASURE, reverse=self._descending))

    def _best(self, runs: list[list[_Ranked]]) -> Steps[tuple[list[_Ranked], int]]:
        """The rows that may still get into the answer, and the bytes of values that they hold."""
        best: list[_Ranked] = []
        size = 0
        for row in self._merged(runs):
            if len(best) >= self._most or size >= self._limits.bytes:
                break
            best.append(row)
            size += self._value_bytes(row[0])
            yield 1 + len(row[0]) // ROW_BYTES
        return best, size
