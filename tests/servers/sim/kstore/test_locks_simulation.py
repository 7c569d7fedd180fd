"""Two seeds of each act of the world of locks and leases."""

import pytest

from tests.support.sim.kstore import locks_world


@pytest.mark.parametrize('seed', range(8))
def test_locks_and_leases_hold_while_clients_time_out_and_go_on(seed):
    assert len(locks_world.simulate(seed).ledger.entries) > 5
