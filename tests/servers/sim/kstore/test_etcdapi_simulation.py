"""Seeded histories with clients of both protocols; `python -m tests.sim --only etcdapi` runs many more."""

import pytest

from kubeling.localstore.history import NEVER
from tests.support.sim.kstore.etcdapi_world import simulate


@pytest.mark.parametrize('seed', range(6))
def test_no_history_of_both_protocols_violates_a_guarantee(seed: int) -> None:
    simulate(seed)


def test_without_faults_etcds_clients_get_every_answer_and_events() -> None:
    history = simulate(0, 4.0, members=3, faults=()).history
    assert all(op.end != NEVER for op in history.operations)
    assert sum(op.client == 'c1' for op in history.operations) > 5
    assert any(events for run in history.watches if run.client == 'w0' for _, events in run.batches)
