"""No single fault of a link stops writes for much longer than the election timeout, at any load, on virtual time."""

import asyncio
import itertools

import pytest

from kcore.network.grpc.status import GrpcError
from kstore.client.connector import PING_S, SILENCE_S
from kstore.replication.status import LEADER_WITHOUT_QUORUM, NO_QUORUM, ONE_WAY
from tests.support.kstore.etcdapi.simulated import simulated
from tests.support.sim.kstore.outage_world import LINK_FAULTS, simulate, stated_timeout_s

SETUPS = [(0.0, 'remote', 3), (0.5, 'resting', 3), (0.5, 'remote', 5), (1.0, 'read', 3)]
CASES = [
    *itertools.product([fault for fault in LINK_FAULTS if fault != 'minority'], ['leader', 'follower'], SETUPS),
    *itertools.product(['minority'], ['leader', 'follower'], [(0.0, 'resting', 5), (0.9, 'remote', 5)]),
]


@pytest.mark.parametrize(
    ('seed', 'fault', 'victim', 'load', 'store', 'members'),
    [(seed, fault, victim, *setup) for seed, (fault, victim, setup) in enumerate(CASES)],
)
def test_a_fault_of_a_link_stops_writes_for_at_most_1_3_timeouts(*, seed, fault, victim, load, store, members):
    world = simulate(seed, fault, victim=victim, load=load, store=store, members=members)
    assert world.pause_s <= 1.3 * stated_timeout_s(load)
    keeps_quorum = fault.startswith('one link') or (victim == 'follower' and fault != 'minority')
    assert world.elections == (0 if keeps_quorum else 1)


@pytest.mark.parametrize('store', ['remote', 'resting'])
def test_a_client_that_alone_is_cut_off_from_the_leader_does_not_try_to_return_to_it(store):
    assert simulate(0, 'clients', store=store).pause_s <= SILENCE_S + PING_S


def cut(store, sources, targets):
    for source, target in itertools.product(sources, targets):
        store.world.net.cut(source.host.name, target.host.name, both=False)


async def refuses_calls_that_need_a_leader(store, machine):
    etcd = await store.etcd(machine)
    etcd.metadata[b'hasleader'] = b'true'
    try:
        await etcd.call('KV/Range', key=b'a', serializable=True)
    except GrpcError as e:
        return 'etcdserver: no leader' in str(e)
    return False


@simulated(5)
async def test_a_minority_tells_its_clients_before_the_leader_steps_down(store):
    leader = store.leader()
    near, *far = (machine for machine in store.machines if machine is not leader)
    store.set_load(1.0)
    await asyncio.sleep(1.0)
    cut(store, far, [leader, near])
    cut(store, [leader, near], far)
    for wait_s, hindrances in ((1.5, ['', '']), (0.7, [NO_QUORUM, LEADER_WITHOUT_QUORUM])):
        await asyncio.sleep(wait_s)
        for machine, hindrance in zip((leader, near), hindrances, strict=True):
            assert machine.member.troubles.hindrance == hindrance
            assert await refuses_calls_that_need_a_leader(store, machine) == bool(hindrance)
    assert leader.member.node.is_leader


@simulated(3)
async def test_a_follower_whose_responses_are_lost_refuses_calls_that_need_a_leader_until_they_arrive(store):
    follower = store.follower
    cut(store, [follower], [store.leader()])
    await asyncio.sleep(0.5)
    assert follower.member.troubles.hindrance == ONE_WAY
    assert await refuses_calls_that_need_a_leader(store, follower)
    store.world.net.heal()
    await asyncio.sleep(0.2)
    assert not await refuses_calls_that_need_a_leader(store, follower)


@simulated(3)
async def test_followers_that_stall_together_cost_the_leader_neither_its_term_nor_its_clients(store):
    leader = store.leader()
    followers = [machine for machine in store.machines if machine is not leader]
    term = leader.member.node.term
    async with store.client() as client:
        await client.put(b'a', b'')
        link = client._connector.link
        for machine in followers:
            machine.host.pause()
        write = asyncio.ensure_future(client.put(b'a', b''))
        await asyncio.sleep(0.45)
        assert link.hindrance == NO_QUORUM
        for machine in followers:
            machine.host.resume()
        await write
        await asyncio.sleep(1.0)
        assert (store.leader(), leader.member.node.term) == (leader, term)
        assert client._connector.link is link
