"""How Go's templates print JSON values, and their functions.

Source: the documentation of Go's text/template and fmt; Docker's manual, "Format command and log output".
"""

import json
import operator
import re
from collections.abc import Callable
from typing import Any

_VERB = re.compile(r'%(-?\d{0,3}(?:\.\d{1,3})?)(.)')


class GoMap(dict[str, Any]):
    """An object with arbitrary keys, such as labels. A missing key is an error only in a plain dict."""


class _Missing:
    def __bool__(self) -> bool:
        return False

    def __str__(self) -> str:
        return '<no value>'


MISSING = _Missing()
"""The value of a key that a `GoMap` lacks."""


def printed(value: object) -> str:
    """A value as Go's `%v` prints it."""
    match value:
        case None:
            return '<nil>'
        case bool():
            return str(value).lower()
        case list():
            return f'[{" ".join(map(printed, value))}]'
        case dict():
            return f'map[{" ".join(f"{key}:{printed(value[key])}" for key in sorted(value))}]'
    return str(value)


def _json(value: object) -> str:
    return json.dumps(None if value is MISSING else value, ensure_ascii=False, separators=(',', ':'))


def _index(value: Any, *keys: object) -> object:
    for key in keys:
        value = value.get(key, '') if isinstance(value, dict) else value[key]
    return value


def _printf(pattern: str, *values: object) -> str:
    left = list(values)

    def fill(found: re.Match[str]) -> str:
        width, verb = found.groups()
        if verb == '%':
            return verb
        if verb not in 'dqstv':
            raise ValueError(f'printf has %d, %q, %s, %t and %v here, but not %{verb}')
        value = left.pop(0)
        if verb == 'd':
            return f'%{width}d' % value
        return f'%{width}s' % (_json(value) if verb == 'q' else printed(value))

    return _VERB.sub(fill, pattern)


FUNCTIONS: dict[str, Callable[..., object]] = {
    'and': lambda *values: next((value for value in values if not value), values[-1]),
    'or': lambda *values: next(filter(None, values), values[-1]),
    'not': operator.not_,
    'eq': lambda first, *others: first in others,
    'ne': operator.ne,
    'lt': operator.lt,
    'le': operator.le,
    'gt': operator.gt,
    'ge': operator.ge,
    'len': len,
    'index': _index,
    'slice': lambda value, start=0, end=None: value[start:end],
    'printf': _printf,
    'println': lambda *values: ' '.join(map(printed, values)) + '\n',
    'json': _json,
    'join': lambda values, separator: separator.join(values),
    'split': str.split,
    'lower': str.lower,
    'upper': str.upper,
    'truncate': lambda text, length: text[:length],
}
