"""What a client is told when the store applies a write, but its answer comes too late."""

import asyncio

import pytest

from kapi.storage.base import StorageUnavailable

CONFIG_MAPS = '/api/v1/namespaces/default/configmaps'
SERVICES = '/api/v1/namespaces/default/services'
QUOTAS = '/api/v1/namespaces/default/resourcequotas'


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


@pytest.mark.parametrize('verb', ['create', 'update'])
@pytest.mark.parametrize('end', ['the store fails', 'the request times out'])
@pytest.mark.parametrize(('port', 'refusal'), [(30080, 'already allocated'), (30081, 'exceeded quota')])
async def test_a_write_with_an_unknown_outcome_keeps_its_port_and_its_quota(
    world, api, monkeypatch, *, verb, end, port, refusal
):
    def service(name, node_port):
        ports = [{'port': 80, 'nodePort': node_port}]
        return {'metadata': {'name': name}, 'spec': {'type': 'NodePort', 'ports': ports}}

    await api.post(QUOTAS, {'metadata': {'name': 'q'}, 'spec': {'hard': {'services.nodeports': '1'}}})
    if verb == 'update':
        await api.post(SERVICES, {'metadata': {'name': 'a'}, 'spec': {'ports': [{'port': 80}]}})
    cache = world.server.cache
    await cache.fresh()
    write = getattr(cache.storage, verb)

    async def leave_in_flight(key, value, **options):
        if key != '/registry/services/default/a':
            return await write(key, value, **options)
        if verb == 'update':
            await value(options['origin'])
        if end == 'the request times out':
            await asyncio.Event().wait()
        raise StorageUnavailable('the store did not answer in time')

    monkeypatch.setattr(cache.storage, verb, leave_in_flight)
    send = api.post if verb == 'create' else api.patch
    path = SERVICES if verb == 'create' else f'{SERVICES}/a'
    assert (await send(path, service('a', 30080), params={'timeout': '200ms'})).status in {503, 504}
    assert refusal in (await api.post(SERVICES, service('b', port))).text
