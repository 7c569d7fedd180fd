"""The limits of bytes and of values for an object that is about to be stored."""

from unittest.mock import Mock

import orjson
import pytest

from kapi.errors import TooLarge
from kapi.registry.encoding import GROWTH_VALUES, encoded
from kapi.schemas import sizes
from kapi.schemas.sizes import BODY_VALUES_MAX, VALUES_MAX, TooManyValues
from kapi.storage.base import VALUE_BYTES_MAX
from kapi.worker import Worker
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
