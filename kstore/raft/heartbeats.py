"""When a leader sends heartbeats, and how an idle cluster becomes quiescent. See docs/decisions/0017.

A quiescent leader says so in its heartbeat, and its followers then wait `quiescent_ticks` longer for the next. Any
member wakes all as soon as it has a reason to doubt another. Quiescence changes only when messages are sent and when an
election starts, never which answers count.

Source: the quiescence of idle ranges in CockroachDB; differs: here it ends by itself.
"""

from collections.abc import Callable, Collection

from kstore.raft.config import TIMEOUT_ROUND_TRIPS, RaftConfig
from kstore.raft.progress import Progress, ProgressState

BUSY_ELECTIONS = 2
"""The recent load, in election timeouts, up to which a leader may pause its heartbeats."""
BUSY_ELECTIONS_MAX = 5
"""The cap on a leader's measure of recent load, in election timeouts. `wake` sets the measure to it."""


class HeartbeatTimer:
    """The timing of one leader's heartbeats."""

    def __init__(self, config: RaftConfig, is_idle: Callable[[], bool]) -> None:
        """is_idle: whether the leader has nothing under way, and is allowed to pause its heartbeats."""
        self._config = config
        self._is_idle = is_idle
        self.ticks_left = config.heartbeat_ticks
        self.quiescent = False
        self._busy = self._busy_max = BUSY_ELECTIONS_MAX * config.election_ticks
        """A measure of recent load, which rises by `entry_ticks` with each entry and falls by one with each tick."""
        self.now = 1
        """The leader's clock, in ticks. It stands still during quiescence, when silence means nothing."""
        self.ticks = 1
        """The clock for round trips. It never stands still, or a long link would seem short during quiescence."""
        self._sent_at = 0
        """When the last regular heartbeat was sent."""
        self._checked_at = 0
        """When the followers will have had the time to answer, after heartbeats were last paused."""

    @property
    def checked(self) -> bool:
        """Whether `LeaderState.is_active` is up to date. It is not while heartbeats are paused."""
        return self.now >= self._checked_at and not self.quiescent

    def tick(self) -> None:
        self.ticks += 1
        self.ticks_left -= 1
        self._busy = max(0, self._busy - 1)
        if not self.quiescent or self.ticks_left <= 0:
            self.now += 1

    def schedule_next(self, followers: Collection[Progress], last: int, starvation: float) -> None:
        """Choose the pause after the heartbeat that is sent now, and the round trips that it reports.

        last:       the index of the leader's last entry.
        starvation: the share of its time for which the leader waits for a processor. The election timeout becomes at
                    least that share of its longest stretch.
        """
        config = self._config
        self.quiescent = self._may_quiesce(followers)
        if self.quiescent:
            self.ticks_left = config.quiescent_ticks
            self._checked_at = self.now + 2 * config.election_ticks
        elif all(pr.match == last for pr in followers):
            self.ticks_left = config.election_ticks // 3
        else:
            self.ticks_left = config.heartbeat_ticks
        shortest = int(starvation * config.stretched_ticks_max / TIMEOUT_ROUND_TRIPS)
        for pr in followers:
            if pr.heard_at >= self._sent_at:
                pr.round_trip = min(pr.last_round_trip, pr.round_trip + 1)
            pr.round_trip = max(pr.round_trip, shortest)
        self._sent_at = self.now

    def _may_quiesce(self, followers: Collection[Progress]) -> bool:
        if self._busy > BUSY_ELECTIONS * self._config.election_ticks or not followers or not self._is_idle():
            return False
        all_answered = all(pr.heard_at >= self._sent_at for pr in followers)
        return all_answered and all(pr.state is ProgressState.REPLICATE and not pr.inflights for pr in followers)

    def count_entry(self) -> None:
        if self._busy == self._busy_max:
            return  # so busy a leader is not quiescent
        self._busy = min(self._busy + self._config.entry_ticks, self._busy_max)
        self.interrupt()

    def interrupt(self) -> None:
        """Send the next heartbeat at the usual time. Heartbeats may pause again after it."""
        if self.quiescent:
            self.quiescent = False
            self.ticks_left = min(self.ticks_left, self._config.election_ticks // 3)

    def wake(self) -> None:
        """Send a heartbeat with the next tick, and stay awake for some election timeouts."""
        self._busy = self._busy_max
        if self.quiescent:
            self.quiescent = False
            self.ticks_left = 1
