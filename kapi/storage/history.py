"""Recent changes of a resource, kept for watches that resume: bounded by number, and by bytes for all resources.

When all histories together are too large, the largest one gives up its oldest changes: frequent writes of large objects
shorten their own resource's history alone.

A watch resumes only as far back as Kubernetes promises, so that a client which cannot handle 410 fails here too.
Source: k8s.io/apiserver/pkg/storage/cacher/watch_cache.go.
"""

from collections import deque
from collections.abc import Iterable, Iterator
from dataclasses import dataclass
from itertools import islice

from kapi.storage.entries import CacheEvent, within

HISTORY_EVENTS_MAX = 10_000
"""The most changes that are kept for one resource. A watch with an older start gets 410 and lists again."""
HISTORY_BYTES_MAX = 64 * 1024 * 1024
"""The default size limit of the recent changes of all resources together."""
RESUMABLE_S = 75
"""A watch can resume from before a change for this long."""
RESUMABLE_EVENTS = 100
"""A watch can resume from before this many of a resource's latest changes, whatever their age."""
TRIM_PARTS = 256
"""A history gives up 1/TRIM_PARTS of the limit at once, so that few writes pay for a search among all resources."""
EVENT_BYTES = 400
"""The memory of a change besides its texts: the event, its entry, the key and the revision."""


@dataclass(slots=True)
class Total:
    """The size of all histories of a cache together, and its limit."""

    limit: int
    size: int = 0


class RevisionAges:
    """When the cache reached its recent revisions, to the second."""

    def __init__(self) -> None:
        self._marks: deque[tuple[int, int]] = deque()
        """Each second with a change, and its last revision."""
        self._aged = 0

    def reached(self, rv: int, now: float) -> None:
        second = int(now)
        if self._marks and self._marks[-1][0] == second:
            self._marks.pop()
        else:
            self.aged(now)
        self._marks.append((second, rv))

    def aged(self, now: float) -> int:
        """The latest revision that is older than RESUMABLE_S; 0 if there is none."""
        while self._marks and self._marks[0][0] < int(now) - RESUMABLE_S:
            _, self._aged = self._marks.popleft()
        return self._aged


class WatchHistory:
    """Changes of one resource, oldest first."""

    def __init__(self, floor: int, total: Total) -> None:
        self.floor = floor
        """All changes after this revision are kept."""
        self.size = 0
        self._events: deque[CacheEvent] = deque()
        self._total = total

    def add(self, event: CacheEvent) -> None:
        self._events.append(event)
        self._count(_held_bytes(event))
        if len(self._events) > HISTORY_EVENTS_MAX:
            self.forget_oldest()

    def copy_from(self, other: WatchHistory) -> None:
        self.restart(other.floor)
        self._events = other._events.copy()
        self._count(other.size)

    def forget_oldest(self) -> None:
        oldest = self._events.popleft()
        self.floor = oldest.rv
        self._count(-_held_bytes(oldest))

    def restart(self, floor: int) -> None:
        """Forget all changes, and begin the history anew after `floor`."""
        self._events.clear()
        self._count(-self.size)
        self.floor = floor

    def resumable_from(self, aged: int) -> int:
        """The oldest revision at which a watch may start. aged: see `RevisionAges.aged`."""
        if len(self._events) <= RESUMABLE_EVENTS:
            return self.floor
        return max(self.floor, min(aged, self._events[-RESUMABLE_EVENTS - 1].rv))

    def since(self, rv: int, scope: str) -> Iterator[CacheEvent]:
        """Events after `rv` under `scope`. The caller has compared `rv` with `floor`."""
        recent: list[CacheEvent] = []
        for event in reversed(self._events):
            if event.rv <= rv:
                break
            if within(scope, event.entry.key):
                recent.append(event)
        return reversed(recent)

    def latest(self, count: int) -> list[CacheEvent] | None:
        """The last `count` events, oldest first; None if some of them are forgotten."""
        return [*islice(reversed(self._events), count)][::-1] if count <= len(self._events) else None

    def _count(self, size: int) -> None:
        self.size += size
        self._total.size += size


def _held_bytes(event: CacheEvent) -> int:
    """The memory that is freed when this event is forgotten.

    That includes the version which it has replaced. Its new version is still the current one, or counts for the next
    event. Only the last version of a deleted object has neither owner.
    """
    shared = 0 if event.type == 'DELETED' else event.entry.size
    return EVENT_BYTES + event.size - shared


def trim(total: Total, histories: Iterable[WatchHistory]) -> None:
    """Bring the histories that `total` counts below their common limit."""
    if total.size <= total.limit:
        return
    held = list(histories)
    while total.size > total.limit:
        largest = max(held, key=lambda h: h.size)
        goal = max(0, largest.size - 1 - total.limit // TRIM_PARTS)
        while largest.size > goal:
            largest.forget_oldest()
