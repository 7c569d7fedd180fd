"""Seeded histories in which members come and go; `python -m tests.sim --only members` runs many more."""

import asyncio

import pytest

from tests.sim.__main__ import cases
from tests.support.sim.kstore.members_world import simulate
from tests.support.sim.kstore.store_world import StoreWorld

FOUND_BUGS = {
    56: 'a removed leader answered changes of the membership from what it knew last',
    260014: 'a member that had missed a join refused the newcomer, its only way to a majority',
    4120767: 'the operator did not expect that an add which had timed out took effect after the removal',
    7124164: 'a new log whose head had fitted only in part counted as damaged',
}


def test_members_are_added_promoted_and_removed_under_faults():
    changes = {change.split()[0] for seed in range(4) for change in simulate(seed).confirmed}
    assert changes == {'add', 'promote', 'remove'}


@pytest.mark.parametrize('seed', FOUND_BUGS)
def test_a_seed_that_once_found_a_bug_stays_clean(seed):
    simulate(seed)


def test_a_fifth_of_all_seeds_change_the_membership():
    assert [world for world, _ in cases(12345, 100, None)].count('members') == 20


@pytest.mark.parametrize('seed', range(3))
def test_the_leader_may_be_lost_as_soon_as_a_promotion_is_acknowledged(seed):
    world = StoreWorld(seed, members=3, faults=())
    world.deadline_s = 30.0

    async def main():
        for machine in world.machines:
            world.start(machine)
        async with world.client() as client:
            await client.put(b'/a', b'')
            leader = world.leader()
            voter, learner = (machine for machine in world.machines if machine is not leader)
            await asyncio.sleep(1)  # virtual time, in which both followers become active
            await client.member_remove(learner.id)
            await client.member_add(learner.id, learner.address)
            await asyncio.sleep(1)
            # The answer to the client overtakes what the leader sends to the others.
            world.world.net.lag_s = {voter.host.name: 0.05, learner.host.name: 0.05}
            await client.member_promote(learner.id)
            await world.kill(leader)
            await client.put(b'/a', b'')
            assert world.leader() in (voter, learner)

    world.world.run(main())
