"""The quick search for duplicates in sets and keyed lists agrees with the walk that words them."""

import random

from kapi.crd import values
from kapi.schemas.props import LIST_KEYS, LIST_TYPE


def schema(rng, depth):
    if not depth:
        return {}
    unique = rng.choice([{}, {LIST_TYPE: 'atomic'}, {LIST_TYPE: 'set'}, {LIST_TYPE: 'map', LIST_KEYS: ['a']}])
    below = schema(rng, depth - 1)
    other = schema(rng, depth - 1)
    named = {'properties': {'a': below}}
    return rng.choice([unique | {'items': below}, named, named | {'additionalProperties': other}])


def value(rng, props):
    if not props or rng.random() < 0.1:
        return rng.choice([None, 1, 'x', [1, 1], {'a': 1}])
    if 'items' in props:
        return [value(rng, props['items']) for _ in range(rng.randrange(3))]
    return {'a': value(rng, props['properties']['a']), 'b': value(rng, props.get('additionalProperties'))}


def test_duplicates_are_found_wherever_the_whole_walk_finds_them():
    rng = random.Random(1)
    refused = 0
    for _ in range(1500):
        props = schema(rng, 3)
        new = value(rng, props)
        old = rng.choice([value(rng, props), values.MISSING])
        expected = [] if any(values._repeated(props, old)) else [*values._repeated(props, new)]
        assert values.Values(props).repetitions(new, old) == expected
        refused += bool(expected)
    assert refused > 50


def test_a_set_is_checked_beside_a_property_without_a_schema():
    props = {'properties': {'odd': None, 'tags': {LIST_TYPE: 'set'}}}
    errors = values.Values(props).repetitions({'odd': [1, 1], 'tags': [1, 2, 1]})
    assert [error.field for error in errors] == ['tags[2]']
