"""Answers a `Search` from the store, in bounded memory. Blocking."""

import heapq
import sqlite3
from collections import Counter, defaultdict
from collections.abc import Callable, Iterable
from itertools import count

import orjson

from kcore.logql.fields import ERROR
from kcore.logql.metrics import Key, Range, ranges
from kcore.logql.model import (
    CUT,
    LEVEL,
    NO_ANSWER,
    RESULT_BYTES_MAX,
    SERIES_MAX,
    TOO_MANY_SERIES,
    Entry,
    Labels,
    QueryError,
    Search,
)
from kcore.logql.parser import parse
from kcore.logql.pipeline import LogQuery
from kcore.meta.objects import Obj
from knode.logs.store.records import stamp_of
from knode.logs.store.scan import Scan
from knode.logs.store.settings import LOSSES
from knode.logs.store.store import Store, Stream

CHANGES_MAX = 200_000
"""Most points of a metric query at which a series changes its value."""
TAIL_BYTES = 512 << 10
TAIL_PIECES, TAIL_LINES = 256, 2000
"""The most pieces that one answer of a tail reads, and the most lines in a piece."""
TAIL_BYTES_MAX = 16 << 20


class Searcher:
    def __init__(self, store: Store, search: Search, check: Callable[[], None]) -> None:
        """Prepare a search. `check` is called often, and raises to end the search."""
        self._store = store
        self._search = search
        self._check = check
        self._scans: list[Scan] = []
        self._changes = 0

    def answer(self) -> Obj:
        """Run the search and return its result. Raises QueryError."""
        try:
            return self._answer()
        except sqlite3.Error as e:
            return {'warnings': [f'its log store {NO_ANSWER}: {e}']}

    def _answer(self) -> Obj:
        search = self._search
        query = parse(self._search.query)
        found: Obj
        if not isinstance(query, LogQuery):
            found = {'ranges': [self._samples(part) for part in ranges(query)]}
        else:
            scan = self._scan(query, search.start, search.end)
            if search.kind == 'streams':
                found = _streams(scan)
            elif search.kind == 'lines':
                found = self._lines(scan, scan.streams())
            elif search.positions is None:
                streams = list(scan.streams())
                found = self._lines(scan, streams) | {'positions': {str(s.id): s.lines for s in streams}}
            else:
                found = _following(scan, search.positions)
        return found | {'warnings': [*found.get('warnings', ()), *self._warnings()]}

    def _scan(self, query: LogQuery, start: int, end: int) -> Scan:
        self._scans.append(Scan(self._store, query, range(max(start, 0), end), self._search.grants, self._check))
        return self._scans[-1]

    def _warnings(self) -> Iterable[str]:
        damaged = sum(scan.damaged for scan in self._scans)
        if damaged:
            yield f'damaged blocks were skipped: {damaged}'
        if self._search.positions is None:
            for reason, last in self._store.losses().items():
                if reason in LOSSES and any(scan.start <= last for scan in self._scans):
                    yield f'lines up to {stamp_of(last)[:19].decode()}Z were dropped: {LOSSES[reason]}'

    def _lines(self, scan: Scan, streams: Iterable[Stream]) -> Obj:
        """The first lines in the direction of the search. `cut`: their size has ended the result before the limit."""
        forward = self._search.forward
        limit = self._search.limit
        spans = [span for stream in streams for span in scan.spans(stream)]
        spans.sort(key=lambda span: span.first if forward else -span.last)
        best: list[tuple[int, int, int, Entry]] = []  # a heap with the entry that is last in the result on top
        total = 0
        order = count(0, -1)
        overflowed = False
        for span in spans:
            if span.last < scan.start or span.first >= scan.end:
                break
            for time, line, labels in scan.lines(span, backward=not forward):
                size = len(line) + _size(labels)
                total += size
                entry = time, line.decode(errors='replace'), labels
                heapq.heappush(best, (-time if forward else time, next(order), size, entry))
                while len(best) > limit or (total > RESULT_BYTES_MAX and len(best) > 2):
                    _, _, size, (excluded, _, _) = heapq.heappop(best)
                    total = total - size
                    overflowed = True
                    scan.start, scan.end = (scan.start, excluded) if forward else (excluded + 1, scan.end)
        return {'entries': [item[3] for item in sorted(best, reverse=True)], 'cut': overflowed and len(best) < limit}

    def _samples(self, part: Range) -> list[tuple[Key, list[tuple[int, int]]]]:
        """Evaluate a range of a metric query: for each series, the points at which its sum changes, and by how much.

        A window includes its end only.
        """
        points = self._search.points
        step = self._search.step
        origin = points[0] - part.offset
        scan = self._scan(part.logs, origin - part.window + 1, points[-1] - part.offset + 1)
        levels = part.grouping.without or LEVEL in self._search.query
        by_size = part.function.startswith('bytes')
        series: dict[Key, dict[int, int]] = defaultdict(lambda: defaultdict(int))
        previous: Labels | None = None
        for span in (span for stream in scan.streams() for span in scan.spans(stream)):
            for time, line, labels in scan.lines(span, levels=levels):
                enters = max(0, -((origin - time) // step))
                leaves = -((origin - time - part.window) // step)
                if enters >= leaves:
                    continue
                if labels != previous:
                    previous = labels
                    changes = series[_series_key(part, labels)]
                    if len(series) > SERIES_MAX:
                        raise QueryError(TOO_MANY_SERIES)
                amount = len(line) if by_size else 1
                known = len(changes)
                changes[enters] += amount
                changes[min(leaves, len(points))] -= amount
                self._changes += len(changes) - known
            if self._changes > CHANGES_MAX:
                raise QueryError(f'the result has more than {CHANGES_MAX} samples: increase the step')
        return [(key, list(changes.items())) for key, changes in series.items()]


def _series_key(part: Range, labels: Labels) -> Key:
    if ERROR in labels:
        raise QueryError(f'pipeline error: {labels[ERROR]}. To skip such lines, add | {ERROR}=""')
    return part.grouping.key(labels)


def _streams(scan: Scan) -> Obj:
    """The labels of the streams with the newest lines, and the totals of all."""
    found = []
    size = 0
    totals: Counter[str] = Counter()
    for stream in scan.streams():
        spans = scan.spans(stream)
        if spans:
            entries = sum(span.end - span.line for span in spans)
            totals.update(streams=1, chunks=len(spans), entries=entries, bytes=sum(span.size for span in spans))
            size = size + len(stream.encoded_labels)
            if size <= RESULT_BYTES_MAX:
                found.append(orjson.Fragment(stream.encoded_labels))
    return {'streams': found, 'totals': totals, 'warnings': [CUT] if size > RESULT_BYTES_MAX else []}


def _following(scan: Scan, known: dict[str, int]) -> Obj:
    """Answer a tail: the lines after each stream's known position, and the new positions.

    `more`: further lines are ready.
    """
    streams = list(scan.streams())
    positions = {str(stream.id): known.get(str(stream.id), 0) for stream in streams}
    unread = [scan.spans(s, positions[str(s.id)]) for s in streams if positions[str(s.id)] < s.lines]
    entries: list[Entry] = []
    warnings: list[str] = []
    size = 0
    pieces = (
        span._replace(line=line, end=min(span.end, line + TAIL_LINES))
        for span in heapq.merge(*unread, key=lambda span: span.first)
        for line in range(span.line, span.end, TAIL_LINES)
    )
    for number, span in enumerate(pieces):
        if size >= TAIL_BYTES or number == TAIL_PIECES:
            return {'entries': entries, 'positions': positions, 'warnings': warnings, 'more': True}
        if 0 < positions[str(span.stream.id)] < span.line:
            warnings = ['lines were dropped before this client read them']
        for time, line, labels in scan.lines(span):
            entries.append((time, line.decode(errors='replace'), labels))
            size = size + len(line) + _size(labels)
            if size > TAIL_BYTES_MAX:
                raise QueryError(f'the query turns {TAIL_LINES} lines into more than {TAIL_BYTES_MAX >> 20} MiB')
        positions[str(span.stream.id)] = span.end
    return {'entries': entries, 'positions': positions, 'warnings': warnings}


def _size(labels: Labels) -> int:
    return sum(map(len, labels)) + sum(map(len, labels.values())) + 8 * len(labels)
