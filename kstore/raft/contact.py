"""A follower's contact with its leader: what counts as a sign of life, and how much silence a link explains.

Heartbeats share a connection with entries, so on a slow link they wait behind a large one. Everything that arrives
therefore counts as a heartbeat, even a part of a message, and the follower answers as if one had come.

A heartbeat also measures the round trip. After a lost packet a connection stalls for a few of those, so a long link
stretches the election timeout (`RaftConfig.timeout_ticks`).
"""

from __future__ import annotations

from typing import TYPE_CHECKING

from kstore.raft.messages import QUIESCENT, UNWATCHED, Message, MessageType

if TYPE_CHECKING:
    from kstore.raft.core import RaftCore


class Contact:
    """What a follower knows of its link to the leader."""

    def __init__(self, core: RaftCore) -> None:
        self._core = core
        self.round_trip = 0
        """The ticks of a round trip, as the leader measured it last."""
        self.is_one_way = False
        """Whether the leader's last heartbeat said that no answers reach it."""
        self._silent_ticks = 0
        """The ticks since the last answer, apart from those of quiescence."""

    def tick(self) -> None:
        if self._core.elapsed > 0:
            self._silent_ticks += 1

    def heard(self) -> None:
        """Restart the election timer, because something other than a heartbeat has come from the leader."""
        core = self._core
        core.elapsed = min(core.elapsed, 0)  # only a heartbeat ends quiescence
        if self._silent_ticks >= core.config.election_ticks // 2:
            self._answer(None)  # or the leader would step down for want of a majority

    def heartbeat(self, m: Message) -> None:
        """Restart the election timer, and answer the heartbeat."""
        core = self._core
        core.elapsed = -core.config.quiescent_ticks if m.hint == QUIESCENT else 0
        self.round_trip = m.log_term
        self.is_one_way = m.reject
        self._answer(m)

    def _answer(self, heartbeat: Message | None) -> None:
        core = self._core
        self._silent_ticks = 0
        hint = 0 if core.has_watches() else UNWATCHED
        header = MessageType.HEARTBEAT_RESP, core.leader, core.id, core.term
        if heartbeat is None:
            core.post(Message(*header, commit=core.sync_ticks(), hint=hint, reject=True))
        else:
            core.post(Message(*header, commit=core.sync_ticks(), hint=hint, index=heartbeat.index, seq=heartbeat.seq))
