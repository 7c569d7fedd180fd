"""Mutual exclusion, as docs/reference/guarantees.md states it, for a contender whose messages are slow."""

import asyncio

import pytest

from kcore.etcd.client import Client
from kcore.network.grpc.status import GrpcError
from kstore.client import StoreClient
from kstore.errors import LeaseNotFound
from kstore.recipes import Election, Lock, LockLost, Session
from tests.support.kstore.etcdapi.simulated import simulated
from tests.support.sim.kstore.store_world import PORT

SLOW = 'slow contender'
LAG_S = 0.5
"""How long each message of the slow contender travels."""
TTL_S = 3600


async def slow_client(store) -> StoreClient:
    client = StoreClient([(store.leader().host.name, PORT)], store.world.host(SLOW).env)
    await client.start()
    store.world.net.lag_s[SLOW] = LAG_S
    return client


async def served(store, method: str, **request):
    etcd = await Client.connect(store.world.host(SLOW).env, store.leader().host.name, PORT)
    return await etcd.call(method, **request)


CONTENDERS = {
    'Lock': lambda store, session, name: Lock(session, name).acquire(),
    'Election': lambda store, session, name: Election(session, name).campaign(b'me'),
    'Lock service': lambda store, session, name: served(store, 'Lock/Lock', name=name, lease=session.lease),
    'Election service': lambda store, session, name: served(store, 'Election/Campaign', name=name, lease=session.lease),
}


@pytest.mark.parametrize('contend', CONTENDERS.values(), ids=CONTENDERS.keys())
@simulated()
async def test_a_waiter_whose_lease_ends_after_any_of_its_messages_gets_no_lock_and_lets_nobody_pass(store, contend):
    """etcd issue 11456."""
    quick = await store.native()
    slow = await slow_client(store)

    async def lose_lease(messages: int) -> None:
        name = b'lock-%d' % messages
        async with Session(quick, TTL_S) as first, Session(slow, TTL_S) as doomed, Session(quick, TTL_S) as third:
            async with Lock(first, name):
                waiter = asyncio.ensure_future(contend(store, doomed, name))
                await asyncio.sleep((messages + 0.5) * LAG_S)
                last = asyncio.ensure_future(Lock(third, name).acquire())
                await asyncio.sleep(LAG_S / 4)  # it has joined the queue
                await quick.lease_revoke(doomed.lease)
                await asyncio.sleep(LAG_S)
                assert not last.done()
            with pytest.raises((LockLost, LeaseNotFound, GrpcError), match=r'lease|session is expired|not leader'):
                await waiter
            assert await last
            doomed.lost.set()  # as its next renewal would

    await asyncio.gather(*map(lose_lease, range(8)))


@simulated()
async def test_a_holder_keeps_its_lock_on_a_slow_link_and_loses_it_after_its_time_to_live_on_a_broken_one(store):
    clock = store.world.clock
    async with Session(await slow_client(store), 10) as holder, Session(await store.native(), TTL_S) as other:
        lock = Lock(holder, b'x')
        token = await lock.acquire()
        assert token == (await holder.client.get(lock.key)).kv.create_revision
        waiter = asyncio.ensure_future(Lock(other, b'x').acquire())
        store.world.net.lag_s[SLOW] = 1.5
        await asyncio.sleep(30)
        assert not waiter.done()
        assert not holder.lost.is_set()
        store.world.net.isolate(SLOW)
        cut_at = clock.monotonic()
        await waiter
        assert clock.monotonic() - cut_at <= 11
        store.world.net.heal()
        await holder.lost.wait()
