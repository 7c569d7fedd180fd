"""The settings of one member's Raft core."""

from dataclasses import dataclass

from kstore.raft.messages import NO_ONE

TIMEOUT_ROUND_TRIPS = 4
"""The round trips that an election timeout should outlast. TCP needs about two to repeat a lost packet."""


@dataclass(frozen=True, slots=True)
class RaftConfig:
    """Tunables of one member. Times are in ticks, sizes in bytes of entry data."""

    id: int
    election_ticks: int = 12
    """Silence after which a follower wants to lead; the actual wait is drawn from [1, 5/3) times this."""
    stretched_ticks_max: int = 0
    """Up to where a long link may stretch the election timeout; 0 if it is fixed."""
    heartbeat_ticks: int = 2
    pre_vote: bool = True
    """Ask before raising the term, so that a member that was cut off causes no election (thesis §9.6)."""
    check_quorum: bool = True
    """A leader without a majority steps down; a member with a live leader refuses votes (thesis §6.2, §6.4.1)."""
    append_bytes_max: int = 1 << 20
    """Entry data in one append; a single larger entry still goes, alone."""
    inflight_max: int = 256
    inflight_bytes_max: int = 16 << 20
    uncommitted_bytes_max: int = 64 << 20
    """Proposals beyond this are dropped, so that a leader without a majority does not fill its memory."""
    apply_bytes_max: int = 4 << 20
    """Committed entry data handed out in one Ready."""
    entry_ticks: int = 8
    """The shortest average gap between entries at which a leader still pauses its heartbeats."""

    @property
    def quiescent_ticks(self) -> int:
        """The ticks between the heartbeats of an idle leader."""
        return 8 * self.election_ticks

    def timeout_ticks(self, round_trip: int) -> int:
        """The election timeout on a link whose round trip takes so many ticks."""
        return max(self.election_ticks, min(TIMEOUT_ROUND_TRIPS * round_trip, self.stretched_ticks_max))

    def __post_init__(self) -> None:
        if self.id == NO_ONE:
            raise ValueError('id: members are numbered from 1')
        if self.heartbeat_ticks < 1 or self.election_ticks < 3 * self.heartbeat_ticks:
            raise ValueError('election_ticks must be at least three times heartbeat_ticks, or leaders will flap')
