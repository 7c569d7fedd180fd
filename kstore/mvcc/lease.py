"""Lease bookkeeping: when each lease expires, and which keys are deleted then.

Two halves. `LeaseBook` is replicated state: which leases exist, their TTL, the remaining time last checkpointed, and
the keys that hang on each; it knows no clock. `LeaseClock` lives on the leader only: deadlines by the monotonic clock,
one heap, renewals lazy (stale heap items are skipped). A new leader starts each lease at its checkpointed remaining
time, so a change of leader may lengthen a lease by about the time since its last checkpoint, and never shortens it.
A renewal is not replicated, except that a lease which has a checkpoint on record, or on its way there, must first have
it withdrawn: else a later leader would count from the old, shorter figure.

Clients renew after a third of the TTL, and the first checkpoint comes after more than half, so they cause no entries.
Leaders that change more often than that would keep a lease alive for ever. So if its predecessor led for less than a
lease's TTL, a leader checkpoints that lease after 1, 2, 4, ... seconds, until it sees a renewal.

Source: etcd server/lease/lessor.go; differs: etcd restarts TTLs in full unless checkpoints are switched on.
"""

from __future__ import annotations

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
"""Live leases; a grant beyond it is refused."""
EXPIRE_BATCH_MAX = 256
"""Leases ended by one log entry."""
CHECKPOINT_BATCH_MAX = 1_024
"""The leases in one checkpoint. The rest follows in the next round."""
CHECKPOINT_S_MIN = 5
"""The least time between a lease's checkpoints under a lasting leader."""
_HELD = math.inf
"""The deadline of a lease whose renewal has arrived in time, and is not answered yet."""


@dataclass(slots=True)
class Lease:
    id: int
    ttl_s: int
    remaining_s: int
    """The remaining time at the last checkpoint; `ttl_s` without one."""
    keys: set[bytes] = field(default_factory=set)

    @property
    def checkpoint_s(self) -> int:
        """The time from its renewal to its first checkpoint, or from its last checkpoint to the next."""
        is_first = self.remaining_s == self.ttl_s
        return max(CHECKPOINT_S_MIN, self.ttl_s // 2 + 1 if is_first else self.ttl_s // 10)


class LeaseBook:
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


class Duties(NamedTuple):
    """What the leases need of their leader."""

    checkpoints: list[int]
    """The leases whose recorded remaining time is too old."""
    earliest: float
    """A time before which no lease expires or needs a checkpoint."""


class LeaseClock:
    """The deadlines of leases, which only the leader keeps. `now` is `Env.clock.monotonic()` everywhere."""

    def __init__(self, book: LeaseBook) -> None:
        self._book = book
        self._deadlines: dict[int, float] = {}
        self._heap: list[tuple[float, int]] = []
        self._expired: dict[int, float] = {}
        """The leases that `tidy` has found past their deadlines, with those, the earliest first."""
        self._promoted_at = 0.0
        self._inherited: dict[int, int] = {}
        """The leases that get early checkpoints, each with its remaining time when this member became the leader."""
        self.on_the_way: set[int] = set()
        """The leases whose checkpoint is proposed but not yet committed."""

    def promote(self, book: LeaseBook, now: float, *, last_term_s: float = math.inf) -> None:
        """Start every lease's clock at its remaining time. `last_term_s` is how long the former leader has led."""
        self._book = book
        self._promoted_at = now
        self._inherited = {lease.id: lease.remaining_s for lease in book.all() if last_term_s < lease.ttl_s + 1}
        self._deadlines = {lease.id: now + lease.remaining_s for lease in book.all()}
        self._expired = {}
        self._rebuild_heap()

    def demote(self) -> None:
        self._deadlines = {}
        self._inherited = {}
        self._expired = {}
        self._heap = []

    def granted(self, lease: Lease, now: float) -> None:
        self._set(lease.id, now + lease.ttl_s)

    def forget(self, lease_id: int) -> None:
        self._deadlines.pop(lease_id, None)
        self._expired.pop(lease_id, None)
        self._inherited.pop(lease_id, None)

    def hold(self, lease_id: int, now: float) -> None:
        """Stop the clock of a live lease until `renew`, because its renewal has to wait."""
        if self.remaining(lease_id, now) > 0:
            self._deadlines[lease_id] = _HELD

    def renew(self, lease_id: int, now: float) -> int:
        """Push the deadline to `now` + TTL and return the TTL; 0 for a lease that is unknown or past its deadline."""
        lease = self._book.get(lease_id)
        deadline = self._deadlines.get(lease_id)
        if lease is None or deadline is None or deadline <= now:
            return 0
        self._inherited.pop(lease_id, None)
        self._set(lease_id, max(now, self._promoted_at) + lease.ttl_s)  # the former leader may renew until then
        return lease.ttl_s

    def remaining(self, lease_id: int, now: float) -> float:
        """The seconds until a lease expires, at least 0; -1 for an unknown lease."""
        deadline = self._deadlines.get(lease_id)
        return -1.0 if deadline is None else max(0.0, deadline - now)

    def tidy(self, now: float) -> Steps[None]:
        """Take renewed and expired leases off the top of the heap. After that, `expired` has little to do."""
        while self._heap:
            deadline, lease_id = self._heap[0]
            if self._deadlines.get(lease_id) == deadline:
                if deadline > now:
                    return
                self._expired[lease_id] = deadline
            heapq.heappop(self._heap)
            yield 2

    def expired(self, now: float) -> list[int]:
        """Up to EXPIRE_BATCH_MAX leases past their deadline. They stay until `forget`: expiry is a log entry."""
        at_once(self.tidy(now))
        return list(islice(self._expired, EXPIRE_BATCH_MAX))

    def next_deadline(self) -> float | None:
        """A time before which no lease expires. After `tidy` it is the earliest deadline."""
        if self._expired:
            return next(iter(self._expired.values()))
        return self._heap[0][0] if self._heap else None

    def survey(self, now: float) -> Steps[Duties]:
        """Look at every lease, for those that need a checkpoint and for the time of the next duty."""
        due: list[int] = []
        earliest = math.inf
        for lease_id in tuple(self._deadlines):
            lease = self._book.get(lease_id)
            deadline = self._deadlines.get(lease_id)
            if deadline == _HELD:
                earliest = -math.inf  # its clock may start again at any moment
            elif lease is not None and deadline is not None:
                left_s = self._next_checkpoint(lease)
                earliest = min(earliest, deadline - max(0, left_s))
                if 0 < deadline - now <= left_s:
                    due.append(lease_id)
                    if len(due) == CHECKPOINT_BATCH_MAX:
                        break
            yield 1
        return Duties(due, earliest)

    def checkpoints(self, due: list[int], now: float) -> list[tuple[int, int]]:
        """`(lease, remaining seconds rounded up)` for those of a survey's leases that were not renewed meanwhile."""
        found = []
        for lease_id in due:
            lease = self._book.get(lease_id)
            left_s = self.remaining(lease_id, now)
            if lease is not None and 0 < left_s <= self._next_checkpoint(lease):
                found.append((lease_id, math.ceil(left_s)))
        return found

    def _next_checkpoint(self, lease: Lease) -> int:
        """The remaining time at which a lease gets its next checkpoint."""
        step_s = lease.checkpoint_s
        if lease.id in self._inherited:
            recorded_s = self._inherited[lease.id] - lease.remaining_s
            step_s = min(step_s, max(1, recorded_s))
        return lease.remaining_s - step_s

    def needs_withdrawal(self, lease_id: int) -> bool:
        """Whether a lease has a checkpoint, which must be withdrawn before a renewal is answered."""
        lease = self._book.get(lease_id)
        return lease is not None and (lease.remaining_s < lease.ttl_s or lease_id in self.on_the_way)

    def _set(self, lease_id: int, deadline: float) -> None:
        self._deadlines[lease_id] = deadline
        heapq.heappush(self._heap, (deadline, lease_id))
        if len(self._heap) > 64 + 2 * len(self._deadlines):  # renewals left too many stale items behind
            self._rebuild_heap()

    def _rebuild_heap(self) -> None:
        self._heap = list(zip(self._deadlines.values(), self._deadlines, strict=True))
        heapq.heapify(self._heap)
