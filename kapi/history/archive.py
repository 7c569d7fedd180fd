"""The segments of one API server, oldest first. Each is complete in itself, so expiry only deletes files.

A segment's age is the time for which the server has run since, so no clock makes them expire early. Their order is
that of their numbers: where the clock was set back, a later segment has earlier times. Methods block. One task
writes, and any number of threads may read meanwhile.
"""

import re
import shutil
import sqlite3
import threading
from collections.abc import Callable, Iterable, Iterator, Sequence
from itertools import pairwise
from operator import itemgetter
from pathlib import Path

import structlog

from kapi.history import thinning
from kapi.history.records import FOREVER, LEASE_PREFIX, SECOND, Gap, Record
from kapi.history.segment import Damaged, Segment, Span, cached_block
from kcore.ages import RunningTime
from kcore.env import Env

log = structlog.get_logger('kapi.history')

PARTS = 8
"""A segment ends when it reaches 1/PARTS of the retention, or of the size limit if thinning does not help."""
SEGMENTS_MAX = 256
"""The most segments that are kept. Every start of the server adds a segment."""
FREE_BYTES_MIN = 128 * 2**20
"""The history leaves this much of its file system free, because the store may need it."""
CLOCK_STEP_MAX = 300 * SECOND
"""If the clock is set back further than this, a new segment starts at the new time."""
VERIFY_AGAIN_S = 600.0
_LOST = 'one of its files was lost or damaged'
_THINNED = 'thinned.tmp'
_FILE = re.compile(r'(\d+)\.v1\.sqlite')


class NoRoom(Exception):
    """The history cannot be written within its limits."""


class SnapshotTooLarge(NoRoom):
    """The present objects take more than half of the history's size limit."""

    def __init__(self, size: int, bytes_max: int) -> None:
        super().__init__(f'the objects alone take {size} bytes, over half of the limit {bytes_max}')
        self.excess = size - bytes_max // 2


FAILURES = (sqlite3.Error, OSError, Damaged, NoRoom)


class Archive:
    def __init__(self, env: Env, directory: Path | None, *, bytes_max: int, retention: int) -> None:
        self._disk = env.disk
        self._directory = directory
        self._running = RunningTime(env.clock)
        self._begun_s = self._verified_s = 0.0
        """The server's running times at which the active segment began, and all verifications became due."""
        self.is_durable = directory is not None
        self.bytes_max = bytes_max
        self._retention = retention
        self._all: tuple[Segment, ...] = ()
        self._active: Segment | None = None
        self._snapshot_bytes = 0
        self._may_thin = False
        """Whether the active segment knows the weights of all its changes, and thinning has not failed to make room."""
        self._swap = threading.Lock()
        """Held while a thinned segment replaces the active one, so that a reader sees one of the two."""

    @property
    def segments(self) -> list[Segment]:
        with self._swap:
            return [segment for segment in self._all if segment.usable]

    @property
    def failure(self) -> str:
        """The error message if the newest changes were lost because their segment is damaged."""
        with self._swap:
            return _LOST if self._active is not None and not self._active.usable else ''

    async def run[T](self, call: Callable[[], T]) -> T:
        """Run a blocking call: on a thread if there are files, else at once."""
        return call() if self._directory is None else await self._disk.offload(call)

    def open(self) -> Segment | None:
        """Find the segments on the disk. Returns the last one, which `append` continues. Raises FAILURES."""
        if self._directory is not None:
            self.close()
            self._disk.mkdir(self._directory)
            self._remove(self._unfinished(0))
            known = {segment.number: segment for segment in self._all}  # a query may be using them
            names = map(_FILE.fullmatch, self._disk.listdir(self._directory))
            found = tuple(known.get(int(name[1])) or self._segment(int(name[1])) for name in names if name)
            for segment in found:
                try:
                    segment.load()
                except Damaged as e:
                    log.warning('history segment is damaged', err=str(e))
                finally:
                    segment.close()
            self._all = found
            self._running.resume(max((segment.ran_s or 0.0 for segment in self.segments), default=0.0))
            while self.segments and not _is_intact(self.segments[-1]):
                pass
        self._active = next(reversed(self.segments), None)
        self._may_thin = False
        return self._active

    def close(self) -> None:
        for segment in self._all:
            segment.close()

    def _segment(self, number: int) -> Segment:
        return Segment(number, self._directory / f'{number:010}.v1.sqlite' if self._directory else None)

    def _unfinished(self, number: int) -> Segment:
        return Segment(number, self._directory / _THINNED if self._directory else None)

    # — writing —

    def begin(self, snapshot: Iterable[Record], span: Span) -> None:
        """Start a segment. Raises FAILURES."""
        segment = self._segment(self._all[-1].number + 1 if self._all else 1)
        try:
            segment.append(snapshot, span, self._running.now_s())
            if segment.size > self.bytes_max // 2:
                raise SnapshotTooLarge(segment.size, self.bytes_max)
        except FAILURES:
            self._remove(segment)
            raise
        self._all = (*self._all, segment)
        self._active = segment
        self._snapshot_bytes = segment.size
        self._may_thin = True
        self._begun_s = self._running.now_s()
        self._close_finished()

    def append(self, records: Iterable[Record], end: int, rv: int) -> None:
        """Append records to the active segment. Raises FAILURES."""
        assert self._active is not None
        span = self._active.span
        span = span._replace(end=max(end, span.end), rv=max(rv, span.rv))
        self._active.append(records, span, self._running.now_s())
        room = self.bytes_max // PARTS
        if self._may_thin and self._active.size - self._snapshot_bytes > room:
            allowance = thinning.allowance(self._active.weights, room // 2)
            if allowance is not None:
                self._thin(self._active, allowance)
            self._may_thin = self._active.size - self._snapshot_bytes < room * 3 // 4

    def _thin(self, full: Segment, allowance: int) -> None:
        """Replace the active segment by a copy in which no key has more than `allowance` bytes. Raises FAILURES."""
        copy = self._unfinished(full.number)
        try:
            copy.append(thinning.thinned(full.weighed(), full.weights, allowance), full.span, self._running.now_s())
            if copy.path:
                copy.close()  # it syncs the file, which must not hold up the readers
            with self._swap:
                copy.replace(full, self._disk.rename)
                self._all = (*self._all[:-1], copy)
                self._active = copy
        except FAILURES:
            self._remove(copy)
            raise
        log.info('history was thinned', largest_writer=full.weights.most_common(1)[0][0])

    def wants_segment(self, now: int) -> bool:
        active = self._active
        return active is not None and (
            active.size - self._snapshot_bytes > self.bytes_max // PARTS
            or (self._running.now_s() - self._begun_s) * SECOND > self._retention // PARTS
            or active.span.end > now + CLOCK_STEP_MAX
        )

    def trim(self) -> None:
        """Delete damaged segments, and the oldest ones beyond the limits. Raises FAILURES."""
        now_s = self._running.now_s()
        again = now_s - self._verified_s > VERIFY_AGAIN_S
        if again:
            self._verified_s = now_s
        for segment in self._all:
            if not segment.usable:
                self._remove(segment)
            elif again and segment is not self._active:
                segment.verified = False
        while len(self._all) > 1 and (
            (now_s - (self._all[0].ran_s or 0.0)) * SECOND >= self._retention
            or sum(segment.size for segment in self._all) > self.bytes_max
            or len(self._all) > SEGMENTS_MAX
            or self._disk_is_full()
        ):
            self._remove(self._all[0])
        if self._disk_is_full():
            raise NoRoom(f'less than {FREE_BYTES_MIN // 2**20} MiB of the disk are free')

    def _disk_is_full(self) -> bool:
        return self._directory is not None and shutil.disk_usage(self._directory).free < FREE_BYTES_MIN

    def _remove(self, segment: Segment) -> None:
        segment.usable = False
        segment.close()
        self._all = tuple(other for other in self._all if other is not segment)
        if segment.path is not None:
            self._disk.remove(Path(f'{segment.path}-wal'))
            self._disk.remove(segment.path)

    def _close_finished(self) -> None:
        for segment in self._all[:-1] if self._directory else ():
            segment.close()

    # — reading —

    def read[T](self, query: Callable[[], T]) -> T:
        """Run a query. A segment that expires meanwhile, or turns out damaged, is left out. Raises FAILURES."""
        while True:
            try:
                return query()
            except Damaged as e:
                log.warning('history segment was skipped', err=str(e))
            finally:
                cached_block.cache_clear()
                self._close_finished()

    def gaps(self) -> list[Gap]:
        return [
            Gap(older.span.end, newer.span.start, newer.span.gap or _LOST)
            for older, newer in pairwise(self.segments)
            if newer.span.gap or older.number + 1 != newer.number
        ]

    def state(self, scopes: Sequence[str], at: int) -> dict[str, Record]:
        """The objects at a past time, as `Segment.state` gives them.

        Inside a gap, this is the state at the gap's start.
        """
        segments = self._up_to(at)
        return segments[-1].state(scopes, at) if segments else {}

    def _up_to(self, at: int) -> list[Segment]:
        """The segments up to the one that holds time `at`: the newest that covers it, or else the one before a gap."""
        segments = self.segments
        begun = [(n, s.span.end) for n, s in enumerate(segments, 1) if s.span.start <= at]
        covering = [n for n, end in begun if at <= end]
        if not covering and begun and begun[-1][0] == len(segments):  # nothing has changed since the last write
            return segments
        return segments[: covering[-1] if covering else max(begun, key=itemgetter(1, 0), default=(0,))[0]]

    def backwards(self, scope: str, since: int, until: int) -> Iterator[Record]:
        """The remarks or milestones of a scope between two times, newest first."""
        for segment in reversed(self.segments):
            if segment.span.start <= until and since < segment.span.end:
                yield from segment.backwards(scope, since, until)

    def versions(self, key: str, until: int) -> Iterator[Record]:
        """The versions of one object, newest first. A snapshot's version appears only if it is not known otherwise."""
        newer: Span | None = None
        observed: Record | None = None
        for segment in reversed(self._up_to(until)):
            records = segment.backwards(key, 0, until if newer is None else FOREVER)
            record = next(records, None)
            if newer is not None:
                yield from _between(record if record and record.type != 'deleted' else None, observed, newer)
            while record is not None and record.type != 'observed':
                yield record
                record = next(records, None)
            newer = segment.span
            observed = record
        if observed is not None:
            yield observed


def _is_intact(segment: Segment) -> bool:
    try:
        segment.verify()
    except Damaged as e:
        log.warning('history segment is damaged', err=str(e))
    return segment.usable


def _between(last: Record | None, observed: Record | None, newer: Span) -> Iterator[Record]:
    """What happened to an object between its last version in one segment and the snapshot of the next."""
    if observed is None:
        if last is not None:
            yield Record(last.key, newer.start, 'deleted', last.rv + 1, last.value)
    elif last is None or (last.rv != observed.rv and (newer.gap or not last.key.startswith(LEASE_PREFIX))):
        yield observed
