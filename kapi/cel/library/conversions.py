"""Conversions between types, and `format`.

Source: cel-go common/types (ConvertToType), ext/formatting.go; the cel-spec's tests of conversions and timestamps.
"""

from __future__ import annotations

import json
import re
from collections.abc import Mapping
from decimal import Decimal
from math import isfinite
from typing import Any

from kapi.cel.library.table import Table
from kapi.cel.library.times import Duration, Timestamp
from kapi.cel.values import INT_MIN, UINT_MAX, EvalError, NoOverload, TypeValue, int64, uint64

_FORMAT = re.compile(r'%(?:\.([0-9]{1,3}))?(.?)')
_BOOLS = {
    **dict.fromkeys(('1', 't', 'T', 'true', 'True', 'TRUE'), True),
    **dict.fromkeys(('0', 'f', 'F', 'false', 'False', 'FALSE'), False),
}
_INT, _UINT = re.compile('[+-]?[0-9]{1,100}'), re.compile('[0-9]{1,100}')
_DOUBLE = re.compile(
    r'[+-]?(?:(?:[0-9]++\.?[0-9]*|\.[0-9]+)(?:e[+-]?[0-9]+)?|inf|infinity|nan)', re.IGNORECASE | re.ASCII
)


def text(value: Any) -> str:
    """`string(value)`."""
    match value:
        case bool():
            return 'true' if value else 'false'
        case str() | int() | Duration() | Timestamp():
            return str(value)
        case float():
            return _number(value)
        case TypeValue():
            return value.name
        case bytes():
            return _decoded(value)
        case _:
            raise NoOverload


def _plain(amount: Decimal) -> str:
    whole = f'{amount:f}'
    return whole.rstrip('0').rstrip('.') if '.' in whole else whole


def _number(value: float) -> str:
    """As Go's `%g`: the shortest text that is the same number, with an exponent below -4 and above 5."""
    if not isfinite(value):
        return {'inf': '+Inf', '-inf': '-Inf'}.get(str(value), 'NaN')
    exact = Decimal(repr(value))
    if not value or -4 <= exact.adjusted() < 6:
        return _plain(exact)
    sign, (first, *rest), _ = exact.normalize().as_tuple()
    fraction = ''.join(map(str, rest))
    return f'{"-" * sign}{first}{"." if fraction else ""}{fraction}e{exact.adjusted():+03d}'


def _decoded(value: bytes) -> str:
    try:
        return value.decode()
    except UnicodeDecodeError:
        raise EvalError('invalid UTF-8 in bytes, cannot convert to string') from None


def _matching(syntax: re.Pattern[str], value: str, target: str) -> str:
    if not syntax.fullmatch(value):
        raise EvalError(f"type conversion error from 'string' to '{target}'")
    return value


def _bool(value: str) -> bool:
    if value not in _BOOLS:
        raise EvalError("type conversion error from 'string' to 'bool'")
    return _BOOLS[value]


def _truncated(value: float) -> int:
    if not INT_MIN < value < UINT_MAX:
        raise EvalError('integer overflow')
    return int(value)


def format_text(template: str, values: list[Any]) -> str:
    """`template.format(values)`."""
    left = list(values)

    def one(found: re.Match[str]) -> str:
        digits, verb = found.groups()
        if verb == '%':
            return '%'
        if not left:
            raise EvalError('index out of range of format arguments')
        return _clause(verb, digits or '6', left.pop(0))

    return _FORMAT.sub(one, template)


def _clause(verb: str, digits: str, value: Any) -> str:
    whole = isinstance(value, int) and not isinstance(value, bool)
    match verb:
        case 's':
            return _shown(value)
        case 'f' | 'e' if isinstance(value, int | float) and not isinstance(value, bool):
            return format(float(value), f'.{digits}{verb}')
        case 'b' if isinstance(value, bool):
            return str(int(value))
        case 'x' | 'X' if isinstance(value, str | bytes):
            found = (value.encode() if isinstance(value, str) else value).hex()
            return found.upper() if verb == 'X' else found
        case 'd' | 'b' | 'o' | 'x' | 'X' if whole:
            return format(value, verb)
        case _:
            raise NoOverload


def _shown(value: Any) -> str:
    match value:
        case None:
            return 'null'
        case list():
            return f'[{", ".join(map(_literal, value))}]'
        case Mapping():
            return f'{{{", ".join(sorted(f"{_literal(k)}:{_literal(v)}" for k, v in value.items()))}}}'
        case _:
            return text(value)


def _literal(value: Any) -> str:
    """An element of a list or a map."""
    match value:
        case str():
            return json.dumps(value, ensure_ascii=False)
        case bytes():
            return f'b{json.dumps(_decoded(value), ensure_ascii=False)}'
        case float():
            return f'{value:.6f}'
        case Timestamp():
            return f'timestamp("{text(value)}")'
        case Duration():
            return f'duration("{text(value)}")'
        case _:
            return _shown(value)


TABLE: Table = {
    'string(string|bool|int|uint|double|bytes|timestamp|duration|type) string': text,
    'string.format(list) string': format_text,
    'int(int|uint) int': int64,
    'int(double) int': lambda value: int64(_truncated(value)),
    'int(string) int': lambda value: int64(int(_matching(_INT, value, 'int'))),
    'uint(int|uint) uint': uint64,
    'uint(double) uint': lambda value: uint64(_truncated(value)),
    'uint(string) uint': lambda value: uint64(int(_matching(_UINT, value, 'uint'))),
    'double(int|uint|double) double': float,
    'double(string) double': lambda value: float(_matching(_DOUBLE, value, 'double')),
    'bool(bool) bool': bool,
    'bool(string) bool': _bool,
    'bytes(bytes) bytes': bytes,
    'bytes(string) bytes': str.encode,
}
