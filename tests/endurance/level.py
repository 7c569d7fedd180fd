"""Whether a figure, such as the memory of a process, was level in the last third of a run.

A figure is level if its peak in the last third is no higher than its peak in the middle third, apart from a small
allowance. Peaks are compared because logs and histories grow and are cut in turns. The first third is left out, so
that a peak at the start cannot hide a leak.
"""

from collections.abc import Sequence
from dataclasses import dataclass


@dataclass(frozen=True)
class Series:
    """The peaks of one figure in the three thirds of a run."""

    measure: str
    owner: str
    first: float
    middle: float
    last: float
    allowed: float
    """The rise that counts as noise."""

    @staticmethod
    def of(measure: str, owner: str, values: Sequence[float], allowed: float) -> Series:
        thirds = (values[len(values) * n // 3 : len(values) * (n + 1) // 3] for n in range(3))
        return Series(measure, owner, *(max(third, default=0) for third in thirds), allowed)

    def __str__(self) -> str:
        return f'  {self.measure:15}{self.owner:14}{self.first:8.1f}{self.middle:8.1f}{self.last:8.1f}'


def growing(series: Sequence[Series]) -> list[str]:
    """A line for each figure that is not level."""
    rising = (each for each in series if each.last - each.middle > each.allowed)
    return [f'{each.measure} of {each.owner}: from {each.middle:.1f} to {each.last:.1f}' for each in rising]
