"""The one-pass checks of built-in and custom objects agree with the general walks."""

from __future__ import annotations

import random
import re
from collections.abc import Iterator
from typing import Any

import orjson
import pytest
from hypothesis import given
from hypothesis import strategies as st

from kapi.schemas import structural
from kapi.schemas.builtin import schema_for
from kapi.schemas.schema import Findings
from kapi.schemas.sieve import is_base64
from kapi.storage.codec import clone
from kcore.meta import gvk
from tests.kapi.objects import value_of

ODD = (None, None, None, [], {}, [None], {'x': None}, {'x': 'y'}, '', 'x', 0, 1.0, True, 2**31, '2024-02-30T00:00:00Z')


def places(value: Any) -> Iterator[tuple[Any, Any]]:
    for key in list(value) if isinstance(value, dict) else range(len(value)) if isinstance(value, list) else ():
        yield value, key
        yield from places(value[key])


def variants(obj: Any, rng: random.Random, count: int) -> Iterator[Any]:
    for _ in range(count):
        holder, key = rng.choice(list(places(variant := clone(obj))))
        holder[key] = clone(rng.choice(ODD))
        yield variant


@pytest.mark.parametrize('resource', [gvk.PODS, gvk.NODES, gvk.SECRETS, gvk.LEASES, gvk.CRDS], ids=str)
def test_the_sieve_passes_only_valid_objects_and_hides_no_error(resource):
    schema, rng, verdicts = schema_for(resource), random.Random(1), set()
    for _ in range(12):
        for obj in variants(value_of(schema.root, rng) | {'kind': 'K'}, rng, 15):
            found, sifted = schema.inspect(obj), clone(obj)
            verdicts.add(passed := schema.sift(sifted))
            assert schema.inspect(sifted) == found
            if passed:
                schema.drop_nulls(obj)
                assert (found, orjson.dumps(sifted)) == (Findings(), orjson.dumps(obj))
    assert verdicts == {True, False}


@given(
    st.lists(st.sampled_from(['AAAA', 'A+==', 'A/9=', 'A===', '=AAA', 'A', 'AA-A', 'AAéA']), max_size=3).map(''.join)
)
def test_base64_is_groups_of_four_with_padding_only_at_the_end(text):
    assert is_base64(text) == bool(re.fullmatch('([A+/9]{4})*([A+/9]{2}==|[A+/9]{3}=)?', text))


def test_a_clean_custom_object_needs_no_pruning_and_no_defaults():
    item = {'type': 'object', 'properties': {'n': {'type': 'integer', 'default': 1}, 's': {'type': 'string'}}}
    fields = {
        'list': {'type': 'array', 'items': item},
        'map': {'type': 'object', 'additionalProperties': item},
        'free': {**item, structural.PRESERVE: True},
        'inner': {**item, structural.EMBEDDED: True},
    }
    props, verdicts = {'type': 'object', 'properties': fields}, set()
    shape, one = structural.Shape(props, root=True), {'n': 2, 's': 'a'}
    plain = {'kind': 'K', 'list': [one], 'map': {'a': one}, 'free': {**one, 'z': [1]}, 'inner': {**one, 'kind': 'I'}}
    for obj in (*variants(plain, random.Random(1), 400), {'inner': {**one, 'metadata': {'z': 1}}}):
        verdicts.add(clean := shape.is_clean(obj, defaulted=True))
        structural.prune(props, settled := clone(obj), root=True)
        structural.drop_nulls(props, settled)
        shape.default(settled)
        assert not clean or settled == obj
    assert verdicts == {True, False}
