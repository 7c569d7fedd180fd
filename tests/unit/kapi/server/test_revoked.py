"""Which open connections a revocation ends."""

import asyncio
from unittest.mock import Mock

from kapi.server.revoked import cut_off_revoked
from kapi.storage.cache import Cache
from kapi.storage.urls import open_storage
from kcore import tasks
from kcore.contracts import revocation
from kcore.sim import World
from tests.support.kapi.cached import store


def connection(user=''):
    certificate = {'subject': [[('commonName', user)]], 'notBefore': 'Jan  1 00:00:00 2030 GMT'}
    return Mock(get_extra_info={'peercert': certificate if user else None}.get)


def test_each_new_list_of_revocations_is_applied_once_and_ends_only_the_connections_that_it_names():
    connections = {'a': connection('system:node:a'), 'b': connection('system:node:b'), 'token': connection()}
    listener = Mock(transports=Mock(return_value=connections.values()))
    world = World(1)
    env = world.host('api').env

    async def ended_by(cache, name, *nodes):
        """Write a ConfigMap. Returns how often the connections were searched, and those that were ended."""
        for mock in (listener, *connections.values()):
            mock.reset_mock()
        data = {f'node.{node}': '2030-01-02T00:00:00Z' for node in nodes}
        metadata = {'name': name, 'namespace': 'kube-system'}
        await store(cache, f'configmaps/kube-system/{name}', {'metadata': metadata, 'data': data})
        await asyncio.sleep(1)  # virtual time passes only when every task waits
        return listener.transports.call_count, [key for key, one in connections.items() if one.abort.called]

    async def main():
        cache = Cache(open_storage('memory://', env), env)
        await cache.start()
        running = [asyncio.create_task(work) for work in (cache.run(), cut_off_revoked(listener, cache))]
        try:
            assert await ended_by(cache, 'other', 'a') == (0, [])
            assert await ended_by(cache, revocation.CONFIGMAP, 'a') == (1, ['a'])
            assert await ended_by(cache, 'other', 'b') == (0, [])
            assert await ended_by(cache, revocation.CONFIGMAP, 'b') == (1, ['b'])
        finally:
            await tasks.stop(*running)
            await cache.close()

    world.run(main())
