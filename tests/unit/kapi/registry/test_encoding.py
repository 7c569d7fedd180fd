"""The limits of bytes and of values for an object that is about to be stored."""

from unittest.mock import Mock

import orjson
import pytest

from kapi.errors import TooLarge
from kapi.registry.encoding import GROWTH_VALUES, encoded, weigh
from kapi.schemas import protoencode, sizes
from kapi.schemas.sizes import BODY_VALUES_MAX, DEPTH_MAX, VALUES_MAX, TooDeep, TooManyValues
from kapi.storage.base import VALUE_BYTES_MAX
from kapi.worker import Load, Worker
from tests.support.kapi.kinds.valid import STORED
from tests.support.kapi.registry import write

OWN_VALUES = 6
"""The values of `config_map()`."""


def config_map(values=OWN_VALUES, **metadata):
    own = {'name': 'a', **metadata}
    return {'kind': 'ConfigMap', 'apiVersion': 'v1', 'metadata': own, 'items': [0] * (values - OWN_VALUES)}


@pytest.fixture
def store(env):
    async def encode(obj, old=None, operation='Update'):
        how = write(operation=operation)
        return orjson.loads(await encoded(STORED['configmaps'], obj, old, how, Worker(env.disk)))

    return encode


@pytest.mark.parametrize(
    ('text', 'values'),
    [(b'0', 1), (b'[0,0,0]', 4), (b'[[[0]]]', 4), (b'[[],{},[]]', 4), (b'{"a,[":"{,,,"}', 2), (b'["\\",,",0]', 3)],
)
def test_json_is_over_a_limit_from_its_first_value_beyond(text, values):
    assert (sizes.has_more_values(text, values - 1), sizes.has_more_values(text, values)) == (True, False)


@pytest.mark.parametrize(
    ('stored', 'most'),
    [
        (None, VALUES_MAX),
        (BODY_VALUES_MAX, VALUES_MAX),
        (BODY_VALUES_MAX + 1, BODY_VALUES_MAX + 1 + GROWTH_VALUES),
    ],
)
async def test_only_an_object_that_is_stored_above_the_limit_of_values_may_grow_beyond_it(store, stored, most):
    old = stored and config_map(stored)
    assert await store(config_map(most), old) == config_map(most)
    with pytest.raises(TooManyValues):
        await store(config_map(most + 1), old)


@pytest.mark.parametrize(
    ('entry', 'excess'),
    [
        (
            {'manager': 'x' * VALUE_BYTES_MAX},
            rf'has 157\d{{4}} bytes, the limit is {VALUE_BYTES_MAX}: 157\d{{4}} of them',
        ),
        (
            {'fieldsV1': [0] * VALUES_MAX},
            f'has {VALUES_MAX + 9} values, the limit is {VALUES_MAX}: {VALUES_MAX + 3} of',
        ),
    ],
    ids=['bytes', 'values'],
)
async def test_managed_fields_over_a_limit_are_dropped_by_an_update_and_fail_an_apply(store, entry, excess):
    assert await store(config_map(managedFields=[entry])) == config_map()
    with pytest.raises(TooLarge, match=excess):
        await store(config_map(managedFields=[entry]), operation='Apply')


async def test_an_update_of_a_small_object_counts_no_values(store, monkeypatch):
    count = Mock(wraps=sizes.values_in)
    monkeypatch.setattr(sizes, 'values_in', count)
    assert await store(config_map(20), config_map(10)) == config_map(20)
    count.assert_not_called()


def of_bytes(size, **metadata):
    """An object that has this many bytes as JSON, apart from the given metadata."""
    empty = len(orjson.dumps(config_map() | {'text': ''}))
    return config_map(**metadata) | {'text': 'x' * (size - empty)}


async def test_an_object_may_have_exactly_as_many_bytes_as_the_store_takes(store, monkeypatch):
    monkeypatch.setattr('kapi.schemas.protoencode.can_encode', lambda *_: False)
    largest = of_bytes(VALUE_BYTES_MAX)
    assert await store(largest, operation='Apply') == largest
    assert await store(of_bytes(VALUE_BYTES_MAX, managedFields=[{'manager': 'm'}])) == largest
    with pytest.raises(TooLarge, match=f'has {VALUE_BYTES_MAX + 1} bytes, the limit is {VALUE_BYTES_MAX}$'):
        await store(of_bytes(VALUE_BYTES_MAX + 1))


async def test_a_built_in_object_counts_as_protobuf_up_to_the_last_byte(store):
    def with_text(chars):
        return config_map(managedFields=[{'manager': 'm'}]) | {'data': {'a': 'x' * chars}}

    spare = VALUE_BYTES_MAX - len(protoencode.message(with_text(2**20)))
    largest = with_text(2**20 + spare)
    assert await store(largest, operation='Apply') == largest
    with pytest.raises(TooLarge, match=f'has {VALUE_BYTES_MAX + 1} bytes'):
        await store(with_text(2**20 + spare + 1), operation='Apply')


def of_levels(levels):
    return config_map() | {'deep': orjson.loads('{"a":' * (levels - 1) + '1' + '}' * (levels - 1))}


async def test_only_an_object_that_is_stored_too_deeply_nested_may_stay_so(store):
    deep = of_levels(DEPTH_MAX + 1)
    assert await store(deep, deep) == deep
    for new, old in ((deep, None), (deep, of_levels(DEPTH_MAX)), (of_levels(300), deep)):
        with pytest.raises(TooDeep):
            await store(new, old)


def test_too_many_values_are_refused_before_the_work_unless_they_are_stored_or_managed_fields():
    crowded = config_map(BODY_VALUES_MAX + 1)
    with pytest.raises(TooManyValues):
        weigh(crowded, config_map(), Load())
    for obj, old in (
        (crowded, crowded),
        (config_map(managedFields=[0] * VALUES_MAX), None),
        (config_map(10_000) | {'metadata': 'a patch has put text here'}, None),
    ):
        load = Load()
        weigh(obj, old, load)
        assert load.is_heavy
