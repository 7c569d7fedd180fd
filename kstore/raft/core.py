"""`RaftCore`: the Raft protocol for one member, without I/O. It corresponds to `RawNode` in etcd's raft.

The inputs are `tick`, `step`, `propose`, `propose_conf_change`, `read_index`, `transfer_leader` and `advance`. The only
output is `Ready`. This file has the term, the changes of role and the making of each `Ready`. The handlers of messages
are in `roles.py` for followers and candidates, and in `leader.py`.

Several `Ready`s may be unconfirmed at once, and `advance` confirms the *oldest*. So the next append can leave while the
disk is still busy with the last, and one fsync covers all that gathered meanwhile (thesis §10.2.1). A message that
promises durability waits in `Ready.send_after_sync`.

The assertions in this package check only a member's own bookkeeping, because a failed one ends the member. What a peer
or a damaged disk can cause is ignored, or raises LogCorrupt.
"""

import random
from collections import deque
from collections.abc import Callable, Sequence
from dataclasses import dataclass
from operator import attrgetter
from typing import NamedTuple

from kstore.raft import confchange, roles
from kstore.raft.appends import Backlog
from kstore.raft.confchange import ConfChange
from kstore.raft.config import RaftConfig
from kstore.raft.contact import LeaderContact
from kstore.raft.errors import NotLeader, ProposalDropped
from kstore.raft.leader import LeaderState
from kstore.raft.log import RaftLog
from kstore.raft.messages import (
    NO_ONE,
    ConfState,
    Entry,
    EntryKind,
    HardState,
    Heartbeat,
    HeartbeatResponse,
    Message,
    MessageType,
    SnapshotMeta,
)
from kstore.raft.roles import ElectionState, Role

_IS_CONF_CHANGE = attrgetter('kind')
"""Whether an entry changes the membership: the only other kind, NORMAL, is 0. This saves a call for each entry."""
_NORMAL = int(EntryKind.NORMAL)


class StoredState(NamedTuple):
    """The state that a member found on its disk at the start."""

    hard_state: HardState
    snapshot: SnapshotMeta
    """The snapshot after which the stored log begins."""
    entries: Sequence[Entry]
    applied: int = 0
    """The index of the last entry that the state machine has applied."""


class ReadState(NamedTuple):
    """The result of a ReadIndex request: the read with this `context` may proceed once `index` is applied."""

    index: int  # type: ignore[assignment]
    context: bytes


class SoftState(NamedTuple):
    """The state of a member that need not be stored."""

    role: Role
    leader: int
    term: int


@dataclass(slots=True)
class Ready:
    """The work that the core hands to its caller, to be done in the order of the fields.

    Source: thesis §3.8, §10.2.1.
    """

    send_now: tuple[Message, ...]
    """Messages that may be sent before anything of this Ready is written."""
    snapshot: SnapshotMeta | None
    """A received snapshot, which must durably replace the state machine's contents and the log."""
    hard_state: HardState | None
    entries: tuple[Entry, ...]
    """Entries to append to the stored log. They replace all stored entries from the first one's index on."""
    must_sync: bool
    """Whether the snapshot, the entries and the hard state must be on disk before `send_after_sync` and `advance`."""
    send_after_sync: tuple[Message, ...]
    """Votes and acknowledgements, to be sent only once this and every earlier Ready is on disk."""
    committed: tuple[Entry, ...]
    """Entries to apply in order, exactly once. They are on disk already, so nothing has to be awaited."""
    reads: tuple[ReadState, ...]
    soft_state: SoftState | None
    """The new soft state, if it has changed."""


@dataclass(slots=True)
class _UnconfirmedReady:
    """A Ready whose write `RaftCore.advance` has not confirmed yet."""

    epoch: int
    """`RaftLog.epoch` when the Ready was made. A later truncation of the log voids its confirmation."""
    last_index: int
    """The index up to which the log is stable once this Ready is written."""
    writes_term_or_vote: bool
    has_snapshot: bool


def _replay_conf_changes(log: RaftLog, first: ConfState) -> list[tuple[int, ConfState]]:
    """Rebuild the history of memberships from the snapshot's and from the changes applied before the restart."""
    history = [(log.offset, first)]
    if log.applied > log.offset:
        for e in log.slice(log.first, log.applied, 1 << 62):
            if e.kind == EntryKind.CONF_CHANGE:
                history.append((e.index, confchange.apply(history[-1][1], ConfChange.decode(e.data))))
    return history


def _supersedes(new: Message, old: Message) -> bool:
    """Whether both messages acknowledge appends of one leader, and `new` covers all that `old` does."""
    return (
        new.type == old.type == MessageType.APPEND_RESP
        and (new.to, new.term) == (old.to, old.term)
        and not new.reject
        and not old.reject
        and new.index >= old.index
    )


class RaftCore:
    """One member's Raft state and its transitions. It is not thread-safe, and no call blocks."""

    def __init__(self, config: RaftConfig, stored: StoredState, rng: random.Random) -> None:
        """Start from the stored state. Raises LogCorrupt when that contradicts itself."""
        self.config = config
        self.id = config.id
        self.log = RaftLog(stored.snapshot.index, stored.snapshot.term, stored.entries)
        """Invariant: only entries that are committed and on disk are applied. `RaftLog` has the details."""
        self.log.commit_to(max(stored.applied, min(stored.hard_state.commit, self.log.last)))
        self.log.applied = max(stored.applied, self.log.offset)
        self.term = stored.hard_state.term
        """The current term. Invariant: it never decreases, and no message reveals it before it is on disk."""
        self.vote = stored.hard_state.vote
        """The candidate that has this member's vote in `term`. Invariant: once set, it changes only with the term."""
        self._conf_history = _replay_conf_changes(self.log, stored.snapshot.conf)
        """Each membership with the index from which it holds, oldest first. The first holds at `log.offset`."""
        self.role = Role.FOLLOWER
        self.leader = NO_ONE
        """The leader of `term`, or NO_ONE if this member knows none or has lost it."""
        self.leading: LeaderState | None = None
        """Invariant: it is set exactly while `role` is LEADER, and `leader` and `vote` are then this member."""
        self.election = ElectionState(decided_term=self.term)
        self.contact = LeaderContact(config)
        self.election_timeout = 0
        """The ticks of silence after which this member campaigns. It is randomized at each change of role."""
        self.has_watches: Callable[[], bool] = lambda: True
        """Whether this member serves watches. A follower without any may learn of commits only from heartbeats."""
        self.may_quiesce: Callable[[], bool] = lambda: False
        """Whether this member, as the leader, may pause its heartbeats while idle."""
        self.sync_ticks: Callable[[], int] = lambda: 0
        """The ticks that this member's fsyncs take at present."""
        self.cpu_starvation: Callable[[], float] = lambda: 0.0
        """The share of its time for which this member waits for a processor at present."""
        self.backlog: Backlog | None = None
        """Where this member, as the leader, finds entries that were compacted out of `log`."""
        self._rng = rng
        self._messages_now: list[Message] = []
        self._messages_after_sync: list[Message] = []
        self._read_states: list[ReadState] = []
        self._pending_snapshot: SnapshotMeta | None = None
        self._prev_term_and_vote = (self.term, self.vote)
        self._prev_soft_state = SoftState(self.role, self.leader, self.term)
        self._is_drained = False
        """Whether `ready` has returned all work and no input has arrived since. It saves looking for work."""
        self._unconfirmed: deque[_UnconfirmedReady] = deque()
        self._unconfirmed_term_writes = 0
        """How many of `_unconfirmed` write a new term or vote."""
        self.randomize_election_timeout()

    @property
    def conf(self) -> ConfState:
        """The membership as of `log.applied`."""
        return self._conf_history[-1][1]

    # --- input ------------------------------------------------------------------------------------------------------

    def tick(self) -> None:
        """Advance the core's time by one tick."""
        if self.leading is not None:
            if self.leading.tick():
                self._is_drained = False
            return
        if self._unconfirmed_term_writes:
            return  # no message leaves before the term and the vote are on disk, so no response can be late yet
        self.contact.tick()
        timeout = self.election_timeout + self._extra_timeout_ticks + self.election.yield_ticks
        if self.contact.elapsed >= timeout and self.promotable:
            self._is_drained = False
            roles.campaign(self)

    def flush_deferred(self, *, to_all: bool) -> None:
        """Send the deferred messages now instead of with the next heartbeat. See `LeaderState.flush_deferred`."""
        if self.leading is not None:
            self._require_leading().flush_deferred(to_all=to_all)

    def step(self, m: Message) -> None:
        """Handle a message from a peer. Stale, misaddressed and unknown ones are ignored."""
        self._is_drained = False
        if m.to != self.id or m.frm == self.id:
            return
        if m.type in roles.ENDS_QUIESCENCE:
            self._end_quiescence()
        if m.term > self.term and not roles.handle_higher_term(self, m):
            return
        if m.term < self.term:
            roles.handle_lower_term(self, m)
        elif m.type in roles.VOTE_REQUESTS:
            roles.handle_vote_request(self, m)
        elif self.leading is not None:
            self.leading.step(m)
        else:
            roles.step(self, m)

    def report_traffic(self, peer: int) -> None:
        """Count data that is arriving from a peer as contact, since its heartbeats or responses wait behind it."""
        if self.leading is not None:
            self.leading.report_traffic(peer)
        elif peer == self.leader and self.contact.heard():
            self.respond_to_heartbeat(peer, None)

    def _end_quiescence(self) -> None:
        """End an idle cluster's pause of heartbeats.

        A follower tells all others: the leader must respond, or else they must be ready to vote.
        """
        if self.leading is not None:
            self.leading.heartbeats.wake()
        elif self.contact.wake():
            for member in sorted(confchange.members(self.conf) - {self.id}):
                self.send(Message(MessageType.WAKE, member, self.id, self.term))

    def propose(self, data: bytes) -> tuple[int, int]:
        """Append a command, and return its index and term. It takes effect only if that index commits with that term.

        Raises NotLeader, or ProposalDropped during a leadership transfer and when too much is uncommitted.
        """
        return self._require_leading().propose(_NORMAL, data)

    def propose_conf_change(self, change: ConfChange) -> tuple[int, int]:
        """Append a membership change; it takes effect when applied. Raises as `propose`, and ConfChangeRefused."""
        return self._require_leading().propose_conf_change(change)

    def read_index(self, context: bytes) -> None:
        """Make a ReadIndex request (thesis §6.4), for an index that covers every write acknowledged so far.

        The result comes in a later `Ready.reads`, or never. A context must not be reused for a later read. Raises
        NotLeader when no leader is known.
        """
        self._is_drained = False
        if self.leading is not None:
            self.leading.read_index(self.id, context)
        elif self.leader == NO_ONE:
            raise NotLeader(NO_ONE)
        else:
            self.send(Message(MessageType.READ_INDEX, self.leader, self.id, self.term, context=context))

    def transfer_leader(self, target: int) -> None:
        """Start a leadership transfer (thesis §3.10): bring `target` up to date, then let it campaign at once.

        Raises NotLeader when no leader is known, ProposalDropped when `target` is no voter.
        """
        if target not in self.conf.voters:
            raise ProposalDropped(f'member {target} is no voter and cannot lead')
        self._is_drained = False
        if self.leading is not None:
            self.leading.transfer_leader(target)
        elif self.leader == NO_ONE:
            raise NotLeader(NO_ONE)
        else:
            self.send(Message(MessageType.TRANSFER, self.leader, self.id, self.term, hint=target))

    def forget_leader(self) -> None:
        """Grant votes again, and campaign soon unless the leader returns. Call it when the connection to it broke.

        A false alarm is harmless: a pre-vote fails while a majority still has contact with the leader.
        """
        if self.leading is None and self.leader != NO_ONE:
            self._is_drained = False
            self._end_quiescence()
            self.leader = NO_ONE
            self.shorten_election_timeout()

    def shorten_election_timeout(self) -> None:
        """Make this member campaign within a few ticks, unless it hears from a leader."""
        wait_ticks = self._rng.randint(1, max(2, self.config.election_ticks // 3))
        soon = self.contact.elapsed - self._extra_timeout_ticks + wait_ticks
        self.election_timeout = min(self.election_timeout, soon)

    def report_snapshot(self, peer: int, *, ok: bool) -> None:
        """Tell the core whether the snapshot stream to `peer` succeeded."""
        if self.leading is not None:
            self._is_drained = False
            self.leading.report_snapshot(peer, ok=ok)

    def compact(self, index: int) -> SnapshotMeta:
        """Discard the entries up to `index`, and return where the log begins. Raises ValueError beyond `applied`."""
        log = self.log
        log.compact(index)
        while len(self._conf_history) > 1 and self._conf_history[1][0] <= log.offset:
            del self._conf_history[0]
        return SnapshotMeta(log.offset, log.offset_term, self._conf_history[0][1])

    def _require_leading(self) -> LeaderState:
        if self.leading is None:
            raise NotLeader(self.leader)
        self._is_drained = False
        return self.leading

    # --- output -----------------------------------------------------------------------------------------------------

    def ready(self) -> Ready | None:
        """The next batch of messages, writes and committed entries, or None. Each needs one call of `advance`."""
        if self._is_drained:
            return None
        log = self.log
        committed = log.take_committed(self.config.apply_bytes_max)
        reconfigured = any(map(_IS_CONF_CHANGE, committed))
        if self.leading is not None:
            # Send a new commit index after the clients have their responses. A membership change is the exception: its
            # commit must be sent before it takes effect, or a removed member would never learn of its removal.
            if reconfigured:
                self.leading.flush_deferred(to_all=True)
            self.leading.send_due(send_commit=reconfigured or not committed)
        entries = log.take_unstable()
        writes_term_or_vote = self._prev_term_and_vote != (self.term, self.vote)
        previous = self._prev_soft_state
        soft_state = previous
        if self.role is not previous.role or self.leader != previous.leader or self.term != previous.term:
            soft_state = SoftState(self.role, self.leader, self.term)
        must_sync = bool(entries) or writes_term_or_vote or self._pending_snapshot is not None
        work = must_sync or committed or self._messages_now or self._messages_after_sync or self._read_states
        if not work and soft_state is previous:
            self._is_drained = True
            return None
        assert log.offset <= log.applied <= log.committed <= log.last, 'only committed entries are applied'
        assert log.applied <= log.stable <= log.last, 'only entries on disk are applied'
        state = HardState(self.term, self.vote, log.committed) if must_sync else None
        self._prev_term_and_vote = (self.term, self.vote)
        if writes_term_or_vote or self._unconfirmed_term_writes:  # never reveal a term that a crash could still undo
            self._messages_after_sync[:0] = self._messages_now
            self._messages_now.clear()
        now = tuple(self._messages_now)
        after_sync = tuple(self._messages_after_sync)
        reads = tuple(self._read_states)
        changed = None if soft_state is previous else soft_state
        rd = Ready(now, self._pending_snapshot, state, entries, must_sync, after_sync, committed, reads, changed)
        self._prev_soft_state = soft_state
        self._pending_snapshot = None
        self._messages_now.clear()
        self._messages_after_sync.clear()
        self._read_states.clear()
        self._unconfirmed.append(_UnconfirmedReady(log.epoch, log.handed, writes_term_or_vote, rd.snapshot is not None))
        self._unconfirmed_term_writes += writes_term_or_vote
        if committed:
            self._on_applied(committed)
        else:
            self._is_drained = True
        return rd

    def advance(self) -> None:
        """Confirm that the oldest unconfirmed Ready is on disk, if it had to be. Raises IndexError without one."""
        done = self._unconfirmed.popleft()
        self._unconfirmed_term_writes -= done.writes_term_or_vote
        if self.log.written(done.epoch, done.last_index):
            self._is_drained = False
            if self.leading is not None:
                self.leading.on_stable()

    def _on_applied(self, committed: Sequence[Entry]) -> None:
        """Put the membership changes among these entries into effect, as they go to the state machine."""
        for e in filter(_IS_CONF_CHANGE, committed):
            self._conf_history.append((e.index, confchange.apply(self.conf, ConfChange.decode(e.data))))
            if self.leading is not None:
                self.leading.switch_to_conf()
        if self.leading is not None:
            self.leading.on_applied(committed)

    # --- for roles.py and leader.py -----------------------------------------------------------------------------------

    @property
    def promotable(self) -> bool:
        """Whether this member may campaign: it is a voter, and is not installing a snapshot.

        A voter that was just removed may too, while it has uncommitted entries. Voters that have not applied the
        removal still need its vote, and would not get it against a longer log. It then transfers leadership at once.
        """
        if self._pending_snapshot is not None or any(rd.has_snapshot for rd in self._unconfirmed):
            return False
        if self.is_voter(self.conf):
            return True
        was_voter = len(self._conf_history) > 1 and self.is_voter(self._conf_history[-2][1])
        was_just_removed = was_voter and self.id not in self.conf.learners
        return was_just_removed and self.log.last > self.log.committed

    def is_initial_member(self, member: int) -> bool:
        """Whether `member` is in the membership with which this log begins.

        No entry records that membership, so a member that joined later needs a snapshot to learn it.
        """
        return member in confchange.members(self._conf_history[0][1])

    def is_voter(self, conf: ConfState) -> bool:
        return self.id in conf.voters or self.id in conf.outgoing

    @property
    def has_live_leader(self) -> bool:
        """Whether the leader's last message is so recent that votes are refused; `inLease` in etcd's raft."""
        return self.leader != NO_ONE and self.refuses_pre_votes

    @property
    def refuses_pre_votes(self) -> bool:
        """Whether this member has lately heard its leader, or has lately voted and awaits the outcome."""
        awaits_outcome = self.vote != NO_ONE and self.term > self.election.decided_term
        in_time = self.contact.elapsed < self.config.election_ticks + self._extra_timeout_ticks
        return self.config.check_quorum and in_time and (self.leader != NO_ONE or awaits_outcome)

    @property
    def _extra_timeout_ticks(self) -> int:
        """The ticks that a long link adds to the election timeout."""
        return self.config.timeout_ticks(self.contact.round_trip) - self.config.election_ticks

    def send(self, m: Message) -> None:
        """Queue a message to be sent as soon as possible."""
        self._is_drained = False
        self._messages_now.append(m)

    def send_after_sync(self, m: Message) -> None:
        """Queue a message to be sent once everything so far is on disk."""
        if self._messages_after_sync and _supersedes(m, self._messages_after_sync[-1]):
            self._messages_after_sync[-1] = m  # acknowledging the later index acknowledges the earlier one
        else:
            self._messages_after_sync.append(m)

    def respond_to_heartbeat(self, leader: int, heartbeat: Heartbeat | None) -> None:
        """Respond to the leader's heartbeat. None stands for one that still waits behind other data."""
        response = HeartbeatResponse(
            sent_at=heartbeat.sent_at if heartbeat else 0,
            read_round=heartbeat.read_round if heartbeat else 0,
            sync_ticks=self.sync_ticks(),
            has_watches=self.has_watches(),
            is_receiving=heartbeat is None,
        )
        self.send(response.to_message(leader, self.id, self.term))

    def add_read_state(self, index: int, context: bytes) -> None:
        self._read_states.append(ReadState(index, context))

    def restore(self, meta: SnapshotMeta) -> None:
        """Replace the log and the membership by a snapshot's. The next Ready does so for disk and state machine."""
        self.log.restore(meta)
        self._conf_history = [(meta.index, meta.conf)]
        self._pending_snapshot = meta

    def randomize_election_timeout(self) -> None:
        spread = max(1, self.config.election_ticks * 2 // 3)
        self.election_timeout = self.config.election_ticks + self._rng.randrange(spread)
        if self.conf.voters == (self.id,) and not self.conf.outgoing:
            self.election_timeout = 1  # a single voter need not wait

    def become_follower(self, term: int, leader: int) -> None:
        self._enter_role(Role.FOLLOWER, term, leader)

    def become_pre_candidate(self) -> None:
        self.election.yielded_terms[self.leader] = self.term + 1  # a leader that has just failed us is unlikely to win
        votes = self.election.votes
        self._enter_role(Role.PRE_CANDIDATE, self.term, NO_ONE)
        self.election.votes = votes  # a candidacy stays open, because its voters may be waiting for slow disks
        self.election.pre_votes[self.id] = True
        self.election.decided_term = self.term

    def become_candidate(self) -> None:
        self._enter_role(Role.CANDIDATE, self.term + 1, NO_ONE)
        self.vote = self.id
        self.election.votes[self.id] = True

    def become_leader(self) -> None:
        assert self.vote == self.id, 'only a candidate of this term can win it'
        self._enter_role(Role.LEADER, self.term, self.id)
        self.election.decided_term = self.term
        self.leading = LeaderState(self)
        self.leading.append_entry(EntryKind.NORMAL, b'')  # older terms' entries commit only with one of this term

    def _enter_role(self, role: Role, term: int, leader: int) -> None:
        assert term >= self.term, 'the term never decreases'
        self._is_drained = False
        if term != self.term:
            self.term = term
            self.vote = NO_ONE
            self.contact.begin_term()
        self.role = role
        self.leader = leader
        self.leading = None
        self.election.votes = {}
        self.election.pre_votes = {}
        self.election.yield_ticks = 0
        self.contact.elapsed = 0
        self.randomize_election_timeout()
