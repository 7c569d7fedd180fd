"""Members check each other's history, so that one which has forgotten does not vote.

Each member tells its peers the mark of an entry that it has applied, and they keep that in a file. When it dials a
peer, the answer to its hello has that mark. If its log lacks the entry, its directory was emptied or is an old copy,
and it stops for good. It has sent that peer nothing by then, since a member sends only on links that it has dialled.

The two hellos also compare a committed entry. Members whose histories differ get no link, and one of them stops unless
it has a leader of its own history. So a stray directory cannot stop a healthy majority.

Only the answer to a hello is believed, because it comes from the peer's known address. Anyone can send a hello.
"""

from __future__ import annotations

import asyncio
from typing import Any, NoReturn

import structlog

from kcore.env import Env, is_full
from kcore.statefile import Damaged, read_state, write_state
from kcore.tasks import set_within
from kstore.config import StoreConfig
from kstore.datadir import PEER_HISTORIES
from kstore.errors import ProtocolError, Refused
from kstore.raft import marks
from kstore.raft.errors import LogCorrupt
from kstore.raft.marks import Mark
from kstore.replication.node import Node
from kstore.replication.peers import Peers
from kstore.wire import Hello

log = structlog.get_logger('kstore.member')

VERSION = 1
ANNOUNCE_ENTRIES = 16
ANNOUNCE_S = 1.0
"""A member announces its mark in each new term, and otherwise after so many entries and seconds."""
SAVE_S = 5.0
"""The pause between two writes of the file. A mark of a new term is written at once."""


class HistoryCheck:
    """What one member knows of its peers' past, and what they have told it of its own."""

    def __init__(self, config: StoreConfig, env: Env, node: Node, peers: Peers) -> None:
        """Read the file. Raises Refused if a newer release wrote it."""
        self._config = config
        self._disk = env.disk
        self._now = env.clock.monotonic
        self._node = node
        self._peers = peers
        self._path = config.data_dir / PEER_HISTORIES
        state = self._read()
        self._marks = {int(peer): Mark(*mark) for peer, mark in state.get('marks', {}).items()}
        self._forgotten: str = state.get('forgotten', '')
        """The evidence that this member has lost entries. It is kept, since the next start may not meet that peer."""
        self._verdict = self._forgotten
        """Why this member must stop."""
        self._announced = Mark()
        self._announced_at = 0.0
        self._changed = asyncio.Event()
        self._urgent = asyncio.Event()

    # -- links ---------------------------------------------------------------------------------------------------

    def own_mark(self, at_most: int | None = None) -> Mark:
        """The mark of the last applied entry, or of an earlier one. No crash can take such an entry."""
        applied = self._node.applied_index
        if not self._node.running or applied < self._node.log.offset:
            return Mark()  # the log is not read yet, or begins with a snapshot that is not installed yet
        return marks.mark_at(self._node.log, applied if at_most is None else min(applied, at_most))

    def past_of(self, peer: int) -> Mark:
        """The entry that a peer must hold. A learner need hold none, since it may have the id of a removed member."""
        if self._node.running and not self._node.is_voter(peer):
            return Mark()
        return self._marks.get(peer, Mark())

    def vet(self, theirs: Hello) -> None:
        """Judge the answer to our hello. Raises ProtocolError if this member must send nothing to that peer."""
        if self._verdict or not self._node.running:
            raise ProtocolError('this member stops')
        if theirs.mark is None:
            return  # releases up to 0.4.0 send no marks
        self._check_past(theirs.member, parse_mark(theirs.past))
        self._check_history(theirs.member, parse_mark(theirs.mark))

    def _check_past(self, peer: int, past: Mark) -> None:
        if marks.holds(self._node.log, past):
            return
        evidence = (
            f'{self._config.data_dir}: member {peer} knows that this member has run before and has applied entry '
            f'{past.index}, which its log lacks. The directory was emptied, or is an old copy'
        )
        # A peer that has missed a removal and an addition speaks of the earlier member with this id.
        is_joining = self._config.join and not self._node.is_voter(self._config.id)
        if not is_joining:
            self._forgotten = evidence
            self._stop(evidence)
        raise ProtocolError(evidence)

    def _check_history(self, peer: int, theirs: Mark) -> None:
        node = self._node
        # Only its leader makes the entries of a term. If it lacks one, the term has had another leader before.
        leads_again = node.is_leader and theirs.term == node.term and theirs.index > node.log.last
        if not (leads_again or marks.contradicts(node.log, theirs)):
            return
        evidence = (
            f'{self._config.data_dir}: this member and member {peer} have committed different histories, so some '
            'directory was emptied or replaced. Keep a copy of both, since each may hold writes that the other lacks'
        )
        if leads_again or not node.hears_leader or node.leader_id == peer:
            self._stop(evidence)
        raise ProtocolError(evidence)

    def _stop(self, evidence: str) -> None:
        self._verdict = evidence
        self._changed.set()
        self._urgent.set()

    # -- announcements -------------------------------------------------------------------------------------------

    def announce(self) -> None:
        """Tell all peers how far this member has come."""
        self._announced = self.own_mark()
        self._announced_at = self._now()
        if self._announced.index:
            self._peers.send_mark(self._announced)

    def announce_if_due(self) -> None:
        applied = self._node.applied_index
        has_advanced = applied >= self._announced.index + ANNOUNCE_ENTRIES
        in_new_term = self._node.log.term(applied) > self._announced.term
        if in_new_term or (has_advanced and self._now() >= self._announced_at + ANNOUNCE_S):
            self.announce()

    def heard(self, peer: int, mark: Mark) -> None:
        """Take a peer's announcement. Raises ProtocolError if it is of another history."""
        if self._node.running:
            self._check_history(peer, mark)
        known = self.past_of(peer)
        if mark.index > known.index:  # after a restart, a member applies entries again
            self._marks[peer] = mark
            self._changed.set()
            if mark.term > known.term:
                self._urgent.set()

    # -- the file ------------------------------------------------------------------------------------------------

    async def run(self) -> NoReturn:
        """Keep the file up to date. Raises LogCorrupt once this member must stop; OSError."""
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
        state = {'version': VERSION, 'marks': of_members, 'forgotten': self._forgotten}
        try:
            await self._disk.offload(write_state, self._disk, self._path, state)
        except OSError as e:
            if not is_full(e):
                raise
            self._changed.set()  # a member goes on with a full disk, and this is tried again

    def _read(self) -> dict[str, Any]:
        try:
            state = read_state(self._disk, self._path)
        except FileNotFoundError:
            return {}
        except Damaged:
            log.warning('damaged file is written again', file=str(self._path))  # the peers announce their marks anew
            return {}
        if state.get('version') != VERSION:
            raise Refused(f'{self._path} has version {state.get("version")}, and this release reads {VERSION}')
        return state


def parse_mark(raw: Any) -> Mark:
    """Parse a peer's mark. Raises ProtocolError."""
    match raw:
        case [int(index), int(term), int() | None as checksum] if index >= 0:
            return Mark(index, term, checksum)
    raise ProtocolError('a mark is an index, a term and a checksum')
