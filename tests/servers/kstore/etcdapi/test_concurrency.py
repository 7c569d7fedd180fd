"""Locks and elections with several contenders."""

import asyncio

import pytest

from kcore.network.grpc.status import GrpcError
from tests.support.kstore.etcdapi.simulated import simulated


async def contend(store, method: str, leases: range) -> list[asyncio.Task]:
    """Send one request for each lease, at one member after another."""
    waiting = []
    for lease in leases:
        etcd = await store.etcd(store.machines[lease % len(store.machines)])
        await etcd.call('Lease/LeaseGrant', ID=lease, TTL=60)
        value = {'value': b'%d' % lease} if method == 'Election/Campaign' else {}
        waiting.append(asyncio.create_task(etcd.call(method, name=b'x', lease=lease, **value)))
        await asyncio.sleep(0.5)
    return waiting


@simulated(3)
async def test_a_lock_passes_in_order_to_those_who_still_wait_and_have_their_lease(store):
    etcd = await store.etcd()
    first, gives_up, expires, fourth, fifth = await contend(store, 'Lock/Lock', range(11, 16))
    assert first.result().key == b'x/b'
    gives_up.cancel()
    await etcd.call('Lease/LeaseRevoke', ID=13)
    await asyncio.sleep(1.0)
    assert not fourth.done()
    await etcd.call('Lock/Unlock', key=b'x/b')
    async with asyncio.timeout(1.0):
        assert (await fourth).key == b'x/e'
    with pytest.raises(GrpcError, match='mutex: session is expired'):
        await expires
    await asyncio.sleep(1.0)
    assert not fifth.done()
    await etcd.call('Lease/LeaseRevoke', ID=14)
    assert (await fifth).key == b'x/f'
    assert [machine.member.hub.watches for machine in store.machines] == [0, 0, 0]


@simulated()
async def test_a_lock_without_a_lease_gets_one_of_a_minute(store):
    etcd = await store.etcd()
    key = (await etcd.call('Lock/Lock', name=b'x')).key
    assert (await etcd.call('Lease/LeaseTimeToLive', ID=int(key.removeprefix(b'x/'), 16))).grantedTTL == 60


@simulated(3)
async def test_an_observer_sees_each_leader_and_each_value_that_it_proclaims(store):
    etcd = await store.etcd()
    observed = (await store.etcd(store.follower)).stream('Election/Observe')
    observed.send(name=b'x')
    await asyncio.sleep(0.5)
    first, second = await contend(store, 'Election/Campaign', range(1, 3))
    leader = first.result().leader
    for value in (b'a', b'b'):
        await etcd.call('Election/Proclaim', leader=leader, value=value)
    assert not second.done()
    await etcd.call('Election/Resign', leader=leader)
    assert (await second).leader.key == (await etcd.call('Election/Leader', name=b'x')).kv.key == b'x/2'
    with pytest.raises(GrpcError, match='election: not leader'):
        await etcd.call('Election/Proclaim', leader=leader, value=b'late')
    assert [(await observed.read()).kv.value for _ in range(4)] == [b'1', b'a', b'b', b'2']
