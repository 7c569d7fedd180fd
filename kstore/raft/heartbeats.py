"""When a leader sends heartbeats, and how an idle cluster rests. See docs/decisions/0017.

A leader that rests says so in its heartbeat, and its followers then wait `rest_ticks` longer for the next. Any member
ends the rest for all as soon as it has a reason to doubt another. A rest changes only when messages are sent and when
an election starts, never which answers count.

Source: the quiescence of idle ranges in CockroachDB; differs: a rest here ends by itself.
"""

from __future__ import annotations

from typing import TYPE_CHECKING

from kstore.raft import confchange
from kstore.raft.messages import NO_ONE, Message, MessageType
from kstore.raft.progress import State

if TYPE_CHECKING:
    from kstore.raft.core import RaftCore
    from kstore.raft.leader import Leading

BUSY_ELECTIONS = 2
"""The recent load, in election timeouts, up to which a leader may pause its heartbeats."""
BUSY_ELECTIONS_MAX = 5
"""The cap on a leader's measure of recent load, in election timeouts. `wake` sets the measure to it."""


class Heartbeats:
    """The timing of one leader's heartbeats."""

    def __init__(self, core: RaftCore, leading: Leading) -> None:
        self._core = core
        self._leading = leading
        self._config = core.config
        self.ticks_left = core.config.heartbeat_ticks
        self.resting = False
        self._busy = self._busy_max = BUSY_ELECTIONS_MAX * core.config.election_ticks
        """A measure of recent load, which rises by `entry_ticks` with each entry and falls by one with each tick."""
        self._unchecked = 0
        """The ticks left until two quorum checks have run since heartbeats were last paused."""

    @property
    def checked(self) -> bool:
        """Whether `Progress.active` is up to date. It is not while heartbeats are paused."""
        return self._unchecked <= 0 and not self.resting

    def tick(self) -> None:
        self.ticks_left -= 1
        self._busy -= self._busy > 0
        if self.resting:
            self._core.elapsed -= 1  # no follower is asked, so no quorum check is due
        else:
            self._unchecked -= 1

    def plan(self) -> None:
        """Choose the pause after the heartbeat that is sent now."""
        config = self._config
        followers = self._leading.progress.values()
        self.resting = self._may_rest()
        if self.resting:
            self.ticks_left = config.rest_ticks
            self._unchecked = 2 * config.election_ticks
        elif config.thrifty and all(pr.match == self._core.log.last for pr in followers):
            self.ticks_left = config.election_ticks // 3
        else:
            self.ticks_left = config.heartbeat_ticks
        for pr in followers:
            pr.answered = False

    def _may_rest(self) -> bool:
        leading = self._leading
        if self._busy > BUSY_ELECTIONS * self._config.election_ticks or not self._core.may_rest():
            return False
        if leading.awaited is not None or leading.transferee != NO_ONE or not leading.progress:
            return False
        return all(
            pr.answered and pr.state is State.REPLICATE and pr.match == pr.next - 1 for pr in leading.progress.values()
        )

    def wrote(self) -> None:
        self._busy = min(self._busy + self._config.entry_ticks, self._busy_max)
        self.interrupt()

    def interrupt(self) -> None:
        """Send the next heartbeat at the usual time. Heartbeats may pause again after it."""
        if self.resting:
            self.resting = False
            self.ticks_left = min(self.ticks_left, self._config.election_ticks // 3)

    def wake(self) -> None:
        """Send a heartbeat with the next tick, and do not rest for some election timeouts."""
        self._busy = self._busy_max
        if self.resting:
            self.resting = False
            self.ticks_left = 1


def wake(core: RaftCore) -> None:
    """End an idle cluster's pause of heartbeats.

    A follower tells all others: the leader must answer, or else they must be ready to vote.
    """
    if core.leading is not None:
        core.leading.heartbeats.wake()
    elif core.elapsed < 0:
        core.elapsed = core.config.election_ticks // 3  # the age of a heartbeat at its worst without a rest
        for member in sorted(confchange.members(core.conf) - {core.id}):
            core.post(Message(MessageType.WAKE, member, core.id, core.term))
