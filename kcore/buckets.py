"""Histogram buckets as plain numbers, cheap enough for the path of every write and request."""

from bisect import bisect_left
from functools import cache
from itertools import accumulate


class Buckets:
    """A histogram that counts each value under the lowest of the ascending `bounds` that it does not exceed."""

    __slots__ = ('_bounds', '_counts', 'total')

    def __init__(self, bounds: tuple[float, ...]) -> None:
        self._bounds = bounds
        self._counts = [0] * (len(bounds) + 1)
        self.total = 0.0
        """Sum of the values."""

    def add_least(self, value: float) -> None:
        """Count a value that is known to belong to the first bucket."""
        self._counts[0] += 1
        self.total += value

    def add(self, value: float) -> None:
        self._counts[bisect_left(self._bounds, value)] += 1
        self.total += value

    def form(self) -> list[tuple[str, float]]:
        """The cumulative (upper bound, count) pairs that Prometheus expects. The last bound is infinite."""
        return list(zip(_names(self._bounds), accumulate(self._counts), strict=True))


@cache
def _names(bounds: tuple[float, ...]) -> tuple[str, ...]:
    """The bounds as Go's client of Prometheus writes them."""
    return *(f'{bound:g}' for bound in bounds), '+Inf'
