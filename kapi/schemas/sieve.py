"""The usual check of a built-in object, in one pass: a function for each node of the schema, made on first use.

A sieve returns False for anything unusual, without a reason. `Schema.inspect` then decides, and words the error.
"""

from __future__ import annotations

import re
from collections.abc import Callable
from datetime import datetime
from functools import cache
from typing import Any

from kcore.meta import quantity
from kcore.meta.schema import ANY, Node

Sieve = Callable[[Any], object]
"""True if every field is known and has its type. Removes null fields, and optional lists and maps that are empty."""

INT_RANGES = {'int32': (-(2**31), 2**31 - 1), 'int64': (-(2**63), 2**63 - 1)}
_BASE64_LETTERS = b'ABCDEFGHIJKLMNOPQRSTUVWXYZabcdefghijklmnopqrstuvwxyz0123456789+/'
_TIME = re.compile(r'\d{4}-\d\d-\d\d[Tt](?!24)\d\d:\d\d:\d\d(?:[.,]\d+)?(?:[Zz]|[+-]\d\d:\d\d)', re.ASCII)
_EXACT_TYPES: dict[str, type] = {'string': str, 'boolean': bool}


@cache
def sieve_of(node: Node) -> Sieve:
    """Only for built-in schemas, because the result is kept for ever."""
    match node.type:
        case 'object':
            return _struct(node)
        case 'array' | 'map':
            return _collection(list if node.type == 'array' else dict, node.items or ANY)
        case 'int32' | 'int64':
            low, high = INT_RANGES[node.type]
            return lambda value: type(value) is int and low <= value <= high
        case _:
            return _SCALARS[node.type]


def _struct(node: Node) -> Sieve:
    exact = {key: _EXACT_TYPES.get(child.type) for key, child in node.fields.items()}
    optional = {key for key, child in node.fields.items() if child.type in {'array', 'map'}} - {*node.required}
    sieves: dict[str, Sieve] = {}

    def sift(value: Any) -> bool:
        if type(value) is not dict:
            return False
        absent: tuple[str, ...] = ()
        for key, item in value.items():
            if exact.get(key) is type(item):
                continue
            if key not in sieves:
                if key not in exact:
                    return False
                sieves[key] = sieve_of(node.fields[key])
            if not sieves[key](item):
                if item is not None:
                    return False
                absent += (key,)
            elif not item and key in optional:
                absent += (key,)
        for key in absent:
            del value[key]
        return True

    return sift


def _collection(container: type[Any], items: Node) -> Sieve:
    exact, sieve = _EXACT_TYPES.get(items.type), sieve_of(items)

    def sift(value: Any) -> bool:
        if type(value) is not container:
            return False
        for item in value.values() if container is dict else value:
            if type(item) is not exact and not sieve(item):
                return False
        return True

    return sift


def _is_time(value: Any) -> bool:
    try:
        return type(value) is str and bool(_TIME.fullmatch(value) and datetime.fromisoformat(value[:19]))
    except ValueError:
        return False


def _is_quantity(value: Any) -> bool:
    try:
        return type(value) in (str, int, float) and bool(quantity.format_of(value))
    except quantity.QuantityError:
        return False


def is_base64(value: Any) -> bool:
    if type(value) is not str or len(value) % 4 or not value.isascii():
        return False
    return not value.removesuffix('=').removesuffix('=').encode().translate(None, _BASE64_LETTERS)


_SCALARS: dict[str, Sieve] = {
    'any': lambda _: True,
    'boolean': lambda value: type(value) is bool,
    'bytes': is_base64,
    'int-or-string': lambda value: type(value) in (int, str),
    'micro-time': _is_time,
    'number': lambda value: type(value) in (int, float),
    'quantity': _is_quantity,
    'string': lambda value: type(value) is str,
    'time': _is_time,
}
