"""Finds the past changes of a key range, so that watches which resume together share one pass over the log.

The first watch scans a stretch of the log, and leaves its keys here in sorted order. Each further watch finds its own
changes in that stretch by a binary search. Stretches that are no longer used are dropped.
"""

from array import array
from bisect import bisect_left, bisect_right
from collections.abc import Callable
from operator import attrgetter
from typing import NamedTuple

from kcore.steps import ROW_BYTES
from kstore.engine.layers import Table
from kstore.model import NO_END
from kstore.mvcc.encoding import Scope
from kstore.mvcc.records import LOG_KEY
from kstore.mvcc.store import Change, Store

INDEX_BYTES_MAX = 32 * 1024 * 1024
"""The memory of the index, which suffices for about 300,000 writes. Beyond it, each watch scans the log by itself."""
ENTRY_BYTES = 64
"""The memory of one write in the index, besides its key."""
UNUSED_S = 10.0
"""A stretch is dropped after an interval of this length in which no watch has read it."""

Position = tuple[int, int]
"""A place in the log: a revision and a sub-revision."""


class Found(NamedTuple):
    """The changes of a scope in a part of the log."""

    changes: list[Change]
    stop: Position
    """Where the next part begins."""
    cost: int
    """The work of finding them, in records."""


def _cost_of(changes: list[Change]) -> int:
    return len(changes) + sum([len(change.record) for change in changes]) // ROW_BYTES


class _Stretch:
    """The writes between two positions of the log, ordered by key."""

    def __init__(self, first: Position, stop: Position, changes: list[Change]) -> None:
        self.first = first
        self.stop = stop
        self.is_used = True
        by_key = sorted(changes, key=attrgetter('key'))
        self._keys = [change.key for change in by_key]
        self._revisions = array('Q', [change.revision for change in by_key])
        self._subs = array('I', [change.sub for change in by_key])
        self.size = sum(map(len, self._keys)) + ENTRY_BYTES * len(changes)

    def writes(self, key: bytes, end: bytes) -> list[tuple[int, int, bytes]]:
        """The revision, sub-revision and key of each write in a range, in the order of the log."""
        keys = self._keys
        low = bisect_left(keys, key)
        if low == len(keys) or (keys[low] >= end != NO_END):
            return []
        high = len(keys) if end == NO_END else bisect_left(keys, end, low)
        return sorted(zip(self._revisions[low:high], self._subs[low:high], keys[low:high], strict=True))


class LogIndex:
    """The stretches of one member's log that watches have read lately.

    They stay valid: the log only grows at its end, and it is the same in a snapshot from another member.
    """

    def __init__(self, store: Store, call_later: Callable[..., object]) -> None:
        self._store = store
        self._call_later = call_later
        self._stretches: list[_Stretch] = []
        """They are in the order of the log, and do not overlap."""
        self.size = 0

    def read(self, scope: Scope, first: Position, records_max: int, bytes_max: int) -> Found:
        """Read on from `first`, for at most one stretch with changes. The limits bound a stretch that is new."""
        at = bisect_right(self._stretches, first, key=attrgetter('first'))
        if at and first < self._stretches[at - 1].stop:
            return self._look_up(at - 1, scope, first, records_max)
        limit = self._stretches[at].first if at < len(self._stretches) else (self._store.revision + 1, 0)
        changes, stop, cost = self._scan(first, limit, records_max, bytes_max)
        if self.size < INDEX_BYTES_MAX:
            self._insert(at, _Stretch(first, stop, changes))
        return Found([change for change in changes if scope.covers(change.key)], stop, cost)

    def _look_up(self, at: int, scope: Scope, first: Position, records_max: int) -> Found:
        """Pass adjoining stretches from number `at` on, until one has writes in the scope."""
        end = scope.key + b'\0' if scope.end is None else scope.end
        stop = self._stretches[at].first
        cost = 0
        for stretch in self._stretches[at : at + records_max]:
            if stretch.first != stop:
                break
            stretch.is_used = True
            stop = stretch.stop
            cost += 1
            writes = stretch.writes(scope.key, end)
            if writes:
                changes = self._changes([write for write in writes if write[:2] >= first])
                return Found(changes, stop, cost + _cost_of(changes))
        return Found([], stop, cost)

    def _changes(self, writes: list[tuple[int, int, bytes]]) -> list[Change]:
        changes = []
        for revision, sub, key in writes:
            record = self._store.engine.get(Table.LOG, LOG_KEY.pack(revision, sub))
            if record is not None:  # a later write of the compacted revision may have replaced it
                changes.append(Change(revision, key, record, sub))
        return changes

    def _scan(self, first: Position, limit: Position, records_max: int, bytes_max: int) -> Found:
        """Read the changes of all keys, up to the first of the limits."""
        changes: list[Change] = []
        size = 0
        stop = limit
        for change in self._store.history(first[0], self._store.revision + 1, first[1]):
            position = change.revision, change.sub
            if position >= limit or len(changes) >= records_max or size >= bytes_max:
                stop = min(position, limit)
                break
            changes.append(change)
            size += len(change.record)
        return Found(changes, stop, 1 + _cost_of(changes))

    def _insert(self, at: int, stretch: _Stretch) -> None:
        if not self._stretches:
            self._call_later(UNUSED_S, self._drop_unused)
        self._stretches.insert(at, stretch)
        self.size += stretch.size

    def _drop_unused(self) -> None:
        self._stretches = [stretch for stretch in self._stretches if stretch.is_used]
        self.size = sum(stretch.size for stretch in self._stretches)
        for stretch in self._stretches:
            stretch.is_used = False
        if self._stretches:
            self._call_later(UNUSED_S, self._drop_unused)
