"""Sets of nodes as integers, and one number per node as bit planes.

Every node has a slot, and a set of nodes has the bits of their slots. One `&` then handles 5,000 nodes in the time
that a Python loop needs for four.
"""

from collections.abc import Callable, Iterator, Mapping, Sequence
from itertools import compress

NodeSet = int
_DIGITS = bytes.maketrans(b'01', b'\0\1')


def without(nodes: NodeSet, others: NodeSet) -> NodeSet:
    """The `nodes` that are not in `others`. This is faster than `& ~`, which makes a negative number."""
    return nodes ^ (nodes & others)


def members[T](nodes: NodeSet, by_slot: Sequence[T]) -> Iterator[T]:
    """The entries of `by_slot` for `nodes`, in order."""
    low = max(0, (nodes & -nodes).bit_length() - 1)
    return compress(by_slot[low : nodes.bit_length()], f'{nodes >> low:b}'.encode().translate(_DIGITS)[::-1])


def nth(nodes: NodeSet, n: int) -> int:
    """The slot of the `n`th node of a set, counted from 0."""
    slot = 0
    while n > 8:  # halving costs as much as dropping several members one by one
        if not nodes & (nodes + 1):  # no gaps
            return slot + n
        half = nodes.bit_length() // 2
        lower = nodes & ((1 << half) - 1)
        count = lower.bit_count()
        if n < count:
            nodes = lower
        else:
            nodes = nodes >> half
            n = n - count
            slot = slot + half
    for _ in range(n):
        nodes &= nodes - 1
    return slot + (nodes & -nodes).bit_length() - 1


def take(nodes: NodeSet, start: int, count: int) -> tuple[NodeSet, int]:
    """Up to `count` members from slot `start` on, wrapping around, and the slot at which to continue."""
    ahead = nodes >> start
    available = ahead.bit_count()
    if count <= available:
        length = nth(ahead, count - 1) + 1
        return (ahead & ((1 << length) - 1)) << start, start + length
    if nodes.bit_count() < count:
        return nodes, start
    rest, end = take(nodes, 0, count - available)
    return ahead << start | rest, end


def regroup[A, T](groups: Mapping[A, NodeSet], key: Callable[[A], T]) -> dict[T, NodeSet]:
    """Map the keys of `groups` through `key`, and unite the node sets that get the same new key."""
    found: dict[T, NodeSet] = {}
    for old, nodes in groups.items():
        new = key(old)
        found[new] = found[new] | nodes if new in found else nodes
    return found


def refine[A, B](groups: Mapping[A, NodeSet], by: Mapping[B, NodeSet], merge: Callable[[A, B], A]) -> dict[A, NodeSet]:
    """Split each node set of `groups` by the sets of `by`, and combine their keys with `merge`.

    A node's first set in `by` counts. Nodes in none keep their key.
    """
    found: dict[A, NodeSet] = {}
    for old, nodes in groups.items():
        rest = nodes
        for other, others in by.items():
            both = rest & others
            if both:
                new = merge(old, other)
                found[new] = found[new] | both if new in found else both
                rest = rest ^ both
                if not rest:
                    break
        if rest:
            found[old] = found[old] | rest if old in found else rest
    return found


class Column:
    """A non-negative integer for each node, initially 0. Plane `i` is the set of nodes whose number has bit `i`."""

    __slots__ = ('_planes',)

    def __init__(self) -> None:
        self._planes: list[NodeSet] = []

    def __bool__(self) -> bool:
        return bool(self._planes)

    def change(self, nodes: NodeSet, old: int, new: int) -> None:
        """Set the number of `nodes` to `new`. All of them must have the number `old`."""
        planes = self._planes
        differing = old ^ new
        planes += [0] * (differing.bit_length() - len(planes))
        while differing:
            i = differing.bit_length() - 1
            planes[i] ^= nodes
            differing ^= 1 << i
        while planes and not planes[-1]:
            planes.pop()

    def below(self, bound: int, nodes: NodeSet) -> NodeSet:
        """The `nodes` whose number is less than `bound`, which is not negative."""
        planes = self._planes
        less = 0
        tied = nodes
        i = len(planes)
        if bound >> i:
            return nodes
        while tied and bound:
            i -= 1
            ones = tied & planes[i]
            if bound >> i:
                less = less | (tied ^ ones)
                tied = ones
                bound = bound ^ (1 << i)
            else:
                tied ^= ones
        return less

    def positive(self) -> NodeSet:
        nodes = 0
        for plane in self._planes:
            nodes |= plane
        return nodes

    def least(self, nodes: NodeSet) -> int:
        """The smallest number among `nodes`, which is not empty."""
        number = 0
        for plane in reversed(self._planes):
            zeros = without(nodes, plane)
            number = 2 * number + (not zeros)
            nodes = zeros or nodes
        return number

    def groups(self, nodes: NodeSet) -> dict[int, NodeSet]:
        """Group `nodes` by the number that each has in this column."""
        found = {0: nodes} if nodes else {}
        for i, plane in enumerate(self._planes):
            for number, group in [*found.items()]:
                ones = group & plane
                if ones:
                    found[number | 1 << i] = ones
                    if ones == group:
                        del found[number]
                    else:
                        found[number] = group ^ ones
        return found
