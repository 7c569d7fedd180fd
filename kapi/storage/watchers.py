"""Fan-out: which watcher gets which change, and when.

Watchers with the same scope and selector form a group, for which a change is tested once. A change visits only the
groups of its namespace, its name and the values of its fields, so other watchers cost nothing.

Each write to a client is a system call. A large group therefore keeps its changes in one log, and its members are
served in rounds, some in each event-loop iteration. A member gets all that it lacks in one write. A round begins at
once, unless more writes of the resource are on their way to the store. Then it waits for their events, but at most
about as long as a round takes.

A publisher never waits. A watcher whose buffer is full is cut: it gets `WatchOverflow`, its connection is closed, and
its client lists again or resumes from the last version it saw. Any other watcher that the server no longer serves is
ended: it gets its buffer and then `WatchEnded`, and its client sees a complete response.
"""

import asyncio
from collections import Counter
from collections.abc import Callable, Hashable, Iterable, Iterator, Sequence
from dataclasses import dataclass, field

from kapi.storage.entries import CacheEntry, CacheEvent, EventType, FieldPath
from kapi.storage.scans import cost_of
from kcore.pacing import Pacer

WATCH_BUFFER_EVENTS_MAX = 10_000
"""The most events by which a watcher may lag before it is closed: a few seconds of the busiest resource."""
WATCH_BUFFER_BYTES_MAX = 64 * 1024 * 1024
"""The most stored bytes by which a watcher may lag before it is closed."""
SMALL_GROUP = 16
"""A group of up to this many watchers gets each change at once."""
SERVED_AT_ONCE = 64
"""How many watchers of large groups get their deliveries in one event-loop iteration."""
GATHER_S_EACH = 50e-6
"""How long a round of deliveries waits for further changes, for each of its watchers."""
GATHER_S_MAX = 0.025
"""The longest time that a round of deliveries waits for further changes.

With 500 watchers and ten writers, the wait saves a fifth of the server's time and shortens the slowest deliveries.
"""

EntryPredicate = Callable[[CacheEntry], bool]


@dataclass(frozen=True, slots=True)
class WatchFilter:
    """A compiled selector. Filters with the same `identity` select the same objects."""

    identity: Hashable
    matches: EntryPredicate = field(compare=False)
    path: FieldPath | None = None
    value: str = ''
    """The value that all selected objects have at `path`, if the filter has a path."""


@dataclass(eq=False, slots=True)
class Delivery:
    """A change as one group of watchers sees it, with the event type that follows from their selector."""

    type: EventType
    event: CacheEvent

    @property
    def entry(self) -> CacheEntry:
        return self.event.gone if self.type == 'DELETED' else self.event.entry


Deliveries = tuple[Delivery, ...]


class WatchEnded(Exception):
    """The watcher gets no further changes."""


class WatchOverflow(WatchEnded):
    """The watcher was too slow and has been cut."""


class Watcher:
    """One watch: a filter, a bounded buffer and a wake-up."""

    __slots__ = (
        '_buffer', '_closed', '_missed', '_size', '_waiter', 'filter', 'groups', 'on_cut', 'progress', 'push',
    )  # fmt: skip

    def __init__(self, only: WatchFilter | None, missed: Sequence[CacheEvent] = ()) -> None:
        """`missed` are the events from before the subscription. The first `take` filters them."""
        self.filter = only
        self._missed = missed
        self.groups: list[Group] = []
        self.push: Callable[[Deliveries, int], bool] | None = None
        """A function that sends deliveries directly, without waking `take`.

        It gets their size, and returns whether it could.
        """
        self._buffer: list[Delivery] = []
        self._size = 0
        self._waiter: asyncio.Future[None] | None = None
        self._closed: type[WatchEnded] | None = None
        self.on_cut: Callable[[], None] | None = None
        """Called when the watcher is cut, to break off a write that is stuck."""
        self.progress = 0
        """Everything up to this revision that concerns the watcher is in the buffer or was taken from it."""

    def deliver(self, deliveries: Deliveries, size: int) -> None:
        """Buffer the deliveries, whose objects have `size` stored bytes, and end the wait of `take`."""
        if self._closed is not None:
            return
        self._size += size
        self._buffer += deliveries
        if self._size > WATCH_BUFFER_BYTES_MAX or len(self._buffer) > WATCH_BUFFER_EVENTS_MAX:
            self.cut()
        else:
            self.wake()

    def end(self) -> None:
        """Accept no further changes. `take` raises WatchEnded once it has returned the earlier ones."""
        self._catch_up()
        self._closed = self._closed or WatchEnded
        self.wake()

    def cut(self) -> None:
        """Abort the watch: what is buffered is dropped, the next `take` raises WatchOverflow."""
        self._closed = WatchOverflow
        self._size = 0
        self._buffer.clear()
        self._missed = ()
        self.wake()
        if self.on_cut is not None:
            self.on_cut()

    @property
    def pending(self) -> bool:
        """Whether the watcher may lag behind the cache: it has deliveries to get, or it accepts no more."""
        if self._buffer or self._missed or self._closed:
            return True
        return any(group.members[self] < group.end for group in self.groups)

    def wake(self) -> None:
        waiter = self._waiter
        self._waiter = None
        if waiter is not None and not waiter.done():
            waiter.set_result(None)

    async def take(self) -> list[Delivery]:
        """Take all buffered deliveries, and wait if there are none. A `wake` gives none. Raises WatchEnded."""
        if self._missed:
            await self._replay_missed()
            if not self._buffer and self._closed is None:
                return []  # a `wake` in a pause has found no waiter
        self._catch_up()
        if not self._buffer and self._closed is None:
            self._waiter = asyncio.get_running_loop().create_future()
            try:
                await self._waiter
            finally:
                self._waiter = None
            self._catch_up()
        if self._closed is not None and not self._buffer:
            raise self._closed
        taken = self._buffer
        self._buffer = []
        self._size = 0
        return taken

    async def _replay_missed(self) -> None:
        matches = self.filter.matches if self.filter else None
        pacer = Pacer()
        deliveries: list[Delivery] = []
        for event in self._missed:
            deliveries += replay_events(matches, (event,))
            await pacer.spend(2 * cost_of(event.entry) if matches else 1)  # a selector reads both versions
        self._missed = ()
        self._buffer[:0] = deliveries

    def _catch_up(self) -> None:
        for group in self.groups:
            if group.log:
                group.serve((self,))


class Group:
    """Watchers that get the same deliveries."""

    __slots__ = ('end', 'log', 'members')

    def __init__(self) -> None:
        self.log: list[Delivery] = []
        """The latest deliveries, which some watchers of the group have not received yet."""
        self.end = 0
        """How many deliveries have entered the log."""
        self.members: dict[Watcher, int] = {}
        """For each watcher of the group, how many of the logged deliveries it has received."""

    def serve(self, watchers: Iterable[Watcher]) -> None:
        """Give each watcher the logged deliveries that it has not received.

        Watchers at the same position share one tuple.
        """
        members = self.members
        end = self.end
        size = 0
        lacked: Deliveries = ()
        for watcher in watchers:
            count = end - members.get(watcher, end)
            if count:
                if count != len(lacked):
                    lacked = tuple(self.log[-count:])
                    size = sum([delivery.entry.size for delivery in lacked])
                members[watcher] = end
                if watcher._waiter is None or watcher.push is None or not watcher.push(lacked, size):
                    watcher.deliver(lacked, size)

    def forget(self, end: int) -> None:
        """Drop the deliveries before `end`, which all members have got."""
        del self.log[: len(self.log) - (self.end - end)]


def wake(waiters: Iterable[asyncio.Future[None]]) -> None:
    for waiter in waiters:
        if not waiter.done():
            waiter.set_result(None)


def _transition(matches: EntryPredicate, event: CacheEvent) -> EventType | None:
    """The event type that a watcher with this selector sees for a change; None if it sees nothing."""
    if event.type == 'ADDED':
        return 'ADDED' if matches(event.entry) else None
    if event.type == 'DELETED':
        return 'DELETED' if matches(event.entry) else None
    now = matches(event.entry)
    before = event.prev is not None and matches(event.prev)
    if now:
        return 'MODIFIED' if before else 'ADDED'
    return 'DELETED' if before else None


def replay_events(matches: EntryPredicate | None, events: Iterable[CacheEvent]) -> list[Delivery]:
    """The deliveries that a watcher with this filter would have received for past events."""
    if matches is None:
        return [Delivery(e.type, e) for e in events]
    return [Delivery(kind, e) for e in events if (kind := _transition(matches, e)) is not None]


Route = tuple[str, FieldPath | None, str]
"""The key under which watchers are indexed: their scope, and the field and value that their selector requires."""


def _route(scope: str, only: WatchFilter | None) -> Route:
    return (scope, None, '') if only is None else (scope, only.path, only.value)


class Hub:
    """The watchers of one resource."""

    def __init__(self) -> None:
        self.expected: set[str] = set()
        """The keys of this server's writes whose events have not arrived yet."""
        self._groups: dict[Route, dict[WatchFilter | None, Group]] = {}
        self._paths: dict[str, Counter[FieldPath | None]] = {}
        """By scope: the number of watchers that are routed by each field."""
        self._due: dict[Group, None] = {}
        """The groups of watchers that the next round of deliveries serves."""
        self._round: Iterator[bool] | None = None
        self._gathering: asyncio.TimerHandle | None = None

    def __len__(self) -> int:
        return len(self.everyone())

    def add(self, scope: str, watcher: Watcher) -> None:
        """Register a watcher.

        `scope` is the resource's prefix, a namespace's prefix below it, or one object's whole key.
        """
        route = _route(scope, watcher.filter)
        group = self._groups.setdefault(route, {}).setdefault(watcher.filter, Group())
        group.members[watcher] = group.end
        watcher.groups.append(group)
        self._paths.setdefault(scope, Counter())[route[1]] += 1

    def remove(self, scope: str, watcher: Watcher) -> None:
        route = _route(scope, watcher.filter)
        groups = self._groups[route]
        group = groups[watcher.filter]
        del group.members[watcher]
        watcher.groups.remove(group)
        if not group.members:
            del groups[watcher.filter]
        if not groups:
            del self._groups[route]
        self._paths[scope] -= Counter([route[1]])
        if not self._paths[scope]:
            del self._paths[scope]

    def publish(self, event: CacheEvent, scopes: tuple[str, ...]) -> int:
        """Deliver the event to the watchers of these scopes that it concerns. Returns their number."""
        self.expected.discard(event.entry.key)
        notified = 0
        for scope in scopes:
            for path in self._paths.get(scope, ()):
                value = '' if path is None else event.entry.field(path)
                notified += self._deliver(event, (scope, path, value))
                if path is not None and event.prev is not None:
                    before = event.prev.field(path)
                    if before != value:
                        notified += self._deliver(event, (scope, path, before))
        return notified

    def _deliver(self, event: CacheEvent, route: Route) -> int:
        notified = 0
        for only, group in self._groups.get(route, {}).items():
            kind = event.type if only is None else _transition(only.matches, event)
            if kind:
                notified += len(group.members)
                delivery = Delivery(kind, event)
                if group.log or len(group.members) > SMALL_GROUP:
                    group.log.append(delivery)
                    group.end += 1
                    self._due[group] = None
                else:
                    for watcher in group.members:
                        watcher.deliver((delivery,), delivery.entry.size)
        return notified

    def flush(self) -> None:
        """Begin the next round of deliveries, now or after this server's pending writes.

        Call it after publishing a batch of events.
        """
        if not self._due or self._round is not None:
            return
        if not self.expected:
            self._begin()
        elif self._gathering is None:
            wait_s = min(GATHER_S_EACH * sum(len(group.members) for group in self._due), GATHER_S_MAX)
            self._gathering = asyncio.get_running_loop().call_later(wait_s, self._begin)

    def _begin(self) -> None:
        if self._gathering is not None:
            self._gathering.cancel()
        self._round = _steps(self._due)
        self._due = {}
        self._gathering = None
        asyncio.get_running_loop().call_soon(self._step, self._round)

    def _step(self, steps: Iterator[bool]) -> None:
        if next(steps, False):
            asyncio.get_running_loop().call_soon(self._step, steps)
        else:
            self._round = None
            self.flush()

    def everyone(self) -> list[Watcher]:
        return [watcher for groups in self._groups.values() for group in groups.values() for watcher in group.members]


def _steps(groups: Iterable[Group]) -> Iterator[bool]:
    """Serve the groups' watchers in steps. Each step is meant for one event-loop iteration."""
    for group in groups:
        members = [*group.members]
        end = group.end
        for at in range(0, len(members), SERVED_AT_ONCE):
            group.serve(members[at : at + SERVED_AT_ONCE])
            yield True
        group.forget(end)
