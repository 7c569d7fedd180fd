"""A few seeds of the world of electors."""

from tests.support.sim import electors_world


def test_one_leader_works_at_a_time_and_one_that_wakes_beside_its_successor_may_not_write():
    worlds = [electors_world.simulate(seed) for seed in range(8)]
    assert min(len(world.floor.turns) for world in worlds) > 1
    assert sum(world.late_writes for world in worlds) > 0
