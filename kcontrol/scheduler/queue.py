"""The scheduling queue: active, backing off, or unschedulable until something relevant happens.

A pod that no node takes is parked. It is tried again when the hint of a plugin that rejected it says that a change may
help, and after its back-off. Parked pods are indexed by kind of change, so other changes cost nothing. Pods with
scheduling gates, or whose ResourceClaims are missing, wait outside.
Pure: time comes from the caller's clock. Source: KEP-4247.
"""

import heapq
from collections import OrderedDict
from collections.abc import Callable, Mapping, Sequence
from dataclasses import dataclass
from enum import Enum

from kcontrol.scheduler.cache import Cache
from kcontrol.scheduler.framework import ClusterEvent, Hint
from kcontrol.scheduler.podinfo import PodInfo

UNSCHEDULABLE_MAX_S = 300.0
"""After this long an unschedulable pod is tried again without any relevant change, in case a wake-up was missed."""


class Place(Enum):
    ACTIVE = 'active'
    BACKOFF = 'backoff'
    UNSCHEDULABLE = 'unschedulable'
    GATED = 'gated'
    IN_FLIGHT = 'in flight'


@dataclass(slots=True)
class Entry:
    pod: PodInfo
    place: Place = Place.ACTIVE
    attempts: int = 0
    first_tried_at: float = 0.0
    tried_at: float = 0.0
    hints: Sequence[Mapping[ClusterEvent, Hint]] = ()
    """The queueing hints of the plugins that rejected the pod."""
    turn: int = 0
    """A counter that increases whenever the pod moves to another queue. Heap items with an older one are stale."""


class SchedulingQueue:
    """The pods that wait to be scheduled, each in exactly one place. `now` gives monotonic seconds."""

    def __init__(self, cache: Cache, now: Callable[[], float], backoff_s: tuple[float, float]) -> None:
        self._cache = cache
        self._now = now
        self._backoff_s = backoff_s
        self._entries: dict[str, Entry] = {}
        self._active: list[tuple[int, int, str]] = []
        self._backoff: list[tuple[float, int, str]] = []
        self._turns = 0
        self.last_popped: Entry | None = None
        self._in_flight: dict[str, tuple[PodInfo, list[tuple[ClusterEvent, object]]]] = {}
        """For each pod that is being tried, by uid: the version that is tried, and the cluster's changes since."""
        self._parked: OrderedDict[str, Entry] = OrderedDict()
        """The pods that were found unschedulable, oldest first."""
        self._waiting_for: dict[ClusterEvent, dict[str, Entry]] = {what: {} for what in ClusterEvent}

    def __len__(self) -> int:
        return len(self._entries)

    def place_of(self, uid: str) -> Place | None:
        entry = self._entries.get(uid)
        return entry.place if entry else None

    def counts(self) -> Mapping[Place, int]:
        found = dict.fromkeys(Place, 0)
        for entry in self._entries.values():
            found[entry.place] += 1
        return found

    def has_woken(self) -> bool:
        """Whether a change may have helped an unschedulable pod, which still waits out its back-off."""
        entries = (self._entries.get(uid) for _, _, uid in self._backoff)
        return any(entry and entry.place is Place.BACKOFF and entry.hints for entry in entries)

    def put(self, pod: PodInfo) -> None:
        """Add a pod, or update a waiting one. A change of its spec or labels gets it another try."""
        entry = self._entries.get(pod.uid)
        if entry is None:
            entry = self._entries[pod.uid] = Entry(pod)
            self._move(entry, Place.GATED if pod.gated else Place.ACTIVE)
            return
        old = entry.pod
        entry.pod = pod
        if pod.gated:
            self._move(entry, Place.GATED)
        elif entry.place is Place.GATED:
            self._move(entry, Place.ACTIVE)
        elif entry.place is Place.UNSCHEDULABLE and _wants_changed(old, pod):
            self._wake(entry)
        if entry.place is Place.ACTIVE and old.priority != pod.priority:
            self._move(entry, Place.ACTIVE)

    def remove(self, uid: str) -> None:
        """Remove a pod that is bound, deleted or finished. An unknown uid is ignored."""
        entry = self._entries.pop(uid, None)
        if entry is not None:
            self._leave(entry)

    def pop(self) -> PodInfo | None:
        """The pod to try next: highest priority, then longest in line; None when none is ready."""
        self._release()
        while self._active:
            _, turn, uid = heapq.heappop(self._active)
            entry = self._entries.get(uid)
            if entry is None or entry.turn != turn or entry.place is not Place.ACTIVE:
                continue
            entry.place = Place.IN_FLIGHT
            entry.attempts += 1
            entry.tried_at = self._now()
            if entry.attempts == 1:
                entry.first_tried_at = entry.tried_at
            self.last_popped = entry
            self._in_flight[uid] = entry.pod, []
            return entry.pod
        return None

    def unfit(self, uid: str, hints: Sequence[Mapping[ClusterEvent, Hint]]) -> None:
        """Mark the pod that was just tried as unschedulable, unless a change during the attempt may help it."""
        if uid not in self._in_flight:
            return
        entry = self._entries[uid]
        (tried, changes) = self._in_flight[uid]
        entry.hints = hints
        missed = _wants_changed(tried, entry.pod) or any(self._helps(entry, *change) for change in changes)
        self._move(entry, Place.BACKOFF if missed else Place.UNSCHEDULABLE)

    def hold(self, uid: str, hints: Mapping[ClusterEvent, Hint]) -> None:
        """Set the popped pod aside without counting an attempt, until it changes or one of the `hints` wakes it."""
        entry = self._entries[uid]
        entry.attempts = entry.attempts - 1
        entry.hints = (hints,)
        self._move(entry, Place.GATED)

    def retry(self, pod: PodInfo) -> None:
        """Queue a pod again after its back-off, because its attempt failed for a temporary reason."""
        entry = self._entries.setdefault(pod.uid, Entry(pod, tried_at=self._now(), attempts=1))
        entry.pod = pod
        self._move(entry, Place.GATED if pod.gated else Place.BACKOFF)

    def happened(self, what: ClusterEvent, subject: object = None) -> bool:
        """Wake the pods that the change may help. Returns whether there were any."""
        for _, changes in self._in_flight.values():
            changes.append((what, subject))
        helped = [entry for entry in self._waiting_for[what].values() if self._helps(entry, what, subject)]
        for entry in helped:
            self._wake(entry)
        return bool(helped)

    def next_due(self) -> float | None:
        """The monotonic time at which the next waiting pod becomes ready by time alone; None if no pod will."""
        if self._active:
            return self._now()
        due = [self._backoff[0][0]] if self._backoff else []
        if self._parked:
            due.append(next(iter(self._parked.values())).tried_at + UNSCHEDULABLE_MAX_S)
        return min(due, default=None)

    def _helps(self, entry: Entry, what: ClusterEvent, subject: object) -> bool:
        return any(hints[what](entry.pod, subject, self._cache) for hints in entry.hints if what in hints)

    def _wake(self, entry: Entry) -> None:
        due = entry.place is not Place.GATED and self._due(entry) > self._now()
        self._move(entry, Place.BACKOFF if due else Place.ACTIVE)

    def _due(self, entry: Entry) -> float:
        first, longest = self._backoff_s
        return entry.tried_at + min(longest, first * 2.0 ** min(entry.attempts - 1, 16))

    def _move(self, entry: Entry, place: Place) -> None:
        self._leave(entry)
        self._turns += 1
        entry.turn = self._turns
        entry.place = place
        if entry.pod.gated:
            entry.hints = ()
        if place is Place.ACTIVE:
            heapq.heappush(self._active, (-entry.pod.priority, entry.turn, entry.pod.uid))
        elif place is Place.BACKOFF:
            heapq.heappush(self._backoff, (self._due(entry), entry.turn, entry.pod.uid))
        else:
            if place is Place.UNSCHEDULABLE:
                self._parked[entry.pod.uid] = entry
            for hints in entry.hints:
                for what in hints:
                    self._waiting_for[what][entry.pod.uid] = entry

    def _leave(self, entry: Entry) -> None:
        uid = entry.pod.uid
        self._in_flight.pop(uid, None)
        if self._parked.pop(uid, None) is not None or entry.place is Place.GATED:
            for waiting in self._waiting_for.values():
                waiting.pop(uid, None)

    def _release(self) -> None:
        """Move the pods whose waiting time has ended to the active heap."""
        now = self._now()
        while self._backoff and self._backoff[0][0] <= now:
            _, turn, uid = heapq.heappop(self._backoff)
            entry = self._entries.get(uid)
            if entry is not None and entry.turn == turn and entry.place is Place.BACKOFF:
                self._move(entry, Place.ACTIVE)
        while self._parked and (oldest := next(iter(self._parked.values()))).tried_at + UNSCHEDULABLE_MAX_S <= now:
            self._move(oldest, Place.ACTIVE)


def _wants_changed(old: PodInfo, new: PodInfo) -> bool:
    """Whether the pod's labels, owner or spec changed.

    Its status does not count, which this scheduler writes itself.
    """
    return old.labels != new.labels or old.owner != new.owner or old.obj.get('spec') != new.obj.get('spec')
