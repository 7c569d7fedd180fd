"""A custom resource as rules see it: the types and values that follow from its schema.

Source: apiserver pkg/cel/common/{schemas,values}.go.
"""

import base64
import re
from collections.abc import Callable, Mapping
from functools import lru_cache, partial
from typing import Any

from kapi.cel.decls import Decl
from kapi.schemas.props import INT_OR_STRING, LIST_KEYS, LIST_TYPE, SchemaProps, child_schema
from kapi.schemas.pruning import WholeFloat
from kcore.cel.library.times import Timestamp, duration, timestamp
from kcore.cel.names import RESERVED_WORDS, escape
from kcore.cel.types import STRING, Type, list_of, map_of
from kcore.cel.values import EvalError, IncomparableList, UnorderedList, UnreadableValue, WithNulls, equality_key
from kcore.features import ungated
from kcore.features.gates import Gates
from kcore.meta.formats import go_duration

_URL_BASE64 = re.compile(r'(?:[\w-]{4})*+(?:[\w-]{2}==|[\w-]{3}=)?', re.ASCII)
_WITHOUT_ZONE = re.compile(r'.*T[0-9:.,]+')
_UNHASHABLE: Mapping[type, str] = {dict: 'map[string]interface {}', list: '[]interface {}', bytes: '[]uint8'}
"""Go's names of the types that cannot be the keys of its maps."""


class _NoInteger(UnreadableValue):
    error = 'invalid data, expected int, got float64'


class _NoIntOrString(UnreadableValue):
    error = 'invalid data, expected XIntOrString value to be either a string or integer'


def _date_time(text: str) -> Timestamp:
    """Unlike the check of the format, this needs a capital T and Z, and no zone."""
    return timestamp(f'{text}Z' if _WITHOUT_ZONE.fullmatch(text) else text or '1970-01-01T00:00:00Z')


def _bytes(text: str) -> bytes:
    """Upstream checks the format in the standard alphabet, but decodes that of URLs. So `+` and `/` fail."""
    letters = re.sub('[\r\n]', '', text)
    if not _URL_BASE64.fullmatch(letters):
        raise ValueError('illegal base64 data')
    return base64.urlsafe_b64decode(letters)


def _unreadable(what: str) -> UnreadableValue:
    value: UnreadableValue = type('Unparsed', (UnreadableValue,), {'error': f'Invalid {what}'})()
    return value


_FORMATS: Mapping[str, Callable[[str], Any]] = {
    'date-time': _date_time,
    'date': lambda text: timestamp(f'{text}T00:00:00Z'),
    'duration': lambda text: duration(go_duration(text)),
    'byte': _bytes,
}
_UNPARSED = {name: _unreadable(name if name == 'duration' else f'{name} formatted string') for name in _FORMATS}
UNPARSED_ERRORS = frozenset(value.error for value in _UNPARSED.values())
"""The errors of a rule that uses a string which does not have its format."""


def _formatted(name: str, text: str) -> Any:
    """The value of a string with a format. If it cannot be parsed, a rule that uses it fails."""
    try:
        return _FORMATS[name](text)
    except EvalError, ValueError:
        return _UNPARSED[name]


def type_of_decl(decl: Decl, name: str = 'selfType') -> Type:
    if decl.kind == 'object':
        return Type(name, fields=partial(_field, decl, name))
    if decl.items is None:
        return Type(decl.kind)
    if decl.kind == 'list':
        return list_of(type_of_decl(decl.items, f'{name}.@idx'))
    return map_of(STRING, type_of_decl(decl.items, f'{name}.@elem'))


def _field(decl: Decl, name: str, identifier: str) -> Type | None:
    identifier = escape(identifier) if identifier in RESERVED_WORDS else identifier
    found = decl.field(identifier)
    return None if found is None else type_of_decl(found, f'{name}.{identifier}')


def to_cel(props: SchemaProps | None, value: Any, made: dict[tuple[int, int], Any], gates: Gates) -> Any:
    """Convert a JSON value to the CEL value that its schema implies. A field that is null counts as absent.

    `made` keeps converted lists and maps by identity, so that the parts of one object are converted once.
    """
    if props is None:
        return value
    if isinstance(value, str):
        return _formatted(props['format'], value) if props.get('format') in _FORMATS else value
    if not isinstance(value, dict | list):
        if type(value) is WholeFloat:
            return _NoIntOrString() if props.get(INT_OR_STRING) else _NoInteger()
        is_float = isinstance(value, int) and props.get('type') == 'number' and not props.get(INT_OR_STRING)
        return float(value) if is_float else value
    key = (id(props), id(value))
    if key in made:
        return made[key]
    if isinstance(value, dict):
        named = props.get('properties') or {}
        fields = {
            k: to_cel(child_schema(props, k), v, made, gates)
            for k, v in value.items()
            if v is not None or k not in named
        }
        nulls = len(value) - len(fields)
        made[key] = (
            WithNulls(fields, nulls, is_comparable=gates.is_enabled(ungated.CEL_COMPARES_NULLS)) if nulls else fields
        )
    else:
        items = [to_cel(props.get('items'), item, made, gates) for item in value]
        made[key] = _unordered(props, value, items) if props.get(LIST_TYPE) in {'set', 'map'} else items
    return made[key]


def _unordered(props: SchemaProps, given: list[Any], items: list[Any]) -> UnorderedList:
    """A set or a keyed list, whose JSON elements `given` have the CEL values `items`.

    Upstream compares by looking up CEL values among the JSON ones, and CEL's names of the keys in JSON objects. That
    fails where the two differ.
    """
    keys = props.get(LIST_KEYS) or ()
    if keys:
        plain = [key for key in keys if _is_own_identifier(key)]
        if len(plain) < len(keys):
            found = {equality_key([*map(item.get, plain)]) for item in given if isinstance(item, dict)}
            if len(found) < len(given):
                return IncomparableList(items, keys)
        return UnorderedList(items, keys)
    for before, item in zip(given, items, strict=True):
        name = _UNHASHABLE.get(type(before)) or _UNHASHABLE.get(type(item))
        if name:
            return IncomparableList(items, keys, f'internal error: runtime error: hash of unhashable type {name}')
        if type(before) is not type(item):
            return IncomparableList(items, keys)
    return UnorderedList(items)


@lru_cache(1024)
def _is_own_identifier(name: str) -> bool:
    return escape(name) == name
