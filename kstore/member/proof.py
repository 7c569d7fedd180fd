"""The proof of leadership that a lease renewal needs: a quorum was still in the leader's term when it asked.

The leader asks on the lease links, whose answers wait for no data and no disk. It also starts a linearizable read,
which proves the same while the lease links are down. The first result counts.

A round also covers the renewals in the PROOF_S after it began. A successor is elected later than that moment, so it
need only add PROOF_S to every lease, and revoke none in its first PROOF_S.
"""

from collections import deque
from collections.abc import Callable
from dataclasses import dataclass, field

from kcore.env import Clock
from kstore.member.barrier import ReadBarrier
from kstore.member.leaselinks import LeaseLinks
from kstore.raft import quorum
from kstore.replication.node import Node

PROOF_S = 0.1
"""For how long a round proves to renewals that this member leads. It doubles the rate of a single client."""

Proved = Callable[[bool], None]


@dataclass(slots=True)
class _Round:
    number: int
    covers_until: float
    waiting: list[Proved] = field(default_factory=list)


class LeadershipProof:
    """The rounds of one leader. It must have committed an entry of its own term, or its membership may be stale."""

    def __init__(self, node: Node, barrier: ReadBarrier, links: LeaseLinks, clock: Clock) -> None:
        self._node = node
        self._barrier = barrier
        self._links = links
        self._now = clock.monotonic
        self.until = 0.0
        """A renewal that arrives before this time needs no further round."""
        self._number = 0
        self._rounds: deque[_Round] = deque()
        self._confirmed: dict[int, int] = {}
        """The newest round that each member has confirmed."""
        links.on_confirmed = self._count

    def ask(self, done: Proved) -> None:
        """Call `done` with whether a round has covered this moment."""
        now = self._now()
        if self._rounds and now < self._rounds[-1].covers_until:
            self._rounds[-1].waiting.append(done)
            return
        number = self._number = self._number + 1
        self._rounds.append(_Round(number, now + PROOF_S, [done]))
        self._links.ask_term(self._node.term, number)
        self._barrier.read(lambda error: self._end_rounds(number, is_proved=error is None))
        self._count(self._node.config.id, self._node.term, number)

    def reset(self) -> None:
        """Fail all rounds, because the leader has changed."""
        self.until = 0.0
        self._end_rounds(self._number, is_proved=False)

    def _count(self, member: int, term: int, number: int) -> None:
        if self._rounds and self._node.is_leader and term == self._node.term:
            self._confirmed[member] = number
            agreed = quorum.highest_agreed(self._node.status().conf, lambda voter: self._confirmed.get(voter, 0))
            self._end_rounds(agreed, is_proved=True)

    def _end_rounds(self, last: int, *, is_proved: bool) -> None:
        while self._rounds and self._rounds[0].number <= last:
            ended = self._rounds.popleft()
            if is_proved:
                self.until = ended.covers_until
            for done in ended.waiting:
                done(is_proved)
