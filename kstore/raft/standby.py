"""Chooses the followers that get their entries in batches, because its quorum is complete without them.

The choice affects only when messages are sent, never which answers count. See docs/decisions/0011.
"""

from collections.abc import Mapping

from kstore.raft.messages import ConfState
from kstore.raft.progress import Progress

LARGE_ENTRY_BYTES = 256 << 10


class QuorumHeadStart:
    """Lets the quorum have the leader's link to itself for a large entry, which halves the wait on a slow link.

    The standbys get no entries until that one is committed, or until the quorum has stopped receiving for `ticks`.
    """

    def __init__(self, ticks: int) -> None:
        self._ticks = ticks
        self._index = 0
        self._ends_at = 0

    def begin(self, index: int, progress: Mapping[int, Progress], now: int) -> None:
        # A stream of large entries must not starve the standbys.
        if all(pr.next > self._index or pr.paused for pr in progress.values()):
            self._index = index
            self.extend(now)

    def extend(self, now: int) -> None:
        self._ends_at = now + self._ticks

    def delays_standbys(self, committed: int, now: int) -> bool:
        return committed < self._index and now < self._ends_at


def choose_standbys(leader: int, conf: ConfState, progress: Mapping[int, Progress]) -> None:
    """Choose the standbys: all followers but the most advanced voters that complete the quorum.

    A tie changes nothing.
    """
    if conf.outgoing or leader not in conf.voters:
        needed = list(progress)
    else:
        voters = [i for i in conf.voters if i != leader]
        voters.sort(key=lambda i: (-progress[i].match, -progress[i].acked_round, progress[i].standby))
        needed = voters[: len(conf.voters) // 2]
    for i, pr in progress.items():
        pr.standby = i not in needed
