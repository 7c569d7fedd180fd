"""Operators, `size`, `type` and optional values. Source: the CEL language definition; cel-go cel/library.go."""

from __future__ import annotations

import math
import operator
from collections.abc import Callable, Mapping
from typing import Any

from kapi.cel.library.table import Table
from kapi.cel.values import NONE, EvalError, Maybe, NoOverload, TypeValue, equal, int64, quotient, type_name, uint64

NUMBER = 'int|uint|double'
ORDERED = (NUMBER, 'bool', 'string', 'bytes', 'timestamp', 'duration')
"""Each entry is a group of types that can be compared with each other."""
_COMPARISONS = {'<': operator.lt, '<=': operator.le, '>': operator.gt, '>=': operator.ge}


def _remainder(a: int, b: int) -> int:
    if not b:
        raise EvalError('modulus by zero')
    return a - b * quotient(a, b)


def _divide(a: float, b: float) -> float:
    return a / b if b else a * math.copysign(math.inf, b)


def _checked(fit: Callable[[int], int], compute: Callable[..., int]) -> Callable[[int, int], int]:
    return lambda a, b: fit(compute(a, b))


def has_key(key: Any, mapping: Mapping[Any, Any]) -> bool:
    return isinstance(key, str | int | float) and key in mapping


def in_list(item: Any, items: list[Any]) -> bool:
    return item in items and (type(item) is str or any(equal(item, other) for other in items))


def _value(maybe: Maybe) -> Any:
    if not maybe.present:
        raise EvalError('optional.none() dereference')
    return maybe.value


def _unwrap(items: list[Any]) -> list[Any]:
    if not all(isinstance(item, Maybe) for item in items):
        raise NoOverload
    return [item.value for item in items if item.present]


_WHOLE = {'+': operator.add, '-': operator.sub, '*': operator.mul, '/': quotient, '%': _remainder}
TABLE: Table = {
    **{f'_{sign}_({t}, {t}) bool': compare for sign, compare in _COMPARISONS.items() for t in ORDERED},
    **{f'_{sign}_(int, int) int': _checked(int64, compute) for sign, compute in _WHOLE.items()},
    **{f'_{sign}_(uint, uint) uint': _checked(uint64, compute) for sign, compute in _WHOLE.items()},
    **{f'_+_({t}, {t}) {t}': operator.add for t in ('double', 'string', 'bytes', 'list')},
    '_-_(double, double) double': operator.sub,
    '_*_(double, double) double': operator.mul,
    '_/_(double, double) double': _divide,
    '-_(int) int': lambda a: int64(-a),
    '-_(double) double': operator.neg,
    '!_(bool) bool': operator.not_,
    '_==_(dyn, dyn) bool': equal,
    '_!=_(dyn, dyn) bool': lambda a, b: not equal(a, b),
    '@in(dyn, list) bool': in_list,
    '@in(dyn, map) bool': has_key,
    'size(string|bytes|list|map) int': len,
    'string|bytes|list|map.size() int': len,
    'type(dyn) type': lambda value: TypeValue(type_name(type(value))),
    'dyn(dyn) dyn': lambda value: value,
    'optional/of(dyn) optional_type': Maybe,
    'optional/ofNonZeroValue(dyn) optional_type': lambda value: Maybe(value) if value else NONE,
    'optional/none() optional_type': lambda: NONE,
    'optional/unwrap(list) list': _unwrap,
    'list.unwrapOpt() list': _unwrap,
    'list.first() optional_type': lambda items: Maybe(items[0]) if items else NONE,
    'list.last() optional_type': lambda items: Maybe(items[-1]) if items else NONE,
    'optional_type.hasValue() bool': lambda maybe: maybe.present,
    'optional_type.value() dyn': _value,
}
