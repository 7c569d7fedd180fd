"""The JSON types of a schema's own keywords, checked before anything else reads the schema.

Decoding a definition does not look into `items` and `additionalProperties`, which may be of several types.
"""

from __future__ import annotations

from collections.abc import Iterator
from typing import Any

from kapi.registry.broken import invalid
from kapi.registry.strategy import Invalid
from kapi.schemas.structural import EMBEDDED, INT_OR_STRING, LIST_KEYS, LIST_TYPE, MAP_TYPE, PRESERVE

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
    todo = [(props, at)]
    while todo:
        props, at = todo.pop()
        if not isinstance(props, dict):
            yield invalid(at, props, 'must be an object')
            continue
        for word, value in list(props.items()):
            if value is None:
                del props[word]
            elif word not in _TYPES:
                continue
            elif type(value) not in _TYPES[word] or (word in _ELEMENTS and set(map(type, value)) - {_ELEMENTS[word]}):
                yield invalid(f'{at}.{word}', value, 'is of the wrong type')
            elif word == 'properties':
                value.update({key: {} for key, below in value.items() if below is None})
                todo += ((below, f'{at}.properties[{key}]') for key, below in value.items())
            elif type(value) is dict:
                todo.append((value, f'{at}.{word}'))
            elif _ELEMENTS.get(word) is dict:
                todo += ((below, f'{at}.{word}[{i}]') for i, below in enumerate(value))
