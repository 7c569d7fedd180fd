"""A follower's contact with its leader: what counts as a sign of life, and how much silence a link explains.

Heartbeats share a connection with entries, so on a slow link they wait behind a large one. Everything that arrives
therefore counts as a heartbeat, even a part of a message, and the follower answers as if one had come.

A heartbeat also measures the round trip. After a lost packet a connection stalls for a few of those, so a long link
stretches the election timeout (`RaftConfig.timeout_ticks`).

A leader that can send but not receive would keep its followers from an election until it steps down. So a follower
*abandons* a leader that lacks a quorum, once it has itself responded in vain for an election timeout. It then treats
that leader as silent, until a heartbeat says that the responses arrive again.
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
        """Whether this follower's responses have not reached the leader for an election timeout."""
        self.leader_lacks_quorum = False
        """Whether the leader's last heartbeat said that it hears no quorum."""
        self.is_abandoned = False
        """Whether this follower has abandoned the leader of its term."""
        self._unheard_ticks = 0
        """For how long this follower has responded to heartbeats without being heard."""
        self._heartbeat_age = 0
        """The ticks since the last heartbeat."""
        self._sent_at = 0
        """When that was sent, by the leader's clock."""
        self._awake_ticks = 2 * config.election_ticks
        """The ticks since the last quiescence."""
        self._silent_ticks = 0
        """The ticks since this follower's last response, apart from those of quiescence."""

    @property
    def has_rested(self) -> bool:
        """Whether this follower is quiescent, or was so within two election timeouts."""
        return self._awake_ticks < 2 * self._config.election_ticks

    def tick(self) -> None:
        self._awake_ticks = 0 if self.elapsed < 0 else self._awake_ticks + 1
        self.elapsed += 1
        self._heartbeat_age += 1
        if self.elapsed > 0:
            self._silent_ticks += 1

    def heard(self) -> bool:
        """Restart the election timer, because something other than a heartbeat has come from the leader.

        Returns whether the follower must respond now, so that the leader does not step down for want of a quorum.
        """
        if self.is_abandoned:
            return False
        self.elapsed = min(self.elapsed, 0)  # only a heartbeat ends quiescence
        if self._silent_ticks < self._config.election_ticks // 2:
            return False
        self._silent_ticks = 0
        return True

    def note_what_leader_hears(self, heartbeat: Heartbeat) -> None:
        """Abandon the leader, or return to it, by what its heartbeat says about the responses.

        A gap between two heartbeats counts only up to their usual interval. In the rest of it this follower was stalled
        or received nothing, so there was no response that the leader could have missed. If the link has become
        slower, the responses are probably late by as much as this heartbeat, so that time is taken off too.
        """
        late_ticks = self._heartbeat_age - (heartbeat.sent_at - self._sent_at) - 1  # the two clocks tick out of step
        responding_ticks = min(self._heartbeat_age, self._config.election_ticks // 3) - max(0, late_ticks)
        self._heartbeat_age = 0
        self._sent_at = heartbeat.sent_at
        self._unheard_ticks = min(self._unheard_ticks + responding_ticks, heartbeat.unheard_ticks)
        timeout = self._config.timeout_ticks(heartbeat.round_trip)
        is_unheard = self._unheard_ticks >= timeout
        self.is_one_way = is_unheard or heartbeat.is_one_way
        self.leader_lacks_quorum = heartbeat.lacks_quorum
        was_abandoned = self.is_abandoned
        self.is_abandoned = is_unheard and heartbeat.lacks_quorum
        if self.is_abandoned and not was_abandoned:
            self.elapsed = timeout

    def begin_term(self) -> None:
        """Forget what the leader of the last term has heard."""
        self.is_one_way = self.leader_lacks_quorum = self.is_abandoned = False
        self._unheard_ticks = self._heartbeat_age = self._sent_at = 0

    def heartbeat(self, heartbeat: Heartbeat) -> None:
        """Restart the election timer. The follower must respond."""
        self.elapsed = -self._config.quiescent_ticks if heartbeat.is_quiescent else 0
        self.round_trip = heartbeat.round_trip
        self._silent_ticks = 0

    def wake(self) -> bool:
        """Expect regular heartbeats again. Returns whether the follower was quiescent."""
        if self.elapsed >= 0:
            return False
        self.elapsed = self._config.election_ticks // 3  # the age of a heartbeat at its worst without quiescence
        return True
