"""How followers and candidates handle each message, which member may become leader, and the rules of terms.

A role is a row of handlers (the tables at the end); the rules that hold in every role come first. The leader's side
is in `leader.py`. Section numbers are the thesis'.
"""

from __future__ import annotations

from collections.abc import Callable, Mapping
from dataclasses import dataclass, field
from enum import Enum
from typing import TYPE_CHECKING

from kstore.raft.errors import differing_history
from kstore.raft.messages import NO_ONE, NOTICE, EntryKind, Heartbeat, Message, MessageType
from kstore.raft.quorum import Vote, vote_result

if TYPE_CHECKING:
    from kstore.raft.core import RaftCore
    from kstore.raft.log import RaftLog

TRANSFER = b'transfer'
"""Context of vote requests during a leadership transfer: they are granted although the old leader is alive."""
ATTEMPTS_OPEN = 3
"""How many of a member's latest pre-votes can still be granted. On a long link an answer comes after the next began."""
RIVAL_TIMEOUTS_MAX = 6
"""The most election timeouts that a member waits for a rival's disk and link. A past stall sets no longer wait."""


class Role(Enum):
    """The role of this member in its term."""

    FOLLOWER = 'follower'
    PRE_CANDIDATE = 'pre-candidate'
    CANDIDATE = 'candidate'
    LEADER = 'leader'


@dataclass(slots=True)
class Ballot:
    """What a member remembers of elections, beyond its stored vote."""

    decided_term: int
    """The last term whose outcome this member no longer awaits: it has known the leader, timed out or restarted."""
    votes: dict[int, bool] = field(default_factory=dict)
    """The answers to its candidacy in this term, with its own; empty without a candidacy."""
    pre_votes: dict[int, bool] = field(default_factory=dict)
    """The same for its pre-vote about the next term."""
    attempt: int = 0
    """The number of its latest pre-vote."""
    yielded: dict[int, int] = field(default_factory=dict)
    """For each rival, the last term that this member will not leave to it again, until it hears a leader."""
    rival_ticks: int = 0
    """For how long this member puts off its next pre-vote, because it has granted a rival's."""


VOTES = frozenset({MessageType.PRE_VOTE, MessageType.VOTE})
WAKING = frozenset({MessageType.WAKE, MessageType.PRE_VOTE})
FROM_LEADER = frozenset({MessageType.APPEND, MessageType.HEARTBEAT, MessageType.SNAPSHOT})


# --- terms, in every role ---------------------------------------------------------------------------------------------


def adopt_term(core: RaftCore, m: Message) -> bool:
    """Become a follower in a message's later term where Raft demands it. Returns whether to process the message."""
    if m.type == MessageType.VOTE and core.has_live_leader and m.context != TRANSFER:
        return False  # §4.2.3: a live leader is not disturbed, not even by a later term
    if m.type == MessageType.PRE_VOTE and core.refuses_pre_votes:
        return False  # nor is an election under way, which a member with a quick disk would cut short again and again
    granted_pre_vote = m.type == MessageType.PRE_VOTE_RESP and not m.reject
    if m.type != MessageType.PRE_VOTE and not granted_pre_vote:  # those two name a term that has not begun
        core.become_follower(m.term, m.frm if m.type in FROM_LEADER else NO_ONE)
    return True


def answer_stale(core: RaftCore, m: Message) -> None:
    """Answer a message from an earlier term with the current term, if its sender could otherwise stay behind.

    With pre-vote or check-quorum a member in a later term no longer forces its term on others by campaigning, so the
    answer to an old leader's append is what lets that leader notice.
    """
    if m.type in FROM_LEADER and (core.config.check_quorum or core.config.pre_vote):
        core.post(Message(MessageType.APPEND_RESP, m.frm, core.id, core.term))
    elif m.type == MessageType.PRE_VOTE:
        core.post(Message(MessageType.PRE_VOTE_RESP, m.frm, core.id, core.term, reject=True))
    elif m.type == MessageType.PRE_VOTE_RESP and core.role is Role.PRE_CANDIDATE:
        _learn_membership(core, m)  # what is committed does not depend on the term


def consider_vote(core: RaftCore, m: Message) -> None:
    """Answer a vote request (§3.4, §3.6.1, §9.6): one vote a term, only for a log at least as complete as ours.

    A learner votes too when asked: it may be a voter by a change that it has not applied yet.
    """
    real = m.type == MessageType.VOTE
    free = core.vote == m.frm or (core.vote == NO_ONE and core.leader == NO_ONE) or (not real and m.term > core.term)
    granted = free and core.log.is_up_to_date(m.index, m.log_term)
    kind = MessageType.VOTE_RESP if real else MessageType.PRE_VOTE_RESP
    answer = Message(kind, m.frm, core.id, m.term, hint=m.hint) if granted else _refusal(core, kind, m.frm)
    if not real:
        core.post(answer)
        if granted:
            _yield_to_rival(core, m)
        # Without check-quorum, a follower cannot tell whether its leader is alive.
        leaderless = core.role is Role.FOLLOWER and core.config.check_quorum and not core.has_live_leader
        if free and not granted and leaderless and core.promotable:
            campaign(core)  # a standby noticed the failure first, but its log is too short to win
        return
    if granted:
        core.contact.elapsed = 0
        core.vote = m.frm
    core.post_durable(answer)


def _yield_to_rival(core: RaftCore, m: Message) -> None:
    """Leave the term to a member whose pre-vote we have granted, because two candidates would split the vote.

    The rival needs a round trip and an fsync until its vote request is here, so our own pre-vote waits for that.
    Of two pre-votes that cross, the one with the longer log goes on, or else the one with the lower id.
    A member yields a term only once to each rival, because the rival may be unable to win.
    """
    ballot = core.ballot
    is_better = (m.log_term, m.index, -m.frm) > (core.log.last_term, core.log.last, -core.id)
    if (is_better or not ballot.pre_votes) and ballot.yielded.get(m.frm, 0) < m.term:
        ballot.yielded[m.frm] = m.term
        ballot.pre_votes = {}
        expected = core.sync_ticks() + core.contact.round_trip  # our own hardware is the best guess
        ballot.rival_ticks = min(2 * expected + 1, RIVAL_TIMEOUTS_MAX * core.config.election_ticks)


def _refusal(core: RaftCore, kind: MessageType, candidate: int) -> Message:
    """A refused vote. It names the last committed entry, for `_learn_membership`."""
    commit = core.log.committed
    return Message(kind, candidate, core.id, core.term, log_term=core.log.term(commit), commit=commit, reject=True)


# --- candidacy --------------------------------------------------------------------------------------------------------


def slack(core: RaftCore) -> int:
    """How many ticks may be delivered in one batch, because nothing is due before the last of them."""
    if core.leading is not None:
        return core.leading.heartbeats.ticks_left if core.leading.progress else 2 * core.config.quiescent_ticks
    return 1 if core.leader == NO_ONE else max(1, core.config.election_ticks // 2 - core.contact.elapsed)


def campaign(core: RaftCore, *, transfer: bool = False) -> None:
    """Try to lead: with a pre-vote first if so configured, unless the old leader asked for it."""
    if _has_conf_change(core.log, core.log.applied, core.log.committed):
        core.contact.elapsed = 0  # its majority may not be ours (etcd raft: hup); try again after another timeout
        return
    if core.config.pre_vote and not transfer:
        core.become_pre_candidate()
        core.ballot.attempt += 1
        _ask(core, MessageType.PRE_VOTE, core.term + 1, b'')
        _tally(core)  # the only voter needs no answer
    else:
        _campaign_for_real(core, TRANSFER if transfer else b'')


def _campaign_for_real(core: RaftCore, context: bytes) -> None:
    core.become_candidate()
    _ask(core, MessageType.VOTE, core.term, context)
    _tally(core)


def _ask(core: RaftCore, kind: MessageType, term: int, context: bytes) -> None:
    log = core.log
    for voter in sorted({*core.conf.voters, *core.conf.outgoing} - {core.id}):
        m = Message(kind, voter, core.id, term, log.last, log.last_term, hint=core.ballot.attempt, context=context)
        (core.post_durable if kind == MessageType.VOTE else core.post)(m)


def _tally(core: RaftCore) -> None:
    """Act on the answers so far. Late votes for this term go before the pre-votes for the next."""
    ballot = core.ballot
    if ballot.votes and vote_result(core.conf, ballot.votes) is Vote.WON:
        core.become_leader()
        return
    outcome = vote_result(core.conf, ballot.pre_votes or ballot.votes)
    if outcome is Vote.WON:
        _campaign_for_real(core, b'')
    elif outcome is Vote.LOST:
        core.become_follower(core.term, NO_ONE)


def _has_conf_change(log: RaftLog, after: int, last: int) -> bool:
    return after < last and any(e.kind == EntryKind.CONF_CHANGE for e in log.slice(after + 1, last, 1 << 62))


def _learn_membership(core: RaftCore, m: Message) -> bool:
    """Give up a candidacy if a refusal proves that a membership change in our log is committed. Returns whether it did.

    A crash can take the commit index and the end of the log. The member would then ask for ever for the vote of a
    former voter whose log is longer and who may not lead. Source: raft-rs src/raft.rs, maybe_commit_by_vote.
    """
    log = core.log
    if not (log.matches(m.commit, m.log_term) and _has_conf_change(log, log.committed, m.commit)):
        return False
    log.commit_to(m.commit)
    core.become_follower(core.term, NO_ONE)
    return True


def _is_recent_grant(core: RaftCore, m: Message) -> bool:
    """Whether a granted pre-vote still says that the voter has no leader. One that waited behind a cut does not."""
    attempt = m.hint or core.ballot.attempt  # releases up to 0.4.0 do not name it
    return m.term > core.term and attempt > core.ballot.attempt - ATTEMPTS_OPEN


def _count_vote(core: RaftCore, m: Message) -> None:
    if _learn_membership(core, m):
        return
    real = m.type == MessageType.VOTE_RESP
    answers = core.ballot.votes if real else core.ballot.pre_votes
    if answers and (real or m.reject or _is_recent_grant(core, m)):
        answers.setdefault(m.frm, not m.reject)
        _tally(core)


# --- following --------------------------------------------------------------------------------------------------------


def _heard_leader(core: RaftCore, m: Message) -> None:
    """Note a message from the term's leader: a candidate gives up, and a follower's election timer restarts."""
    if core.role is not Role.FOLLOWER:
        core.become_follower(m.term, m.frm)
    elif core.election_timeout < core.config.election_ticks:  # hastened in vain
        core.draw_election_timeout()
    core.leader = m.frm
    core.ballot.decided_term = m.term
    core.ballot.rival_ticks = 0
    core.ballot.yielded.clear()
    if m.type != MessageType.HEARTBEAT and core.contact.heard():
        core.answer_heartbeat(None)


def _append(core: RaftCore, m: Message) -> None:
    """Handle an append (§3.5). Raises LogCorrupt if the leader lacks an entry that is committed here."""
    _heard_leader(core, m)
    log = core.log
    if m.index < log.offset:  # the entries are gone, and the snapshot answers for them
        core.post_durable(Message(MessageType.APPEND_RESP, m.frm, core.id, core.term, index=log.committed))
    elif log.matches(m.index, m.log_term):
        last = m.index + len(m.entries)
        log.merge(m.entries)
        log.commit_to(max(log.committed, min(m.commit, last)))
        if m.hint != NOTICE:
            core.post_durable(Message(MessageType.APPEND_RESP, m.frm, core.id, core.term, index=last))
    elif m.index <= log.committed:
        raise differing_history(m.index)
    else:
        hint, hint_term = log.conflict_hint(m.index, m.log_term)
        core.post(
            Message(MessageType.APPEND_RESP, m.frm, core.id, core.term, m.index, hint_term, reject=True, hint=hint)
        )


def _heartbeat(core: RaftCore, m: Message) -> None:
    _heard_leader(core, m)
    heartbeat = Heartbeat.from_message(m)
    core.contact.heartbeat(heartbeat)
    core.answer_heartbeat(heartbeat)
    core.log.commit_to(heartbeat.commit)


def _snapshot(core: RaftCore, m: Message) -> None:
    """Handle a completely received snapshot (§5). If our log already has its last entry, the log is kept."""
    _heard_leader(core, m)
    log = core.log
    if m.snapshot is not None and m.snapshot.index > log.committed:
        if log.matches(m.snapshot.index, m.snapshot.term):
            log.commit_to(m.snapshot.index)
        else:
            core.restore(m.snapshot)
    core.post_durable(Message(MessageType.APPEND_RESP, m.frm, core.id, core.term, index=log.committed))


def _timeout_now(core: RaftCore, m: Message) -> None:
    if core.promotable:
        campaign(core, transfer=True)


def _forward(core: RaftCore, m: Message) -> None:
    """Pass a transfer request on to the leader, because this member no longer leads."""
    if core.leader not in (NO_ONE, m.frm):
        core.post(m._replace(to=core.leader, frm=core.id))


def _read_answer(core: RaftCore, m: Message) -> None:
    core.answer_read(m.index, m.context)


Handler = Callable[['RaftCore', Message], None]
_COMMON: Mapping[int, Handler] = {
    MessageType.APPEND: _append,
    MessageType.HEARTBEAT: _heartbeat,
    MessageType.SNAPSHOT: _snapshot,
}
_HANDLERS: Mapping[Role, Mapping[int, Handler]] = {
    Role.FOLLOWER: {
        **_COMMON,
        MessageType.TIMEOUT_NOW: _timeout_now,
        MessageType.TRANSFER: _forward,
        MessageType.READ_INDEX_RESP: _read_answer,
    },
    Role.PRE_CANDIDATE: {**_COMMON, MessageType.PRE_VOTE_RESP: _count_vote, MessageType.VOTE_RESP: _count_vote},
    Role.CANDIDATE: {**_COMMON, MessageType.VOTE_RESP: _count_vote},
}


def step(core: RaftCore, m: Message) -> None:
    """Handle a message of this term, or a granted pre-vote, at a member that does not lead."""
    handler = _HANDLERS[core.role].get(m.type)
    if handler is not None:
        handler(core, m)
