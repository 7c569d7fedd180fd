"""What an expression may cost at the worst, as upstream estimates it before it accepts a definition.

The figures decide which definitions exist, so they follow upstream's to the unit, quirks included: a value that was
computed has the size of `self`. Source: cel-go checker/cost.go, apiserver pkg/cel/library/cost.go.
"""

from __future__ import annotations

import math
from collections.abc import Callable, Sequence
from dataclasses import dataclass, replace
from typing import NamedTuple

from kapi.cel.decls import DYN, STRING, Decl
from kapi.cel.library import result_type
from kapi.cel.names import unescape
from kapi.cel.parser import Expr, TooDeep, parse

ENDLESS = 2**64 - 1
"""Where sums and products stop."""
_LIST_BASE, _MAP_BASE = 10, 30
_TRAVERSE, _REGEX = 0.1, 0.25
"""Per character of a text, and of a pattern."""
_LOOKS_LIKE_TEXT = ('string', 'bytes')
_SCALARS = frozenset(
    {
        'bool',
        'double',
        'duration',
        'int',
        'timestamp',
        'uint',
        'net.IP',
        'net.CIDR',
        'kubernetes.Quantity',
        'kubernetes.Semver',
        'kubernetes.NamedFormat',
        'kubernetes.URL',
    }
)
_LIST_SCANS = frozenset({'isSorted', 'sum', 'max', 'min', 'indexOf', 'lastIndexOf'})
_TEXT_SCANS = frozenset({'lowerAscii', 'upperAscii', 'substring', 'trim'})
_SETS = {'sets.contains': 1, 'sets.intersects': 1, 'sets.equivalent': 2}
_FORMAT_PATTERN = 128
"""Characters of the pattern that a named format counts as."""


class Size(NamedTuple):
    min: int
    max: int

    def __or__(self, other: tuple[int, int]) -> Size:
        return Size(min(self.min, other[0]), max(self.max, other[1]))

    def plus(self, other: Size) -> Size:
        return Size(_add(self.min, other.min), _add(self.max, other.max))

    def times(self, other: Size) -> Size:
        return Size(_times(self.min, other.min), _times(self.max, other.max))


ONE, UNKNOWN = Size(1, 1), Size(0, ENDLESS)
_LOST = Decl('lost')
"""A path that leads nowhere in the schema."""


@dataclass(frozen=True, slots=True)
class _Value:
    cost: int
    """The highest cost of computing it."""
    type: Decl
    computed: Size | None = None
    path: Decl | None = None
    """Where in the schema it comes from; None for what an expression made."""

    @property
    def size(self) -> Size:
        if self.computed is not None:
            return self.computed
        if self.path is not None and self.path is not _LOST:
            return Size(0, self.path.max)
        return ONE if self.type.kind in _SCALARS else UNKNOWN

    def scan(self, factor: float = _TRAVERSE) -> int:
        return _share(self.size.max, factor)


def _add(*numbers: int) -> int:
    return min(sum(numbers), ENDLESS)


def _times(a: int, b: int) -> int:
    return min(a * b, ENDLESS)


def _share(number: int, factor: float) -> int:
    """Rounded up, in floating point as upstream does."""
    return min(math.ceil(float(number) * factor), ENDLESS)


def estimate(source: str, root: Decl) -> int:
    """The most that an expression over `self` may cost. Raises CompileError."""
    try:
        return _Estimate(root).of(parse(source)).cost
    except (TooDeep, RecursionError):
        return ENDLESS


class _Estimate:
    def __init__(self, root: Decl) -> None:
        self._root = root
        self._bound: list[tuple[str, _Value]] = []

    def of(self, e: Expr) -> _Value:
        match e.kind:
            case 'literal':
                return _Value(0, Decl(e.word), _literal_size(e))
            case 'name':
                return self._name(e)
            case 'select':
                return self._select(e)
            case 'has':
                return _Value(self.of(e.parts[0]).cost, Decl('bool'))
            case 'list':
                return self._list(e)
            case 'item':
                return self.of(e.parts[0])
            case 'map':
                parts = [self.of(p) for item in e.parts for p in item.parts]
                kind = Decl('map', items=_common(parts[1::2]))
                entries = len(parts) // 2
                return _Value(_add(_MAP_BASE, *(p.cost for p in parts)), kind, Size(entries, entries))
            case 'choice':
                condition, good, bad = (self.of(p) for p in e.parts)
                cost = _add(condition.cost, max(good.cost, bad.cost))
                return _Value(cost, _common([good, bad]), good.size | bad.size)
            case 'index':
                return self._index(e)
            case 'loop' if e.word in {'optMap', 'optFlatMap'}:
                return self._optional_map(e)
            case 'loop':
                return self._loop(e)
            case 'operator':
                return self._operator(e)
        return self._call(e)

    def _name(self, e: Expr) -> _Value:
        for name, value in reversed(self._bound):
            if name == e.word:
                return value
        known = e.word in {'self', 'oldSelf'}
        return _Value(1, self._root if known else DYN, path=self._root)

    def _select(self, e: Expr) -> _Value:
        on = self.of(e.parts[0])
        cost = _add(on.cost, 1) if on.type.kind in {'map', 'object'} else on.cost
        below = on.type.child(unescape(e.word)) if on.type.kind == 'object' else on.type.items
        return _Value(cost, below or DYN, path=self._step(on, lambda decl: decl.child(unescape(e.word))))

    def _step(self, on: _Value, pick: Callable[[Decl], Decl | None]) -> Decl:
        """The path one step on; from a computed value it begins anew."""
        if on.path is None:
            return self._root
        return _LOST if on.path is _LOST else pick(on.path) or _LOST

    def _list(self, e: Expr) -> _Value:
        parts = [self.of(p) for p in e.parts]
        kind = Decl('list', items=_common(parts))
        return _Value(_add(_LIST_BASE, *(p.cost for p in parts)), kind, Size(len(parts), len(parts)))

    def _index(self, e: Expr) -> _Value:
        on, by = (self.of(p) for p in e.parts)
        return _Value(_add(on.cost, by.cost, 1), on.type.items or DYN, path=self._step(on, lambda decl: decl.items))

    def _bodies(self, e: Expr, variables: list[_Value]) -> list[_Value]:
        self._bound += zip(e.bound, variables, strict=True)
        bodies = [self.of(p) for p in e.parts[1:]]
        del self._bound[-len(variables) :]
        return bodies

    def _optional_map(self, e: Expr) -> _Value:
        given = self.of(e.parts[0])
        [body] = self._bodies(e, [replace(given, cost=1)])
        return replace(body, cost=_add(given.cost, body.cost, 3))

    def _loop(self, e: Expr) -> _Value:
        """A macro as the loop that it stands for: what each turn costs, and the result's own accesses."""
        over = self.of(e.parts[0])
        element = value = _Value(1, over.type.items or DYN, path=self._step(over, lambda decl: decl.items))
        key = _Value(1, Decl('int'))
        if over.type.kind == 'map':
            element = key = _Value(1, STRING, path=self._step(over, lambda d: STRING if d.kind == 'map' else None))
        inner = self._bodies(e, [key, value] if len(e.bound) == 2 else [element])
        cost, result = inner[-1].cost, _Value(0, Decl('bool'))
        match e.word:
            case 'all':
                turn, after = _add(cost, 3), 1
            case 'exists':
                turn, after = _add(cost, 4), 1
            case 'existsOne':
                turn, after = _add(cost, 2), 2
            case 'filter':
                turn, after = _add(cost, 3 + _LIST_BASE), 1 + _LIST_BASE
                result = _Value(0, Decl('list', items=element.type), over.size)
            case _:
                kept = inner[0].cost if len(inner) == 2 else 0
                turn, after = _add(cost, kept, 2 + _LIST_BASE), 1 + _LIST_BASE
                result = _Value(0, Decl('map' if 'Map' in e.word else 'list', items=inner[-1].type), over.size)
        return _Value(_add(over.cost, _times(over.size.max, turn), after), result.type, result.computed or ONE)

    def _operator(self, e: Expr) -> _Value:
        given = [self.of(p) for p in e.parts]
        cost = _add(*(v.cost for v in given))
        kinds = {v.type.kind for v in given}
        match e.word:
            case '&&' | '||':
                return _Value(cost, Decl('bool'))
            case '==' | '!=':
                return _Value(_add(cost, _compared(given)), Decl('bool'))
            case '<' | '<=' | '>' | '>=' if kinds & {*_LOOKS_LIKE_TEXT} or kinds == {'dyn'}:
                return _Value(_add(cost, _compared(given)), Decl('bool'))
            case 'in' if given[1].type.kind != 'map':
                return _Value(_add(cost, given[1].size.max), Decl('bool'))
            case '+' if kinds & {*_LOOKS_LIKE_TEXT, 'list'} or kinds == {'dyn'}:
                size = given[0].size.plus(given[1].size)
                own = 1 if 'list' in kinds else _share(size.max, _TRAVERSE)
                kind = given[0].type if given[0].type.kind != 'dyn' else given[1].type
                return _Value(_add(cost, own), kind, size)
            case '+' | '-' | '*' | '/' | '%':
                return _Value(_add(cost, 1), given[0].type if given[0].type.kind in _SCALARS else given[-1].type)
        return _Value(_add(cost, 1), Decl('bool'))

    def _call(self, e: Expr) -> _Value:
        receiver = e.parts[0] if e.kind == 'method' else None
        if e.word in _SETS:
            a, b = (self.of(p) for p in e.parts)
            own = _add(_share(_times(a.size.max, b.size.max), _SETS[e.word]), 1)
            return _Value(_add(a.cost, b.cost, own), Decl('bool'))
        given = [self.of(p) for p in e.parts]
        if e.word in {'value', 'orValue', 'or', 'optional.of', 'optional.ofNonZeroValue'}:  # as large as its content
            return replace(given[0], cost=_add(1, *(v.cost for v in given)))
        if e.word == 'optional.none':
            return _Value(1, DYN, ONE)
        if e.word == 'dyn' and receiver is None and given:
            return _Value(_add(given[0].cost, 1), DYN, given[0].size)
        target = given[0] if receiver is not None else None
        own, size, kind = _function(e.word, target, given[1:] if target else given, e.parts)
        return _Value(_add(own, *(v.cost for v in given)), kind, size)


def _function(
    name: str, target: _Value | None, given: Sequence[_Value], parts: tuple[Expr, ...]
) -> tuple[int, Size | None, Decl]:
    """A function's own cost, and size and type of its result."""
    kind = Decl(result_type(name, ['dyn'] * len(parts), method=target is not None) or 'dyn')
    if target is None:
        if name == 'url' and given:
            return given[0].scan(), given[0].size, kind
        return _conversion(name, given, kind)
    if name in _LIST_SCANS:
        return _list_scan(target), None, (target.type.items or DYN) if kind == DYN else kind
    if name in _TEXT_SCANS:
        return target.scan(), target.size, kind
    match name:
        case 'contains' if given:
            return _times(target.scan(), given[0].scan()), None, kind
        case 'startsWith' | 'endsWith' if given:
            return given[0].scan(), None, kind
        case 'matches' | 'find' | 'findAll' if given:
            strings = _share(_add(target.size.max, 1), _TRAVERSE)
            size = None if name == 'matches' else Size(0, target.size.max)
            kind = Decl('list', items=STRING) if name == 'findAll' else kind
            return _times(strings, given[0].scan(_REGEX)), size, kind
        case 'replace' if len(given) >= 2:
            return target.scan(2 * _TRAVERSE), _replaced(target.size, given[0].size, given[1].size), kind
        case 'split':
            limit = parts[2].value if len(parts) > 2 else None
            size = Size(0, target.size.max if limit is None or limit < 0 else limit)
            return target.scan(2 * _TRAVERSE), size, Decl('list', items=STRING)
        case 'join':
            size = _joined(target, given)
            return _share(size.max, _TRAVERSE), size, kind
        case 'validate' if given:
            return _share(given[0].scan(), _FORMAT_PATTERN * _REGEX), None, kind
        case 'containsIP' | 'containsCIDR' if given:
            parsing = given[0].scan() if given[0].type.kind == 'string' else 0
            return _add(4 if name == 'containsIP' else 7, parsing), None, kind
        case 'format':
            return target.scan(), None, kind
    return 1, None, kind


def _conversion(name: str, given: Sequence[_Value], kind: Decl) -> tuple[int, Size | None, Decl]:
    if name == 'bytes' and given and given[0].type.kind == 'string':
        return given[0].scan(), given[0].size.times(Size(1, 4)), kind
    if name == 'string' and given and given[0].type.kind == 'bytes':
        return given[0].scan(), given[0].size, kind
    return 1, None, kind


def _compared(given: Sequence[_Value]) -> int:
    return _share(min(v.size.max for v in given), _TRAVERSE)


def _list_scan(target: _Value) -> int:
    if target.type.kind != 'list':
        return target.scan()
    element = _element_of(target)
    each = 1 + (element.scan() if element.type.kind in _LOOKS_LIKE_TEXT else 0)
    return _times(target.size.max, each)


def _element_of(target: _Value) -> _Value:
    path = None if target.path is None else (target.path.items or _LOST)
    return _Value(0, target.type.items or DYN, path=path)


def _joined(target: _Value, given: Sequence[_Value]) -> Size:
    count = target.size
    size = count.times(_element_of(target).size)
    if given:
        size = size.plus(given[0].size.times(Size(max(count.min - 1, 0), max(count.max - 1, 0))))
    return size


def _replaced(whole: Size, old: Size, new: Size) -> Size:
    """The longest and the shortest result of a replacement."""
    if old.min == 0:  # nothing is found between all characters
        most = _add(_times(_add(whole.max, 1), new.max), whole.max)
    elif new.max <= old.min:
        most = whole.max
    else:
        most = _times(_share(whole.max, 1 / old.min), new.max)
    if old.max == 0:
        fewest = _add(_times(_add(whole.min, 1), new.min), whole.min)
    elif old.max <= new.min:
        fewest = whole.min
    else:
        fewest = _times(_share(whole.min, 1 / old.max), new.min)
    return Size(fewest, most)


def _common(values: Sequence[_Value]) -> Decl:
    first = values[0].type if values else DYN
    return first if all(v.type.kind == first.kind for v in values) else DYN


def _literal_size(e: Expr) -> Size:
    """Characters of a text, 1 of anything else."""
    return Size(len(e.value), len(e.value)) if e.word in _LOOKS_LIKE_TEXT else ONE
