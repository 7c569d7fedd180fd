"""A client avoids a member that says that it cannot follow the store."""

import asyncio

import pytest

from kstore.client import StoreClient
from kstore.client.connector import LEADER_CHECK_S
from kstore.member import member
from tests.support.kstore.etcdapi.simulated import simulated
from tests.support.sim.kstore.store_world import PORT


async def dialling_first(store, first):
    """A client of all members that tries this one first."""
    env = store.world.host('client').env
    env.rng.randrange = lambda stop: 0
    machines = sorted(store.machines, key=lambda machine: machine is not first)
    client = StoreClient([(machine.host.name, PORT) for machine in machines], env)
    await client.start()
    return client


@simulated(3)
async def test_an_idle_client_leaves_a_cut_off_member_without_waiting_for_its_next_check(store):
    alone = store.follower
    store.isolate(alone)
    await asyncio.sleep(5)
    client = await dialling_first(store, alone)
    await asyncio.sleep(LEADER_CHECK_S / 3)
    assert (await client.status())['member'] != alone.id


@pytest.mark.parametrize('hindrance', ['', 'its disk is full'])
@simulated(3)
async def test_a_client_moves_from_a_follower_only_to_a_leader_that_can_serve(store, monkeypatch, hindrance):
    def status(of, *rest):
        return real(of, *rest) | ({'hindrance': hindrance} if of is store.member else {})

    real = member._status
    monkeypatch.setattr(member, '_status', status)
    client = await dialling_first(store, store.follower)
    assert (await client.status())['member'] == (store.follower if hindrance else store.leader()).id
