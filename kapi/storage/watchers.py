"""Fan-out: which watcher gets which change, with no more work per watcher than appending to its buffer.

Watchers with the same scope and selector form a group, for which a change is tested once. A change visits only the
groups of its namespace, its name and the values of its fields, so other watchers cost nothing.

Each write to a client is a system call. The members of a large group are therefore woken a few at a time: requests are
served in between, and the changes that they make go out in the same writes.

A publisher never waits. A watcher whose buffer is full is cut: it gets `Overflow`, its connection is closed, and its
client lists again or resumes from the last version it saw.
"""

from __future__ import annotations

import asyncio
from collections import Counter, deque
from collections.abc import Callable, Hashable, Iterable
from dataclasses import dataclass, field
from functools import cached_property

from kapi.storage.entries import CacheEvent, Entry, EventType, FieldPath, frame_parts

WATCH_BUFFER_EVENTS_MAX = 10_000
"""Events one watcher may lag behind before it is cut; a few seconds of the busiest resource."""
WATCH_BUFFER_BYTES_MAX = 64 * 1024 * 1024
"""Stored bytes of the objects in these events."""
WAKES_MIN, WAKES_MAX = 16, 128
"""The least and the most members of large groups that one event-loop iteration wakes."""
BATCH_EVENTS = 64
"""More than WAKES_MIN members are woken when they would otherwise fall behind by more than this many events."""

Matches = Callable[[Entry], bool]


@dataclass(frozen=True, slots=True)
class Filter:
    """A compiled selector. Filters with the same `identity` select the same objects."""

    identity: Hashable
    matches: Matches = field(compare=False)
    path: FieldPath | None = None
    value: str = ''
    """All selected objects have this value at `path`, if there is a path."""


@dataclass(eq=False)
class Delivery:
    """A change as one group of watchers sees it, with the event type that follows from their selector."""

    type: EventType
    event: CacheEvent

    @property
    def entry(self) -> Entry:
        return self.event.gone if self.type == 'DELETED' else self.event.entry

    @cached_property
    def parts(self) -> tuple[bytes, ...]:
        """The parts of the event's line in a plain watch. The object's text is not copied."""
        return frame_parts(self.type, self.entry.raw)


class Overflow(Exception):
    """The watcher was too slow and has been cut."""


class Watcher:
    """One watch: a filter, a bounded buffer and a wake-up."""

    __slots__ = ('_buffer', '_closed', '_loop', '_size', '_waiter', 'filter', 'on_cut', 'progress', 'taken_bytes')

    def __init__(self, only: Filter | None) -> None:
        self.filter = only
        self._loop: asyncio.AbstractEventLoop | None = None
        self.taken_bytes = 0
        """Stored bytes of the objects that the last `take` returned."""
        self._buffer: list[Delivery] = []
        self._size = 0
        self._waiter: asyncio.Future[None] | None = None
        self._closed: type[Exception] | None = None
        self.on_cut: Callable[[], None] | None = None
        """Called when the watcher is cut, to break off a write that is stuck."""
        self.progress = 0
        """Everything up to this revision that concerns the watcher is in the buffer or was taken from it."""

    def offer(self, event: CacheEvent) -> None:
        """Buffer the event if it concerns this watcher; never waits."""
        for delivery in replay(self.filter.matches if self.filter else None, (event,)):
            wake(self.deliver([delivery], (self,)))

    @staticmethod
    def deliver(deliveries: list[Delivery], watchers: Iterable[Watcher]) -> list[asyncio.Future[None]]:
        """Buffer the deliveries for each watcher.

        Returns the futures of the waiting watchers, for the caller to wake.
        """
        size, waiters = sum([delivery.entry.size for delivery in deliveries]), []
        lag_max = WATCH_BUFFER_EVENTS_MAX - len(deliveries)
        for watcher in watchers:
            watcher._size += size
            if watcher._size > WATCH_BUFFER_BYTES_MAX or len(watcher._buffer) > lag_max:
                watcher.cut()
            elif watcher._closed is None:
                watcher._buffer += deliveries
                if watcher._waiter is not None:
                    waiters.append(watcher._waiter)
                    watcher._waiter = None
        return waiters

    def cut(self) -> None:
        """End the watch: what is buffered is dropped, the next `take` raises Overflow."""
        self._closed, self._size = Overflow, 0
        self._buffer.clear()
        self.wake()
        if self.on_cut is not None:
            self.on_cut()

    @property
    def pending(self) -> bool:
        """Whether something waits to be taken."""
        return bool(self._buffer)

    def wake(self) -> None:
        waiter, self._waiter = self._waiter, None
        if waiter is not None and not waiter.done():
            waiter.set_result(None)

    async def take(self) -> list[Delivery]:
        """Take all buffered deliveries, waiting while there are none. Returns none after a `wake`. Raises Overflow."""
        if not self._buffer and self._closed is None:
            self._loop = self._loop or asyncio.get_running_loop()  # a system call before Python 3.12
            self._waiter = self._loop.create_future()
            await self._waiter
        if self._closed is not None:
            raise self._closed
        taken, self.taken_bytes = self._buffer, self._size
        self._buffer, self._size = [], 0
        return taken


def wake(waiters: Iterable[asyncio.Future[None]]) -> None:
    for waiter in waiters:
        if not waiter.done():
            waiter.set_result(None)


def _transition(matches: Matches, event: CacheEvent) -> EventType | None:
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


def replay(matches: Matches | None, events: Iterable[CacheEvent]) -> list[Delivery]:
    """What a watcher with this filter would have got."""
    if matches is None:
        return [Delivery(e.type, e) for e in events]
    return [Delivery(kind, e) for e in events if (kind := _transition(matches, e)) is not None]


Route = tuple[str, FieldPath | None, str]
"""A scope, and a field with its value."""


def _route(scope: str, only: Filter | None) -> Route:
    return (scope, None, '') if only is None else (scope, only.path, only.value)


class Hub:
    """The watchers of one resource."""

    def __init__(self) -> None:
        self._groups: dict[Route, dict[Filter | None, dict[Watcher, None]]] = {}
        self._paths: dict[str, Counter[FieldPath | None]] = {}
        """By scope: the number of watchers that are routed by each field."""
        self._staged: dict[tuple[Route, Filter | None], list[Delivery]] = {}
        self._due: deque[asyncio.Future[None]] = deque()
        self._owed = 0
        """The number of watchers that must be woken to keep up with the events."""

    def __len__(self) -> int:
        return len(self.everyone())

    def add(self, scope: str, watcher: Watcher) -> None:
        """Register a watcher.

        `scope` is the resource's prefix, a namespace's prefix below it, or one object's whole key.
        """
        route = _route(scope, watcher.filter)
        self._groups.setdefault(route, {}).setdefault(watcher.filter, {})[watcher] = None
        self._paths.setdefault(scope, Counter())[route[1]] += 1

    def remove(self, scope: str, watcher: Watcher) -> None:
        route = _route(scope, watcher.filter)
        groups = self._groups[route]
        del groups[watcher.filter][watcher]
        if not groups[watcher.filter]:
            del groups[watcher.filter]
        if not groups:
            del self._groups[route]
        self._paths[scope] -= Counter([route[1]])
        if not self._paths[scope]:
            del self._paths[scope]

    def publish(self, event: CacheEvent, scopes: tuple[str, ...]) -> int:
        """Deliver the event to the watchers of these scopes that it concerns. Returns their number."""
        notified = 0
        for scope in scopes:
            for path in self._paths.get(scope, ()):
                value = '' if path is None else event.entry.field(path)
                notified += self._deliver(event, (scope, path, value))
                if path is not None and event.prev is not None and (before := event.prev.field(path)) != value:
                    notified += self._deliver(event, (scope, path, before))
        return notified

    def _deliver(self, event: CacheEvent, route: Route) -> int:
        notified = 0
        for only, group in self._groups.get(route, {}).items():
            if kind := event.type if only is None else _transition(only.matches, event):
                notified += len(group)
                if len(group) <= WAKES_MIN:
                    wake(Watcher.deliver([Delivery(kind, event)], group))
                else:
                    self._staged.setdefault((route, only), []).append(Delivery(kind, event))
        return notified

    def flush(self) -> None:
        """Hand the published events to the watchers.

        Call it after publishing a batch, without an await in between. A large group is visited once a batch.
        """
        while self._staged:
            (route, only), deliveries = self._staged.popitem()
            group = self._groups[route][only]
            waiters = Watcher.deliver(deliveries, group)
            if waiters and not self._due:
                asyncio.get_running_loop().call_soon(self._wake_some)
            self._due += waiters
            self._owed = min(self._owed + len(deliveries) * len(group) // BATCH_EVENTS, len(self._due))

    def _wake_some(self) -> None:
        due = self._due
        count = min(max(WAKES_MIN, self._owed), WAKES_MAX, len(due))
        self._owed = max(0, self._owed - count)
        wake([due.popleft() for _ in range(count)])
        if due:
            asyncio.get_running_loop().call_soon(self._wake_some)

    def everyone(self) -> list[Watcher]:
        return [watcher for groups in self._groups.values() for group in groups.values() for watcher in group]
