"""Corner cases of the core that no scenario shows."""

import random

import pytest
from hypothesis import given
from hypothesis import strategies as st

from kstore.raft.confchange import ConfChange, Op
from kstore.raft.config import RaftConfig
from kstore.raft.core import RaftCore, StoredState
from kstore.raft.errors import ConfChangeRefused, LogCorrupt, NotLeader
from kstore.raft.messages import (
    ConfState,
    Entry,
    EntryKind,
    HardState,
    HeartbeatResponse,
    Message,
    MessageType,
    SnapshotMeta,
)
from kstore.raft.roles import RECENT_PRE_VOTES, Role, campaign, ticks_until_due

CONF = ConfState((1, 2, 3))


def core(entries: int = 10, offset: int = 0, applied: int = 8) -> RaftCore:
    log = [Entry(1, i, 0, b'%d' % i) for i in range(offset + 1, entries + 1)]
    stored = StoredState(HardState(1, 0, applied), SnapshotMeta(offset, 1 if offset else 0, CONF), log, applied)
    return RaftCore(RaftConfig(1), stored, random.Random(1))


def test_a_late_snapshot_does_not_replace_a_longer_log() -> None:
    c = core(offset=6)
    c.step(Message(MessageType.SNAPSHOT, 1, 2, 1, snapshot=SnapshotMeta(4, 1, CONF)))
    rd = c.ready()
    assert rd is not None
    assert rd.snapshot is None
    assert rd.send_after_sync[0].index == 8
    assert (c.log.offset, c.log.last) == (6, 10)


def test_a_snapshot_whose_last_entry_is_in_the_log_only_advances_the_commit_index() -> None:
    c = core()
    c.step(Message(MessageType.SNAPSHOT, 1, 2, 1, snapshot=SnapshotMeta(9, 1, CONF)))
    assert (c.log.committed, c.log.last) == (9, 10)


def test_a_heartbeat_beyond_the_log_means_that_entries_were_lost() -> None:
    with pytest.raises(LogCorrupt, match='lost acknowledged entries'):
        core().step(Message(MessageType.HEARTBEAT, 1, 2, 1, commit=11))


def test_a_hole_in_the_stored_log_is_refused() -> None:
    log = [Entry(1, 1, 0, b''), Entry(1, 3, 0, b'')]
    with pytest.raises(LogCorrupt, match='entry 2 is missing'):
        RaftCore(RaftConfig(1), StoredState(HardState(1, 0, 0), SnapshotMeta(0, 0, CONF), log), random.Random(1))


@pytest.mark.parametrize(
    ('conf', 'at_once'),
    [
        (ConfState((1,), (), (2,)), True),
        (ConfState((1, 2)), False),
        (ConfState((1,), (1, 2)), False),
        (ConfState((2,)), False),
    ],
)
def test_a_sole_voter_campaigns_at_once(conf: ConfState, at_once: bool) -> None:
    c = RaftCore(RaftConfig(1), StoredState(HardState(1, 0, 0), SnapshotMeta(0, 0, conf), []), random.Random(1))
    c.tick()
    assert (c.term > 1) == at_once


@pytest.mark.parametrize(('pre_vote', 'term'), [(True, 1), (True, 3), (False, 1)])
@pytest.mark.parametrize(('their_term', 'leads'), [(1, True), (2, False)], ids=['same entry', 'another entry'])
def test_a_refused_vote_tells_the_last_voter_that_the_other_voter_was_removed(pre_vote, term, their_term, leads):
    """Member 1 committed the removal of 2 and crashed. Member 2 has a longer log, and has compacted its removal."""
    removal = Entry(1, 1, EntryKind.CONF_CHANGE, ConfChange(((Op.REMOVE, 2),)).encode())
    stored = (
        StoredState(HardState(term, 0, 0), SnapshotMeta(0, 0, ConfState((1, 2))), [removal]),
        StoredState(
            HardState(their_term, 0, 1), SnapshotMeta(1, their_term, ConfState((1,))), [Entry(their_term, 2, 0, b'')]
        ),
    )
    cores = {i: RaftCore(RaftConfig(i, pre_vote=pre_vote), s, random.Random(i)) for i, s in enumerate(stored, 1)}
    for _ in range(100):
        for c in cores.values():
            c.tick()
            while rd := c.ready():
                c.advance()
                for m in (*rd.send_now, *rd.send_after_sync):
                    cores[m.to].step(m)
    assert (cores[1].leader == 1) == leads


def test_proposals_and_reads_fail_without_a_leader() -> None:
    c = core()
    with pytest.raises(NotLeader, match='no leader is known'):
        c.propose(b'x')
    with pytest.raises(NotLeader):
        c.read_index(b'x')


def test_a_new_leader_refuses_a_change_of_membership_while_that_of_its_predecessor_is_uncommitted() -> None:
    inherited = Entry(1, 1, EntryKind.CONF_CHANGE, ConfChange(((Op.ADD_VOTER, 4),)).encode())
    stored = StoredState(HardState(1, 0, 0), SnapshotMeta(0, 0, CONF), [inherited])
    c = RaftCore(RaftConfig(1, pre_vote=False), stored, random.Random(1))
    campaign(c)
    settle(c)
    c.step(Message(MessageType.VOTE_RESP, 1, 2, c.term))
    with pytest.raises(ConfChangeRefused, match='another change may be under way'):
        c.propose_conf_change(ConfChange(((Op.ADD_VOTER, 5),)))


def test_a_configuration_that_would_flap_is_refused() -> None:
    with pytest.raises(ValueError, match='three times heartbeat_ticks'):
        RaftConfig(1, election_ticks=5, heartbeat_ticks=2)
    with pytest.raises(ValueError, match='numbered from 1'):
        RaftConfig(0)


NOISE = st.recursive(
    st.none() | st.booleans() | st.integers() | st.binary(max_size=4) | st.text(max_size=4),
    lambda inner: st.lists(inner, max_size=13).map(tuple),
    max_leaves=30,
)


@given(st.lists(NOISE, max_size=14).map(tuple) | NOISE)
def test_any_wire_value_decodes_to_a_message_or_raises_value_error(raw: object) -> None:
    try:
        Message.from_wire(raw)  # type: ignore[arg-type]
    except ValueError:
        return


@given(st.integers(0, 20), st.integers(0, 12), st.integers(0, 3), st.integers(0, 12), st.booleans())
def test_extreme_numbers_in_a_well_formed_message_never_crash_a_follower(
    kind: int, index: int, term: int, hint: int, reject: bool
) -> None:
    c = core()
    c.step(Message(kind, 1, 2, term, index, term, 0, reject, hint))
    while c.ready() is not None:
        c.advance()


@pytest.mark.parametrize(('conf', 'wake_ups'), [(ConfState((1,)), 1), (ConfState((1,), (), (2,)), 96)])
def test_a_leader_sleeps_until_its_next_heartbeat(conf: ConfState, wake_ups: int) -> None:
    c = RaftCore(RaftConfig(1), StoredState(HardState(1, 0, 0), SnapshotMeta(0, 0, conf), []), random.Random(1))
    assert ticks_until_due(c) == 1, 'it does not lead yet'
    c.tick()
    settle(c)
    slept = 0
    for _ in range(wake_ups):
        for _ in range(ticks_until_due(c)):
            assert c.ready() is None, 'nothing is due before the last tick'
            c.tick()
            slept += 1
        settle(c)
    assert slept == 192


def test_a_false_alarm_about_the_leader_does_not_shorten_later_timeouts() -> None:
    c = core()
    heartbeat = Message(MessageType.HEARTBEAT, 1, 2, 1)
    c.step(heartbeat)
    c.forget_leader()
    c.step(heartbeat)
    for _ in range(c.config.election_ticks - 1):
        c.tick()
    assert c.leader == 2


def test_the_timeout_of_a_voter_begins_when_its_vote_is_on_disk() -> None:
    c = core()
    c.step(Message(MessageType.VOTE, 1, 2, 2, index=10, log_term=1))
    assert c.ready().must_sync
    time_out(c)
    assert c.role is Role.FOLLOWER
    c.advance()
    time_out(c)
    assert c.role is Role.PRE_CANDIDATE


def test_a_member_yields_to_a_rival_again_after_it_has_heard_a_leader() -> None:
    c = core()
    of_a_rival = Message(MessageType.PRE_VOTE, 1, 3, 2, index=11, log_term=1)
    c.step(of_a_rival)
    c.step(Message(MessageType.HEARTBEAT, 1, 2, 1))
    campaign(c)
    c.step(of_a_rival)
    c.step(Message(MessageType.PRE_VOTE_RESP, 1, 3, 2, hint=c.election.pre_vote_attempt))
    assert c.term == 1


def test_a_late_acknowledgement_does_not_make_the_leader_repeat_its_probe() -> None:
    c = core()
    c.become_candidate()
    c.become_leader()
    settle(c)
    c.step(Message(MessageType.APPEND_RESP, 1, 2, 2, index=10, reject=True, hint=4))
    [probe] = c.ready().send_now
    assert (probe.index, len(probe.entries)) == (4, 7)
    c.step(Message(MessageType.APPEND_RESP, 1, 2, 2, index=5))
    c.propose(b'next')
    c.flush_deferred(to_all=True)
    assert [entry.index for m in c.ready().send_now if m.to == 2 for entry in m.entries] == [12]


def test_a_voter_supports_no_further_election_until_its_timeout() -> None:
    c = core()
    c.step(Message(MessageType.VOTE, 1, 2, 2, index=10, log_term=1))
    settle(c)
    of_a_rival = Message(MessageType.PRE_VOTE, 1, 3, 3, index=10, log_term=1)
    c.step(of_a_rival)
    assert c.ready() is None
    time_out(c)
    settle(c)
    c.step(of_a_rival)
    [answer] = c.ready().send_now
    assert (answer.type, answer.reject) == (MessageType.PRE_VOTE_RESP, False)


@pytest.mark.parametrize(
    ('later_attempts', 'role'), [(RECENT_PRE_VOTES - 1, Role.CANDIDATE), (RECENT_PRE_VOTES, Role.PRE_CANDIDATE)]
)
def test_a_granted_pre_vote_counts_after_a_long_link_but_not_after_a_partition(later_attempts, role) -> None:
    c = core()
    campaign(c)
    request = c.ready().send_now[0]
    for _ in range(later_attempts):
        campaign(c)
    c.step(Message(MessageType.PRE_VOTE_RESP, 1, request.to, request.term, hint=request.hint))
    assert c.role is role


@pytest.mark.parametrize(('sync_ticks', 'longer'), [(0, 1), (10, 21), (10_000, 72)])
def test_a_member_that_grants_a_pre_vote_waits_for_the_rivals_fsync_within_a_bound(sync_ticks, longer) -> None:
    c = core()
    c.sync_ticks = lambda: sync_ticks
    for _ in range(c.election_timeout + longer):
        assert c.role is Role.FOLLOWER
        c.step(Message(MessageType.PRE_VOTE, 1, 3, 2, index=10, log_term=1))  # repeating it gains the rival no time
        c.tick()
    assert c.role is Role.PRE_CANDIDATE


@pytest.mark.parametrize(
    ('storing', 'stalled', 'successor'),
    [((2,), (3,), 2), ((2,), (), 0), ((2, 4), (3,), 0), ((2,), (3, 4, 5), 0), ((), (3, 4), 0)],
)
def test_a_leader_hands_over_for_stalled_followers_only_if_another_quorum_is_possible(storing, stalled, successor):
    stored = StoredState(HardState(1, 1, 0), SnapshotMeta(0, 0, ConfState((1, 2, 3, 4, 5))), [])
    c = RaftCore(RaftConfig(1, check_quorum=False), stored, random.Random(1))
    c.become_leader()
    time_out(c)
    for member in (*storing, *stalled):
        response = HeartbeatResponse(0, 0, 200 if member in stalled else 0, has_watches=False, is_receiving=False)
        c.step(response.to_message(1, member, 1))
    assert c.leading.successor_if_stalled(120) == successor


def time_out(c: RaftCore) -> None:
    for _ in range(2 * c.config.election_ticks):
        c.tick()


def settle(c: RaftCore) -> None:
    while c.ready() is not None:
        c.advance()


@pytest.mark.parametrize(('term', 'role'), [(1, Role.PRE_CANDIDATE), (2, Role.CANDIDATE)])
def test_a_pre_vote_that_was_granted_for_the_present_term_does_not_count_for_the_next(term, role) -> None:
    c = core()
    campaign(c)
    request = c.ready().send_now[0]
    c.step(Message(MessageType.PRE_VOTE_RESP, 1, request.to, term, hint=request.hint))
    assert c.role is role
