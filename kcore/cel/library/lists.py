"""Lists, and lists as sets. Source: apiserver pkg/cel/library/lists.go, cel-go ext/{lists,sets}.go."""

from collections.abc import Callable, Hashable, Iterable
from functools import partial
from itertools import pairwise
from typing import Any

from kcore.cel.library.operators import ORDERED
from kcore.cel.library.table import Table
from kcore.cel.library.times import Duration
from kcore.cel.values import ITEM_EFFORT, EvalError, NoOverload, UInt, equal, equality_key, int64, type_name, uint64
from kcore.effort import spend


def comparable(items: list[Any]) -> list[Any]:
    """The list itself, after checking that its elements can be ordered."""
    types = {type_name(t) for t in set(map(type, items))}
    if not any(types.issubset(group.split('|')) for group in ORDERED):
        raise NoOverload
    return items


def _extreme(pick: Callable[..., Any], items: list[Any]) -> Any:
    if not items:
        raise EvalError(f'{pick.__name__} called on empty list')
    return pick(comparable(items))


def _total(items: list[Any]) -> Any:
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


def _is_sorted(items: list[Any]) -> bool:
    return all(a <= b for a, b in pairwise(comparable(items)))


def _position(items: list[Any], wanted: Any, order: Iterable[int]) -> int:
    return next((i for i in order if equal(items[i], wanted)), -1)


def _set(items: list[Any]) -> set[Hashable]:
    return set(map(equality_key, items))


def _flatten(items: list[Any], depth: int = 1) -> list[Any]:
    if depth < 0:
        raise EvalError('level must be non-negative')
    spend(ITEM_EFFORT * len(items))
    return [x for item in items for x in (_flatten(item, depth - 1) if depth and isinstance(item, list) else [item])]


def _slice(items: list[Any], start: int, end: int) -> list[Any]:
    if 0 <= start <= end <= len(items):
        return items[start:end]
    why = 'start index must be less than or equal to end index' if start > end else f'list is length {len(items)}'
    raise EvalError(f'cannot slice({start}, {end}), {"negative indexes not supported" if min(start, end) < 0 else why}')


def _distinct(items: list[Any]) -> list[Any]:
    first: dict[Hashable, Any] = {}
    for item in items:
        first.setdefault(equality_key(item), item)
    return list(first.values())


def sorted_by(items: list[Any], keys: list[Any]) -> list[Any]:
    return [item for _, item in sorted(zip(comparable(keys), items, strict=False), key=lambda pair: pair[0])]


def _includes(items: Any, wanted: Any) -> bool:
    return any(equal(item, wanted) for item in (items if isinstance(items, list) else [items]))


_SUMMABLE = ('int', 'uint', 'double', 'duration')
_COMPARABLE = (*_SUMMABLE, 'bool', 'timestamp', 'string', 'bytes')
LISTS: Table = {
    **{f'list<{t}>.isSorted() bool': _is_sorted for t in _COMPARABLE},
    **{f'list<{t}>.sum() {t}': _total for t in _SUMMABLE},
    **{f'list<{t}>.{pick.__name__}() {t}': partial(_extreme, pick) for pick in (min, max) for t in _COMPARABLE},
    'list<T>.indexOf(T) int': lambda items, wanted: _position(items, wanted, range(len(items))),
    'list<T>.lastIndexOf(T) int': lambda items, wanted: _position(items, wanted, reversed(range(len(items)))),
}
EXTENSIONS: Table = {
    'lists/range(int) list<int>': lambda count: list(range(count)),
    'list<T>.distinct() list<T>': _distinct,
    'list<list<T>>.flatten() list<T>': _flatten,
    'list<dyn>.flatten(int) list<dyn>': _flatten,
    'list<T>.reverse() list<T>': lambda items: items[::-1],
    'list<T>.slice(int, int) list<T>': _slice,
    **{f'list<{t}>.sort() list<{t}>': lambda items: sorted(comparable(items)) for t in _COMPARABLE},
    **{f'list<T>.@sortByAssociatedKeys(list<{t}>) list<T>': sorted_by for t in _COMPARABLE},
}
INCLUDES: Table = {'dyn.includes(dyn) bool': _includes}
SETS: Table = {
    'sets/contains(list<T>, list<T>) bool': lambda a, b: _set(a) >= _set(b),
    'sets/equivalent(list<T>, list<T>) bool': lambda a, b: _set(a) == _set(b),
    'sets/intersects(list<T>, list<T>) bool': lambda a, b: not _set(a).isdisjoint(_set(b)),
}
