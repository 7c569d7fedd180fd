"""Draws odd schemas that a CustomResourceDefinition may still have, and values that fit them more or less."""

from random import Random
from typing import Any

from kapi.schemas.props import (
    EMBEDDED_RESOURCE,
    INT_OR_STRING,
    LIST_KEYS,
    LIST_TYPE,
    MAP_TYPE,
    PRESERVE_UNKNOWN,
    SchemaProps,
)
from tests.support.kapi.crd.schemas import RULES

NAMES = ('a', 'b', 'a-b', 'a.b', '', 'namespace', 'metadata', 'kind', 'items', '$ref', 'é')
COUNTS = (-1, 0, 1, 3, 2**63 - 1)
NUMBERS = (0, 1, -1, 2.0, 0.5, -0.0, 5e-324, 1e308, -1e308, 2**53, 2**63 - 1, -(2**63), 2**63)
TEXTS = (
    '',
    'x',
    'é',
    '\0',
    '1s',
    'YQ==',
    '2020-01-01',
    '0000-01-01T00:00:00Z',
    '9999-12-31T23:59:59-23:00',
    '9999999h',
)
FORMATS = ('', 'byte', 'date', 'date-time', 'duration', 'int32', 'float', 'uri', 'ipv4', 'isbn', 'unknown')
EXPRESSIONS = (
    'true',
    'self == self',
    'self == oldSelf',
    'self in [self]',
    'type(self) != string',
    'dyn(self) < 1',
    'dyn(self).isSorted()',
    'dyn(self).sum() == 0',
    "'%s'.format([dyn(self)]) != ''",
    'size(dyn(self) + dyn(oldSelf)) > 0',
)
CHOICES: dict[str, tuple[Any, ...]] = {
    **dict.fromkeys(('minLength', 'maxLength', 'minItems', 'maxItems', 'minProperties', 'maxProperties'), COUNTS),
    **dict.fromkeys(('minimum', 'maximum', 'multipleOf'), NUMBERS),
    **dict.fromkeys(('exclusiveMinimum', 'exclusiveMaximum'), (True, False)),
    'format': FORMATS,
    'pattern': ('', '^x$', r'\pL', '(?i)X'),
    'required': ([], ['a'], ['a', 'a'], ['']),
}
"""The keywords that any schema may have, whatever its type, and their values."""


def anything(rng: Random, depth: int = 2) -> Any:
    """A JSON value of any type."""
    if depth and rng.random() < 0.2:
        return [anything(rng, depth - 1) for _ in range(rng.randrange(3))]
    if depth and rng.random() < 0.2:
        return {name: anything(rng, depth - 1) for name in rng.sample(NAMES, rng.randrange(3))}
    return rng.choice((None, True, *NUMBERS, *TEXTS))


def _constraints(rng: Random, depth: int) -> SchemaProps:
    props = {word: rng.choice(CHOICES[word]) for word in rng.sample([*CHOICES], rng.randrange(3))}
    if rng.random() < 0.1:
        props['enum'] = rng.choices([anything(rng), anything(rng)], k=rng.randrange(4))
    if depth and rng.random() < 0.15:
        parts = [_constraints(rng, depth - 1) for _ in range(rng.randrange(3))]
        props[rng.choice(('allOf', 'anyOf', 'oneOf'))] = parts
    if depth and rng.random() < 0.05:
        props['not'] = _constraints(rng, depth - 1)
    return props


def _list(rng: Random, depth: int) -> SchemaProps:
    props: SchemaProps = {'type': 'array', 'items': schema(rng, depth)}
    keys = [*props['items'].get('properties', ())][:2]
    if keys and rng.random() < 0.5:
        props['items']['required'] = keys
        return props | {LIST_TYPE: 'map', LIST_KEYS: keys}
    return props | rng.choice(({}, {LIST_TYPE: 'set'}))


def _object(rng: Random, depth: int) -> SchemaProps:
    if rng.random() < 0.3:
        return {'type': 'object', 'additionalProperties': rng.choice((True, False, schema(rng, depth)))}
    properties = {name: schema(rng, depth) for name in rng.sample(NAMES, rng.randrange(4))}
    more = rng.choice(
        ({}, {PRESERVE_UNKNOWN: True}, {EMBEDDED_RESOURCE: True}, {MAP_TYPE: 'atomic'}, {'additionalProperties': True})
    )
    return {'type': 'object', 'properties': properties, **more}


def schema(rng: Random, depth: int = 2) -> SchemaProps:
    """A schema that is mostly structural."""
    props: SchemaProps
    if depth and rng.random() < 0.7:
        props = rng.choice((_list, _object))(rng, depth - 1)
    else:
        scalars = [{'type': name} for name in ('string', 'integer', 'number', 'boolean')]
        props = rng.choice([*scalars, {INT_OR_STRING: True}, {PRESERVE_UNKNOWN: True}])
    props |= _constraints(rng, 2)
    if rng.random() < 0.15:
        props['nullable'] = True
    if rng.random() < 0.1:
        props['default'] = value(rng, props)
    if rng.random() < 0.15:
        props[RULES] = [{'rule': rng.choice(EXPRESSIONS)}]
    return props


def value(rng: Random, props: SchemaProps) -> Any:
    """A value that mostly has the type of the schema."""
    if rng.random() < 0.1:
        return rng.choice((None, anything(rng)))
    match props.get('type'):
        case 'array':
            return [value(rng, props['items']) for _ in range(rng.randrange(3))]
        case 'object' if isinstance(props.get('additionalProperties'), dict):
            return {name: value(rng, props['additionalProperties']) for name in rng.sample(NAMES, rng.randrange(3))}
        case 'object':
            head = {'apiVersion': 'v1', 'kind': 'A'} if props.get(EMBEDDED_RESOURCE) else {}
            return head | {name: value(rng, below) for name, below in props.get('properties', {}).items()}
        case 'string':
            return rng.choice(TEXTS)
        case 'integer' | 'number':
            return rng.choice(NUMBERS)
        case 'boolean':
            return rng.random() < 0.5
    return anything(rng)
