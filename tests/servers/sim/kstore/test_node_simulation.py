"""Seeded histories of whole nodes; `python -m tests.sim` runs many more."""

import pytest

from tests.support.sim.kstore.node_world import simulate


@pytest.mark.parametrize('seed', range(12))
def test_nothing_acknowledged_is_lost_and_no_read_is_stale(seed: int) -> None:
    simulate(seed)


def test_a_node_history_replays_bit_for_bit_and_is_not_empty() -> None:
    first = simulate(1, seconds=8)
    second = simulate(1, seconds=8)
    assert first.sequence == second.sequence
    assert first.world.clock.monotonic() == second.world.clock.monotonic()
    assert len(first.acked) > 30
    assert first.reads > 30
