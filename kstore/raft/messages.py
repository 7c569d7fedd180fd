"""The messages and stored records of Raft, as plain tuples.

Everything here is a `NamedTuple`: msgpack packs one as an array without any conversion, and comparing, hashing and
unpacking cost what a tuple costs. An entry or a message on the wire is therefore itself; only the way in
(`from_wire`) checks, because the bytes come from outside.
"""

from collections.abc import Iterable, Sequence
from enum import IntEnum
from itertools import repeat
from operator import itemgetter
from typing import Any, NamedTuple

NO_ONE = 0
"""The id that no member has; members are numbered from 1."""
NOTICE = 1
"""The `hint` of an append that only announces a commit. It needs no answer."""


class EntryKind(IntEnum):
    """What an entry's `data` is. Numbers are part of the stored format."""

    NORMAL = 0
    """A command of the state machine; empty `data` is a new leader's no-op."""
    CONF_CHANGE = 1
    """A `ConfChange`, msgpack-encoded."""


class Entry(NamedTuple):
    """One slot of the replicated log."""

    term: int
    index: int  # type: ignore[assignment]  # hides tuple.index, which is not used
    kind: int
    data: bytes


_DATA = itemgetter(Entry._fields.index('data'))


def data_bytes(entries: Iterable[Entry]) -> int:
    """The size of the entries' data."""
    return sum(map(len, map(_DATA, entries)))


class HardState(NamedTuple):
    """State that must be durable before any message reveals it (thesis §3.8)."""

    term: int
    vote: int
    """The candidate that this member voted for in `term`; 0 for none."""
    commit: int
    """A lower bound of the commit index. It is written along with other records, and never synced for its own sake."""


class ConfState(NamedTuple):
    """A membership: `voters` decide; while `outgoing` is non-empty both must agree (joint consensus, thesis §4.3)."""

    voters: tuple[int, ...]
    outgoing: tuple[int, ...] = ()
    learners: tuple[int, ...] = ()
    learners_next: tuple[int, ...] = ()
    """Voters of `outgoing` that become learners when the joint phase ends."""
    auto_leave: bool = False

    @staticmethod
    def from_wire(raw: Sequence[Any]) -> ConfState:
        """Parse a membership. Raises ValueError for anything else."""
        try:
            voters, outgoing, learners, learners_next, auto_leave = raw
            groups = [tuple(_ids(g)) for g in (voters, outgoing, learners, learners_next)]
        except TypeError as e:
            raise ValueError(f'bad membership: {e}') from None
        return ConfState(groups[0], groups[1], groups[2], groups[3], bool(auto_leave))


class SnapshotMeta(NamedTuple):
    """Which prefix of the log a snapshot replaces, and the membership at its end."""

    index: int  # type: ignore[assignment]  # hides tuple.index, which is not used
    term: int
    conf: ConfState

    @staticmethod
    def from_wire(raw: Sequence[Any]) -> SnapshotMeta:
        """Parse a snapshot description. Raises ValueError for anything else."""
        try:
            index, term, conf = raw
        except TypeError as e:
            raise ValueError(f'bad snapshot description: {e}') from None
        return SnapshotMeta(_natural(index), _natural(term), ConfState.from_wire(conf))


class MessageType(IntEnum):
    """The types of Raft messages. Their numbers are part of the wire format."""

    PRE_VOTE = 1
    """`hint` = the number of the attempt, which a grant repeats."""
    PRE_VOTE_RESP = 2
    VOTE = 3
    VOTE_RESP = 4
    APPEND = 5
    APPEND_RESP = 6
    HEARTBEAT = 7
    """See `Heartbeat`."""
    HEARTBEAT_RESP = 8
    """See `HeartbeatResponse`."""
    SNAPSHOT = 9
    """From the core: start streaming to `to`. On the wire: one chunk (`index` = its number, `context` = bytes,
    `hint` = 1 for the last). Into the core: all chunks are here, `snapshot` describes them."""
    SNAPSHOT_RESP = 10
    """`index` = the number of the next chunk wanted; `seq` = that of the question. Node to node, never for the core."""
    TRANSFER = 11
    """A follower passes on an operator's request that the member `hint` should lead."""
    TIMEOUT_NOW = 12
    READ_INDEX = 13
    READ_INDEX_RESP = 14
    WAKE = 15
    """A follower asks an idle cluster to resume its regular heartbeats."""


class Message(NamedTuple):
    """One message between two members. Unused fields keep their defaults."""

    type: int
    to: int
    frm: int
    term: int
    index: int = 0  # type: ignore[assignment]
    """Append: index before the first entry. Responses: the index acknowledged or rejected. Votes: last log index."""
    log_term: int = 0
    """Term of the entry at `index`; in a rejected append, of the entry at `hint`; in a refused vote, at `commit`."""
    commit: int = 0
    reject: bool = False
    hint: int = 0
    """Rejected append: the index to try next. Transfer: the new leader. Append: NOTICE or 0."""
    seq: int = 0
    """A number that the response repeats."""
    entries: tuple[Entry, ...] = ()
    context: bytes = b''
    """Reads: the asker's own token, returned untouched. Votes: b'transfer' when the old leader asked for it."""
    snapshot: SnapshotMeta | None = None

    def to_wire(self) -> tuple[Any, ...]:
        """What msgpack packs: the tuple itself."""
        return self

    @staticmethod
    def from_wire(raw: Sequence[Any]) -> Message:
        """Parse a message. Raises only ValueError, for a wrong arity or wrong types."""
        try:
            type_, to, frm, term, index, log_term, commit, reject, hint, seq, entries, context, snapshot = raw
            numbers = (type_, to, frm, term, index, log_term, commit, hint, seq)
            if {*map(type, numbers)} != _INT or min(numbers) < 0 or type(context) is not bytes:
                raise ValueError('bad message: a field has the wrong type')
            meta = None if snapshot is None else SnapshotMeta.from_wire(snapshot)
            body = entries_from_wire(entries) if entries else ()
        except (TypeError, AttributeError) as e:
            raise ValueError(f'bad message: {e}') from None
        return Message(type_, to, frm, term, index, log_term, commit, bool(reject), hint, seq, body, context, meta)


class Heartbeat(NamedTuple):
    """The contents of a leader's heartbeat.

    All messages share the layout of `Message`, so these fields travel in slots that have other names.
    """

    commit: int
    sent_at: int
    """The leader's clock, in ticks."""
    read_round: int
    """The newest read round."""
    round_trip: int
    """The leader's estimate for this link, in ticks."""
    is_one_way: bool
    """Whether the follower's responses have failed to reach the leader for so long that it counts for no quorum."""
    is_quiescent: bool
    """Whether the leader pauses its heartbeats after this one: see `kstore.raft.heartbeats`."""
    lacks_quorum: bool
    """Whether the leader has heard no quorum for an election timeout. A quiescent one says False."""
    unheard_ticks: int
    """For how long the leader has not heard this follower. A quiescent one says 0."""

    def to_message(self, to: int, frm: int, term: int) -> Message:
        # Members up to 0.9.0 only compare the hint with 1.
        hint = 1 if self.is_quiescent else self.unheard_ticks << 2 | self.lacks_quorum << 1
        slots = self.sent_at, self.round_trip, self.commit, self.is_one_way, hint, self.read_round
        return Message(MessageType.HEARTBEAT, to, frm, term, *slots)

    @staticmethod
    def from_message(m: Message) -> Heartbeat:
        return Heartbeat(m.commit, m.index, m.seq, m.log_term, m.reject, m.hint == 1, bool(m.hint & 2), m.hint >> 2)


class HeartbeatResponse(NamedTuple):
    """The contents of a follower's response to a heartbeat."""

    sent_at: int
    """The heartbeat's `sent_at`, or 0."""
    read_round: int
    """The heartbeat's `read_round`, or 0."""
    sync_ticks: int
    """How long the follower's fsyncs take."""
    has_watches: bool
    is_receiving: bool
    """Whether the follower responds without a heartbeat, because a long transfer from the leader is arriving."""

    def to_message(self, to: int, frm: int, term: int) -> Message:
        slots = self.sent_at, 0, self.sync_ticks, self.is_receiving, int(not self.has_watches), self.read_round
        return Message(MessageType.HEARTBEAT_RESP, to, frm, term, *slots)

    @staticmethod
    def from_message(m: Message) -> HeartbeatResponse:
        return HeartbeatResponse(m.index, m.seq, m.commit, m.hint != 1, m.reject)


def entries_from_wire(raw: Sequence[Sequence[Any]]) -> tuple[Entry, ...]:
    """Parse a list of entries. Raises ValueError for anything else."""
    try:
        for term, index, kind, data in raw:
            if not (type(term) is type(index) is int and isinstance(kind, int) and type(data) is bytes):
                raise ValueError('bad entries: a field has the wrong type')
    except TypeError as e:
        raise ValueError(f'bad entries: {e}') from None
    return tuple(map(tuple.__new__, repeat(Entry), raw))  # half the work of `Entry._make`


_INT = {int}


def _natural(value: object) -> int:
    if type(value) is not int or value < 0:
        raise ValueError(f'not a natural number: {value!r}')
    return value


def _ids(raw: Sequence[Any]) -> Sequence[int]:
    return [_natural(i) for i in raw]
