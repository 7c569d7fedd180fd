"""An index of key ranges, which finds the ranges that contain a key.

It is an interval tree: a search tree by start, in which each node knows the highest end below it. It is balanced as a
treap, so adding and removing a range take logarithmic time, and nothing is ever rebuilt. The priorities are hashes of a
counter, so that a simulation replays exactly.

Sources: Cormen et al., "Introduction to Algorithms", 14.3; Seidel and Aragon, "Randomized Search Trees".
"""

import hashlib
from dataclasses import dataclass
from typing import Any

from kstore.model import NO_END


class _Infinity:
    """The end of a range that has none. It is greater than every key."""

    def __gt__(self, other: object) -> bool:
        return other is not self

    def __lt__(self, other: object) -> bool:
        return False


_INFINITY = _Infinity()


@dataclass(eq=False, slots=True)
class _Node[T]:
    item: T
    start: bytes
    end: Any
    """A key, or `_INFINITY`."""
    reach: Any
    """The highest end in this subtree."""
    priority: bytes
    """No node below has a higher one."""
    number: int
    """It orders the nodes of one start."""
    left: _Node[T] | None = None
    right: _Node[T] | None = None

    def precedes(self, other: _Node[T]) -> bool:
        return (self.start, self.number) < (other.start, other.number)

    def with_children(self, left: _Node[T] | None, right: _Node[T] | None) -> _Node[T]:
        """Set the children, and return this node."""
        self.left = left
        self.right = right
        self.reach = self.end
        for child in (left, right):
            if child is not None and child.reach > self.reach:
                self.reach = child.reach
        return self


class Intervals[T]:
    """A set of items, each with a half-open range of keys. An end of NO_END means that the range has none."""

    def __init__(self) -> None:
        self._nodes: dict[T, _Node[T]] = {}
        self._root: _Node[T] | None = None
        self._added = 0

    def add(self, item: T, start: bytes, end: bytes) -> None:
        self._added += 1
        priority = hashlib.blake2s(b'%d' % self._added, digest_size=4).digest()
        bound = _INFINITY if end == NO_END else end
        node = self._nodes[item] = _Node(item, start, bound, bound, priority, self._added)
        self._root = _insert(self._root, node)

    def remove(self, item: T) -> None:
        self._root = _delete(self._root, self._nodes.pop(item))

    def containing(self, key: bytes) -> list[T]:
        found: list[T] = []
        subtrees = [self._root]
        while subtrees:
            node = subtrees.pop()
            while node is not None and key < node.reach:
                if key < node.start:
                    node = node.left
                    continue
                if key < node.end:
                    found.append(node.item)
                subtrees.append(node.left)
                node = node.right
        return found


def _insert[T](tree: _Node[T] | None, node: _Node[T]) -> _Node[T]:
    if tree is None or node.priority > tree.priority:
        return node.with_children(*_split(tree, node))
    if node.precedes(tree):
        return tree.with_children(_insert(tree.left, node), tree.right)
    return tree.with_children(tree.left, _insert(tree.right, node))


def _delete[T](tree: _Node[T] | None, node: _Node[T]) -> _Node[T] | None:
    assert tree is not None, 'the node is in the tree'
    if tree is node:
        return _join(tree.left, tree.right)
    if node.precedes(tree):
        return tree.with_children(_delete(tree.left, node), tree.right)
    return tree.with_children(tree.left, _delete(tree.right, node))


def _split[T](tree: _Node[T] | None, at: _Node[T]) -> tuple[_Node[T] | None, _Node[T] | None]:
    """Divide a tree into the nodes before `at`, and those after it."""
    if tree is None:
        return None, None
    if tree.precedes(at):
        before, after = _split(tree.right, at)
        return tree.with_children(tree.left, before), after
    before, after = _split(tree.left, at)
    return before, tree.with_children(after, tree.right)


def _join[T](before: _Node[T] | None, after: _Node[T] | None) -> _Node[T] | None:
    """Join two trees, of which the first has only nodes that precede those of the second."""
    if before is None or after is None:
        return before or after
    if before.priority > after.priority:
        return before.with_children(before.left, _join(before.right, after))
    return after.with_children(_join(before, after.left), after.right)
