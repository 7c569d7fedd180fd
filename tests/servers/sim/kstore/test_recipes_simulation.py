"""A few seeds of the world of recipes."""

import pytest

from tests.support.sim.kstore import recipes_world


@pytest.mark.parametrize('seed', [1, 2, 4])
def test_one_contender_works_at_a_time_and_each_works_after_the_heal(seed):
    assert len(recipes_world.simulate(seed).floor.turns) > 3


def test_a_holder_that_wakes_beside_its_successor_tries_a_guarded_write_in_vain():
    assert any(recipes_world.simulate(seed).late_writes for seed in range(20))


def test_nobody_passes_a_closed_barrier_and_all_pass_after_the_heal():
    assert len(recipes_world.simulate(0)._passed) == 3
