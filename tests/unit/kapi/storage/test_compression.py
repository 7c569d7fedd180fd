"""Which values are stored compressed, and which are too large even so."""

import pytest

from kapi.storage.base import ValueTooLarge
from kapi.storage.compression import JSON_BYTES_MAX, PLAIN_BYTES_MAX, CompressedStorage
from kapi.storage.urls import open_storage
from tests.support.kapi.storage.drivers import setting

KEY = '/registry/configmaps/default/a'


@pytest.mark.parametrize(
    ('size', 'is_compressed'), [(PLAIN_BYTES_MAX, False), (PLAIN_BYTES_MAX + 1, True), (JSON_BYTES_MAX, True)]
)
async def test_only_a_large_value_is_compressed_and_each_is_read_whole(env, size, is_compressed):
    inner = open_storage('memory://', env)
    storage = CompressedStorage(inner)
    await storage.create(KEY, b'x' * size)
    assert (len((await inner.get(KEY)).value) < size) is is_compressed
    assert (await storage.get(KEY)).value.count(b'x') == size


async def test_a_value_that_could_not_be_read_whole_is_not_written(env):
    storage = CompressedStorage(open_storage('memory://', env))
    huge = b'x' * (JSON_BYTES_MAX + 1)
    with pytest.raises(ValueTooLarge, match=f'has {len(huge)} bytes as JSON'):
        await storage.create(KEY, huge)
    stored = await storage.create(KEY, b'small')
    with pytest.raises(ValueTooLarge):
        await storage.update(KEY, setting(huge))
    assert await storage.get(KEY) == stored
