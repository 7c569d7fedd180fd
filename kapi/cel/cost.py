"""What an expression may cost at the worst, as upstream estimates it before it accepts a definition.

The figures decide which definitions exist, so they follow upstream's to the unit, quirks included: an element of a
computed list has the size of `self`, and the content of an optional has no limit.
Source: cel-go checker/cost.go, ext/lists.go, apiserver pkg/cel/library/cost.go.
"""

import math
from collections import ChainMap
from collections.abc import Callable, Iterable, Sequence
from dataclasses import dataclass, replace
from functools import reduce
from operator import or_
from typing import NamedTuple

from kapi.cel.decls import STRING, Decl
from kcore.cel.checker import TypedNode
from kcore.cel.library import Overload
from kcore.cel.macros import ACCUMULATOR_NAME
from kcore.cel.parser import Expr
from kcore.cel.types import OPTIONAL, Type

COST_CEILING = 2**64 - 1
"""The value at which sums and products of costs saturate."""
_BASE = {'list': 10, 'map': 30}
_TRAVERSE = 0.1
"""The estimated cost per character of a string."""
_REGEX = 0.25
"""The estimated cost per character of a regular expression."""
_TEXTS = frozenset({'string', 'bytes'})
_SCALARS = frozenset({'bool', 'double', 'duration', 'int', 'timestamp', 'uint'})
_COMPARED_AT = {
    'net.IP': 1,
    'net.CIDR': 1,
    'kubernetes.Quantity': 1,
    'kubernetes.Semver': 1,
    'kubernetes.NamedFormat': 7,
}
_PARSERS = frozenset({'ip', 'isIP', 'cidr', 'isCIDR', 'quantity', 'isQuantity', 'semver', 'isSemver'})
_LIST_SCANS = frozenset({'isSorted', 'sum', 'max', 'min', 'indexOf', 'lastIndexOf', 'includes'})
_TEXT_SCANS = frozenset({'lowerAscii', 'upperAscii', 'substring', 'trim', 'url'})
_SETS = {'sets.contains': 1, 'sets.intersects': 1, 'sets.equivalent': 2}
_FORMAT_PATTERN = 128
"""The pattern length, in characters, that the cost estimate assumes for a named format."""


class Size(NamedTuple):
    min: int
    max: int

    def __or__(self, other: tuple[int, int]) -> Size:
        return Size(min(self.min, other[0]), max(self.max, other[1]))

    def plus(self, other: Size) -> Size:
        return Size(_add(self.min, other.min), _add(self.max, other.max))

    def times(self, other: Size) -> Size:
        return Size(_times(self.min, other.min), _times(self.max, other.max))


EMPTY = Size(0, 0)
ONE = Size(1, 1)
UNKNOWN = Size(0, COST_CEILING)
_LOST = Decl('lost')
"""The declaration of a path that does not exist in the schema."""


@dataclass(frozen=True, slots=True)
class _Value:
    cost: int
    """The highest cost of computing the value."""
    type: Type
    computed: Size | None = None
    path: Decl | None = None
    """The value's place in the schema; None for a value that an expression computed."""
    elements: Size | None = None
    """The size of the elements of a list or a map that an expression made."""

    @property
    def size(self) -> Size:
        if self.computed is not None:
            return self.computed
        if self.path is not None and self.path is not _LOST:
            return Size(0, self.path.max)
        return ONE if _is_scalar(self.type) else UNKNOWN

    def scan(self, factor: float = _TRAVERSE) -> int:
        return _share(self.size.max, factor)


def _is_scalar(t: Type) -> bool:
    return _is_scalar(t.of[0]) if t.name == OPTIONAL else t.name in _SCALARS


def _add(*numbers: int) -> int:
    return min(sum(numbers), COST_CEILING)


def _times(a: int, b: int) -> int:
    return min(a * b, COST_CEILING)


def _share(number: int, factor: float) -> int:
    """`number` times `factor`, rounded up, in floating point as upstream does."""
    return min(math.ceil(float(number) * factor), COST_CEILING)


def _total(values: Iterable[_Value], more: int = 0) -> int:
    return _add(more, *(v.cost for v in values))


def _elements(a: _Value, b: _Value) -> Size | None:
    return None if a.elements is None or b.elements is None else a.elements | b.elements


def estimate(tree: TypedNode, root: Decl, *, rule: bool = True) -> int:
    """Estimate the worst-case cost of a CEL expression over one variable.

    In a validation `rule`, computed elements are assumed to be as large as `self`.
    """
    try:
        return _Estimate(root, root if rule else _LOST).of(tree).cost
    except RecursionError:
        return COST_CEILING


class _Estimate:
    def __init__(self, root: Decl, computed: Decl) -> None:
        self._root = root
        self._computed = computed
        self._bound: ChainMap[str, _Value] = ChainMap()

    def of(self, node: TypedNode) -> _Value:
        e = node.e
        t = node.type
        if e.kind == 'loop':
            return self._optional_map(node) if e.word.startswith('opt') else self._loop(node)
        if e.binds:
            value = self.of(node.parts[0])
            [result] = self._within({e.parts[1].word: value}, node.parts[1:])
            return replace(result, cost=_total((value, result), _BASE['list']))
        given = list(map(self.of, node.parts))
        match e.kind:
            case 'literal':
                return _Value(0, t, Size(len(e.value), len(e.value)) if e.word in _TEXTS else ONE)
            case 'name':
                return replace(self._bound.get(e.word) or _Value(1, t, path=self._root), cost=1, type=t)
            case 'has':
                return _Value(given[0].cost, t)
            case 'select' if e.optional:
                return _Value(_total(given, 1), t)
            case 'select':
                on = given[0]
                cost = _total(given, on.type.name == 'map' or on.type.fields is not None)
                return _Value(cost, t, path=self._step(on, lambda decl: decl.field(e.word)))
            case 'item':
                return replace(given[-1], cost=_total(given))
            case 'list' | 'map':
                elements = reduce(or_, (v.size for v in given)) if given else EMPTY
                return _Value(_total(given, _BASE[e.kind]), t, Size(len(given), len(given)), elements=elements)
        return self._call(node, given)

    def _step(self, on: _Value, pick: Callable[[Decl], Decl | None]) -> Decl:
        """Follow a value's schema path by one step. For a computed value the path starts anew."""
        return self._computed if on.path is None else pick(on.path) or _LOST

    def _within(self, names: dict[str, _Value], nodes: Sequence[TypedNode]) -> list[_Value]:
        self._bound = self._bound.new_child(names)
        found = list(map(self.of, nodes))
        self._bound = self._bound.parents
        return found

    def _optional_map(self, node: TypedNode) -> _Value:
        """Estimate an `optMap` or `optFlatMap`. Its source is computed twice: for `hasValue`, and for `value`."""
        source = self.of(node.parts[0])
        [body] = self._within({node.e.bound[0]: _Value(1, source.type)}, node.parts[1:])
        return _Value(_total((source, source, body), 2 + _BASE['list'] + (node.e.word == 'optMap')), node.type)

    def _loop(self, node: TypedNode) -> _Value:
        over, start = map(self.of, node.parts[:2])
        value = _Value(1, over.type, path=self._step(over, lambda decl: decl.items))
        is_list = over.type.name == 'list'
        keys = self._step(over, lambda decl: (decl.keys or STRING) if decl.kind == 'map' and not is_list else None)
        key = replace(value, path=keys)
        variables = (value,) if is_list and len(node.e.bound) == 1 else (key, value)
        names = {ACCUMULATOR_NAME: start, **dict(zip(node.e.bound, variables, strict=False))}
        condition, step, result = self._within(names, node.parts[2:])
        cost = _total((over, start, result), _times(over.size.max, _total((condition, step))))
        if node.e.word == 'sortBy':  # it binds its list to a name, and reads that twice
            sorting, size = _new_list('sort', node.overloads, over.size, ())
            return _Value(_add(cost, _BASE['list'] + 2, sorting), node.type, size)
        if start.type.name in _BASE:
            return _Value(cost, node.type, over.size, elements=step.elements)
        return _Value(cost, node.type, ONE)

    def _call(self, node: TypedNode, given: list[_Value]) -> _Value:
        name = node.e.function
        t = node.type
        match name:
            case '_&&_' | '_||_':
                return _Value(_total(given), t)
            case '_?_:_':
                condition, a, b = given
                return _Value(_add(condition.cost, max(a.cost, b.cost)), t, a.size | b.size, elements=_elements(a, b))
            case 'dyn':
                return _Value(_total(given, 1), t, given[0].size, elements=given[0].elements)
            case '_[_]' if any(o.parameters and o.parameters[0].name != OPTIONAL for o in node.overloads):
                return _Value(_total(given, 1), t, given[0].elements, self._step(given[0], lambda decl: decl.items))
        if node.overloads and node.overloads[0].library == 'list extensions':
            arguments = node.e.parts[1:] if node.e.kind == 'method' else node.e.parts
            cost, size = _new_list(name, node.overloads, given[0].size, arguments)
            return _Value(_total(given, cost), t, size)
        limit = node.e.parts[2].value if name == 'split' and len(given) == 3 else None
        found = [_overload(name, overload, given) for overload in node.overloads]
        sizes = [size for _, size in found if size is not None] if limit is None else [Size(0, limit % 2**64)]
        cost = _total(given, max(own for own, _ in found))
        return _Value(
            cost, t, reduce(or_, sizes) if sizes else None, None, _elements(*given) if name == '_+_' else None
        )


def _overload(name: str, overload: Overload, given: Sequence[_Value]) -> tuple[int, Size | None]:
    """A function's own cost, and the size of its result where that is known."""
    if not overload.parameters:
        return 1, None
    first = given[0]
    last = given[-1]
    kind = overload.parameters[0].name
    match name:
        case '_==_' if first.type == last.type and first.type.name in _COMPARED_AT:
            return _COMPARED_AT[first.type.name], None
        case '_==_' if first.type == last.type and first.type.name == 'kubernetes.URL':
            return 1 if last.computed is None else last.scan(), None
        case '_==_' | '_!=_' | '_<_' | '_<=_' | '_>_' | '_>=_' if kind in _TEXTS or name in {'_==_', '_!=_'}:
            return min(first.scan(), last.scan()), None
        case '@in' if overload.parameters[1].name == 'list':
            return last.scan(1), None
        case '_+_' if kind in {*_TEXTS, 'list'}:
            size = first.size.plus(last.size)
            return 1 if kind == 'list' else _share(size.max, _TRAVERSE), size
        case 'string' if kind == 'bytes':
            return first.scan(), Size(first.size.min // 4, first.size.max)
        case 'containsIP' | 'containsCIDR':
            parsing = last.scan() if overload.parameters[1].name == 'string' else 0
            return _add(4 if name == 'containsIP' else 7, parsing), None
        case 'validate':
            return _share(last.scan(), _FORMAT_PATTERN * _REGEX), None
        case 'join':
            separators = Size(max(first.size.min - 1, 0), max(first.size.max - 1, 0))
            size = first.size.times(_element_size(first)) if first.type.of else EMPTY
            size = size.plus(last.size.times(separators)) if len(given) > 1 else size
            return _share(size.max, _TRAVERSE), size
    if name in _SETS:
        return _add(_share(_times(first.size.max, last.size.max), _SETS[name]), 1), None
    if name in _LIST_SCANS:
        return _list_scan(name, first), None
    return _of_text(name, first, given[1:], method=overload.method) if kind == 'string' else (1, None)


def _of_text(name: str, text: _Value, given: Sequence[_Value], *, method: bool) -> tuple[int, Size | None]:
    if name in _TEXT_SCANS:
        return text.scan(), text.size
    if name in _PARSERS or name == 'format':
        return text.scan(), None
    match name:
        case 'bytes':
            return text.scan(), Size(text.size.min, text.size.max * 4 % 2**64)
        case 'strings.quote':
            return text.scan(), Size(text.size.min + 2, (text.size.max * 2 + 2) % 2**64)
        case 'ip.isCanonical':
            return text.scan(2 * _TRAVERSE), None
        case 'contains':
            return _times(text.scan(), given[0].scan()), None
        case 'startsWith' | 'endsWith':
            return given[0].scan(), None
        case 'matches' | 'find' | 'findAll' if method:
            cost = _times(_share(_add(text.size.max, 1), _TRAVERSE), given[0].scan(_REGEX))
            return cost, None if name == 'matches' else Size(0, text.size.max)
        case 'replace':
            return text.scan(2 * _TRAVERSE), _replaced(text.size, given[0].size, given[1].size)
        case 'split':
            return text.scan(2 * _TRAVERSE), Size(0, text.size.max)
    return 1, None


def _new_list(name: str, overloads: Sequence[Overload], size: Size, arguments: Sequence[Expr]) -> tuple[int, Size]:
    """The cost and the result's size of a list extension. Upstream takes the number of comparisons for that size."""

    def literal(at: int, otherwise: int) -> int:
        return max(arguments[at].value, 0) if arguments[at].kind == 'literal' else otherwise

    factor = 1.0
    match name:
        case 'lists.range' | 'slice':
            count = (
                literal(0, COST_CEILING) if name == 'lists.range' else (literal(1, size.max) - literal(0, 0)) % 2**64
            )
            size = Size(count, count)
        case 'flatten' if arguments:
            factor = literal(0, COST_CEILING)
        case 'distinct' | 'sort':
            of_texts = any(o.parameters and o.parameters[-1].of[0].name in _TEXTS for o in overloads)
            size = size.times(size)
            factor = 2 + _TRAVERSE * of_texts
    return _add(_share(size.max, factor), 1, _BASE['list']), size


def _list_scan(name: str, target: _Value) -> int:
    if not target.type.of:
        return target.scan(1 if name == 'includes' else _TRAVERSE)
    each = _share(_element_size(target).max, _TRAVERSE) if target.type.of[0].name in _TEXTS else 0
    return _times(target.size.max, _add(each, 1))


def _element_size(target: _Value) -> Size:
    return UNKNOWN if target.path is None or target.path.items is None else Size(0, target.path.items.max)


def _replaced(whole: Size, old: Size, new: Size) -> Size:
    """The bounds on the length of the result of CEL's `replace`."""
    if old.min == 0:  # the empty string matches between all characters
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
