"""Seeded histories in which members come and go; `python -m tests.sim --only members` runs many more."""

from __future__ import annotations

import pytest

from tests.sim.__main__ import cases
from tests.support.sim.kstore.members_world import simulate

FOUND_BUGS = {
    56: 'a removed leader answered changes of the membership from what it knew last',
    260014: 'a member that had missed a join refused the newcomer, its only way to a majority',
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
