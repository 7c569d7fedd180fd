"""An index of key ranges, which finds the ranges that contain a key.

The line of keys is cut at every start and end of a range. The pieces are the leaves of a segment tree, so a look-up
takes logarithmic time, and overlapping ranges need little memory.

A new range would need new cuts, so it first waits in a list that each look-up searches. The tree is rebuilt once those
searches have cost as much as a rebuild. A range that comes and goes before then never touches the tree.
"""

from __future__ import annotations

from bisect import bisect_left, bisect_right
from collections.abc import Iterator
from typing import Generic, TypeVar

from kstore.model import NO_END

T = TypeVar('T')
REBUILD_COST = 50
"""The cost of a rebuild for each range, in comparisons of a key with a range."""


class Intervals(Generic[T]):
    """A set of items, each with a half-open range of keys. An end of NO_END means that the range has none."""

    def __init__(self) -> None:
        self._indexed: dict[T, tuple[bytes, bytes]] = {}
        self._recent: dict[T, tuple[bytes, bytes]] = {}
        """The items that were added since the last rebuild."""
        self._comparisons = 0
        """How often a key was compared with a recent range since the last rebuild."""
        self._cuts: list[bytes] = []
        self._tree: list[dict[T, None]] = []
        """Node n has the children 2n and 2n + 1, and the items that cover both. The second half are the leaves."""

    def add(self, item: T, start: bytes, end: bytes) -> None:
        self._recent[item] = start, end

    def remove(self, item: T) -> None:
        if self._recent.pop(item, None):
            return
        for node in self._nodes(*self._indexed.pop(item)):
            del node[item]
        # A range needs two cuts. Free the tree's memory when three quarters of the cuts are unused.
        if len(self._cuts) > 8 * (len(self._indexed) + len(self._recent)):
            self._rebuild()

    def containing(self, key: bytes) -> list[T]:
        found: list[T] = []
        if self._recent:
            self._comparisons += len(self._recent)
            if self._comparisons > REBUILD_COST * (len(self._indexed) + len(self._recent)):
                self._rebuild()
            for item, (start, end) in self._recent.items():
                if start <= key and (key < end or end == NO_END):
                    found.append(item)
        tree = self._tree
        piece = bisect_right(self._cuts, key)
        node = piece and len(self._cuts) + piece - 1
        while node:
            if tree[node]:
                found += tree[node]
            node >>= 1
        return found

    def _rebuild(self) -> None:
        self._indexed |= self._recent
        self._recent = {}
        self._comparisons = 0
        starts = {start for start, _ in self._indexed.values()}
        ends = {end for _, end in self._indexed.values() if end != NO_END}
        self._cuts = sorted(starts | ends)
        self._tree = [{} for _ in range(2 * len(self._cuts))]
        for item, (start, end) in self._indexed.items():
            for node in self._nodes(start, end):
                node[item] = None

    def _nodes(self, start: bytes, end: bytes) -> Iterator[dict[T, None]]:
        """The fewest nodes that together cover a range."""
        size = len(self._cuts)
        low = size + bisect_left(self._cuts, start)
        high = size + (size if end == NO_END else bisect_left(self._cuts, end))
        while low < high:
            if low & 1:
                yield self._tree[low]
            if high & 1:
                yield self._tree[high - 1]
            low = (low + 1) >> 1
            high = high >> 1
