"""What a client is told when the store applies a write, but its answer comes too late."""

from __future__ import annotations

from kapi.storage.base import StorageUnavailable

CONFIG_MAPS = '/api/v1/namespaces/default/configmaps'


async def test_a_deletion_with_an_unknown_outcome_is_not_reported_as_a_missing_object(world, api, monkeypatch):
    await api.post(CONFIG_MAPS, {'metadata': {'name': 'a'}})
    cache = world.server.cache
    await cache.fresh()
    delete = cache.storage.delete

    async def delete_and_time_out(key, **conditions):
        await delete(key, **conditions)
        raise StorageUnavailable('the store did not answer in time')

    monkeypatch.setattr(cache.storage, 'delete', delete_and_time_out)
    assert (await api.delete(f'{CONFIG_MAPS}/a')).status == 503
