"""One peer that remembers lost writes suffices to keep the members that lost them from forming a quorum."""

import asyncio
import copy

from kcore.env.simulated.disk import SimDisk
from kstore.engine.memory import Image
from kstore.member.histories import ANNOUNCE_ENTRIES, ANNOUNCE_S, SAVE_S
from tests.support.sim.kstore.scripted_world import ScriptedWorld


async def write_until_marks_are_saved(world):
    async with world.client() as client:
        await world.write(client, 2 * ANNOUNCE_ENTRIES)
    await asyncio.sleep(ANNOUNCE_S + SAVE_S + 1)


def test_an_accused_old_copy_forms_no_quorum_with_a_member_that_knows_no_better():
    world = ScriptedWorld(1, members=3)
    accuser, copied, absent = world.machines

    async def main():
        world.start_all(world.machines)
        await write_until_marks_are_saved(world)
        await world.kill(absent)
        disk = SimDisk(world.rng)
        disk.copy_from(copied.host.disk)
        image = copy.deepcopy(copied.image)
        await write_until_marks_are_saved(world)
        await world.kill_all(world.machines)
        copied.host.disk.copy_from(disk)
        copied.image = image

        world.start_all([accuser, copied])
        await asyncio.sleep(1)
        await world.kill_all(world.machines)
        world.start_all([copied, absent])
        assert await world.keys_at(absent) is None

        world.start(accuser)
        assert await world.keys_at(absent) == world.acknowledged
        assert await world.keys_at(copied) is None

    world.world.run(main())


def test_two_emptied_members_do_not_outvote_the_running_member_that_has_the_data():
    world = ScriptedWorld(1, members=3)
    emptied = world.machines[1:]
    world.may_die_of = lambda machine, reason: machine in emptied and 'was emptied' in reason

    async def main():
        world.start_all(world.machines)
        await write_until_marks_are_saved(world)
        await world.kill_all(emptied)
        for machine in emptied:
            machine.host.disk.copy_from(SimDisk(world.rng))
            machine.image = Image()
        world.start_all(emptied)
        await asyncio.sleep(2)
        await world.bury()
        assert [machine.id for machine in world.machines if machine.up] == [1]

    world.world.run(main())
