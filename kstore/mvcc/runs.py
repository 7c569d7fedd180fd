"""An index of the changes of a large write, in which each watch finds its own without looking at the others."""

from bisect import bisect_left
from collections.abc import Iterator, Sequence
from itertools import pairwise
from operator import attrgetter

from kstore.model import NO_END
from kstore.mvcc.store import Change

_KEY = attrgetter('key')


class Runs:
    """Changes, divided into runs of ascending keys within one revision. A deleted range or lease is one run."""

    def __init__(self, changes: Sequence[Change], bounds: list[int]) -> None:
        self.changes = changes
        self._bounds = bounds

    def __len__(self) -> int:
        return len(self._bounds) - 1

    def within(self, key: bytes, end: bytes | None) -> Iterator[Iterator[Change]]:
        """For each run in order, its changes in a range of keys."""
        end = key + b'\0' if end is None else end
        for low, high in pairwise(self._bounds):
            first = bisect_left(self.changes, key, low, high, key=_KEY)
            stop = high if end == NO_END else bisect_left(self.changes, end, first, high, key=_KEY)
            yield (self.changes[at] for at in range(first, stop))
