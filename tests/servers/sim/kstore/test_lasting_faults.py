"""A few seeds of the worlds in which faults stay, and in which directories are lost."""

import pytest

from tests.support.sim.kstore import amnesia_world, liveness_world, restore_world, snapshot_world, stall_world

SPLIT_VOTES = (3419, 3724, 8410707)
THIRD_MEMBER_DIVERGES_AFTER_ITS_VETTING = (7024, 7040, 7045)
SECOND_FROZEN_ENDPOINT = 8410265


@pytest.mark.parametrize('seed', [*range(8), *SPLIT_VOTES, SECOND_FROZEN_ENDPOINT])
def test_the_store_makes_progress_while_faults_last(seed):
    assert liveness_world.simulate(seed).ledger.revision > 20


@pytest.mark.parametrize('seed', [*range(12), *THIRD_MEMBER_DIVERGES_AFTER_ITS_VETTING])
def test_a_lost_directory_never_goes_unnoticed_with_its_writes(seed):
    assert len(amnesia_world.simulate(seed).acknowledged) >= 8


@pytest.mark.parametrize('seed', [0, 1, 5, 11, 16, 31])
def test_a_healthy_quorum_writes_beside_a_stalled_disk_and_after_it(seed):
    assert len(stall_world.simulate(seed).acknowledged) > 5


@pytest.mark.parametrize('seed', range(3))
def test_a_returning_member_needs_one_snapshot_although_clients_write(seed):
    assert set(snapshot_world.simulate(seed).snapshots.values()) == {1}


@pytest.mark.parametrize('seed', [*range(4), 16, 115])  # in the last two, a snapshot overwrites a stray
def test_old_directories_do_not_stop_a_store_that_was_founded_anew(seed):
    assert len(restore_world.simulate(seed).acknowledged) >= 10
