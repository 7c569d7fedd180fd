"""Linearizable reads that wait: for a round of confirmation, then for the state machine to catch up.

One round runs at a time and serves all reads that arrived before it began. Later reads share the next round.
An unanswered round is asked again under the same token, since on a slow link the first answer may be on its way. No
later read ever joins a token, because the answer might be older than that read.
"""

import random
from collections import deque

from kstore.raft.config import RaftConfig
from kstore.raft.core import RaftCore
from kstore.raft.errors import NotLeader, ReadDropped
from kstore.raft.messages import NO_ONE
from kstore.replication.ports import Done

READS_MAX = 65_536
"""Reads that may wait; more are refused with ReadDropped."""
PATIENCE_ELECTIONS = 4
"""Election timeouts after which a read that found no leader is given up."""


class Reads:
    """All waiting reads of one member."""

    def __init__(self, config: RaftConfig, rng: random.Random, timeout_ticks: int) -> None:
        """`timeout_ticks`: how long a round waits for a leader that is known."""
        self._timeout_ticks = timeout_ticks
        self._retry_ticks = config.election_ticks
        self._patience_ticks = PATIENCE_ELECTIONS * config.election_ticks
        self._incarnation = rng.getrandbits(64).to_bytes(8, 'big')
        self._rounds = 0
        self._now = 0
        self._waiting: list[tuple[int, Done]] = []
        """The reads without a round, each with the tick at which it arrived."""
        self._round: list[tuple[int, Done]] = []
        self._token = b''
        self._began_at = 0
        self._confirmed: deque[tuple[int, list[tuple[int, Done]]]] = deque()
        """Rounds waiting for the state machine, by index."""
        self._count = 0

    def add(self, done: Done, uncounted: int) -> bool:
        """Queue a read. Returns False if it was refused at once. `uncounted` ticks have passed since the last."""
        if self._count >= READS_MAX:
            done(ReadDropped('too many reads are waiting'))
            return False
        self._count += 1
        self._waiting.append((self._now + uncounted, done))
        return True

    def ask(self, core: RaftCore) -> bool:
        """Begin a round if one is due. Returns whether the core has something to do."""
        if self._round or not self._waiting:
            return False
        self._rounds += 1
        token = self._incarnation + self._rounds.to_bytes(8, 'big')
        try:
            core.read_index(token)
        except NotLeader:
            return False
        self._token = token
        self._began_at = self._now
        self._round = self._waiting
        self._waiting = []
        return True

    def confirmed(self, token: bytes, index: int) -> None:
        """Take the answer to a round. Its readers may continue once `index` is applied."""
        if self._round and token == self._token:
            self._confirmed.append((index, self._round))
            self._round = []

    def applied(self, index: int) -> None:
        """Release the readers that wait for an index up to `index`."""
        while self._confirmed and self._confirmed[0][0] <= index:
            at, readers = self._confirmed.popleft()
            self._count -= len(readers)
            for _, done in readers:
                done(at)

    def tick(self, core: RaftCore) -> None:
        """Advance by one tick: repeat an unanswered round, and fail the reads that have waited too long."""
        self._now += 1
        age = self._now - self._began_at
        if self._round and age >= self._timeout_ticks:
            self.leader_changed()
        elif self._round and age % self._retry_ticks == 0 and core.leader != NO_ONE:
            core.read_index(self._token)
        if self._waiting and self._now - self._waiting[0][0] > self._patience_ticks:
            late = [done for at, done in self._waiting if self._now - at > self._patience_ticks]
            self._waiting = [w for w in self._waiting if self._now - w[0] <= self._patience_ticks]
            self._count -= len(late)
            for done in late:
                done(ReadDropped('no leader confirmed the read in time'))

    def leader_changed(self) -> None:
        """Make the reads of the current round wait for a new one, because the old leader may never answer."""
        self._waiting = self._round + self._waiting
        self._round = []

    def fail_all(self, error: Exception) -> None:
        """Fail all waiting reads, because this member stops."""
        readers = self._waiting + self._round + [r for _, rs in self._confirmed for r in rs]
        self._waiting = []
        self._round = []
        self._count = 0
        self._confirmed.clear()
        for _, done in readers:
            done(error)
