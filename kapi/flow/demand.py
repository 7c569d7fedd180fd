"""Seat borrowing: how many seats each priority level wants, and how many it gets. Pure.

Every level has its nominal seats. What it does not use of those that it may lend goes to levels that ask for more, in
proportion to what they ask for and within their own bounds, reckoned anew every few seconds.
Source: apiserver pkg/util/flowcontrol, KEP-1040 ("Dispatching with borrowing").
"""

import math
from collections.abc import Callable, Sequence
from dataclasses import dataclass

ADJUSTMENT_S = 10.0
"""The interval at which unused seats are lent anew."""
SMOOTHING = 0.977
"""The share of a level's smoothed demand that remains at each adjustment when demand falls (upstream's figure)."""
TARGET_MIN = 0.001
_STEPS = 100


class Demand:
    """The seats, taken or waited for, that a level wanted over time: average, deviation and peak of each period."""

    __slots__ = ('_monotonic', '_since', '_squares', '_start', '_sum', 'average', 'deviation', 'high', 'highest',
                 'now', 'smoothed')  # fmt: skip

    def __init__(self, monotonic: Callable[[], float]) -> None:
        self._monotonic = monotonic
        self._start = self._since = monotonic()
        self._sum = self._squares = 0.0
        self.now = self.highest = 0
        self.average = self.deviation = self.smoothed = 0.0
        self.high = 0
        """The peak demand for seats in the last complete period.

        The average and the deviation are also of that period.
        """

    def note(self, seats: int, now: float = 0.0) -> None:
        """Record that `seats` are wanted from now on. The clock is read if `now` is not given."""
        now = now or self._monotonic()
        took = now - self._since
        was = self.now
        self._since = now
        self._sum += took * was
        self._squares += took * was * was
        self.now = seats
        self.highest = max(self.highest, seats)

    def look(self) -> None:
        """End the measuring period: compute its average, deviation and peak demand, and begin the next period."""
        self.note(self.now)
        took = self._since - self._start
        if took > 0:
            self.average = self._sum / took
            self.deviation = math.sqrt(max(0.0, self._squares / took - self.average**2))
        self.high = self.highest
        self.highest = self.now
        self._start = self._since
        self._sum = 0.0
        self._squares = 0.0
        envelope = self.average + self.deviation
        self.smoothed = max(envelope, SMOOTHING * self.smoothed + (1 - SMOOTHING) * envelope)


@dataclass(frozen=True, slots=True)
class Claim:
    """The least, the most and the wanted number of seats of one priority level."""

    lower: float
    upper: float
    target: float


def share_out(total: int, claims: Sequence[Claim]) -> tuple[list[float], float]:
    """Divide `total` seats among the levels.

    Returns the seats of each, and the fraction of its target that a level within its bounds gets.

    When the bounds do not allow that, each level gets its nearest bound.
    """
    targets = [max(c.target, TARGET_MIN) for c in claims]

    def at(fraction: float) -> list[float]:
        return [min(max(fraction * t, c.lower), c.upper) for t, c in zip(targets, claims, strict=True)]

    low = 0.0
    high = max((c.upper / t for t, c in zip(targets, claims, strict=True)), default=0.0)
    for _ in range(_STEPS):
        middle = (low + high) / 2
        if sum(at(middle)) < total:
            low = middle
        else:
            high = middle
    return at(high), high
