"""Finds what is wrong around a member, and names it in the log, in the status and to the clients.

Clients learn at once that this member cannot follow the store, so that they can move. The log is for people, and gets
a trouble only once it has lasted: when it begins, at intervals, and when it ends. That also limits the rate of lines
for a trouble that comes and goes.
"""

from collections import deque
from collections.abc import Callable, Iterator
from dataclasses import dataclass

import structlog

from kcore.env import Clock
from kcore.ip import join_address
from kstore.member.disputes import Disputes
from kstore.replication.node import Node
from kstore.replication.peers import Peers
from kstore.replication.ports import NodeStatus
from kstore.replication.status import NO_LEADER

log = structlog.get_logger('kstore.member')

CHECK_S = 0.2
"""The shortest interval between two checks, apart from those at a change of leader or of the hindrance."""
LASTING_S = 3.0
"""For how long a trouble must be there, or be gone, before the log says so. A restart of a peer takes less."""
REMINDER_S = 60.0
SLOW_SYNC_S = 1.0
"""One sync of this length is a trouble, as in etcd."""
SLOW_SYNCS_S = 0.1
"""Three syncs of this length in a row are one too."""
ELECTIONS = 3
ELECTIONS_S = 30.0
"""So many terms within this time are a trouble."""


@dataclass(slots=True)
class _Trouble:
    text: str
    began_at: float
    seen_at: float
    logged_at: float | None = None


class Troubles:
    """The troubles of one member. The node's ticks drive the checks, so an idle member is not woken for them."""

    def __init__(self, node: Node, peers: Peers, disputes: Disputes, clock: Clock) -> None:
        self._node = node
        self._disputes = disputes
        self._peers = peers
        self._now = clock.monotonic
        self._checked_at = 0.0
        self._known: dict[str, _Trouble] = {}
        self._term = self._leader = 0
        self._terms_began: deque[float] = deque(maxlen=ELECTIONS)
        self.hindrance = NO_LEADER
        """Why this member cannot follow the store; empty while it can."""
        self.listeners: list[Callable[[str], None]] = []
        """Each is called with `hindrance`, when that or the leader has changed."""

    @property
    def texts(self) -> list[str]:
        """The troubles that the log has named, and that are not over."""
        return [trouble.text for trouble in self._known.values() if trouble.logged_at is not None]

    def check_if_due(self) -> None:
        if self._now() >= self._checked_at + CHECK_S or self._node.hindrance != self.hindrance:
            self.check()

    def check(self) -> None:
        now = self._checked_at = self._now()
        status = self._node.status()
        if status.hindrance != self.hindrance or status.leader != self._leader:
            self._leader = status.leader
            self.hindrance = status.hindrance
            for listener in self.listeners:
                listener(status.hindrance)
        if self._term and status.term > self._term:
            self._terms_began.append(now)
        self._term = status.term
        found = dict(self._find(status, now))
        for key, text in found.items():
            self._note(key, text, now)
        for key in [key for key in self._known if key not in found]:
            self._end(key, now)

    def _find(self, status: NodeStatus, now: float) -> Iterator[tuple[str, str]]:
        """The present troubles, each with a key that stays the same while it lasts."""
        for peer, address in self._peers.addresses.items():
            dispute = self._disputes.text(peer)
            if dispute:
                yield f'dispute {peer}', f'member {peer} at {join_address(*address)} {dispute}'
            elif not self._peers.up(peer):
                yield f'peer {peer}', f'member {peer} at {join_address(*address)} is unreachable'
            elif peer in status.peers and not status.peers[peer].active:
                yield f'peer {peer}', f'member {peer} at {join_address(*address)} does not answer'
        writer = self._node.writer
        longest_s = max(writer.waited_s, *writer.recent_s)
        if longest_s >= SLOW_SYNC_S or min(writer.recent_s) >= SLOW_SYNCS_S:
            yield 'disk', f'the disk is slow: an fsync of the log takes {longest_s * 1000:.0f} ms'
        if len(self._terms_began) == ELECTIONS and now - self._terms_began[0] < ELECTIONS_S:
            yield 'elections', f'elections repeat: {ELECTIONS} within {ELECTIONS_S:g} s, up to term {status.term}'
        if status.hindrance:
            yield 'hindrance', f'this member cannot follow the store: {status.hindrance}'

    def _note(self, key: str, text: str, now: float) -> None:
        trouble = self._known.setdefault(key, _Trouble(text, began_at=now, seen_at=now))
        trouble.seen_at = now
        due = trouble.began_at + LASTING_S if trouble.logged_at is None else trouble.logged_at + REMINDER_S
        if now >= due:
            trouble.text = text  # between two lines of the log, the status keeps its words and figures too
            trouble.logged_at = now
            log.warning('store member in trouble', cause=text, for_s=round(now - trouble.began_at))

    def _end(self, key: str, now: float) -> None:
        trouble = self._known[key]
        if trouble.logged_at is None:
            del self._known[key]
        elif now >= trouble.seen_at + LASTING_S:
            del self._known[key]
            log.warning('trouble is over', was=trouble.text, for_s=round(trouble.seen_at - trouble.began_at))
