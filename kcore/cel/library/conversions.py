"""Conversions between types, and `format`.

Source: cel-go common/types (ConvertToType), ext/formatting.go; the cel-spec's tests of conversions and timestamps.
"""

import json
import re
from collections.abc import Iterator, Mapping
from decimal import Decimal
from math import isfinite
from typing import Any

from kcore.cel.library.table import Table
from kcore.cel.library.times import Duration, Timestamp
from kcore.cel.values import (
    INT_MIN,
    PROTOBUF_NAMES,
    UINT_MAX,
    EvalError,
    NoOverload,
    TypeValue,
    int64,
    type_name,
    uint64,
)
from kcore.effort import spend

_CLAUSE = re.compile(r'%(?:\.(?P<digits>[0-9]{0,3}))?(?P<verb>.?)', re.DOTALL)
_WHOLE = ('int', 'uint')
_VERBS: Mapping[str, tuple[tuple[str, ...], str]] = {
    's': (
        (*_WHOLE, 'string', 'bool', 'bytes', 'double', 'map', 'list', 'type', 'duration', 'timestamp', 'null_type'),
        'string clause can only be used on strings, bools, bytes, ints, doubles, maps, lists, types, durations, and timestamps',  # noqa: E501
    ),
    'd': (_WHOLE, 'decimal clause can only be used on integers'),
    'f': (('double', 'string'), 'fixed-point clause can only be used on doubles'),
    'e': (('double', 'string'), 'scientific clause can only be used on doubles'),
    'b': ((*_WHOLE, 'bool'), 'only integers and bools can be formatted as binary'),
    'o': (_WHOLE, 'octal clause can only be used on integers'),
    **dict.fromkeys(
        'xX', ((*_WHOLE, 'string', 'bytes'), 'only integers, byte buffers, and strings can be formatted as hex')
    ),
}
"""The types that each verb of `format` takes, and its complaint about others."""
_RAISED = str.maketrans('-0123456789', '⁻⁰¹²³⁴⁵⁶⁷⁸⁹', '+')
_QUOTED = str.maketrans({c: f'\\{e}' for c, e in zip('\a\b\f\n\r\t\v\\"', 'abfnrtv\\"', strict=True)})
_BOOLS = {
    **dict.fromkeys(('1', 't', 'T', 'true', 'True', 'TRUE'), True),
    **dict.fromkeys(('0', 'f', 'F', 'false', 'False', 'FALSE'), False),
}
_INT = re.compile('[+-]?[0-9]{1,100}')
_UINT = re.compile('[0-9]{1,100}')
_DOUBLE = re.compile(
    r'[+-]?(?:(?:[0-9]++\.?[0-9]*|\.[0-9]+)(?:e[+-]?[0-9]+)?|inf|infinity|nan)', re.IGNORECASE | re.ASCII
)


def to_string(value: Any) -> str:
    """Implements `string(value)`."""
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
    """Format a number as Go's `%g` does: the shortest exact text, with an exponent below -4 and above 5."""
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


def clauses(template: str, count: int) -> Iterator[re.Match[str]]:
    """The clauses of a format string, for `count` arguments. Raises EvalError."""
    for index, found in enumerate(c for c in _CLAUSE.finditer(template) if c[0] != '%%'):
        if found[0] == '%':
            raise EvalError('unexpected end of string')
        if index >= count:
            raise EvalError(f'index {index} out of range')
        if found['digits'] == '' or not found['verb']:
            raise EvalError('could not parse formatting clause: error while parsing precision')
        if found['verb'] not in _VERBS:
            raise EvalError(f'could not parse formatting clause: unrecognized formatting clause "{found["verb"]}"')
        yield found


def check_clause(verb: str, given: str) -> None:
    """Raises EvalError unless the verb takes a value of the type `given`."""
    types, complaint = _VERBS[verb]
    if given not in types:
        raise EvalError(f'error during formatting: {complaint}, was given {PROTOBUF_NAMES.get(given, given)}')


def format_text(template: str, values: list[Any]) -> str:
    """Implements `template.format(values)`."""
    filled = iter(
        [_clause(c['verb'], c['digits'] or '6', values[i]) for i, c in enumerate(clauses(template, len(values)))]
    )
    return _CLAUSE.sub(lambda found: '%' if found[0] == '%%' else next(filled), template)


def _clause(verb: str, digits: str, value: Any) -> str:
    check_clause(verb, type_name(type(value)))
    match verb, value:
        case 's', _:
            return _shown(value)
        case 'f' | 'e', _:
            return _real(value, int(digits), scientific=verb == 'e')
        case 'x' | 'X', str() | bytes():
            found = (value.encode() if isinstance(value, str) else value).hex()
            return found.upper() if verb == 'X' else found
    return format(int(value), verb)


def _real(value: float | str, digits: int, *, scientific: bool) -> str:
    """Format a double in the en-US locale. As upstream, the precision of the scientific form sets its width."""
    if isinstance(value, str) and value not in {'NaN', 'Infinity', '-Infinity'}:
        raise EvalError('error during formatting: the clause can only be used on doubles, was given string')
    number = float(value)
    if not isfinite(number):
        shown = {'inf': '∞', '-inf': '-∞'}.get(str(number), 'NaN')
    elif scientific:
        mantissa, _, exponent = f'{number:e}'.partition('e')
        shown = f'{mantissa}\N{MULTIPLICATION SIGN}10{exponent.translate(_RAISED)}'
    else:
        shown = f'{number:,.{digits}f}'
    return shown.rjust(digits) if scientific else shown


def _shown(value: Any) -> str:
    match value:
        case None:
            return 'null'
        case list():
            return f'[{", ".join(map(_literal, value))}]'
        case Mapping():
            return f'{{{", ".join(sorted(f"{_literal(k)}:{_literal(v)}" for k, v in value.items()))}}}'
        case _:
            return to_string(value)


def _literal(value: Any) -> str:
    """Format a value as an element of a list or a map."""
    spend(8 + (len(value) if isinstance(value, str | bytes) else 0))  # a list may have one value many times
    match value:
        case str():
            return json.dumps(value, ensure_ascii=False)
        case bytes():
            return f'b{json.dumps(_decoded(value), ensure_ascii=False)}'
        case float():
            return f'{value:.6f}'
        case Timestamp():
            return f'timestamp("{to_string(value)}")'
        case Duration():
            return f'duration("{to_string(value)}")'
        case _:
            return _shown(value)


FORMATTING: Table = {
    'string.format(list<dyn>) string': format_text,
    'strings/quote(string) string': lambda text: f'"{text.translate(_QUOTED)}"',
}
STANDARD: Table = {
    'string(string|bool|int|uint|double|bytes|timestamp|duration) string': to_string,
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
