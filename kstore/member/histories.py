"""Members check each other's history, so that a member which has lost entries does not vote.

Each member tells its peers the mark of an entry that it has applied, and they keep that in a file. A member exchanges
Raft messages only with peers that it has dialled and vetted. It refuses a peer whose answer to its hello shows

- another origin: only one of the two was restored from a backup (`kstore.state.origin`);
- a conflict: the two have committed different entries;
- an accusation: the peer remembers an entry of this member that its log lacks.

A conflict or an accusation does not say whose directory is the wrong one, so no single peer decides:

- A member that has a working leader goes on, and records the peer as a stray.
- Any other member stops if the remaining peers are no quorum, or if it is accused and its log is empty. It vets those
  peers again until it has a leader.
- Otherwise an accused member links only to peers that are themselves at odds with a third member. So an old copy of one
  directory finds no quorum, but a majority that one old directory accuses elects a leader.

Only the answer to a hello is believed, because it comes from the peer's known address. Anyone can send a hello.
"""

import asyncio
import json
from dataclasses import replace
from typing import Any, NoReturn

import structlog

from kcore.env import Env, is_full
from kcore.env.disk import is_out_of_files
from kcore.statefile import Damaged, add_checksum, read_state
from kcore.tasks import set_within
from kstore import migrations
from kstore.config import StoreConfig
from kstore.datadir import PEER_HISTORIES
from kstore.errors import ProtocolError, Refused
from kstore.member.disputes import Dispute, Disputes, LogEnd
from kstore.raft import marks
from kstore.raft.errors import LogCorrupt
from kstore.raft.marks import LogMark
from kstore.replication.node import Node
from kstore.replication.peers import Peers
from kstore.state import origin
from kstore.state.fsm import StoreFsm
from kstore.wire import Hello, Role

log = structlog.get_logger('kstore.member')

VERSION = 2
ANNOUNCE_ENTRIES = 16
ANNOUNCE_S = 1.0
"""A member announces its mark in each new term, and otherwise after so many entries and seconds."""
SAVE_S = 5.0
"""The pause between two writes of the file. A mark of a new term is written at once."""
VET_AGAIN_FIRST_S = 1.0
VET_AGAIN_MAX_S = 32.0
"""The pause before a member in a dispute vets its other peers again. It doubles, since a dial delays an election."""
PADDED_BYTES = 448
"""The least length of the file's text. With its checksum it fits one sector."""


class HistoryCheck:
    """What one member knows of its peers' past, and what they have told it of its own."""

    def __init__(self, config: StoreConfig, env: Env, node: Node, peers: Peers, fsm: StoreFsm) -> None:
        """Read the file. Raises Refused if a newer release wrote it."""
        self._config = config
        self._disk = env.disk
        self._now = env.clock.monotonic
        self._node = node
        self._peers = peers
        self._fsm = fsm
        self._path = config.data_dir / PEER_HISTORIES
        state = self._read()
        self._marks = {int(peer): LogMark(*mark) for peer, mark in state.get('marks', {}).items()}
        self._accusations: dict[int, str] = {int(peer): text for peer, text in state.get('accusations', {}).items()}
        """The accusations that no leader has overruled. They are saved, since the next start may not meet the peer."""
        self._strays: set[int] = set(state.get('strays', ()))
        """The peers that were at odds with this member while it had a leader."""
        self._refused: set[int] = set()
        """The peers whose last answer in this run had a conflict or an accusation."""
        self.disputes = Disputes(peers)
        self.disputes.refused |= dict.fromkeys(self._accusations, Dispute.OWN_LOG_OLD)
        self.vetted: set[int] = set()
        """The peers whose Raft messages this member accepts."""
        self._vetted_at = 0.0
        self._vet_again_after_s = VET_AGAIN_FIRST_S
        self._verdict = ''
        """Why this member must stop."""
        self._announced = LogMark()
        self._announced_at = 0.0
        self._changed = asyncio.Event()
        self._urgent = asyncio.Event()

    # -- links ---------------------------------------------------------------------------------------------------

    def own_mark(self, at_most: int | None = None) -> LogMark:
        """The mark of the last applied entry, or of an earlier one. No crash can take such an entry."""
        applied = self._node.applied_index
        if not self._node.running or applied < self._node.log.offset:
            return LogMark()  # the log is not read yet, or begins with a snapshot that is not installed yet
        return marks.mark_at(self._node.log, applied if at_most is None else min(applied, at_most))

    def own_log_end(self) -> LogEnd | None:
        """The end of this member's log; None while that is not read."""
        return (self._node.log.last_term, self._node.log.last) if self._node.running else None

    def _past_of(self, peer: int) -> LogMark:
        """The entry that a peer must hold. A learner need hold none, since it may have the id of a removed member."""
        if self._node.running and not self._node.is_voter(peer):
            return LogMark()
        return self._marks.get(peer, LogMark())

    def _origin(self) -> str | None:
        """The store's origin; None while this member has no state, and would take any."""
        node = self._node
        if node.running and (not node.log.last or node.applied_index < node.log.offset):
            return None
        return origin.read(self._fsm)

    def answer(self, theirs: Hello, ours: Hello) -> Hello:
        """Add to our answer what the dialling member needs to vet us. Raises ProtocolError."""
        if theirs.mark is None:
            return ours
        if theirs.role is Role.PEER and self._node.running:
            self._note_hello(theirs)
        mark = self.own_mark(at_most=parse_mark(theirs.mark).index)
        past = self._past_of(theirs.member)
        if self._fsm.auth.enabled:  # the asker is not proved yet, and a checksum would help to guess a short value
            mark = mark._replace(checksum=None)
            past = past._replace(checksum=None)
        disputes = any(self._is_at_odds(peer) for peer in self._peers.addresses if peer != theirs.member)
        return replace(ours, mark=mark, past=past, origin=self._origin(), disputes=disputes)

    def _note_hello(self, theirs: Hello) -> None:
        """Keep for reports what a peer's hello shows of its log. Raises ProtocolError."""
        peer = theirs.member
        match theirs.log_end:
            case [int(term), int(index)]:
                self.disputes.log_ends[peer] = term, index
            case _:
                return
        if marks.contradicts(self._node.log, parse_mark(theirs.mark)):
            self.disputes.shown[peer] = Dispute.DIVERGED
        elif index < self._past_of(peer).index:
            self.disputes.shown[peer] = Dispute.PEER_LOG_OLD
        else:
            self.disputes.shown.pop(peer, None)

    def _is_at_odds(self, peer: int) -> bool:
        return peer in self._refused or peer in self._accusations or peer in self._strays

    def vet(self, theirs: Hello) -> None:
        """Judge the answer to our hello. Raises ProtocolError if this member must not link to that peer."""
        peer = theirs.member
        self.vetted.discard(peer)
        if self._verdict or not self._node.running:
            raise ProtocolError('this member stops')
        if theirs.mark is None:
            raise ProtocolError(f'member {peer} runs a release that is too old to run beside this one: upgrade it')
        self._check_origin(peer, theirs.origin)
        mark = parse_mark(theirs.mark)
        self._check_history(peer, mark)
        self._check_past(peer, mark, parse_mark(theirs.past))
        if self._is_at_odds(peer):
            self._refused.discard(peer)
            self._strays.discard(peer)
            self._accusations.pop(peer, None)
            self._save_soon()
        if self._accusations and not theirs.disputes:
            self.disputes.refused[peer] = Dispute.OWN_LOG_OLD
            raise ProtocolError(f'{min(self._accusations.values())}. {self._config.advice}')
        self.disputes.refused.pop(peer, None)
        self.vetted.add(peer)
        self._vetted_at = self._now()

    def _check_origin(self, peer: int, theirs: object) -> None:
        ours = self._origin()
        if None not in (ours, theirs) and ours != theirs:
            self.disputes.refused[peer] = Dispute.OTHER_STORE
            raise ProtocolError(
                f'member {peer} belongs to another store: it was {theirs or "not restored"}, and this member was '
                f'{ours or "not restored"}. Restore all members alike, or replace the one that differs'
            )

    def _check_history(self, peer: int, theirs: LogMark) -> None:
        # Cutting the log can destroy the evidence against a stray, so it stays one until our log has its entry.
        still_stray = peer in self._strays and not marks.holds(self._node.log, theirs)
        shares_term = self._is_of_another_leader(theirs)
        if not (still_stray or shares_term or marks.contradicts(self._node.log, theirs)):
            return
        evidence = (
            f'{self._config.data_dir}: this member and member {peer} have committed different histories, so some '
            'directory was emptied or replaced. Keep a copy of both, since each may hold writes that the other lacks'
        )
        self.disputes.refused[peer] = Dispute.DIVERGED
        self._refuse(peer, evidence)
        if shares_term:
            self._node.begin_new_term()  # only an entry of a later term shows the conflict to our followers
        raise ProtocolError(evidence)

    def _is_of_another_leader(self, mark: LogMark) -> bool:
        """Whether this leader lacks an entry of its own term. The term has then had another leader before."""
        node = self._node
        return node.is_leader and mark.term == node.term and mark.index > node.log.last

    def _check_past(self, peer: int, theirs: LogMark, past: LogMark) -> None:
        if marks.holds(self._node.log, past):
            return
        # A stray that a snapshot has overwritten shares a later entry with us, but still has the old store's marks.
        if theirs.index >= past.index and theirs.checksum is not None and marks.holds(self._node.log, theirs):
            return
        evidence = (
            f'{self._config.data_dir}: member {peer} knows that this member has run before and has applied entry '
            f'{past.index}, which its log lacks. The directory was emptied, or is an old copy'
        )
        # A peer that has missed a removal and an addition speaks of the earlier member with this id.
        if self._config.join and not self._node.is_voter(self._config.id):
            raise ProtocolError(evidence)
        self._refuse(peer, evidence)
        # If this member has committed another entry in that place, it has lost none: the histories conflict.
        is_conflict = marks.contradicts(self._node.log, past)
        self.disputes.refused[peer] = Dispute.DIVERGED if is_conflict else Dispute.OWN_LOG_OLD
        if not (is_conflict or peer in self._strays or peer in self._accusations):
            self._accusations[peer] = evidence
            self._save_soon()
            self._stop_if_emptied()
            for other in sorted(self.vetted):
                self._vet_again(other)
        raise ProtocolError(evidence)

    def _refuse(self, peer: int, evidence: str) -> None:
        self._refused.add(peer)
        if self._node.has_quorum(lambda member: member not in self._refused):
            self._overrule_if_led()
        else:
            self._stop(evidence)

    def _undecided(self) -> set[int]:
        """The peers that are at odds with this member, and that no leader has overruled."""
        return (self._refused | self._accusations.keys()) - self._strays

    def _overrule_if_led(self) -> None:
        """Record the peers that are at odds with this member as strays, if a quorum commits without them."""
        node = self._node
        undecided = self._undecided()
        has_leader = node.is_leader or (node.hears_leader and node.leader_id in self.vetted)
        if undecided and has_leader and node.log.term(node.applied_index) == node.term:
            self._strays |= undecided
            self._accusations.clear()
            self._save_soon()

    def _vet_again_while_undecided(self) -> None:
        """Repeat the vetting of the other peers, which may have committed the other history since they answered."""
        if not self._undecided():
            self._vet_again_after_s = VET_AGAIN_FIRST_S
        elif self.vetted and self._now() >= self._vetted_at + self._vet_again_after_s:
            self._vet_again_after_s = min(2 * self._vet_again_after_s, VET_AGAIN_MAX_S)
            for other in sorted(self.vetted):
                self._vet_again(other)

    def _vet_again(self, peer: int) -> None:
        self.vetted.discard(peer)
        self._peers.redial(peer)

    def _stop_if_emptied(self) -> None:
        """Stop if this member is accused and has no entry. Several emptied members must not found an empty store."""
        if self._accusations and not self._node.log.last:
            self._stop(min(self._accusations.values()))

    def _stop(self, evidence: str) -> None:
        self._verdict = evidence
        self.vetted.clear()
        self._save_soon()

    def _save_soon(self) -> None:
        self._changed.set()
        self._urgent.set()

    # -- announcements -------------------------------------------------------------------------------------------

    def announce(self) -> None:
        """Tell all peers how far this member has come."""
        self._announced = self.own_mark()
        self._announced_at = self._now()
        if self._announced.index:
            self._peers.send_mark(self._announced)

    def tick(self) -> None:
        """Do what is due after time has passed for the node."""
        if self._refused or self._accusations:
            self._overrule_if_led()
            self._vet_again_while_undecided()
        applied = self._node.applied_index
        has_advanced = applied >= self._announced.index + ANNOUNCE_ENTRIES
        in_new_term = self._node.log.term(applied) > self._announced.term
        if in_new_term or (has_advanced and self._now() >= self._announced_at + ANNOUNCE_S):
            self.announce()

    def heard(self, peer: int, mark: LogMark) -> None:
        """Take a peer's announcement. Raises ProtocolError if it is of another history."""
        if self._is_at_odds(peer):
            return
        if self._node.running and (self._is_of_another_leader(mark) or marks.contradicts(self._node.log, mark)):
            self._vet_again(peer)
            self._check_history(peer, mark)
        self.disputes.shown.pop(peer, None)  # it announces only on a link that it has accepted
        known = self._past_of(peer)
        if mark.index > known.index:  # after a restart, a member applies entries again
            self._marks[peer] = mark
            self._changed.set()
            if mark.term > known.term:
                self._urgent.set()

    # -- the file ------------------------------------------------------------------------------------------------

    async def run(self) -> NoReturn:
        """Keep the file up to date. Raises LogCorrupt once this member must stop; OSError."""
        await self._node.started.wait()
        self._stop_if_emptied()
        while not self._verdict:
            await self._changed.wait()
            await self.save()
            if not self._verdict:
                await set_within(self._urgent, SAVE_S)
        await self.save()
        raise LogCorrupt(self._verdict)

    async def save(self) -> None:
        """Write the file, if anything is new. Raises OSError."""
        if not self._changed.is_set():
            return
        self._changed.clear()
        self._urgent.clear()
        of_members = {peer: mark for peer, mark in self._marks.items() if peer in self._peers.addresses}
        state = {
            'version': VERSION,
            'marks': of_members,
            'accusations': dict(self._accusations),
            'strays': sorted(self._strays),
        }
        # Spaces keep the length the same, so that the file is written in place.
        text = json.dumps(state, separators=(',', ':')).encode().ljust(PADDED_BYTES)
        try:
            await self._disk.offload(self._disk.overwrite, self._path, add_checksum(text))
        except OSError as e:
            if not (is_full(e) or is_out_of_files(e)):
                raise
            self._changed.set()  # a member goes on meanwhile, and this is tried again

    def _read(self) -> dict[str, Any]:
        try:
            state = migrations.peer_histories(read_state(self._disk, self._path))
        except FileNotFoundError:
            return {}
        except Damaged:
            log.warning('damaged file is written again', file=str(self._path))  # the peers announce their marks anew
            return {}
        if state.get('version') != VERSION:
            raise Refused(f'{self._path} has version {state.get("version")}, and this release reads {VERSION}')
        return state


def parse_mark(raw: Any) -> LogMark:
    """Parse a peer's mark. Raises ProtocolError."""
    match raw:
        case [int(index), int(term), int() | None as checksum] if index >= 0:
            return LogMark(index, term, checksum)
    raise ProtocolError('a mark is an index, a term and a checksum')
