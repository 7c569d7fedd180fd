"""What the leader knows about one follower's log, and how fast it may send entries.

Three states. *Probe*: the leader does not know where the logs part; one append with entries at a time.
*Replicate*: the logs are known to agree up to `match`; appends are pipelined and `next` runs ahead optimistically, up
to the inflight limits. *Snapshot*: the follower needs entries that are gone from the log; nothing is sent until the
snapshot is in or has failed.

    probe ──append accepted──► replicate ──append rejected──► probe
      └─ entries compacted ─► snapshot ──accepted or failed──► probe
"""

from collections import deque
from enum import Enum

TRANSFER_BYTES = 64 << 10
"""The bytes in flight that delay a heartbeat by 0.1 s on a link of 5 Mbit/s."""


class ProgressState(Enum):
    """How the leader replicates to a follower."""

    PROBE = 'probe'
    REPLICATE = 'replicate'
    SNAPSHOT = 'snapshot'


class Inflights:
    """Appends on their way to one follower, oldest first, bounded by count and by bytes."""

    __slots__ = ('_sent', 'bytes', 'bytes_max', 'count_max')

    def __init__(self, count_max: int, bytes_max: int) -> None:
        self.count_max = count_max
        self.bytes_max = bytes_max
        self._sent: deque[tuple[int, int]] = deque()
        self.bytes = 0

    def __len__(self) -> int:
        return len(self._sent)

    @property
    def full(self) -> bool:
        """Whether a further append must wait. One append may exceed the byte limit."""
        return len(self._sent) >= self.count_max or self.bytes >= self.bytes_max

    @property
    def last(self) -> int:
        """The index at which the newest append ends; 0 without one."""
        return self._sent[-1][0] if self._sent else 0

    def add(self, last: int, size: int) -> None:
        """Record that an append ending at index `last` with `size` bytes of payload was sent."""
        self._sent.append((last, size))
        self.bytes += size

    def free_up_to(self, index: int) -> None:
        """Forget the appends up to `index`, which have arrived."""
        while self._sent and self._sent[0][0] <= index:
            self.bytes -= self._sent.popleft()[1]

    def clear(self) -> None:
        self._sent.clear()
        self.bytes = 0


class Progress:
    """One follower as the leader sees it."""

    __slots__ = (
        'acked_round',
        'has_watches',
        'heard_at',
        'inflights',
        'is_catching_up',
        'last_round_trip',
        'match',
        'next',
        'round_trip',
        'sent_commit',
        'sent_round',
        'snapshot',
        'standby',
        'state',
        'sync_ticks',
    )

    def __init__(self, match: int, next_: int, inflights: Inflights, *, now: int, round_trip: int) -> None:
        self.match = match
        """The highest index known to be on the follower's disk. Invariant: it never decreases."""
        self.next = next_
        """The index of the next entry to send. Invariant: match < next <= the leader's last index + 1."""
        self.state = ProgressState.PROBE
        self.heard_at = now
        """When the follower was last heard. A new one counts as alive, or adding it could depose the leader."""
        self.last_round_trip = round_trip
        """The ticks that the last heartbeat and its answer took."""
        self.round_trip = round_trip
        """The estimate for the link. It falls at once but rises slowly, so that a hiccup delays no failover."""
        self.sync_ticks = 0
        """How long the follower says that its syncs take."""
        self.snapshot = 0
        """In the snapshot state, the index to which the snapshot brings the follower."""
        self.is_catching_up = False
        """The follower was sent a snapshot, and has not reached the commit index since."""
        self.sent_commit = 0
        """Highest commit index sent to the follower."""
        self.acked_round = 0
        """Newest read round that the follower's heartbeat answers confirm."""
        self.standby = False
        """The quorum is complete without this follower, so its entries and read rounds are deferred."""
        self.has_watches = True
        """The follower serves watches, so its deferred messages may not wait for the next heartbeat."""
        self.sent_round = 0
        """Newest read round sent to the follower."""
        self.inflights = inflights

    @property
    def paused(self) -> bool:
        """Whether appends with entries must wait."""
        if self.state is ProgressState.REPLICATE:
            return self.inflights.full
        return self.state is ProgressState.SNAPSHOT or bool(self.inflights)

    @property
    def position(self) -> int:
        """The index from which the follower is expected to go on."""
        return self.next - 1 if self.state is ProgressState.PROBE else max(self.match, self.snapshot)

    def record_round_trip(self, round_trip: int) -> None:
        """Record a heartbeat's round trip, unless it has grown only because the heartbeat waited behind a transfer."""
        in_transfer = self.state is ProgressState.SNAPSHOT or self.inflights.bytes > TRANSFER_BYTES
        if round_trip < self.last_round_trip or not in_transfer:
            self.last_round_trip = round_trip

    def become_probe(self) -> None:
        # After a snapshot the follower holds at least what the snapshot held, if it was accepted at all.
        self.next = max(self.match, self.snapshot if self.state is ProgressState.SNAPSHOT else 0) + 1
        self._reset(ProgressState.PROBE)

    def become_replicate(self) -> None:
        self.next = self.match + 1
        self._reset(ProgressState.REPLICATE)

    def end_probe(self, *, is_on_its_way: bool) -> None:
        """Begin to replicate, because an acknowledgement has shown where the logs agree.

        is_on_its_way: the probe is not known to be lost, so its entries must not be sent twice.
        """
        last = self.inflights.last
        size = self.inflights.bytes
        self.become_replicate()
        if is_on_its_way:
            self.sent(last, size)

    def become_snapshot(self, index: int) -> None:
        self._reset(ProgressState.SNAPSHOT)
        self.snapshot = index
        self.is_catching_up = True

    def _reset(self, state: ProgressState) -> None:
        self.state = state
        self.snapshot = 0
        self.sent_commit = min(self.sent_commit, self.match)
        self.inflights.clear()

    def sent(self, last: int, size: int) -> None:
        """Record an append with `size` bytes of payload and the last entry `last` (`next - 1` if it was empty)."""
        if self.state is ProgressState.PROBE:
            self.await_probe(last, size)
        elif last >= self.next:
            self.next = last + 1
            self.inflights.add(last, size)

    def await_probe(self, last: int = 0, size: int = 0) -> None:
        """Send no entries until the follower has answered a probe, whose entries end at `last`."""
        if not self.inflights:
            self.inflights.add(last, size)

    def acknowledged(self, index: int) -> bool:
        """Record that the follower's log agrees up to `index`. Returns whether `match` advanced."""
        advanced = index > self.match
        if advanced:
            self.match = index
        self.next = max(self.next, index + 1)
        return advanced

    def rejected(self, index: int, hint: int) -> bool:
        """Record that the append after `index` was refused, and probe after `hint`.

        Returns False for a stale answer.
        """
        if self.state is ProgressState.REPLICATE:
            if index <= self.match:
                return False
            self.become_probe()
            return True
        if self.state is ProgressState.SNAPSHOT or index != self.next - 1:
            return False  # an answer to an older probe
        self.next = max(min(index, hint + 1), self.match + 1)
        self.inflights.clear()
        return True
