"""A custom resource as rules see it: the types and values that follow from its schema.

Source: apiserver pkg/cel/common/{schemas,values}.go.
"""

from __future__ import annotations

import base64
from collections.abc import Callable, Mapping
from contextlib import suppress
from functools import partial
from typing import Any

from kapi.cel.decls import Decl
from kapi.schemas.structural import INT_OR_STRING, LIST_KEYS, LIST_TYPE, Props, child
from kcore.cel.library.times import duration, timestamp
from kcore.cel.names import RESERVED, escape
from kcore.cel.types import STRING, Type, list_of, map_of
from kcore.cel.values import EvalError, Unordered
from kcore.meta.formats import go_duration

_FORMATS: Mapping[str, Callable[[str], Any]] = {
    'date-time': lambda text: timestamp(text.upper()),
    'date': lambda text: timestamp(f'{text}T00:00:00Z'),
    'duration': lambda text: duration(go_duration(text)),
    'byte': base64.b64decode,
}


def type_of_decl(decl: Decl, name: str = 'selfType') -> Type:
    if decl.kind == 'object':
        return Type(name, fields=partial(_field, decl, name))
    if decl.items is None:
        return Type(decl.kind)
    if decl.kind == 'list':
        return list_of(type_of_decl(decl.items, f'{name}.@idx'))
    return map_of(STRING, type_of_decl(decl.items, f'{name}.@elem'))


def _field(decl: Decl, name: str, identifier: str) -> Type | None:
    identifier = escape(identifier) if identifier in RESERVED else identifier
    found = decl.field(identifier)
    return None if found is None else type_of_decl(found, f'{name}.{identifier}')


def to_cel(props: Props | None, value: Any, made: dict[tuple[int, int], Any] | None = None) -> Any:
    """Convert a JSON value to the CEL value that its schema implies. A field that is null counts as absent.

    `made` keeps converted lists and maps by identity, so that the parts of one object are converted once.
    """
    if props is None:
        return value
    if isinstance(value, str):
        if props.get('format') in _FORMATS:
            with suppress(EvalError, ValueError):  # stored before the format was declared; a rule that uses it fails
                return _FORMATS[props['format']](value)
        return value
    if not isinstance(value, dict | list):
        is_float = isinstance(value, int) and props.get('type') == 'number' and not props.get(INT_OR_STRING)
        return float(value) if is_float else value
    made = {} if made is None else made
    key = (id(props), id(value))
    if key in made:
        return made[key]
    if isinstance(value, dict):
        named = props.get('properties') or {}
        made[key] = {k: to_cel(child(props, k), v, made) for k, v in value.items() if v is not None or k not in named}
    else:
        items = [to_cel(props.get('items'), item, made) for item in value]
        made[key] = Unordered(items, props.get(LIST_KEYS) or ()) if props.get(LIST_TYPE) in {'set', 'map'} else items
    return made[key]
