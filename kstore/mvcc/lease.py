"""The lessor: which leases exist, which keys are attached to each, and when each expires.

It has two halves. `LeaseTable` is replicated state, and knows no clock: each lease's TTL, its keys, and the remaining
TTL of its last checkpoint. `LeaseDeadlines` runs only on the leader, like etcd's primary lessor. It keeps deadlines of
the monotonic clock in one heap. A renewal adds an item to the heap, and the outdated item is skipped later.

A new leader starts each lease at its checkpointed remaining TTL. So a change of leader may lengthen a lease by about
the time since its last checkpoint, and never shortens it. A renewal is not replicated. But if the lease has a
checkpoint, applied or only proposed, a log entry must first *withdraw* that by resetting the remaining TTL. Otherwise a
later leader would count from the old, shorter time.

Clients renew after a third of the TTL, and the first checkpoint comes after more than half, so they cause no entries.
Leaders that change more often than that would keep a lease alive for ever. So if its predecessor led for less than a
lease's TTL, a leader makes *early checkpoints* of that lease after 1, 2, 4, ... seconds, until it sees a renewal.

Source: etcd server/lease/lessor.go; differs: etcd restarts TTLs in full unless checkpoints are switched on.
"""

import heapq
import math
from collections.abc import Iterable
from dataclasses import dataclass, field
from itertools import islice
from typing import NamedTuple

from kcore.steps import Steps, at_once

TTL_S_MIN = 1
TTL_S_MAX = 9_000_000_000
LEASES_MAX = 100_000
"""The most leases at a time. A further grant is refused."""
EXPIRE_BATCH_MAX = 256
"""The most expired leases that one log entry revokes."""
CHECKPOINT_BATCH_MAX = 1_024
"""The most leases that one log entry checkpoints. The rest follows after the next scan."""
CHECKPOINT_S_MIN = 5
"""The least time between a lease's checkpoints, except for early ones."""
_SUSPENDED = math.inf
"""The deadline of a lease whose renewal has arrived in time, and has no response yet."""


@dataclass(slots=True)
class Lease:
    """The replicated state of one lease."""

    id: int
    ttl_s: int
    remaining_s: int
    """The remaining TTL at the last checkpoint; `ttl_s` without one."""
    keys: set[bytes] = field(default_factory=set)

    @property
    def checkpoint_interval_s(self) -> int:
        """The time from its renewal to its first checkpoint, or from its last checkpoint to the next."""
        is_first = self.remaining_s == self.ttl_s
        return max(CHECKPOINT_S_MIN, self.ttl_s // 2 + 1 if is_first else self.ttl_s // 10)


class LeaseTable:
    """The replicated state of leases: which exist, their TTLs, and their keys."""

    def __init__(self) -> None:
        self._leases: dict[int, Lease] = {}

    def __len__(self) -> int:
        return len(self._leases)

    def __contains__(self, lease_id: int) -> bool:
        return lease_id in self._leases

    def get(self, lease_id: int) -> Lease | None:
        return self._leases.get(lease_id)

    def all(self) -> Iterable[Lease]:
        return self._leases.values()

    def grant(self, lease_id: int, ttl_s: int, remaining_s: int = 0) -> Lease:
        lease = self._leases[lease_id] = Lease(lease_id, ttl_s, remaining_s or ttl_s)
        return lease

    def revoke(self, lease_id: int) -> Lease | None:
        return self._leases.pop(lease_id, None)

    def attach(self, key: bytes, lease_id: int) -> bool:
        """Attach a key to a lease, and return whether it was not attached before. An unknown lease attaches nothing."""
        lease = self._leases.get(lease_id)
        if lease is None or key in lease.keys:
            return False
        lease.keys.add(key)
        return True

    def detach(self, key: bytes, lease_id: int) -> None:
        lease = self._leases.get(lease_id)
        if lease is not None:
            lease.keys.discard(key)


class LeaseScan(NamedTuple):
    """The result of `LeaseDeadlines.scan`."""

    due_checkpoints: list[int]
    """The leases that need a checkpoint now."""
    next_due_at: float
    """A time before which no lease expires or needs a checkpoint."""


class LeaseDeadlines:
    """The deadlines of leases, which only the leader keeps. `now` is `Env.clock.monotonic()` everywhere."""

    def __init__(self, table: LeaseTable) -> None:
        self._table = table
        self._deadlines: dict[int, float] = {}
        self._heap: list[tuple[float, int]] = []
        self._expired: dict[int, float] = {}
        """The leases that `collect_expired` has found expired, with their deadlines, the earliest first."""
        self._promoted_at = 0.0
        self._remaining_at_promotion: dict[int, int] = {}
        """The leases that get early checkpoints, each with its remaining TTL when this member became the leader."""
        self.proposed_checkpoints: set[int] = set()
        """The leases whose checkpoint is proposed but not yet committed."""

    def promote(self, table: LeaseTable, now: float, *, last_term_s: float = math.inf) -> None:
        """Give every lease a deadline by its remaining TTL. `last_term_s` is how long the former leader has led."""
        self._table = table
        self._promoted_at = now
        self._remaining_at_promotion = {
            lease.id: lease.remaining_s for lease in table.all() if last_term_s < lease.ttl_s + 1
        }
        self._deadlines = {lease.id: now + lease.remaining_s for lease in table.all()}
        self._expired = {}
        self._rebuild_heap()

    def demote(self) -> None:
        """Drop all deadlines, because this member does not lead."""
        self._deadlines = {}
        self._remaining_at_promotion = {}
        self._expired = {}
        self._heap = []

    def start(self, lease: Lease, now: float) -> None:
        """Give a newly granted lease its deadline."""
        self._set_deadline(lease.id, now + lease.ttl_s)

    def remove(self, lease_id: int) -> None:
        """Drop the deadline of a lease that was revoked."""
        self._deadlines.pop(lease_id, None)
        self._expired.pop(lease_id, None)
        self._remaining_at_promotion.pop(lease_id, None)

    def suspend_expiry(self, lease_id: int, now: float) -> None:
        """Keep a live lease from expiring until `renew`, because its renewal has to wait."""
        if self.remaining(lease_id, now) > 0:
            self._deadlines[lease_id] = _SUSPENDED

    def renew(self, lease_id: int, now: float) -> int:
        """Push the deadline to `now` + TTL and return the TTL; 0 for a lease that is unknown or past its deadline."""
        lease = self._table.get(lease_id)
        deadline = self._deadlines.get(lease_id)
        if lease is None or deadline is None or deadline <= now:
            return 0
        self._remaining_at_promotion.pop(lease_id, None)
        self._set_deadline(
            lease_id, max(now, self._promoted_at) + lease.ttl_s
        )  # the former leader may renew until then
        return lease.ttl_s

    def remaining(self, lease_id: int, now: float) -> float:
        """The seconds until a lease expires, at least 0; -1 for an unknown lease."""
        deadline = self._deadlines.get(lease_id)
        return -1.0 if deadline is None else max(0.0, deadline - now)

    def collect_expired(self, now: float) -> Steps[None]:
        """Pop the expired leases and the outdated items off the heap, in steps. Then `expired` has little to do."""
        while self._heap:
            deadline, lease_id = self._heap[0]
            if self._deadlines.get(lease_id) == deadline:
                if deadline > now:
                    return
                self._expired[lease_id] = deadline
            heapq.heappop(self._heap)
            yield 2

    def expired(self, now: float) -> list[int]:
        """Up to EXPIRE_BATCH_MAX leases past their deadline. They stay until a log entry has revoked them."""
        at_once(self.collect_expired(now))
        return list(islice(self._expired, EXPIRE_BATCH_MAX))

    def next_deadline(self) -> float | None:
        """A time before which no lease expires. After `collect_expired` it is the earliest deadline."""
        if self._expired:
            return next(iter(self._expired.values()))
        return self._heap[0][0] if self._heap else None

    def scan(self, now: float) -> Steps[LeaseScan]:
        """Look at every lease, for those that need a checkpoint and for the time at which more is due."""
        due: list[int] = []
        next_due_at = math.inf
        for lease_id in tuple(self._deadlines):
            lease = self._table.get(lease_id)
            deadline = self._deadlines.get(lease_id)
            if deadline == _SUSPENDED:
                next_due_at = -math.inf  # it may get a deadline again at any moment
            elif lease is not None and deadline is not None:
                left_s = self._remaining_at_next_checkpoint(lease)
                next_due_at = min(next_due_at, deadline - max(0, left_s))
                if 0 < deadline - now <= left_s:
                    due.append(lease_id)
                    if len(due) == CHECKPOINT_BATCH_MAX:
                        break
            yield 1
        return LeaseScan(due, next_due_at)

    def checkpoints(self, due: list[int], now: float) -> list[tuple[int, int]]:
        """`(lease, remaining TTL rounded up)` for each of a scan's due leases that was not renewed meanwhile."""
        found = []
        for lease_id in due:
            lease = self._table.get(lease_id)
            left_s = self.remaining(lease_id, now)
            if lease is not None and 0 < left_s <= self._remaining_at_next_checkpoint(lease):
                found.append((lease_id, math.ceil(left_s)))
        return found

    def _remaining_at_next_checkpoint(self, lease: Lease) -> int:
        """The remaining TTL at which a lease gets its next checkpoint."""
        step_s = lease.checkpoint_interval_s
        if lease.id in self._remaining_at_promotion:
            recorded_s = self._remaining_at_promotion[lease.id] - lease.remaining_s
            step_s = min(step_s, max(1, recorded_s))
        return lease.remaining_s - step_s

    def has_checkpoint(self, lease_id: int) -> bool:
        """Whether a lease has an applied or proposed checkpoint. That must be withdrawn before a renewal succeeds."""
        lease = self._table.get(lease_id)
        return lease is not None and (lease.remaining_s < lease.ttl_s or lease_id in self.proposed_checkpoints)

    def _set_deadline(self, lease_id: int, deadline: float) -> None:
        self._deadlines[lease_id] = deadline
        heapq.heappush(self._heap, (deadline, lease_id))
        if len(self._heap) > 64 + 2 * len(self._deadlines):  # renewals left too many outdated items behind
            self._rebuild_heap()

    def _rebuild_heap(self) -> None:
        self._heap = list(zip(self._deadlines.values(), self._deadlines, strict=True))
        heapq.heapify(self._heap)
