"""Operators, `size`, `type` and optional values. Source: the CEL language definition; cel-go cel/library.go."""

import math
import operator
from collections.abc import Callable, Mapping
from typing import Any

from kcore.cel.library.table import Table
from kcore.cel.values import (
    OPTIONAL_NONE,
    EvalError,
    NoOverload,
    OptionalValue,
    TypeValue,
    equal,
    int64,
    quotient,
    type_name,
    uint64,
)
from kcore.effort import spend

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


def _in_list(item: Any, items: list[Any]) -> bool:
    if type(item) is not str:
        return any(equal(item, other) for other in items)
    spend(len(items) * (len(item) // 4096))
    return item in items


def _value(maybe: OptionalValue) -> Any:
    if not maybe.present:
        raise EvalError('optional.none() dereference')
    return maybe.value


def _unwrap(items: list[Any]) -> list[Any]:
    if not all(isinstance(item, OptionalValue) for item in items):
        raise NoOverload
    return [item.value for item in items if item.present]


def only_typed(*_: Any) -> Any:
    """A placeholder that gives the checker a signature that the evaluator never calls."""
    raise NoOverload


_WHOLE = {'+': operator.add, '-': operator.sub, '*': operator.mul, '/': quotient, '%': _remainder}
STANDARD: Table = {
    **{f'_{sign}_({t}, {t}) bool': compare for sign, compare in _COMPARISONS.items() for t in ORDERED},
    **{f'_+_({t}, {t}) {t}': operator.add for t in ('bytes', 'double', 'list<T>', 'string')},
    **{f'_{sign}_(int, int) int': _checked(int64, compute) for sign, compute in _WHOLE.items()},
    **{f'_{sign}_(uint, uint) uint': _checked(uint64, compute) for sign, compute in _WHOLE.items()},
    '_-_(double, double) double': operator.sub,
    '_*_(double, double) double': operator.mul,
    '_/_(double, double) double': _divide,
    '-_(double) double': operator.neg,
    '-_(int) int': lambda a: int64(-a),
    '!_(bool) bool': operator.not_,
    '_==_(T, T) bool': equal,
    '_!=_(T, T) bool': lambda a, b: not equal(a, b),
    '@in(T, list<T>) bool': _in_list,
    '@in(K, map<K,V>) bool': has_key,
    'size(bytes|list<T>|map<K,V>|string) int': len,
    'bytes|list<T>|map<K,V>|string.size() int': len,
    'type(T) type<T>': lambda value: TypeValue(type_name(type(value))),
    'dyn(T) dyn': lambda value: value,
    '_?_:_(bool, T, T) T': only_typed,
    '_[_](list<T>, int) T': only_typed,
    '_[_](map<K,V>, K) V': only_typed,
    '@not_strictly_false(bool) bool': only_typed,
}
OPTIONALS: Table = {
    'optional/of(T) optional_type<T>': OptionalValue,
    'optional/ofNonZeroValue(T) optional_type<T>': lambda value: OptionalValue(value) if value else OPTIONAL_NONE,
    'optional/none() optional_type<T>': lambda: OPTIONAL_NONE,
    'optional/unwrap(list<optional_type<T>>) list<T>': _unwrap,
    'list<optional_type<T>>.unwrapOpt() list<T>': _unwrap,
    'list<T>.first() optional_type<T>': lambda items: OptionalValue(items[0]) if items else OPTIONAL_NONE,
    'list<T>.last() optional_type<T>': lambda items: OptionalValue(items[-1]) if items else OPTIONAL_NONE,
    'optional_type<T>.hasValue() bool': lambda maybe: maybe.present,
    'optional_type<T>.value() T': _value,
    'optional_type<T>.or(optional_type<T>) optional_type<T>': only_typed,
    'optional_type<T>.orValue(T) T': only_typed,
    '_[_](optional_type<list<T>>, int) optional_type<T>': only_typed,
    '_[_](optional_type<map<K,V>>, K) optional_type<V>': only_typed,
    '_[?_](list<T>|optional_type<list<T>>, int) optional_type<T>': only_typed,
    '_[?_](map<K,V>|optional_type<map<K,V>>, K) optional_type<V>': only_typed,
}
TWO_VARIABLES: Table = {
    'cel/@mapInsert(map<K,V>, K, V) map<K,V>': only_typed,
    'cel/@mapInsert(map<K,V>, map<K,V>) map<K,V>': only_typed,
}
