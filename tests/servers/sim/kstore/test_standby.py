"""What deferring messages saves, and the delays that it may cause, on virtual time."""

import asyncio
from collections.abc import Awaitable, Callable
from typing import Any

import pytest

from kstore.client import StoreClient
from kstore.replication.timers import DEFER_S, STALL_S
from tests.support.sim.kstore.store_world import PORT, StoreWorld
from tests.support.sim.kstore.timing import ROUND_S, timed


def play(body: Callable[[StoreWorld, StoreClient, Any, Any], Awaitable[None]]) -> None:
    """Call `body` with a client of the leader, the follower that completes the quorum, and the standby."""
    world = StoreWorld(2, members=3, faults=())
    world.options['tick_ms'] = 25
    world.deadline_s = 5.0
    world.world.net.delay_s = (0.0001, 0.0001)

    async def main() -> None:
        for machine in world.machines:
            machine.host.disk.latency_s = 0.0001
            machine.keep_entries = 1000
            world.start(machine)
        await asyncio.sleep(2)
        async with world.client() as client:
            await client.put(b'/a', b'')
            await asyncio.sleep(1)
            leader: Any = world.leader()
            progress = leader.member.node._running().leading.progress
            needed, standby = sorted(progress, key=lambda i: progress[i].standby)
            await body(world, client, world.machines[needed - 1], world.machines[standby - 1])

    world.world.run(main())


def test_a_write_costs_one_follower_a_sync_and_reaches_both_by_the_next_heartbeat() -> None:
    async def body(world: StoreWorld, client: StoreClient, *followers: Any) -> None:
        syncs: list[float] = []
        for machine in followers:
            machine.member.node.writer.syncs = type('Recorder', (), {'add': syncs.append})
        for _ in range(200):
            reply = await client.put(b'/a', b'')
        await asyncio.sleep(0.1 + ROUND_S)
        assert 200 <= len(syncs) < 220
        assert [m.member.store.revision for m in followers] == [reply.revision] * 2

    play(body)


@pytest.mark.parametrize('writing', [True, False])
def test_a_stalled_follower_delays_one_request(writing: bool) -> None:
    async def body(world: StoreWorld, client: StoreClient, needed: Any, standby: Any) -> None:
        needed.host.pause()
        first, *rest = [await timed(client.put(b'/a', b'') if writing else client.get(b'/a')) for _ in range(9)]
        needed.host.resume()
        assert first < STALL_S + ROUND_S
        assert max(rest) < ROUND_S

    play(body)


def test_reads_and_watches_on_followers_do_not_wait_for_a_heartbeat() -> None:
    async def body(world: StoreWorld, client: StoreClient, *followers: Any) -> None:
        for machine in followers:
            async with StoreClient([(machine.host.name, PORT)], world.world.host('reader').env) as reader:
                await reader.get(b'/a')
                await client.put(b'/a', b'')
                assert await timed(reader.get(b'/a')) < ROUND_S
                async with reader.watch(b'/a', None) as stream:
                    for _ in range(3):
                        await asyncio.sleep(0.13)
                        await client.put(b'/a', b'')
                        assert await timed(anext(stream)) < DEFER_S + ROUND_S

    play(body)


def test_a_watch_on_a_follower_begins_after_all_acknowledged_writes() -> None:
    async def body(world: StoreWorld, client: StoreClient, needed: Any, standby: Any) -> None:
        async with StoreClient([(standby.host.name, PORT)], world.world.host('reader').env) as reader:
            await reader.put(b'/a', b'before')
            async with reader.watch(b'/a', None) as stream:
                await client.put(b'/a', b'after')
                assert (await anext(stream)).events[0].kv.value == b'after'

    play(body)


def test_an_idle_follower_wakes_only_for_ten_heartbeats_a_second() -> None:
    async def body(world: StoreWorld, client: StoreClient, needed: Any, standby: Any) -> None:
        iterations: list[object] = []
        feed = needed.member.node._feed
        needed.member.node._feed = lambda core: iterations.append(feed(core))
        await asyncio.sleep(3)
        assert 29 <= len(iterations) <= 31

    play(body)


def test_a_write_that_the_standby_lacks_survives_the_leader() -> None:
    async def body(world: StoreWorld, client: StoreClient, needed: Any, standby: Any) -> None:
        await client.put(b'/a', b'acknowledged')
        assert standby.member.node.status().last < needed.member.node.status().last
        await world.kill(next(m for m in world.machines if m is world.leader()))
        kv = (await client.get(b'/a')).kv
        assert kv is not None
        assert kv.value == b'acknowledged'

    play(body)


@pytest.mark.parametrize('seed', [0, 2, 4])
def test_members_that_start_together_elect_a_leader_before_an_election_timeout(seed: int) -> None:
    world = StoreWorld(seed, members=3, faults=())
    world.options['tick_ms'] = 25
    world.world.net.delay_s = (0.0001, 0.001)

    async def main() -> None:
        for machine in world.machines:
            world.start(machine)
            await asyncio.sleep(0.01)
        await asyncio.sleep(0.25)
        assert world.leader() is not None

    world.world.run(main())
