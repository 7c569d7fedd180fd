"""Aligned columns of text, by the rules of Go's tab writer.

A column is as wide as its widest cell in a run of consecutive rows that have a further cell after it.
"""

from collections.abc import Iterable, Sequence
from itertools import groupby


class Columns:
    """Aligns rows. Widths only grow from one call to the next, as in a watch. The defaults are kubectl's."""

    def __init__(self, *, padding: int = 3, width_min: int = 6) -> None:
        self._padding = padding
        self._width_min = width_min
        self._widths: dict[int, int] = {}

    def format(self, rows: Iterable[Sequence[str]]) -> list[str]:
        """Format each row as one aligned line. The last cell is not padded."""
        lines = [list(row) for row in rows]
        for column in range(max(map(len, lines), default=0) - 1):
            self._pad(lines, column)
        return [''.join(cells) for cells in lines]

    def _pad(self, lines: Sequence[list[str]], column: int) -> None:
        least = self._widths.setdefault(column, self._width_min)
        runs = [list(run) for goes_on, run in groupby(lines, lambda cells: len(cells) > column + 1) if goes_on]
        for run in runs:
            width = max(least, max(len(cells[column]) for cells in run) + self._padding)
            self._widths[column] = max(self._widths[column], width)
            for cells in run:
                cells[column] = cells[column].ljust(width)


def aligned(rows: Iterable[Sequence[str]]) -> str:
    """A table as kubectl prints it."""
    return '\n'.join(Columns().format(rows))
