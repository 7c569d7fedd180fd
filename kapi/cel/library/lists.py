"""Lists, and lists as sets. Source: apiserver pkg/cel/library/lists.go, cel-go ext/sets.go."""

from __future__ import annotations

from collections.abc import Callable, Hashable, Iterable
from functools import partial
from itertools import pairwise
from typing import Any

from kapi.cel.library.operators import ORDERED
from kapi.cel.library.table import Table
from kapi.cel.library.times import Duration
from kapi.cel.values import EvalError, NoOverload, UInt, equal, identity, int64, type_name, uint64


def comparable(items: list[Any]) -> list[Any]:
    """The list itself, if its elements have an order."""
    types = {type_name(t) for t in set(map(type, items))}
    if not any(types.issubset(group.split('|')) for group in ORDERED):
        raise NoOverload
    return items


def extreme(pick: Callable[..., Any], items: list[Any]) -> Any:
    if not items:
        raise EvalError(f'{pick.__name__} called on empty list')
    return pick(comparable(items))


def total(items: list[Any]) -> Any:
    types = set(map(type, items))
    if types <= {int}:
        return int64(sum(items))
    if types == {UInt}:
        return uint64(sum(items))
    if types <= {int, float}:
        return sum(items)
    if types == {Duration}:
        return Duration(sum(item.ns for item in items))
    raise NoOverload


def _position(items: list[Any], wanted: Any, order: Iterable[int]) -> int:
    return next((i for i in order if equal(items[i], wanted)), -1)


def _set(items: list[Any]) -> set[Hashable]:
    return set(map(identity, items))


TABLE: Table = {
    'list.isSorted() bool': lambda items: all(a <= b for a, b in pairwise(comparable(items))),
    'list.sum() dyn': total,
    'list.min() dyn': partial(extreme, min),
    'list.max() dyn': partial(extreme, max),
    'list.indexOf(dyn) int': lambda items, wanted: _position(items, wanted, range(len(items))),
    'list.lastIndexOf(dyn) int': lambda items, wanted: _position(items, wanted, reversed(range(len(items)))),
    'sets/contains(list, list) bool': lambda a, b: _set(a) >= _set(b),
    'sets/equivalent(list, list) bool': lambda a, b: _set(a) == _set(b),
    'sets/intersects(list, list) bool': lambda a, b: not _set(a).isdisjoint(_set(b)),
}
