"""aetcd speaks gRPC, and etcd3gw the JSON gateway. Each knows one member, so it gets a follower.

A watch, a lease and a lock begin before the leader is killed, and must go on after it. No call is repeated.
"""

import asyncio
from importlib import import_module

from tests.outside.etcd_clients.store import Store

WRITES = 100
VALUES = [b'%d' % n for n in range(WRITES)]


def check_aetcd(store: Store) -> None:
    asyncio.run(asyncio.wait_for(_aetcd(store), 120))


async def _aetcd(store: Store) -> None:
    async with import_module('aetcd').Client('127.0.0.1', store.follower()) as client:
        lease = await client.lease(60)
        watch = await client.watch_prefix(b'/watched/')
        await client.put(b'/leased', b'x', lease=lease)
        async with client.lock(b'mutex', ttl=60) as lock:
            for n, value in enumerate(VALUES):
                if n == WRITES // 2:
                    store.kill_leader()
                await client.put(b'/watched/key', value)
            assert await lock.is_acquired()
        events = aiter(watch)
        assert [(await anext(events)).kv.value for _ in VALUES] == VALUES
        await watch.cancel()
        assert (await lease.refresh()).TTL == 60
        assert await client.replace(b'/watched/key', VALUES[-1], b'last')
        assert not await client.replace(b'/watched/key', VALUES[-1], b'later')
        assert len([member async for member in client.members()]) == 3
        assert (await client.status()).leader.client_urls == [f'http://127.0.0.1:{store.leader()}']
        await lease.revoke()
        assert await client.get(b'/leased') is None


def check_etcd3gw(store: Store) -> None:
    client = import_module('etcd3gw').client('127.0.0.1', store.follower(), timeout=60)
    lease = client.lease(60)
    events, cancel = client.watch_prefix('/watched/', start_revision=1)
    client.put('/leased', 'x', lease=lease)
    with client.lock('mutex', ttl=60) as lock:
        for n, value in enumerate(VALUES):
            if n == WRITES // 2:
                store.kill_leader()
            client.put('/watched/key', value)
        assert lock.is_acquired()
    assert [next(events)['kv']['value'] for _ in VALUES] == VALUES
    cancel()
    assert (lease.refresh(), lease.keys()) == (60, [b'/leased'])
    assert client.replace('/watched/key', VALUES[-1], 'last')
    assert not client.create('/watched/key', 'again')
    assert len(client.members()) == 3
    lease.revoke()
    assert client.get('/leased') == []
