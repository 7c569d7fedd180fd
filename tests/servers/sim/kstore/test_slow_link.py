"""A client gets and keeps its connection on a starved machine or a long link, on virtual time."""

import asyncio

import pytest

from kstore.client import StoreClient
from kstore.client.connector import LEADER_CHECK_S, SILENCE_S
from kstore.client.dialer import HEAD_START_S
from tests.support.sim.kstore.store_world import PORT, StoreWorld


@pytest.mark.parametrize('members', [1, 3])
def test_a_client_connects_although_each_attempt_takes_longer_than_its_head_start(members):
    world = StoreWorld(2, members=members, faults=())
    world.world.net.lag_s['slow client'] = 2.4 * HEAD_START_S
    endpoints = [(machine.host.name, PORT) for machine in world.machines]

    async def main():
        for machine in world.machines:
            world.start(machine)
        await asyncio.sleep(1)
        async with StoreClient(endpoints, world.world.host('slow client').env, deadline_s=60) as client:
            first = await client.put(b'/a', b'')
            second = await client.put(b'/a', b'')
        assert second.revision == first.revision + 1

    world.world.run(main())


def test_a_client_does_not_take_its_own_stall_for_the_silence_of_its_member():
    world = StoreWorld(2, members=1, faults=())
    [machine] = world.machines
    host = world.world.host('stalled client')

    async def write_twice():
        async with StoreClient([(machine.host.name, PORT)], host.env) as client:
            await client.put(b'/a', b'')
            link = client._connector.link
            await asyncio.sleep(10)
            await client.put(b'/a', b'')
            assert client._connector.link is link

    async def main():
        world.start(machine)
        await asyncio.sleep(1)
        writing = host.start(write_twice())
        await asyncio.sleep(1.1)
        host.pause()
        await asyncio.sleep(4 * SILENCE_S)
        host.resume()
        await writing

    world.world.run(main())


def test_a_client_soon_allows_for_a_link_that_has_become_long():
    world = StoreWorld(2, members=3, faults=())
    host = world.world.host('far client')

    async def main():
        for machine in world.machines:
            world.start(machine)
        await asyncio.sleep(1)
        async with StoreClient([(machine.host.name, PORT) for machine in world.machines], host.env) as client:
            await client.put(b'/a', b'')
            link = client._connector.link
            world.world.net.lag_s[host.name] = 0.15
            await asyncio.sleep(LEADER_CHECK_S)
            world.world.net.lag_s[host.name] = 1.5 * SILENCE_S  # as if packets were lost
            await client.put(b'/a', b'')
            assert client._connector.link is link

    world.world.run(main())


def test_a_leader_measures_a_long_link_also_while_it_pauses_its_heartbeats():
    world = StoreWorld(2, members=3, faults=(), local=True)
    world.options = {}
    world.world.net.delay_s = (0.1, 0.1)

    async def main():
        for machine in world.machines:
            world.start(machine)
        await asyncio.sleep(20)
        leading = world.leader().member.node._core.leading
        assert leading.heartbeats.quiescent
        assert [progress.round_trip for progress in leading.progress.values()] == pytest.approx([8, 8], abs=1)

    world.world.run(main())
