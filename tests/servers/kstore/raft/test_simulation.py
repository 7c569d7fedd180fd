"""Seeded histories of bare cores under crashes, partitions, loss and membership changes; see the world's docstring."""

import pytest

from kstore.raft.messages import Entry
from tests.support.sim.kstore.raft_world import RaftChecks, RaftWorld, Violation, simulate

FOUND_BUGS = {
    9200585: 'the model disk kept the state of a snapshot, and the conflicting log that it should have replaced',
    9101895: 'the last voter forgot a committed demotion, and asked the new learner for its vote for ever',
    19120220: 'without check-quorum, the pre-vote of a removed member made all followers campaign',
    831: 'a member elected after its removal must append its own no-op although it is handing over already',
    2541: 'a leader that stepped down on its removal left a voter that could neither win nor be helped',
    3825: 'the judge of pre-votes blamed a member for a hand-over that had begun before it was cut off',
}


@pytest.mark.parametrize('start', range(0, 200, 25))
def test_no_history_breaks_an_invariant(start: int) -> None:
    for seed in range(start, start + 25):
        try:
            simulate(seed)
        except Exception as e:
            e.add_note(f'seed {seed}')
            raise


@pytest.mark.parametrize('seed', FOUND_BUGS)
def test_a_seed_that_once_found_a_bug_stays_clean(seed: int) -> None:
    simulate(seed)


def test_a_leader_whose_term_is_over_need_not_hold_what_later_terms_committed() -> None:
    checks = RaftChecks(committed={1: Entry(10, 1, 0, b'')}, commit=1, commit_by_term={10: 1})
    member = RaftWorld(0).members[1]
    member.core.term = 9
    checks.led(member)
    member.core.term = 11
    with pytest.raises(Violation, match='lacks committed entry 1'):
        checks.led(member)


def test_a_seed_replays_bit_for_bit() -> None:
    assert simulate(7).checks == simulate(7).checks


def test_the_simulated_histories_exercise_the_protocol() -> None:
    """Something commits, leaders change, snapshots and membership changes happen."""
    worlds: list[RaftWorld] = [simulate(seed) for seed in range(20)]
    assert sum(w.checks.commit for w in worlds) > 400
    assert sum(len(w.checks.leaders) for w in worlds) > 60
    assert any(m.core.log.offset for w in worlds for m in w.members.values())
    assert any(m.core.conf != worlds[0].members[1].core.conf for w in worlds for m in w.members.values())
