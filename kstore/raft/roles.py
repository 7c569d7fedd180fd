"""Elections, the rules of terms, and how followers and candidates handle each message.

The rules that hold in every role come first. The tables at the end give each role's handler for each type of message,
like `stepFollower` and `stepCandidate` in etcd's raft. The leader's handlers are in `leader.py`. Section numbers refer
to Ongaro's thesis.
"""

from __future__ import annotations

from collections.abc import Callable, Mapping
from dataclasses import dataclass, field
from enum import Enum
from typing import TYPE_CHECKING

from kstore.raft.errors import differing_history
from kstore.raft.messages import NO_ONE, NOTICE, EntryKind, Heartbeat, Message, MessageType
from kstore.raft.quorum import VoteResult, vote_result

if TYPE_CHECKING:
    from kstore.raft.core import RaftCore
    from kstore.raft.log import RaftLog

CAMPAIGN_TRANSFER = b'transfer'
"""The context of vote requests in a leadership transfer. They are granted although the old leader is alive."""
RECENT_PRE_VOTES = 3
"""How many of a member's latest pre-votes can still be granted. On a long link a grant comes after the next began."""
RIVAL_TIMEOUTS_MAX = 6
"""The most election timeouts that a member waits for a rival, which is another member whose pre-vote it has granted.

The wait follows the time of the last fsync, so without this limit a past stall of the disk would prolong an election.
"""


class Role(Enum):
    """The role of this member in its term."""

    FOLLOWER = 'follower'
    PRE_CANDIDATE = 'pre-candidate'
    CANDIDATE = 'candidate'
    LEADER = 'leader'


@dataclass(slots=True)
class ElectionState:
    """What a member remembers of elections, beyond its stored vote."""

    decided_term: int
    """The last term whose outcome this member no longer awaits: it has known the leader, timed out or restarted."""
    votes: dict[int, bool] = field(default_factory=dict)
    """Whether each voter that has responded granted its vote. Invariant: empty unless it campaigned in this term."""
    pre_votes: dict[int, bool] = field(default_factory=dict)
    """The same for its pre-vote about the next term. Both include its own vote."""
    pre_vote_attempt: int = 0
    """The number of its latest pre-vote."""
    yielded_terms: dict[int, int] = field(default_factory=dict)
    """For each rival, the last term that this member will not yield to it again. Contact with a leader clears it."""
    yield_ticks: int = 0
    """The ticks by which this member puts off its next pre-vote, because it has granted a rival's."""


VOTE_REQUESTS = frozenset({MessageType.PRE_VOTE, MessageType.VOTE})
ENDS_QUIESCENCE = frozenset({MessageType.WAKE, MessageType.PRE_VOTE})
FROM_LEADER = frozenset({MessageType.APPEND, MessageType.HEARTBEAT, MessageType.SNAPSHOT})


# --- terms, in every role ---------------------------------------------------------------------------------------------


def handle_higher_term(core: RaftCore, m: Message) -> bool:
    """Become a follower in a message's later term where Raft demands it. Returns whether to process the message."""
    if m.type == MessageType.VOTE and core.has_live_leader and m.context != CAMPAIGN_TRANSFER:
        return False  # §4.2.3: a live leader is not disturbed, not even by a later term
    if m.type == MessageType.PRE_VOTE and core.refuses_pre_votes:
        return False  # nor is an election under way, which a member with a quick disk would cut short again and again
    granted_pre_vote = m.type == MessageType.PRE_VOTE_RESP and not m.reject
    if m.type != MessageType.PRE_VOTE and not granted_pre_vote:  # those two name a term that has not begun
        core.become_follower(m.term, m.frm if m.type in FROM_LEADER else NO_ONE)
    return True


def handle_lower_term(core: RaftCore, m: Message) -> None:
    """Respond to a message of an earlier term with the current term, if its sender could otherwise stay behind.

    With pre-vote or check-quorum a member in a later term no longer forces its term on others by campaigning, so the
    response to an old leader's append is what lets that leader notice.
    """
    if m.type in FROM_LEADER and (core.config.check_quorum or core.config.pre_vote):
        core.send(Message(MessageType.APPEND_RESP, m.frm, core.id, core.term))
    elif m.type == MessageType.PRE_VOTE:
        core.send(Message(MessageType.PRE_VOTE_RESP, m.frm, core.id, core.term, reject=True))
    elif m.type == MessageType.PRE_VOTE_RESP and core.role is Role.PRE_CANDIDATE:
        _maybe_commit_by_vote(core, m)  # what is committed does not depend on the term


def handle_vote_request(core: RaftCore, m: Message) -> None:
    """Respond to a vote or pre-vote request (§3.4, §3.6.1, §9.6): one vote a term, and only for an up-to-date log.

    A learner votes too when asked: it may be a voter by a change that it has not applied yet.
    """
    is_real_vote = m.type == MessageType.VOTE
    can_vote_in_term = core.vote == m.frm or (core.vote == NO_ONE and core.leader == NO_ONE)
    can_vote = can_vote_in_term or (not is_real_vote and m.term > core.term)
    granted = can_vote and core.log.is_up_to_date(m.index, m.log_term)
    kind = MessageType.VOTE_RESP if is_real_vote else MessageType.PRE_VOTE_RESP
    response = Message(kind, m.frm, core.id, m.term, hint=m.hint) if granted else _vote_rejection(core, kind, m.frm)
    if not is_real_vote:
        core.send(response)
        if granted:
            _yield_to_rival(core, m)
        # Without check-quorum, a follower cannot tell whether its leader is alive.
        leaderless = core.role is Role.FOLLOWER and core.config.check_quorum and not core.has_live_leader
        if can_vote and not granted and leaderless and core.promotable:
            campaign(core)  # a standby noticed the failure first, but its log is too short to win
        return
    if granted:
        core.contact.elapsed = 0
        core.vote = m.frm
    core.send_after_sync(response)


def _yield_to_rival(core: RaftCore, m: Message) -> None:
    """Leave the term to a member whose pre-vote we have granted, because two candidates would split the vote.

    The rival needs a round trip and an fsync until its vote request is here, so our own pre-vote waits for that.
    Of two pre-votes that cross, the one with the longer log goes on, or else the one with the lower id.
    A member yields a term only once to each rival, because the rival may be unable to win.
    """
    election = core.election
    is_better = (m.log_term, m.index, -m.frm) > (core.log.last_term, core.log.last, -core.id)
    if (is_better or not election.pre_votes) and election.yielded_terms.get(m.frm, 0) < m.term:
        election.yielded_terms[m.frm] = m.term
        election.pre_votes = {}
        expected = core.sync_ticks() + core.contact.round_trip  # our own hardware is the best guess
        election.yield_ticks = min(2 * expected + 1, RIVAL_TIMEOUTS_MAX * core.config.election_ticks)


def _vote_rejection(core: RaftCore, kind: MessageType, candidate: int) -> Message:
    """The rejection of a vote or pre-vote request. It names the last committed entry, for `_maybe_commit_by_vote`."""
    commit = core.log.committed
    return Message(kind, candidate, core.id, core.term, log_term=core.log.term(commit), commit=commit, reject=True)


# --- elections --------------------------------------------------------------------------------------------------------


def ticks_until_due(core: RaftCore) -> int:
    """How many ticks may be delivered in one batch, because nothing is due before the last of them."""
    if core.leading is not None:
        return core.leading.heartbeats.ticks_left if core.leading.progress else 2 * core.config.quiescent_ticks
    return 1 if core.leader == NO_ONE else max(1, core.config.election_ticks // 2 - core.contact.elapsed)


def campaign(core: RaftCore, *, transfer: bool = False) -> None:
    """Campaign for the next term. A pre-vote comes first if so configured, except in a leadership transfer."""
    if _has_conf_change(core.log, core.log.applied, core.log.committed):
        # The committed membership may have another quorum, so wait for another timeout (etcd's raft: hup).
        core.contact.elapsed = 0
        return
    if core.config.pre_vote and not transfer:
        core.become_pre_candidate()
        core.election.pre_vote_attempt += 1
        _request_votes(core, MessageType.PRE_VOTE, core.term + 1, b'')
        _tally_votes(core)  # the only voter needs no response
    else:
        _start_election(core, CAMPAIGN_TRANSFER if transfer else b'')


def _start_election(core: RaftCore, context: bytes) -> None:
    """Raise the term and request real votes."""
    core.become_candidate()
    _request_votes(core, MessageType.VOTE, core.term, context)
    _tally_votes(core)


def _request_votes(core: RaftCore, kind: MessageType, term: int, context: bytes) -> None:
    log = core.log
    for voter in sorted({*core.conf.voters, *core.conf.outgoing} - {core.id}):
        m = Message(
            kind, voter, core.id, term, log.last, log.last_term, hint=core.election.pre_vote_attempt, context=context
        )
        (core.send_after_sync if kind == MessageType.VOTE else core.send)(m)


def _tally_votes(core: RaftCore) -> None:
    """Act on an election or pre-vote that is decided. Late votes for this term go before pre-votes for the next."""
    election = core.election
    if election.votes and vote_result(core.conf, election.votes) is VoteResult.WON:
        core.become_leader()
        return
    outcome = vote_result(core.conf, election.pre_votes or election.votes)
    if outcome is VoteResult.WON:
        _start_election(core, b'')
    elif outcome is VoteResult.LOST:
        core.become_follower(core.term, NO_ONE)


def _has_conf_change(log: RaftLog, after: int, last: int) -> bool:
    return after < last and any(e.kind == EntryKind.CONF_CHANGE for e in log.slice(after + 1, last, 1 << 62))


def _maybe_commit_by_vote(core: RaftCore, m: Message) -> bool:
    """Commit a membership change if a vote's rejection proves it committed, and stop campaigning.

    Returns whether it did. A crash can lose the commit index and the end of the log. The member would then ask for ever
    for the vote of a former voter whose log is longer and who may not lead.
    Source: raft-rs src/raft.rs, maybe_commit_by_vote.
    """
    log = core.log
    if not (log.matches(m.commit, m.log_term) and _has_conf_change(log, log.committed, m.commit)):
        return False
    log.commit_to(m.commit)
    core.become_follower(core.term, NO_ONE)
    return True


def _is_recent_grant(core: RaftCore, m: Message) -> bool:
    """Whether a granted pre-vote still says that the voter has no leader. One delayed by a partition does not."""
    return m.term > core.term and m.hint > core.election.pre_vote_attempt - RECENT_PRE_VOTES


def _handle_vote_response(core: RaftCore, m: Message) -> None:
    if _maybe_commit_by_vote(core, m):
        return
    is_real_vote = m.type == MessageType.VOTE_RESP
    responses = core.election.votes if is_real_vote else core.election.pre_votes
    if responses and (is_real_vote or m.reject or _is_recent_grant(core, m)):
        responses.setdefault(m.frm, not m.reject)
        _tally_votes(core)


# --- following --------------------------------------------------------------------------------------------------------


def _follow_sender(core: RaftCore, m: Message) -> None:
    """Accept a message's sender as the term's leader: a candidate gives up, and the election timer restarts."""
    if core.role is not Role.FOLLOWER:
        core.become_follower(m.term, m.frm)
    elif core.election_timeout < core.config.election_ticks:  # it was shortened, but the leader lives
        core.randomize_election_timeout()
    core.leader = m.frm
    core.election.decided_term = m.term
    core.election.yield_ticks = 0
    core.election.yielded_terms.clear()
    if m.type != MessageType.HEARTBEAT and core.contact.heard():
        core.respond_to_heartbeat(m.frm, None)


def _handle_append(core: RaftCore, m: Message) -> None:
    """Handle an append (§3.5). Raises LogCorrupt if the leader lacks an entry that is committed here."""
    if core.contact.is_abandoned:
        return  # the leader cannot commit it, and logs that grow would make the members refuse each other's pre-votes
    _follow_sender(core, m)
    log = core.log
    if m.index < log.offset:  # those entries are compacted, so they are committed and match
        core.send_after_sync(Message(MessageType.APPEND_RESP, m.frm, core.id, core.term, index=log.committed))
    elif log.matches(m.index, m.log_term):
        last = m.index + len(m.entries)
        log.merge(m.entries)
        log.commit_to(max(log.committed, min(m.commit, last)))
        if m.hint != NOTICE:
            core.send_after_sync(Message(MessageType.APPEND_RESP, m.frm, core.id, core.term, index=last))
    elif m.index <= log.committed:
        raise differing_history(m.index)
    else:
        hint, hint_term = log.conflict_hint(m.index, m.log_term)
        core.send(
            Message(MessageType.APPEND_RESP, m.frm, core.id, core.term, m.index, hint_term, reject=True, hint=hint)
        )


def _handle_heartbeat(core: RaftCore, m: Message) -> None:
    heartbeat = Heartbeat.from_message(m)
    core.contact.note_what_leader_hears(heartbeat)
    if not core.contact.is_abandoned:
        _follow_sender(core, m)
        core.contact.heartbeat(heartbeat)
    core.respond_to_heartbeat(m.frm, heartbeat)
    core.log.commit_to(heartbeat.commit)


def _handle_snapshot(core: RaftCore, m: Message) -> None:
    """Handle a completely received snapshot (§5). If our log already has its last entry, the log is kept."""
    _follow_sender(core, m)
    log = core.log
    if m.snapshot is not None and m.snapshot.index > log.committed:
        if log.matches(m.snapshot.index, m.snapshot.term):
            log.commit_to(m.snapshot.index)
        else:
            core.restore(m.snapshot)
    core.send_after_sync(Message(MessageType.APPEND_RESP, m.frm, core.id, core.term, index=log.committed))


def _handle_timeout_now(core: RaftCore, m: Message) -> None:
    if core.promotable:
        campaign(core, transfer=True)


def _forward_leader_transfer(core: RaftCore, m: Message) -> None:
    """Forward a request for a leadership transfer to the leader, because this member no longer leads."""
    if core.leader not in (NO_ONE, m.frm):
        core.send(m._replace(to=core.leader, frm=core.id))


def _handle_read_index_response(core: RaftCore, m: Message) -> None:
    core.add_read_state(m.index, m.context)


Handler = Callable[['RaftCore', Message], None]
_LEADER_MESSAGE_HANDLERS: Mapping[int, Handler] = {
    MessageType.APPEND: _handle_append,
    MessageType.HEARTBEAT: _handle_heartbeat,
    MessageType.SNAPSHOT: _handle_snapshot,
}
_HANDLERS: Mapping[Role, Mapping[int, Handler]] = {
    Role.FOLLOWER: {
        **_LEADER_MESSAGE_HANDLERS,
        MessageType.TIMEOUT_NOW: _handle_timeout_now,
        MessageType.TRANSFER: _forward_leader_transfer,
        MessageType.READ_INDEX_RESP: _handle_read_index_response,
    },
    Role.PRE_CANDIDATE: {
        **_LEADER_MESSAGE_HANDLERS,
        MessageType.PRE_VOTE_RESP: _handle_vote_response,
        MessageType.VOTE_RESP: _handle_vote_response,
    },
    Role.CANDIDATE: {**_LEADER_MESSAGE_HANDLERS, MessageType.VOTE_RESP: _handle_vote_response},
}


def step(core: RaftCore, m: Message) -> None:
    """Handle a message of this term, or a granted pre-vote, at a member that does not lead."""
    handler = _HANDLERS[core.role].get(m.type)
    if handler is not None:
        handler(core, m)
