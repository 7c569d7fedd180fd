"""Chooses the followers that the leader feeds in batches, because its quorum is complete without them.

The choice affects only when messages are sent, never which answers count. See docs/decisions/0011.
"""

from __future__ import annotations

from collections.abc import Mapping

from kstore.raft.messages import ConfState
from kstore.raft.progress import Progress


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
