"""A member that restarts after a crash shows its clients no state from before its acknowledged writes."""

import asyncio

import pytest

from kcore.etcd.client import Client
from tests.support.sim.kstore.scripted_world import ScriptedWorld
from tests.support.sim.kstore.store_world import PORT


async def crash_after_writes(world):
    """Kill all members before their tables have the writes. Returns the former leader and its revision."""
    world.options = {'flush_ms': 60_000}
    world.start_all(world.machines)
    async with world.client() as client:
        await world.write(client, 5)
    leader = world.leader()
    await world.kill_all(world.machines)
    return leader, world.ledger.revision


async def own_revision(world, machine):
    async with world.client_of(machine) as client:
        return (await client.status())['revision']


async def etcd_revision(world, machine):
    client = await Client.connect(world.world.host('judge').env, machine.host.name, PORT)
    try:
        return (await client.call('KV/Range', key=b'/', serializable=True)).header.revision
    finally:
        client.close()


@pytest.mark.parametrize('revision_at', [own_revision, etcd_revision])
@pytest.mark.parametrize(('members', 'sync_s'), [(1, 0.02), (1, 2.0), (3, 0.02)])
def test_the_first_response_after_a_crash_has_all_acknowledged_writes(members, sync_s, revision_at):
    world = ScriptedWorld(1, members=members)

    async def main():
        machine, revision = await crash_after_writes(world)
        machine.host.disk.latency_s = sync_s
        world.start_all(world.machines)
        await asyncio.sleep(0.001)
        await machine.member.node.started.wait()
        assert await revision_at(world, machine) == revision

    world.world.run(main())


@pytest.mark.parametrize('members', [1, 3], ids=['full disk', 'no quorum'])
def test_a_member_that_cannot_commit_serves_what_its_log_shows_as_committed(members):
    world = ScriptedWorld(1, members=members)

    async def main():
        machine, revision = await crash_after_writes(world)
        world.start(machine)
        await asyncio.sleep(0.01)
        if members == 1:
            machine.host.disk.capacity = machine.host.disk.used
        async with world.within(2, 'the wait for a quorum'):
            assert await own_revision(world, machine) == revision - 1

    world.world.run(main())
