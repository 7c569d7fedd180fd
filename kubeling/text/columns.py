"""Aligned columns of text.

Widths follow kubectl's tab writer: three blanks between columns, and at least six characters in a column. As there,
they only grow while a watch goes on.
"""

from collections.abc import Sequence

PADDING = 3
COLUMN_MIN = 6


class Columns:
    """Aligns rows; remembers widths from one call to the next."""

    def __init__(self) -> None:
        self._widths: list[int] = []

    def format(self, rows: Sequence[Sequence[str]]) -> list[str]:
        """Format each row as one aligned line. The last cell is not padded."""
        for row in rows:
            for i, cell in enumerate(row[:-1]):
                width = max(COLUMN_MIN, len(cell) + PADDING)
                if i == len(self._widths):
                    self._widths.append(width)
                self._widths[i] = max(self._widths[i], width)
        return [''.join([*(c.ljust(self._widths[i]) for i, c in enumerate(r[:-1])), r[-1] if r else '']) for r in rows]


def aligned(rows: Sequence[Sequence[str]]) -> str:
    return '\n'.join(Columns().format(rows))
