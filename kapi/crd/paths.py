"""Paths to a field of a schema, as a rule's `fieldPath` and `selectableFields` spell them.

Source: apiextensions-apiserver pkg/apiserver/schema/cel/validation.go.
"""

import re

from kapi.schemas.props import SchemaProps

_TOKEN = re.compile(r"'.*?(?<!\\)'|'.*|[.\[\]]|[^.\[\]]+", re.DOTALL)
_ESCAPES = dict(zip("abfnrtv'\\", "\a\b\f\n\r\t\v'\\", strict=True))


class BadPath(ValueError):
    """A field path does not fit the schema; the text is upstream's."""


def resolve_field_path(path: str, props: SchemaProps, *, brackets: bool = True) -> tuple[str, SchemaProps]:
    """Resolve a field path in a schema. Returns the path as errors show it, and the field's schema. Raises BadPath."""
    tokens = (found[0] for found in _TOKEN.finditer(path))
    shown = ''
    for mark in tokens:
        if mark not in {'.', '['}:
            raise BadPath(f'expected [ or . but got: {mark}')
        if mark == '[' and not brackets:
            raise BadPath('array notation is not allowed')
        name = next(tokens, None)
        if name is None:
            raise BadPath('unexpected end of JSON path')
        if mark == '[':
            name = _unquoted(name, next(tokens, ''))
        if name in (props.get('properties') or ()):
            shown = f'{shown}.{name}' if shown else name
            props = props['properties'][name]
        elif not props.get('properties') and isinstance(props.get('additionalProperties'), dict):
            shown = f'{shown}[{name}]'
            props = props['additionalProperties']
        else:
            raise BadPath('does not refer to a valid field')
    return shown, props


def _unquoted(quoted: str, closing: str) -> str:
    if closing != ']' or not re.fullmatch(r"'(?:[^\\]|\\[abfnrtv'\\])*'", quoted):
        raise BadPath(f'expected single quoted string but got {quoted}')
    return re.sub(r'\\(.)', lambda found: _ESCAPES[found[1]], quoted[1:-1])
