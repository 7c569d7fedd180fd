"""An idle store on one machine is nearly silent, and a write still finds a new leader as fast, on virtual time."""

import asyncio
from collections.abc import Awaitable, Callable
from typing import Any

import pytest

from kstore.client import StoreClient
from kstore.client.connector import SILENCE_S
from kstore.errors import Refused
from kstore.member.upkeep import FEW_ENTRIES
from tests.support.sim.kstore.store_world import PORT, StoreWorld
from tests.support.sim.kstore.timing import ROUND_S, timed

ELECTION_S = 0.5
"""The longest election timeout."""


def play(body: Callable[[Any, StoreClient, list[Any]], Awaitable[None]], *, local: bool = True) -> None:
    """Call `body` with an idle store, its client, and its machines, of which the first leads."""
    world = StoreWorld(2, members=3, faults=(), local=local)
    world.options = {}
    world.deadline_s = 5.0
    world.world.net.delay_s = (0.0001, 0.0001)

    async def main() -> None:
        for machine in world.machines:
            machine.host.disk.latency_s = 0.0001
            machine.keep_entries = 1000
            world.start(machine)
        await asyncio.sleep(1)
        async with world.client() as client:
            await client.put(b'/a', b'')
            await asyncio.sleep(6)
            await client.put(b'/a', b'')
            await asyncio.sleep(0.5)
            await body(world, client, sorted(world.machines, key=lambda m: m is not world.leader()))

    world.world.run(main())


def client_of(world: Any, machine: Any) -> StoreClient:
    return StoreClient([(machine.host.name, PORT)], world.world.host('other client').env)


def count_calls(owner: Any, name: str) -> list[object]:
    calls: list[object] = []
    method = getattr(owner, name)
    setattr(owner, name, lambda *arguments: (calls.append(arguments), method(*arguments))[1])
    return calls


@pytest.mark.parametrize(('case', 'beats'), [('local', 5), ('remote', 120)])
def test_only_a_store_on_one_machine_rests(case: str, beats: int) -> None:
    async def body(world: Any, client: StoreClient, machines: list[Any]) -> None:
        await asyncio.sleep(3)
        iterations = count_calls(machines[1].member.node, '_feed')
        await asyncio.sleep(12)
        assert beats - 1 <= len(iterations) <= beats + 1
        assert len(world.changes) == 1

    play(body, local=case != 'remote')


def test_a_rare_write_costs_a_round_of_heartbeats_and_no_flush_but_many_writes_are_flushed() -> None:
    async def body(world: Any, client: StoreClient, machines: list[Any]) -> None:
        iterations = [count_calls(machine.member.node, '_feed') for machine in machines[1:]]
        fsm = machines[0].member.fsm
        durable = fsm.durable_index
        for _ in range(5):
            reply = await client.put(b'/a', b'')
            await asyncio.sleep(0.1 + ROUND_S)
            assert [machine.member.store.revision for machine in machines] == [reply.revision] * 3
            await asyncio.sleep(2)
        assert sum(map(len, iterations)) <= 5 * 5
        assert fsm.durable_index == durable
        for _ in range(FEW_ENTRIES):
            await client.put(b'/a', b'')
        await asyncio.sleep(0.3)
        assert fsm.durable_index == fsm.applied_index

    play(body)


@pytest.mark.parametrize(
    ('fault', 'through', 'most_s'),
    [
        ('kill', 'leader', 0.15),
        ('pause', 'leader', SILENCE_S),
        ('pause', 'follower', ELECTION_S),
        ('pause', 'reader', ELECTION_S),
    ],
)
def test_a_request_after_the_failure_of_a_resting_leader_waits_no_longer_than_without_a_rest(
    fault: str, through: str, most_s: float
) -> None:
    async def body(world: Any, client: StoreClient, machines: list[Any]) -> None:
        async with client_of(world, machines[1]) as other:
            await other.put(b'/a', b'')
            await asyncio.sleep(1.5)
            assert not machines[0].member.node.status().checked
            await world.kill(machines[0]) if fault == 'kill' else machines[0].host.pause()
            writer = client if through == 'leader' else other
            took = await timed(other.get(b'/a') if through == 'reader' else writer.put(b'/a', b''))
            machines[0].host.resume()
            assert took < most_s

    play(body)


def test_without_any_request_a_silent_leader_is_replaced_within_three_seconds() -> None:
    async def body(world: Any, client: StoreClient, machines: list[Any]) -> None:
        world._split(machines[0])
        await asyncio.sleep(3)
        assert world.leader() is not machines[0]
        await asyncio.sleep(3)
        assert not machines[0].member.node.is_leader

    play(body)


def test_a_follower_that_restarts_or_is_cut_off_during_a_rest_causes_no_election() -> None:
    async def body(world: Any, client: StoreClient, machines: list[Any]) -> None:
        await world.kill(machines[1])
        world.start(machines[1])
        await asyncio.sleep(1)
        assert machines[1].member.node.leader_id == machines[0].id
        await asyncio.sleep(3)
        world.world.net.cut(machines[0].host.name, machines[1].host.name)
        await asyncio.sleep(10)
        assert len(world.changes) == 1

    play(body)


def test_a_member_is_not_removed_while_another_has_fallen_silent_during_a_rest() -> None:
    async def body(world: Any, client: StoreClient, machines: list[Any]) -> None:
        machines[1].host.pause()
        with pytest.raises(Refused, match='unhealthy cluster'):
            await client.member_remove(machines[2].id)
        machines[1].host.resume()

    play(body)


def test_a_watch_learns_a_new_revision_within_a_second_and_the_same_one_only_every_ten() -> None:
    async def body(world: Any, client: StoreClient, machines: list[Any]) -> None:
        async with client.watch(b'/other', None, progress=True) as stream:
            assert await timed(anext(stream)) < 1.1
            assert 9.9 < await timed(anext(stream)) < 10.1
            await client.put(b'/a', b'')
            assert await timed(anext(stream)) < 1.1

    play(body)
