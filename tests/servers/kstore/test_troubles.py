"""What members say and how long they wait while disks and links are bad, on virtual time."""

import asyncio
import contextlib

import pytest
from structlog.testing import capture_logs

from kcore.env.simulated.disk import LATENCY_S
from kcore.env.simulated.uplink import Uplink
from kstore.client import StoreClient
from kstore.errors import Timeout
from tests.support.sim.kstore.store_world import PORT, StoreWorld


def play(body, *, latency_s=0.0001, **options):
    """Call `body` with a store, its client, and its machines, of which the first leads. Returns the warnings."""
    world = StoreWorld(2, members=3, faults=())
    world.options = options
    world.deadline_s = 30.0
    for name in [*(machine.host.name for machine in world.machines), 'far client']:
        uplink = world.world.net.uplinks[name] = Uplink(world.rng)
        uplink.latency_s = latency_s

    async def main():
        for machine in world.machines:
            world.start(machine)
        async with world.client() as client:
            await client.put(b'/a', b'')
            await asyncio.sleep(4)
            await body(world, client, sorted(world.machines, key=lambda m: m is not world.leader()))

    with capture_logs() as lines:
        world.world.run(main())
    warnings = [line for line in lines if line['log_level'] == 'warning']
    return [line.get('cause') or f'over: {line["was"]}' for line in warnings]


def test_a_cut_is_named_on_both_sides_then_once_a_minute_and_when_it_ends():
    cut = []

    async def body(world, client, machines):
        cut.append(f'member {machines[2].id} at {machines[2].address} does not answer')
        world.world.net.isolate(machines[2].host.name)
        await asyncio.sleep(70)
        assert (await client.status())['troubles'] == cut
        world.world.net.heal()
        await asyncio.sleep(5)
        assert (await client.status())['troubles'] == []

    warnings = play(body)
    causes = [*cut, 'this member cannot follow the store: it hears no leader']
    assert sorted(warnings) == sorted(2 * causes + [f'over: {cause}' for cause in causes])


def test_a_member_that_stays_down_is_named_and_a_restart_is_not():
    async def body(world, client, machines):
        await world.kill(machines[1])
        await asyncio.sleep(1)
        world.start(machines[1])
        await asyncio.sleep(5)
        await world.kill(machines[2])
        await asyncio.sleep(5)

    first, second = play(body)
    assert first == second
    assert first.endswith('is unreachable')


def test_a_slow_disk_is_named_with_its_time():
    async def body(world, client, machines):
        for latency_s in (0.25, LATENCY_S):
            machines[1].host.disk.latency_s = latency_s
            for _ in range(50):
                await client.put(b'/a', b'')
                await asyncio.sleep(0.1)

    began, ended = play(body)
    assert began.startswith('the disk is slow: an fsync of the log takes ')
    assert ended.startswith('over: the disk is slow')


def test_repeated_elections_are_named():
    async def body(world, client, machines):
        for machine in reversed(machines):
            await client.move_leader(machine.id)
            await asyncio.sleep(4)

    assert [text.partition(',')[0] for text in play(body)] == 3 * ['elections repeat: 3 within 30 s']


@pytest.mark.parametrize(('options', 'waits'), [({}, True), ({'election_ticks': 20}, False)])
def test_a_long_link_stretches_only_the_default_timeout(options, waits):
    async def body(world, client, machines):
        machines[0].host.pause()
        await asyncio.sleep(1.1)
        assert (machines[1].member.node.leader_id == machines[0].id) == waits

    play(body, latency_s=0.15, **options)


@pytest.mark.parametrize(
    ('share', 'calm_s', 'options', 'waits'),
    [(0.9, 0, {}, True), (0.1, 0, {}, False), (0.9, 20, {}, False), (0.9, 0, {'election_ticks': 12}, False)],
    ids=['starved', 'hardly', 'long ago', 'fixed timeout'],
)
def test_followers_wait_longer_for_a_leader_that_waits_for_a_processor(share, calm_s, options, waits):
    async def body(world, client, machines):
        now = world.world.clock.monotonic
        began = now()
        machines[0].host.env.processes.run_queue_s = lambda: share * min(now() - began, 2)
        await asyncio.sleep(2 + calm_s)
        machines[0].host.pause()
        await asyncio.sleep(1.1)
        assert (machines[1].member.node.leader_id == machines[0].id) == waits

    play(body, **options)


def test_leadership_can_be_moved_under_writes_on_slow_disks():
    async def body(world, client, machines):
        for machine in machines:
            machine.host.disk.latency_s = 1.0
        await client.put(b'/a', b'')
        await asyncio.gather(client.put(b'/a', b''), client.move_leader(machines[1].id))
        await asyncio.sleep(6)
        assert world.leader() is machines[1]

    play(body)


def test_a_large_value_crosses_the_link_of_the_leader_only_once_before_its_commit():
    async def body(world, client, machines):
        link = world.world.net.uplinks[machines[0].host.name]
        link.bits_per_s = 5e6
        await client.put(b'/large', bytes(900_000))
        assert link.sent_bytes < 1_000_000

    play(body)


@pytest.mark.parametrize(('transfer_s', 'outcome'), [(30, contextlib.nullcontext()), (0, pytest.raises(Timeout))])
def test_a_call_outlasts_its_deadline_only_by_the_time_allowed_for_transfers(transfer_s, outcome):
    async def body(world, client, machines):
        env = world.world.host('far client').env
        world.world.net.uplinks['far client'].bits_per_s = 2e6
        async with StoreClient([(machines[0].host.name, PORT)], env, deadline_s=1) as far:
            far.transfer_s = transfer_s
            with outcome:
                assert (await far.put(b'/large', bytes(900_000))).revision

    play(body)


def test_a_large_write_is_sent_once_although_another_member_takes_the_lead():
    async def body(world, client, machines):
        uplink = world.world.net.uplinks['far client']
        uplink.bits_per_s = 2e6
        endpoints = [(machine.host.name, PORT) for machine in machines]
        async with StoreClient(endpoints, world.world.host('far client').env, deadline_s=30) as far:
            await far.put(b'/a', b'')
            await client.move_leader(machines[1].id)
            for _ in range(5):
                await far.put(b'/large', bytes(300_000))
        assert uplink.sent_bytes < 1_520_000

    play(body, latency_s=0.05)
