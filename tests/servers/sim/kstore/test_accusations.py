"""One peer that remembers lost writes suffices to keep the members that lost them from forming a quorum."""

import asyncio
import copy

from kcore.env.simulated.disk import SimDisk
from kstore.engine.memory import SimulatedDisk
from kstore.member.histories import ANNOUNCE_ENTRIES, ANNOUNCE_S, SAVE_S
from kstore.member.troubles import LASTING_S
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
            machine.image = SimulatedDisk()
        world.start_all(emptied)
        await asyncio.sleep(2)
        await world.bury()
        assert [machine.id for machine in world.machines if machine.up] == [1]

    world.world.run(main())


async def status_of(world, machine):
    async with world.client_of(machine) as client:
        return await client.status()


def test_members_that_start_from_copies_of_different_ages_report_why_they_refuse_each_other():
    world = ScriptedWorld(1, members=3)
    oldest, older, newest = world.machines
    world.may_die_of = lambda machine, reason: machine is oldest and 'is an old copy' in reason

    async def main():
        world.start_all(world.machines)
        copies = []
        for machine in world.machines:
            await write_until_marks_are_saved(world)
            disk = SimDisk(world.rng)
            disk.copy_from(machine.host.disk)
            copies.append((machine, disk, copy.deepcopy(machine.image)))
        await world.kill_all(world.machines)
        for machine, disk, image in copies:
            machine.host.disk.copy_from(disk)
            machine.image = image
        world.start_all([newest, older, oldest])
        await asyncio.sleep(LASTING_S + 2)
        await world.bury()

        accused = await status_of(world, older)
        accuser = await status_of(world, newest)
        assert not oldest.up
        assert (3, 'own-log-old') in [(row['peer'], row['kind']) for row in accused['disputes']]
        assert [(row['peer'], row['kind']) for row in accuser['disputes']] == [(1, 'peer-log-old'), (2, 'peer-log-old')]
        first, second = (row['log_end'] for row in accuser['disputes'])
        assert second == [accused['last_term'], accused['last_index']]
        assert first < second < [accuser['last_term'], accuser['last_index']]
        assert [text for text in accused['troubles'] + accuser['troubles'] if 'unreachable' in text] == []
        assert sum('old copy' in text for text in accuser['troubles']) == 2

    world.world.run(main())


def test_a_dispute_is_no_longer_reported_once_the_right_directory_is_back():
    world = ScriptedWorld(1, members=3)
    swapped, witness, _ = world.machines
    world.may_die_of = lambda machine, reason: machine is swapped and 'was emptied' in reason

    async def main():
        world.start_all(world.machines)
        await write_until_marks_are_saved(world)
        await world.kill(swapped)
        disk = SimDisk(world.rng)
        disk.copy_from(swapped.host.disk)
        image = swapped.image
        swapped.host.disk.copy_from(SimDisk(world.rng))
        swapped.image = SimulatedDisk()
        world.start(swapped)
        await asyncio.sleep(2)
        await world.bury()
        assert [row['kind'] for row in (await status_of(world, witness))['disputes']] == ['peer-log-old']

        swapped.host.disk.copy_from(disk)
        swapped.image = image
        world.start(swapped)
        assert await world.keys_at(swapped) == world.acknowledged
        assert (await status_of(world, witness))['disputes'] == []

    world.world.run(main())
