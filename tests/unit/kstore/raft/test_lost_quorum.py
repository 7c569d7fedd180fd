"""What a leader says when it hears no quorum, and when its followers abandon it."""

import random

import pytest

from kstore.raft.config import RaftConfig
from kstore.raft.core import RaftCore, StoredState
from kstore.raft.messages import ConfState, Entry, HardState, Heartbeat, Message, MessageType, SnapshotMeta
from kstore.raft.roles import Role, campaign

TIMEOUT = RaftConfig(1).election_ticks
HEALTHY = Heartbeat(
    commit=0,
    sent_at=1,
    read_round=0,
    round_trip=0,
    is_one_way=False,
    is_quiescent=False,
    lacks_quorum=False,
    unheard_ticks=0,
)
APPEND = Message(MessageType.APPEND, 1, 2, 1, entries=(Entry(1, 1, 0, b'x'),))


def member(**options):
    stored = StoredState(HardState(1, 0, 0), SnapshotMeta(0, 0, ConfState((1, 2, 3))), [])
    return RaftCore(RaftConfig(1, **options), stored, random.Random(1))


def sent(core):
    messages = []
    while ready := core.ready():
        messages += [*ready.send_now, *ready.send_after_sync]
        core.advance()
    return messages


def beat(core, **fields):
    core.step(HEALTHY._replace(**fields).to_message(1, 2, 1))


def go_unheard(core, ticks, *, lacks_quorum=True, **fields):
    """Give a follower a heartbeat with each tick, from a leader that hears none of its responses."""
    for tick in range(1, ticks + 1):
        core.tick()
        beat(core, sent_at=tick, unheard_ticks=tick, lacks_quorum=lacks_quorum and tick >= TIMEOUT, **fields)


def test_a_leader_says_after_one_timeout_that_it_lacks_a_quorum_and_steps_down_only_after_two():
    core = member()
    campaign(core, transfer=True)
    sent(core)
    core.step(Message(MessageType.VOTE_RESP, 1, 2, core.term))
    said = {}
    for tick in range(1, 2 * TIMEOUT):
        core.tick()
        for heartbeat in (Heartbeat.from_message(m) for m in sent(core) if m.type == MessageType.HEARTBEAT):
            assert heartbeat.unheard_ticks == tick
            said[tick] = heartbeat.lacks_quorum
    assert [tick for tick in said if said[tick]] == list(range(TIMEOUT, 2 * TIMEOUT, 2))
    assert core.role is Role.LEADER
    core.tick()
    assert core.role is Role.FOLLOWER


def test_a_follower_campaigns_although_a_deaf_leader_goes_on_sending():
    core = member()
    go_unheard(core, TIMEOUT - 1)
    assert core.has_live_leader
    core = member()
    go_unheard(core, 2 * TIMEOUT - 1)
    core.step(APPEND)
    assert (core.role, core.log.last) == (Role.PRE_CANDIDATE, 0)
    assert [m.to for m in sent(core) if m.type == MessageType.PRE_VOTE] == [2, 3]


def test_a_part_of_a_message_does_not_bring_a_follower_back_to_a_deaf_leader():
    core = member()
    go_unheard(core, TIMEOUT)
    core.report_traffic(2)
    assert not core.has_live_leader


def test_a_follower_still_responds_to_an_abandoned_leader_and_returns_when_that_hears_it():
    core = member()
    go_unheard(core, 2 * TIMEOUT - 1)
    assert sent(core)[-1][:2] == (MessageType.HEARTBEAT_RESP, 2)
    beat(core)
    core.step(APPEND)
    assert (core.role, core.leader, core.log.last) == (Role.FOLLOWER, 2, 1)


def test_the_next_leader_is_followed_before_its_first_heartbeat():
    core = member()
    go_unheard(core, TIMEOUT)
    core.step(APPEND._replace(frm=3, term=2))
    assert (core.leader, core.log.last) == (3, 1)
    assert not core.contact.is_one_way
    assert not core.contact.leader_lacks_quorum


def test_a_follower_that_is_not_heard_stays_with_a_leader_that_has_a_quorum():
    core = member()
    go_unheard(core, 3 * TIMEOUT, lacks_quorum=False)
    assert core.has_live_leader
    assert core.contact.is_one_way


def test_a_long_link_puts_off_the_abandonment():
    core = member(stretched_ticks_max=80)
    go_unheard(core, 39, round_trip=10)
    core.step(APPEND)
    assert core.log.last == 1


@pytest.mark.parametrize('counted', [0, TIMEOUT - 1], ids=['it was stalled', 'the heartbeats were held up'])
def test_a_follower_does_not_blame_the_leader_for_responses_that_it_never_sent(counted):
    core = member()
    go_unheard(core, 3)
    for _ in range(counted):
        core.tick()
    for tick in range(4, 2 * TIMEOUT):
        beat(core, sent_at=tick, unheard_ticks=tick, lacks_quorum=tick >= TIMEOUT)
    assert core.has_live_leader


def test_a_follower_allows_its_responses_the_delay_that_the_heartbeats_have_gained():
    core = member()
    delay = TIMEOUT // 2 + 1
    for _ in range(delay):
        core.tick()
    go_unheard(core, 2 * delay)
    assert core.has_live_leader


@pytest.mark.parametrize('lacks_quorum', [False, True])
@pytest.mark.parametrize('unheard_ticks', [0, 1, 80])
def test_only_a_quiescent_heartbeat_has_the_hint_that_members_of_0_9_take_for_quiescence(lacks_quorum, unheard_ticks):
    heartbeat = HEALTHY._replace(lacks_quorum=lacks_quorum, unheard_ticks=unheard_ticks)
    assert Heartbeat.from_message(heartbeat.to_message(1, 2, 1)) == heartbeat
    assert heartbeat.to_message(1, 2, 1).hint != 1
    assert heartbeat._replace(is_quiescent=True).to_message(1, 2, 1).hint == 1
