"""The JSON types of a schema's own keywords, checked before anything else reads the schema.

Decoding a definition does not look into `items` and `additionalProperties`, which may be of several types.
"""

from __future__ import annotations

from collections.abc import Iterator
from typing import Any

from kapi.registry.broken import invalid
from kapi.registry.strategy import Invalid
from kapi.schemas.structural import EMBEDDED, INT_OR_STRING, LIST_KEYS, LIST_TYPE, MAP_TYPE, PRESERVE

Errors = list[tuple[str, Any, str]]
"""(relative path, value, complaint). Callers prepend their step, so a valid schema builds no paths."""

_JUNCTORS = ('allOf', 'anyOf', 'oneOf')
_ELEMENTS = {'required': str, LIST_KEYS: str, 'x-kubernetes-validations': dict, **dict.fromkeys(_JUNCTORS, dict)}
_TYPES: dict[str, tuple[type, ...]] = {
    **dict.fromkeys(('type', 'format', 'pattern', 'title', 'description', LIST_TYPE, MAP_TYPE), (str,)),
    **dict.fromkeys(('rule', 'message', 'messageExpression', 'reason', 'fieldPath'), (str,)),
    **dict.fromkeys(('nullable', 'exclusiveMinimum', 'exclusiveMaximum', PRESERVE, EMBEDDED, INT_OR_STRING), (bool,)),
    **dict.fromkeys(('minLength', 'maxLength', 'minItems', 'maxItems', 'minProperties', 'maxProperties'), (int,)),
    **dict.fromkeys(('minimum', 'maximum', 'multipleOf'), (int, float)),
    **dict.fromkeys(('enum', *_ELEMENTS), (list,)),
    'properties': (dict,), 'not': (dict,), 'items': (dict, list), 'additionalProperties': (dict, bool),
}  # fmt: skip


def check_shape(props: Any, at: str) -> Iterator[Invalid]:
    """Also removes nulls as Go's decoder does: a null keyword is absent, and a null property is an empty schema."""
    for path, value, why in _malformed(props):
        yield invalid(at + path, value, why)


def _malformed(props: Any) -> Errors:
    if not isinstance(props, dict):
        return [('', props, 'must be an object')]
    found: Errors = []
    deeper: list[tuple[str, Errors]] = []
    nulls = []
    for word, value in props.items():
        kind = type(value)
        if kind not in _TYPES.get(word, ()) or (word in _ELEMENTS and set(map(type, value)) - {_ELEMENTS[word]}):
            if value is None:
                nulls.append(word)
            elif word in _TYPES:
                found.append((f'.{word}', value, 'is of the wrong type'))
        elif kind is not str:
            deeper += _malformed_below(word, value)
    for word in nulls:
        del props[word]
    while deeper:
        step, errors = deeper.pop()
        found += [(step + path, value, why) for path, value, why in errors]
    return found


def _malformed_below(word: str, value: Any) -> Iterator[tuple[str, Errors]]:
    if word == 'properties':
        for key, below in value.items():
            if below is None:
                value[key] = {}
            elif errors := _malformed(below):
                yield f'.properties[{key}]', errors
    elif type(value) is dict and (errors := _malformed(value)):
        yield f'.{word}', errors
    elif _ELEMENTS.get(word) is dict:
        yield from ((f'.{word}[{i}]', errors) for i, errors in enumerate(map(_malformed, value)) if errors)
