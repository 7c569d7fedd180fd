"""A set of keys, kept as the fewest ranges: what a transaction deletes, or what a user may read."""

from bisect import bisect_left, bisect_right

from kstore.model import NO_END


class KeyRanges:
    """The union of key ranges. As in a query, an `end` of None means one key, and NO_END means no upper bound."""

    __slots__ = ('_cuts',)

    def __init__(self) -> None:
        self._cuts: list[bytes] = []
        """Starts and ends in turn, ascending. The last range may lack its end."""

    def add(self, key: bytes, end: bytes | None) -> None:
        cuts = self._cuts
        stop = end or key + b'\0'
        low = bisect_left(cuts, key)
        start = [] if low % 2 else [key]
        if stop == NO_END:
            cuts[low:] = start
        elif key < stop:
            high = bisect_right(cuts, stop)
            cuts[low:high] = start if high % 2 else [*start, stop]

    def end_around(self, key: bytes) -> bytes:
        """The end of the range that covers a key."""
        at = bisect_right(self._cuts, key)
        return self._cuts[at] if at < len(self._cuts) else NO_END

    def covers(self, key: bytes, end: bytes | None = None) -> bool:
        """Whether the whole range is in the set."""
        at = bisect_right(self._cuts, key)
        return at % 2 == 1 and (end is None or at == len(self._cuts) or NO_END != end <= self._cuts[at])
