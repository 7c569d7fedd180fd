"""A list that keeps only the newest of what a process has produced."""

import sys
from collections.abc import Callable

ENTRIES_MAX = 200_000
BYTES_MAX = 64 << 20
"""The most memory that the texts of the entries take."""


class Tail[T](list[T]):
    """A list that drops its older half when it reaches ENTRIES_MAX or BYTES_MAX."""

    def __init__(self, text_of: Callable[[T], str]) -> None:
        super().__init__()
        self._text_of = text_of
        self._bytes = 0
        self.added = 0
        """The number of entries that were ever added, including those that were dropped."""

    def add(self, entry: T) -> None:
        if len(self) >= ENTRIES_MAX or self._bytes >= BYTES_MAX:
            self._halve()
        self.append(entry)
        self._bytes += sys.getsizeof(self._text_of(entry))
        self.added += 1

    def since(self, added: int) -> list[T]:
        """What is left of the entries that came after `added` had this value."""
        return self[max(0, len(self) - (self.added - added)) :]

    def _halve(self) -> None:
        # The bytes are counted anew, because a test may have cleared the list.
        self._bytes = 0
        kept = 0
        for entry in reversed(self):
            if kept >= ENTRIES_MAX // 2 or self._bytes >= BYTES_MAX // 2:
                break
            self._bytes += sys.getsizeof(self._text_of(entry))
            kept += 1
        del self[: len(self) - kept]
