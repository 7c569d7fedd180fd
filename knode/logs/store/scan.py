"""Finds the stored lines that pass a log query. Blocking.

Each step is cheaper than the next and leaves it less to do: the labels of a stream, the times of a block, the block's
word list, one search over the block's whole text, and the stages of the query for each remaining line.
"""

import re
from collections.abc import Callable, Iterator, Mapping

from kcore.logql.fields import level, plain
from kcore.logql.model import LEVEL, TIME_MAX, Grant, Labels
from kcore.logql.pipeline import LineFilter, LogQuery
from kcore.logql.values import regex
from knode.logs.store.records import stamp_of, time_of
from knode.logs.store.store import DamagedBlock, Span, Store, Stream
from knode.logs.store.words import word_test

WINDOW_BYTES = 64 << 10
"""About how much text a regular expression scans between two checks of the deadline."""
_NEEDS_ONE_LINE = re.compile(r'\\[AzC]|\(\?\w*-')
"""Parts of a regular expression that mean something else in a text of many lines."""


class Scan:
    """A pass over the stored lines that match one log query."""

    def __init__(
        self, store: Store, query: LogQuery, times: range, grants: Mapping[str, Grant] | None, check: Callable[[], None]
    ) -> None:
        """Prepare a scan of a time range. `check` is called often, and raises to end the scan."""
        self._store = store
        self._query = query
        self._grants = grants
        self._check = check
        self.start, self.end = (min(max(time, 0), TIME_MAX) for time in (times.start, times.stop))
        """The time range, which the caller may narrow while it reads."""
        self._required = required = query.required()
        self._word_test = word_test(required)
        self._find = next(filter(None, map(_finder, required)), None)
        self.damaged = 0

    def streams(self) -> Iterator[Stream]:
        for stream in self._store.streams(self.start):
            self._check()
            labels = stream.labels
            if self._readable_since(labels) < self.end and self._query.selects(labels):
                yield stream

    def spans(self, stream: Stream, line: int = 0) -> list[Span]:
        return self._store.spans(stream, self._readable_since(stream.labels), self.end, line=line)

    def lines(self, span: Span, *, backward: bool = False, levels: bool = True) -> Iterator[tuple[int, bytes, Labels]]:
        """The span's lines that pass the query, ordered by time. levels: add the label `detected_level`."""
        self._check()
        try:
            candidates = self._candidates(span)
        except DamagedBlock:
            self.damaged += 1
            return
        if not candidates:
            return
        common = span.stream.labels
        start = stamp_of(self._readable_since(common))
        end = stamp_of(self.end)
        for stamp, stored in sorted([c for c in candidates if start <= c[0] < end], reverse=backward):
            self._check()
            time = time_of(stamp)
            if not self.start <= time < self.end:
                return
            labels = {**common, LEVEL: level(stored)} if levels else common.copy()
            line = self._query.apply(stored, labels)
            if line is not None:
                yield time, line, labels

    def _readable_since(self, labels: Labels) -> int:
        if self._grants is None:
            return self.start
        grant = self._grants.get(labels['namespace'])
        if grant is None or (grant['pods'] is not None and labels['pod'] not in grant['pods']):
            return TIME_MAX
        began = grant['starts'].get(labels['pod'], TIME_MAX) if 'starts' in grant else 0
        return max(self.start, grant['since'], began)

    def _candidates(self, span: Span) -> list[tuple[bytes, bytes]]:
        """Stamp and text of the lines that may pass."""
        if self._required and not self._store.may_match(span, self._word_test):
            return []
        block = self._store.read(span)
        if block is None:
            return []
        text, read_stamps = block
        if self._find is None:
            return list(zip(read_stamps(), text.split(b'\n'), strict=True))
        searched = plain(text)
        found = list(self._matching(searched, self._find))
        if found and len(searched) != len(text):
            coloured = text.split(b'\n')
            found = [(number, coloured[number]) for number, _ in found]
        stamps = read_stamps() if found else []
        return [(stamps[number], line) for number, line in found]

    def _matching(self, text: bytes, find: Callable[[bytes, int, int], int]) -> Iterator[tuple[int, bytes]]:
        """Number and text of the lines with a match."""
        position = counted = number = 0
        while position <= len(text):
            self._check()
            end = _line_end(text, position + WINDOW_BYTES)
            at = find(text, position, end)
            if at >= 0:
                start = text.rfind(b'\n', 0, at) + 1
                end = _line_end(text, at)
                number = number + text.count(b'\n', counted, start)
                counted = start
                yield number, text[start:end]
            position = end + 1


def _line_end(text: bytes, position: int) -> int:
    end = text.find(b'\n', position)
    return end if end >= 0 else len(text)


def _finder(line_filter: LineFilter) -> Callable[[bytes, int, int], int] | None:
    """A function like `bytes.find` for the filter's matches in a text of many lines, if there is one."""
    wanted, *others = line_filter.texts
    if others or (line_filter.is_regex and _NEEDS_ONE_LINE.search(wanted)):
        return None
    if not line_filter.is_regex:
        needle = wanted.encode()
        return lambda text, start, end: text.find(needle, start, end)
    search = regex(wanted, within_lines=True).search
    return lambda text, start, end: found.start() if (found := search(text, start, end)) else -1
