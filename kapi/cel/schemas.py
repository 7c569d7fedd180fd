"""A custom resource as rules see it: the types and values that follow from its schema.

Source: apiserver pkg/cel/common/{schemas,values}.go.
"""

from __future__ import annotations

import base64
from collections.abc import Callable, Mapping
from functools import partial
from typing import Any

from kapi.cel.checker import DYN, STRING, Type
from kapi.cel.decls import decl_of
from kapi.cel.library.times import duration, timestamp
from kapi.cel.values import EvalError, Unordered
from kapi.schemas.formats import go_duration
from kapi.schemas.structural import EMBEDDED, INT_OR_STRING, LIST_KEYS, LIST_TYPE, PRESERVE, Props, child

_NAMES = dict.fromkeys(('name', 'generateName'), STRING)
_RESOURCE = {'apiVersion': STRING, 'kind': STRING, 'metadata': Type('object', fields=_NAMES.get)}
_FORMATS: Mapping[str, Callable[[str], Any]] = {
    'date-time': lambda text: timestamp(text.upper()),
    'date': lambda text: timestamp(f'{text}T00:00:00Z'),
    'duration': lambda text: duration(go_duration(text)),
    'byte': base64.b64decode,
}


def type_of_schema(props: Props, *, root: bool = False) -> Type:
    """root: the schema of a whole object."""
    match props.get('type'):
        case _ if props.get(INT_OR_STRING):
            return DYN
        case 'array':
            return Type('list', (type_of_schema(props.get('items') or {}),))
        case 'object' if isinstance(props.get('additionalProperties'), dict):
            return Type('map', (STRING, type_of_schema(props['additionalProperties'])))
        case 'object' if props.get(PRESERVE) and not props.get('properties'):
            return DYN
        case 'object':
            return Type('object', fields=partial(_field, props, root))
    scalar = decl_of(props)
    return DYN if scalar is None else Type(scalar.kind)


def _field(props: Props, root: bool, name: str) -> Type | None:
    declared = (props.get('properties') or {}).get(name)
    if name in _RESOURCE and (root or props.get(EMBEDDED)):
        return DYN if not root and declared and declared.get('properties') else _RESOURCE[name]
    return None if declared is None else type_of_schema(declared)


def to_cel(props: Props | None, value: Any) -> Any:
    """A field that is null counts as absent."""
    if props is None:
        return value
    match value:
        case int() if props.get('type') == 'number' and not props.get(INT_OR_STRING):
            return float(value)
        case str() if props.get('format') in _FORMATS:
            try:
                return _FORMATS[props['format']](value)
            except (EvalError, ValueError):  # stored before the format was declared; a rule that uses it fails
                return value
        case list():
            items = [to_cel(props.get('items'), item) for item in value]
            return Unordered(items, props.get(LIST_KEYS) or ()) if props.get(LIST_TYPE) in {'set', 'map'} else items
        case dict():
            named = props.get('properties') or {}
            return {k: to_cel(child(props, k), v) for k, v in value.items() if v is not None or k not in named}
    return value
