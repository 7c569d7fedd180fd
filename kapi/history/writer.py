"""Turns queued changes into records: gives them their time and author, seals Secrets, and writes them.

Each segment repeats all objects. So if they are large together, the largest are recorded without their content: the
history then knows when and by whom they were changed, but not how.
"""

import math
from collections.abc import Callable, Mapping, Sequence
from itertools import accumulate
from typing import NamedTuple

import orjson
import structlog

from kapi.history import milestones
from kapi.history.archive import CLOCK_STEP_MAX, Archive, SnapshotTooLarge
from kapi.history.records import MILESTONE, Record, RecordType
from kapi.history.segment import Span
from kapi.storage.base import Event
from kapi.storage.encryption import ENCRYPTED_PREFIXES
from kapi.storage.entries import CacheEntry

log = structlog.get_logger('kapi.history')

SNAPSHOT_PARTS = 4
"""The recorded objects of a snapshot may take 1/SNAPSHOT_PARTS of the history's size limit, before compression."""
OBJECT_BYTES_MIN = 32 * 1024
"""An object up to this size is always recorded with its content."""


class Snapshot(NamedTuple):
    """A copy of all objects, with which a segment starts."""

    entries: Sequence[CacheEntry]
    rv: int
    gap: str


Queued = tuple[int, Event | Record | Snapshot]
"""The time at which the server saw an item, and the item: a change, a remark or a snapshot."""
Noted = Mapping[int, tuple[int, tuple[str, ...]]]


class Writer:
    def __init__(self, archive: Archive, seal: Callable[[str, bytes], bytes]) -> None:
        self._archive = archive
        self._seal = seal
        self.latest = 0
        """The time of the last written record. No later record gets an earlier time."""
        self.refused_sizes: dict[str, int] = {}
        """If the last snapshot was too large, the sizes of its recorded objects by their keys."""
        self._object_bytes_max = math.inf
        """The size of the largest object whose content is recorded."""

    def fit(self, snapshot: Snapshot) -> None:
        """Choose by a snapshot's sizes which objects are recorded with their content from now on. Blocks."""
        sizes = sorted(entry.size for entry in snapshot.entries)
        limit = size_limit(sizes, self._archive.bytes_max // SNAPSHOT_PARTS)
        count = sum(size > limit for size in sizes)
        if count and limit != self._object_bytes_max:
            log.warning('history leaves out the content of large objects', over_bytes=limit, objects=count)
        self._object_bytes_max = limit

    def write(self, items: Sequence[Queued], notes: Noted, end: int, rv: int) -> None:
        """Write items that complete the history up to time `end` and revision `rv`.

        Blocks. Raises the archive's FAILURES.
        """
        records: list[Record] = []
        at = self.latest
        for (_, item), estimate in zip(items, _times(items, notes), strict=True):
            if isinstance(item, Snapshot):
                if records or not item.gap:
                    self._archive.append(records, at, max(r.rv for r in records) if item.gap else item.rv)
                end_of_last = max([estimate, *(segment.span.end for segment in self._archive.segments[-1:])])
                at = end_of_last if end_of_last - estimate <= CLOCK_STEP_MAX else estimate
                self._begin(item, at)
                records = []
                continue
            at = max(at, estimate)
            if isinstance(item, Record):
                records.append(item._replace(at=at))
                continue
            key = item.key
            noted = notes.get(item.rv)
            kind: RecordType = 'created' if item.prev is None else 'updated'
            if item.deleted:
                kind = 'deleted'
            records.append(Record(key, at, kind, item.rv, self._stored(key, item.value), noted[1] if noted else None))
            for found in milestones.milestones(item) if key.startswith(milestones.PREFIXES) else ():
                records.append(Record(MILESTONE + key, at, 'milestone', item.rv, orjson.dumps(found._asdict())))
        self._archive.append(records, max(at, end), rv)
        self.latest = at

    def _begin(self, snapshot: Snapshot, at: int) -> None:
        self.fit(snapshot)
        limit = self._object_bytes_max
        records = (
            Record(e.key, at, 'observed', e.rv, self._stored(e.key, e.value) if e.size <= limit else b'')
            for e in snapshot.entries
        )
        self.refused_sizes = {}
        try:
            self._archive.begin(records, Span(at, at, snapshot.rv, snapshot.gap))
        except SnapshotTooLarge:
            self.refused_sizes = {entry.key: entry.size for entry in snapshot.entries if entry.size <= limit}
            raise

    def _stored(self, key: str, value: bytes) -> bytes:
        if len(value) > self._object_bytes_max:
            return b''
        return self._seal(key, value) if key.startswith(ENCRYPTED_PREFIXES) else value


def size_limit(sizes: Sequence[int], budget: int) -> float:
    """The size above which objects must be left out so that the others fit the budget. `sizes` are sorted.

    It is a power of two, so that it stays the same while objects come and go. It is infinite if all fit.
    """
    for size, total in zip(sizes, accumulate(sizes), strict=True):
        if total > budget:
            return max(OBJECT_BYTES_MIN, 1 << ((size - 1).bit_length() - 1))
    return math.inf


def _times(items: Sequence[Queued], notes: Noted) -> list[int]:
    """Estimate the time of each change.

    It happened before it was seen, before its request was answered, and before every later change.
    """
    times = [seen for seen, _ in items]
    bound = max(times, default=0)
    for index in range(len(items) - 1, -1, -1):
        item = items[index][1]
        if isinstance(item, Event) and item.rv in notes:
            bound = min(bound, notes[item.rv][0])
        times[index] = min(times[index], bound)
    return times
