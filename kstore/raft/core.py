"""`RaftCore`: one member's decisions, without I/O.

Four verbs go in: `tick`, `step`, `propose` (and its kin `read_index`, `transfer_leader`, `propose_conf_change`), and
`advance`. One thing comes out: `Ready`, whose field order is the order of duties. What each role does with each
message is in `roles.py` (followers, candidates) and `leader.py`; terms, roles and the hand-over of work are here.

`Ready`s may be taken faster than they are written: `advance()` confirms the *oldest* one that is still open. So the
next append can leave while the disk is still busy with the last, and one sync covers all that gathered meanwhile
(thesis §10.2.1). Whatever promises durability waits in `send_durable`.
"""

from __future__ import annotations

import random
from collections import deque
from collections.abc import Callable, Sequence
from dataclasses import dataclass
from operator import attrgetter
from typing import NamedTuple

from kstore.raft import confchange, quorum, roles
from kstore.raft.appends import Backlog
from kstore.raft.confchange import ConfChange
from kstore.raft.config import RaftConfig
from kstore.raft.contact import Contact
from kstore.raft.errors import NotLeader, ProposalDropped
from kstore.raft.leader import Leading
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
from kstore.raft.roles import Ballot, Role

_IS_CONF_CHANGE = attrgetter('kind')
"""Whether an entry changes the membership: the only other kind, NORMAL, is 0. This saves a call for each entry."""
_NORMAL = int(EntryKind.NORMAL)


class Stored(NamedTuple):
    """The state that a member found on its disk at the start."""

    hard_state: HardState
    snapshot: SnapshotMeta
    """The snapshot after which the stored log begins."""
    entries: Sequence[Entry]
    applied: int = 0
    """The index of the last entry that the state machine has applied."""


class ReadIndex(NamedTuple):
    """The read requested with `context` may proceed once `index` is applied."""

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
    """Replace the state machine and the log by this received snapshot, durably."""
    hard_state: HardState | None
    entries: tuple[Entry, ...]
    """Entries to append to the log, after dropping whatever is stored at >= entries[0].index."""
    must_sync: bool
    """Whether the snapshot, the entries and the hard state must be on disk before `send_durable` and `advance`."""
    send_durable: tuple[Message, ...]
    """Votes and acknowledgements, to be sent only once this and every earlier Ready is on disk."""
    committed: tuple[Entry, ...]
    """Entries to apply in order, exactly once. They are on disk already, so nothing has to be awaited."""
    reads: tuple[ReadIndex, ...]
    soft_state: SoftState | None
    """The new soft state, if it has changed."""


@dataclass(slots=True)
class _Open:
    """A Ready whose write is not yet confirmed."""

    epoch: int
    last: int
    terms: bool
    """Whether the Ready carries a new term or vote."""
    snapshot: bool


def _memberships(log: RaftLog, first: ConfState) -> list[tuple[int, ConfState]]:
    """Rebuild the memberships from the changes that were applied before the restart."""
    found = [(log.offset, first)]
    if log.applied > log.offset:
        for e in log.slice(log.first, log.applied, 1 << 62):
            if e.kind == EntryKind.CONF_CHANGE:
                found.append((e.index, confchange.apply(found[-1][1], ConfChange.decode(e.data))))
    return found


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
    """One member's Raft core. Not thread-safe; no call blocks. Invariant: `term` never decreases, one vote per term."""

    def __init__(self, config: RaftConfig, stored: Stored, rng: random.Random) -> None:
        """Start from the stored state. Raises LogCorrupt when that contradicts itself."""
        self.config = config
        self.id = config.id
        self.log = RaftLog(stored.snapshot.index, stored.snapshot.term, stored.entries)
        self.log.commit_to(max(stored.applied, min(stored.hard_state.commit, self.log.last)))
        self.log.applied = max(stored.applied, self.log.offset)
        self.term = stored.hard_state.term
        self.vote = stored.hard_state.vote
        self._confs = _memberships(self.log, stored.snapshot.conf)
        """Memberships and the index from which each holds, back to the beginning of the log."""
        self.role = Role.FOLLOWER
        self.leader = NO_ONE
        self.leading: Leading | None = None
        self.ballot = Ballot(decided_term=self.term)
        self.contact = Contact(config)
        self.election_timeout = 0
        """Ticks of silence after which this member campaigns; drawn at random on each role change."""
        self.has_watches: Callable[[], bool] = lambda: True
        """Whether this member serves watches. A follower without any may learn of commits only from heartbeats."""
        self.may_quiesce: Callable[[], bool] = lambda: False
        """Whether this member, as the leader, may pause its heartbeats while idle."""
        self.sync_ticks: Callable[[], int] = lambda: 0
        """How long this member's syncs take at present."""
        self.starvation: Callable[[], float] = lambda: 0.0
        """The share of its time for which this member waits for a processor at present."""
        self.backlog: Backlog | None = None
        """Where this member, as the leader, finds entries that are gone from its log."""
        self._rng = rng
        self._now: list[Message] = []
        self._durable: list[Message] = []
        self._reads: list[ReadIndex] = []
        self._snapshot: SnapshotMeta | None = None
        self._written_state = (self.term, self.vote)
        self._shown = SoftState(self.role, self.leader, self.term)
        self._settled = False
        """True if no input has arrived since `ready` handed out all work."""
        self._open: deque[_Open] = deque()
        self._open_terms = 0
        self.draw_election_timeout()

    @property
    def conf(self) -> ConfState:
        """The membership as of `log.applied`."""
        return self._confs[-1][1]

    # --- in ---------------------------------------------------------------------------------------------------------

    def tick(self) -> None:
        """Advance the core's time by one tick."""
        if self.leading is not None:
            if self.leading.tick():
                self._settled = False
            return
        if self._open_terms:
            return  # no message leaves before the term and the vote are on disk, so no answer can be late yet
        self.contact.tick()
        if self.contact.elapsed >= self.election_timeout + self._stretch + self.ballot.rival_ticks and self.promotable:
            self._settled = False
            roles.campaign(self)

    def flush_deferred(self, *, to_all: bool) -> None:
        """Send the deferred messages now instead of with the next heartbeat. See `Leading.flush_deferred`."""
        if self.leading is not None:
            self._lead().flush_deferred(to_all=to_all)

    def step(self, m: Message) -> None:
        """Handle a message from a peer. Stale, misaddressed and unknown ones are ignored."""
        self._settled = False
        if m.to != self.id or m.frm == self.id:
            return
        if m.type in roles.WAKING:
            self._wake()
        if m.term > self.term and not roles.adopt_term(self, m):
            return
        if m.term < self.term:
            roles.answer_stale(self, m)
        elif m.type in roles.VOTES:
            roles.consider_vote(self, m)
        elif self.leading is not None:
            self.leading.step(m)
        else:
            roles.step(self, m)

    def hear(self, peer: int) -> None:
        """Count a transfer from a peer as a sign of life, since its heartbeats or their answers wait behind it."""
        if self.leading is not None:
            self.leading.hear(peer)
        elif peer == self.leader and self.contact.heard():
            self.answer_heartbeat(None)

    def _wake(self) -> None:
        """End an idle cluster's pause of heartbeats.

        A follower tells all others: the leader must answer, or else they must be ready to vote.
        """
        if self.leading is not None:
            self.leading.heartbeats.wake()
        elif self.contact.wake():
            for member in sorted(confchange.members(self.conf) - {self.id}):
                self.post(Message(MessageType.WAKE, member, self.id, self.term))

    def propose(self, data: bytes) -> tuple[int, int]:
        """Append a command. Returns its (index, term): it took effect iff that index is committed with that term.

        Raises NotLeader, or ProposalDropped (leadership is being handed over, too much is uncommitted).
        """
        return self._lead().propose(_NORMAL, data)

    def propose_conf_change(self, change: ConfChange) -> tuple[int, int]:
        """Append a membership change; it takes effect when applied. Raises as `propose`, and ConfChangeRefused."""
        return self._lead().propose_conf_change(change)

    def read_index(self, context: bytes) -> None:
        """Ask for a point in the log that is at least as new as everything acknowledged so far.

        The answer comes in some later `Ready.reads`, or never. A context must not be reused for a later read. Raises
        NotLeader when no leader is known. Source: thesis §6.4.
        """
        self._settled = False
        if self.leading is not None:
            self.leading.read_index(self.id, context)
        elif self.leader == NO_ONE:
            raise NotLeader(NO_ONE)
        else:
            self.post(Message(MessageType.READ_INDEX, self.leader, self.id, self.term, context=context))

    def transfer_leader(self, target: int) -> None:
        """Bring `target` up to date, then let it campaign at once (thesis §3.10).

        Raises NotLeader when no leader is known, ProposalDropped when `target` is no voter.
        """
        if target not in self.conf.voters:
            raise ProposalDropped(f'member {target} is no voter and cannot lead')
        self._settled = False
        if self.leading is not None:
            self.leading.transfer(target)
        elif self.leader == NO_ONE:
            raise NotLeader(NO_ONE)
        else:
            self.post(Message(MessageType.TRANSFER, self.leader, self.id, self.term, hint=target))

    def forget_leader(self) -> None:
        """The connection to the leader broke: grant votes again, and campaign soon unless the leader returns.

        A false alarm is harmless: a pre-vote fails while a majority still has contact with the leader.
        """
        if self.leading is None and self.leader != NO_ONE:
            self._settled = False
            self._wake()
            self.leader = NO_ONE
            self.hasten()

    def hasten(self) -> None:
        """Shorten the election timeout, so that this member campaigns within a few ticks."""
        soon = self.contact.elapsed - self._stretch + self._rng.randint(1, max(2, self.config.election_ticks // 3))
        self.election_timeout = min(self.election_timeout, soon)

    def report_snapshot(self, peer: int, *, ok: bool) -> None:
        """Tell the core whether the snapshot stream to `peer` succeeded."""
        if self.leading is not None:
            self._settled = False
            self.leading.snapshot_ended(peer, ok=ok)

    def compact(self, index: int) -> SnapshotMeta:
        """Forget log entries up to `index`. Returns where the log begins now. Raises ValueError beyond `applied`."""
        log = self.log
        log.compact(index)
        while len(self._confs) > 1 and self._confs[1][0] <= log.offset:
            del self._confs[0]
        return SnapshotMeta(log.offset, log.offset_term, self._confs[0][1])

    def _lead(self) -> Leading:
        if self.leading is None:
            raise NotLeader(self.leader)
        self._settled = False
        return self.leading

    # --- out --------------------------------------------------------------------------------------------------------

    def ready(self) -> Ready | None:
        """The next batch of messages, writes and committed entries, or None. Several may be open at once."""
        if self._settled:
            return None
        log = self.log
        committed = log.take_committed(self.config.apply_bytes_max)
        reconfigured = any(map(_IS_CONF_CHANGE, committed))
        if self.leading is not None:
            # Announce a commit after its clients have their answers. A membership change is the exception: it must be
            # announced before it takes effect, or a removed member would never learn of its removal.
            if reconfigured:
                self.leading.flush_deferred(to_all=True)
            self.leading.before_ready(announce=reconfigured or not committed)
        entries = log.take_unstable()
        terms = self._written_state != (self.term, self.vote)
        shown = self._shown
        soft = shown
        if self.role is not shown.role or self.leader != shown.leader or self.term != shown.term:
            soft = SoftState(self.role, self.leader, self.term)
        work = entries or committed or terms or self._now or self._durable or self._reads or self._snapshot
        if not work and soft is shown:
            self._settled = True
            return None
        assert log.offset <= log.applied <= log.committed <= log.last, 'only committed entries are applied'
        assert log.applied <= log.stable <= log.last, 'only entries on disk are applied'
        must_sync = bool(entries) or terms or self._snapshot is not None
        state = HardState(self.term, self.vote, log.committed) if must_sync else None
        self._written_state = (self.term, self.vote)
        if terms or self._open_terms:  # never reveal a term that a crash could still undo
            self._durable[:0] = self._now
            self._now.clear()
        now = tuple(self._now)
        durable = tuple(self._durable)
        reads = tuple(self._reads)
        changed = None if soft is shown else soft
        rd = Ready(now, self._snapshot, state, entries, must_sync, durable, committed, reads, changed)
        self._shown = soft
        self._snapshot = None
        self._now.clear()
        self._durable.clear()
        self._reads.clear()
        self._open.append(_Open(log.epoch, log.handed, terms, rd.snapshot is not None))
        self._open_terms += terms
        if committed:
            self._applied(committed)
        else:
            self._settled = True
        return rd

    def advance(self) -> None:
        """Confirm that the oldest open Ready is on disk, if it had to be. Raises IndexError when none is open."""
        done = self._open.popleft()
        self._open_terms -= done.terms
        if self.log.written(done.epoch, done.last):
            self._settled = False
            if self.leading is not None:
                self.leading.stored()

    def _applied(self, committed: Sequence[Entry]) -> None:
        for e in filter(_IS_CONF_CHANGE, committed):
            self._confs.append((e.index, confchange.apply(self.conf, ConfChange.decode(e.data))))
            if self.leading is not None:
                self.leading.conf_changed()
        if self.leading is not None:
            self.leading.applied(committed)

    # --- for roles.py and leader.py -----------------------------------------------------------------------------------

    @property
    def promotable(self) -> bool:
        """Whether this member may campaign: a voter, with its log and state in place.

        One that was just voted out may too while it holds entries beyond its removal: voters who have not applied the
        removal still need its vote, and would not get it against a longer log. It then hands over at once.
        """
        if self._snapshot is not None or any(rd.snapshot for rd in self._open):
            return False
        if self.is_voter(self.conf):
            return True
        voted_out = len(self._confs) > 1 and self.is_voter(self._confs[-2][1]) and self.id not in self.conf.learners
        return voted_out and self.log.last > self.log.committed

    def founded_with(self, member: int) -> bool:
        """Whether `member` started from the same membership as this log.

        A member that joined later did not, and the log's beginning does not say it: it needs a snapshot.
        """
        return member in confchange.members(self._confs[0][1])

    def is_voter(self, conf: ConfState) -> bool:
        return self.id in conf.voters or self.id in conf.outgoing

    @property
    def has_live_leader(self) -> bool:
        """Whether the leader's last message is so recent that no other member should be elected."""
        return self.leader != NO_ONE and self.refuses_pre_votes

    @property
    def refuses_pre_votes(self) -> bool:
        """Whether this member has lately heard its leader, or has lately voted and awaits the outcome."""
        awaits_outcome = self.vote != NO_ONE and self.term > self.ballot.decided_term
        in_time = self.contact.elapsed < self.config.election_ticks + self._stretch
        return self.config.check_quorum and in_time and (self.leader != NO_ONE or awaits_outcome)

    @property
    def _stretch(self) -> int:
        """The ticks that a long link adds to the election timeout."""
        return self.config.timeout_ticks(self.contact.round_trip) - self.config.election_ticks

    def post(self, m: Message) -> None:
        """Queue a message to be sent as soon as possible."""
        self._settled = False
        self._now.append(m)

    def post_durable(self, m: Message) -> None:
        """Queue a message to be sent once everything so far is on disk."""
        if self._durable and _supersedes(m, self._durable[-1]):
            self._durable[-1] = m  # acknowledging the later index acknowledges the earlier one
        else:
            self._durable.append(m)

    def answer_heartbeat(self, heartbeat: Heartbeat | None) -> None:
        """Respond to the leader's heartbeat. None stands for one that still waits behind a transfer."""
        response = HeartbeatResponse(
            sent_at=heartbeat.sent_at if heartbeat else 0,
            read_round=heartbeat.read_round if heartbeat else 0,
            sync_ticks=self.sync_ticks(),
            has_watches=self.has_watches(),
            is_receiving=heartbeat is None,
        )
        self.post(response.to_message(self.leader, self.id, self.term))

    def answer_read(self, index: int, context: bytes) -> None:
        self._reads.append(ReadIndex(index, context))

    def restore(self, meta: SnapshotMeta) -> None:
        """Take over a received snapshot; the node does the same to disk and state machine."""
        self.log.restore(meta)
        self._confs = [(meta.index, meta.conf)]
        self._snapshot = meta

    def draw_election_timeout(self) -> None:
        spread = max(1, self.config.election_ticks * 2 // 3)
        self.election_timeout = self.config.election_ticks + self._rng.randrange(spread)
        if self.conf.voters == (self.id,) and not self.conf.outgoing:
            self.election_timeout = 1  # a single voter need not wait

    def become_follower(self, term: int, leader: int) -> None:
        self._enter(Role.FOLLOWER, term, leader)

    def become_pre_candidate(self) -> None:
        self.ballot.yielded[self.leader] = self.term + 1  # a leader that has just failed us is unlikely to win
        votes = self.ballot.votes
        self._enter(Role.PRE_CANDIDATE, self.term, NO_ONE)
        self.ballot.votes = votes  # a candidacy stays open, because its voters may be waiting for slow disks
        self.ballot.pre_votes[self.id] = True
        self.ballot.decided_term = self.term

    def become_candidate(self) -> None:
        self._enter(Role.CANDIDATE, self.term + 1, NO_ONE)
        self.vote = self.id
        self.ballot.votes[self.id] = True

    def become_leader(self) -> None:
        assert self.vote == self.id, 'only a candidate of this term can win it'
        self._enter(Role.LEADER, self.term, self.id)
        self.ballot.decided_term = self.term
        self.leading = Leading(self)
        self.leading.put(EntryKind.NORMAL, b'')  # entries of older terms commit only under one of its own

    def _enter(self, role: Role, term: int, leader: int) -> None:
        assert term >= self.term, 'the term never decreases'
        self._settled = False
        if term != self.term:
            self.term = term
            self.vote = NO_ONE
        self.role = role
        self.leader = leader
        self.leading = None
        self.ballot.votes = {}
        self.ballot.pre_votes = {}
        self.ballot.rival_ticks = 0
        self.contact.elapsed = 0
        self.draw_election_timeout()

    def agreed(self, value: Callable[[int], int]) -> int:
        return quorum.agreed(self.conf, value)
