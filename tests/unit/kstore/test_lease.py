"""Deadlines on a clock that the test moves."""

from kcore.steps import SteppedJob, at_once
from kstore.mvcc.lease import LeaseDeadlines, LeaseTable


def clock_with(*ttls: int) -> tuple[LeaseTable, LeaseDeadlines]:
    table = LeaseTable()
    for number, ttl_s in enumerate(ttls, 1):
        table.grant(number, ttl_s)
    clock = LeaseDeadlines(table)
    clock.promote(table, 100.0)
    return table, clock


def due_checkpoints(clock, now):
    return clock.checkpoints(at_once(clock.scan(now)).due_checkpoints, now)


def test_a_lease_expires_at_its_deadline_and_not_before():
    _, clock = clock_with(10, 20)
    assert clock.expired(109.9) == []
    assert clock.expired(110.0) == [1]
    assert clock.expired(110.0) == [1], 'it stays due until the log says that it ended'
    clock.remove(1)
    assert clock.expired(119.0) == []
    assert clock.next_deadline() == 120.0


def test_a_renewal_starts_the_ttl_again_but_never_after_the_deadline():
    _, clock = clock_with(10)
    assert clock.renew(1, 109.0) == 10
    assert clock.remaining(1, 110.0) == 9.0
    assert clock.expired(118.0) == []
    assert clock.renew(1, 119.0) == 0
    assert clock.expired(119.0) == [1]
    assert clock.renew(99, 0.0) == 0


def test_a_new_leader_goes_on_from_the_last_checkpoint():
    table, clock = clock_with(100)
    assert due_checkpoints(clock, 150.5) == []
    assert due_checkpoints(clock, 160.5) == [(1, 40)]
    lease = table.get(1)
    assert lease is not None
    lease.remaining_s = 40
    assert due_checkpoints(clock, 161.0) == []
    assert due_checkpoints(clock, 170.5) == [(1, 30)]
    successor = LeaseDeadlines(table)
    successor.promote(table, 1000.0)
    assert successor.remaining(1, 1000.0) == 40.0


def test_a_renewal_of_a_checkpointed_lease_withdraws_the_checkpoint_first():
    table, clock = clock_with(100, 100)
    lease = table.get(2)
    assert lease is not None
    lease.remaining_s = 40
    assert list(filter(clock.has_checkpoint, [1, 2, 3])) == [2]


def test_many_renewals_do_not_grow_the_heap():
    _, clock = clock_with(10)
    for n in range(10_000):
        clock.renew(1, 100.0 + n / 1000)
    assert len(clock._heap) < 100
    assert clock.remaining(1, 110.0) > 9.0


def test_passes_over_many_leases_pause():
    _, clock = clock_with(*[100] * 10_000)
    assert not SteppedJob(clock.scan(101.0)).advance()
    for lease_id in range(2, 10_001):
        clock.renew(lease_id, 150.0)
    assert not SteppedJob(clock.collect_expired(200.0)).advance()
    assert clock.expired(200.0) == [1]


def test_a_lease_that_is_renewed_or_ended_during_a_survey_gets_no_checkpoint():
    _, clock = clock_with(100, 100, 100)
    due = at_once(clock.scan(160.5)).due_checkpoints
    clock.renew(1, 160.6)
    clock.remove(2)
    assert clock.checkpoints(due, 160.7) == [(3, 40)]


def test_a_demoted_leader_expires_nothing():
    _, clock = clock_with(1)
    clock.demote()
    assert clock.expired(1e9) == []
    assert clock.remaining(1, 0.0) == -1.0
