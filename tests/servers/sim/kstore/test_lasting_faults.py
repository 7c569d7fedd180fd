"""A few seeds of the worlds in which faults stay, and in which directories are lost."""

import pytest

from tests.support.sim.kstore import amnesia_world, liveness_world


@pytest.mark.parametrize('seed', range(8))
def test_the_store_makes_progress_while_faults_last(seed):
    assert liveness_world.simulate(seed).ledger.revision > 20


@pytest.mark.parametrize('seed', range(12))
def test_a_lost_directory_never_goes_unnoticed_with_its_writes(seed):
    assert len(amnesia_world.simulate(seed).acknowledged) >= 8
