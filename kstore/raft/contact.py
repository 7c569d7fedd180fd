"""A follower's contact with its leader: what counts as a sign of life, and how much silence a link explains.

Heartbeats share a connection with entries, so on a slow link they wait behind a large one. Everything that arrives
therefore counts as a heartbeat, even a part of a message, and the follower answers as if one had come.

A heartbeat also measures the round trip. After a lost packet a connection stalls for a few of those, so a long link
stretches the election timeout (`RaftConfig.timeout_ticks`).
"""

from kstore.raft.config import RaftConfig
from kstore.raft.messages import Heartbeat


class LeaderContact:
    """A follower's election timer, and what it knows of its link to the leader."""

    def __init__(self, config: RaftConfig) -> None:
        self._config = config
        self.elapsed = 0
        """Ticks since the leader's last message, or since this candidacy began; below 0 during quiescence."""
        self.round_trip = 0
        """The ticks of a round trip, as the leader measured it last."""
        self.is_one_way = False
        """Whether the leader's last heartbeat said that no responses reach it."""
        self._silent_ticks = 0
        """The ticks since this follower's last response, apart from those of quiescence."""

    def tick(self) -> None:
        self.elapsed += 1
        if self.elapsed > 0:
            self._silent_ticks += 1

    def heard(self) -> bool:
        """Restart the election timer, because something other than a heartbeat has come from the leader.

        Returns whether the follower must respond now, so that the leader does not step down for want of a quorum.
        """
        self.elapsed = min(self.elapsed, 0)  # only a heartbeat ends quiescence
        if self._silent_ticks < self._config.election_ticks // 2:
            return False
        self._silent_ticks = 0
        return True

    def heartbeat(self, heartbeat: Heartbeat) -> None:
        """Restart the election timer. The follower must respond."""
        self.elapsed = -self._config.quiescent_ticks if heartbeat.is_quiescent else 0
        self.round_trip = heartbeat.round_trip
        self.is_one_way = heartbeat.is_one_way
        self._silent_ticks = 0

    def wake(self) -> bool:
        """Expect regular heartbeats again. Returns whether the follower was quiescent."""
        if self.elapsed >= 0:
            return False
        self.elapsed = self._config.election_ticks // 3  # the age of a heartbeat at its worst without quiescence
        return True
