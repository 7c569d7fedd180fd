"""The watchers of etcd's clients: each gets every event from its first revision on, once and in order.

The watchers of one scope on one stream form a group, which listens to a feed of the hub (see kstore.mvcc.watch), whose
events are encoded once for all watchers. Groups are served a few at a time, so that requests need not wait for all.
Nothing is buffered for a client that does not read: its watchers note where they fell behind, and read history from
there when it reads again.
"""

import asyncio
import contextlib
from bisect import bisect_left, bisect_right
from collections import deque
from collections.abc import Callable, Iterable, Iterator, Sequence
from functools import cached_property, partial
from itertools import accumulate
from typing import Protocol

from msgpack import unpackb

from kcore.etcd import messages as pb
from kcore.steps import ROW_BYTES
from kstore.errors import Compacted, Corrupt
from kstore.etcdapi.core import EtcdApi
from kstore.etcdfile.keyvalues import VARINTS, encode
from kstore.model import WatchFlag
from kstore.mvcc.encoding import FRAGMENT_BYTES, EncodedEvents, Encoding, Scope
from kstore.mvcc.records import HEAD
from kstore.mvcc.store import Change, Store
from kstore.mvcc.watch import WATCH_ROWS, HistoryCursor

_PREV_KV = int(WatchFlag.PREV_KV)
STREAM_WEIGHT = 1.5
"""The cost of sending a frame to one stream: see `kstore.mvcc.watch.Listener.weight`."""
WATCHER_WEIGHT = 0.2
"""The cost that each watcher of a stream adds to STREAM_WEIGHT."""
WEIGHT_AT_ONCE = 48
"""The total `Listener.weight` of the watcher groups that are served in one event-loop iteration."""
GROUP_WATCHERS_MAX = 1_000
"""The most watchers of one group, which is served without a pause. Further ones form another group."""
SLICES_KEPT = 4
"""The slices of history that are kept encoded, for the other watchers of their scopes."""
GATHER_BYTES = 64 * 1024
"""The size at which the responses for a group's watchers are sent, and the client's pace is checked."""


class EventBatch:
    """The events of whole revisions, as watch responses that lack only the watch id."""

    def __init__(self, api: EtcdApi, events: list[bytes], revision: int) -> None:
        self._api = api
        self._events = events
        self._revision = revision
        self.count = len(events)
        self.size = sum(map(len, events))

    @cached_property
    def responses(self) -> list[bytes]:
        """The batch as encoded responses.

        A large one is split between revisions, as many clients refuse messages over 4 MiB.
        """
        return [b''.join([self._api.header_field(revision), *events]) for revision, events in self._parts()]

    @cached_property
    def fragments(self) -> list[bytes]:
        """The responses for a client that accepts fragments: a large revision is split too."""
        more = pb.WatchResponse(fragment=True).SerializeToString()
        found = []
        for revision, events in self._parts():
            header = self._api.header_field(revision)
            *first, last = _bundles(events)
            found += [*(header + more + b''.join(bundle) for bundle in first), header + b''.join(last)]
        return found

    def _parts(self) -> list[tuple[int, list[bytes]]]:
        """The events in parts of at most FRAGMENT_BYTES, each with its revision. A larger revision is a part."""
        events = self._events
        if self.size <= FRAGMENT_BYTES:
            return [(self._revision, events)]
        offsets = [0, *accumulate(map(len, events))]
        parts = []
        start = 0
        while (stop := bisect_right(offsets, offsets[start] + FRAGMENT_BYTES) - 1) < len(events):
            revision = _revision_of(events[stop])
            if revision == _revision_of(events[-1]) == _revision_of(events[start]):
                break
            stop = bisect_left(events, revision, start, stop, key=_revision_of)
            if stop == start:
                stop = bisect_right(events, revision, start, key=_revision_of)
            parts.append((_revision_of(events[stop - 1]), events[start:stop]))
            start = stop
        return [*parts, (self._revision, events[start:])]


def _revision_of(event: bytes) -> int:
    return int(pb.WatchResponse.FromString(event).events[0].kv.mod_revision)


def _bundles(events: list[bytes]) -> Iterator[list[bytes]]:
    """Divide events into bundles of at most FRAGMENT_BYTES. A larger event is a bundle by itself."""
    bundle: list[bytes] = []
    size = 0
    for event in events:
        if bundle and size + len(event) > FRAGMENT_BYTES:
            yield bundle
            bundle = []
            size = 0
        bundle.append(event)
        size += len(event)
    yield bundle


class _Protobuf(Encoding):
    """Encodes watch events for etcd's clients, each as an `events` field of a WatchResponse."""

    def __init__(self, api: EtcdApi) -> None:
        self._api = api

    def event(self, store: Store, change: Change, flags: int) -> bytes:
        record = change.record
        kv = encode(unpackb(record[HEAD:]))
        start = (b'\x12' if record[HEAD - 1] else b'\x08\x01\x12') + VARINTS[len(kv)]  # a deletion's type, and `kv`
        if flags & _PREV_KV and (packed := store.previous(change)):
            previous = encode(unpackb(packed))
            kv = b''.join((kv, b'\x1a', VARINTS[len(previous)], previous))
        return b''.join((b'\x5a', VARINTS[len(start) + len(kv)], start, kv))

    def past_events(self, store: Store, changes: Iterable[Change], flags: int) -> list[bytes]:
        """Encode events from history. One at the compacted revision has no previous value."""
        return [self.event(store, change, flags if change.revision > store.compacted else 0) for change in changes]

    def batch(self, feed: int, events: list[bytes], revision: int) -> EventBatch:
        return EventBatch(self._api, events, revision)

    def fragment(self, events: list[bytes]) -> bytes:
        return b''.join(events)

    def large_batch(self, feed: int, fragments: EncodedEvents, revision: int) -> EventBatch:
        # A fragment has one revision, so it can pass for an event.
        batch = EventBatch(self._api, fragments.parts, revision)
        batch.count = fragments.count
        return batch


class ResponseSink(Protocol):
    """The part of a gRPC call's interface through which a watcher sends its responses."""

    @property
    def writable(self) -> bool: ...

    def send_all(self, messages: Sequence[bytes]) -> None: ...

    def when_writable(self, callback: Callable[[], object]) -> None: ...


class Watcher:
    """One watch of an etcd client on a key or a range. It must be closed."""

    def __init__(self, watchers: Watchers, outlet: ResponseSink, scope: Scope, start: int, watch_id: int = 0) -> None:
        self._watchers = watchers
        self.outlet = outlet
        self.scope = scope
        self.start = start
        self._id_field: bytes = pb.WatchResponse(watch_id=watch_id).SerializeToString()
        self.accepts_fragments = False
        self.is_quiet = True
        """Whether no event was sent in the current interval of progress notifications."""
        self.behind = 0
        """The first revision that must be read from history; 0 while the feed serves this watcher."""
        self.cursor = HistoryCursor()
        self.on_settled: Callable[[], None] = lambda: None
        """Called when the watcher has caught up, or when it was closed because its next revision is compacted."""
        self.compacted = 0
        """If compaction closed the watcher, the oldest revision that still exists."""
        self.group = watchers.add(self)
        if start <= watchers.hub.published:
            self.fall_behind(start)

    def add_responses(self, batch: EventBatch, messages: list[bytes]) -> None:
        """Append what must be sent to this watcher for the batch."""
        self.is_quiet = False
        for response in batch.fragments if self.accepts_fragments else batch.responses:
            messages.append(response + self._id_field)  # noqa: PERF401 — there is nearly always one

    def fall_behind(self, revision: int) -> None:
        self.behind = self.behind or max(revision, self.start)
        self._watchers.catch_up(self)

    def settle(self) -> bool:
        """Send the events that the feed still holds. Returns whether the client has all up to the present."""
        group = self.group
        if group.feed.pending:
            self._watchers.hub.flush(self.scope)
        if group.batches:
            group.flush()
        return not self.behind

    def close(self) -> None:
        self._watchers.remove(self)


class Group:
    """The watchers of one stream that cover the same keys with the same flags. Flush it after `WatchHub.flush`."""

    def __init__(self, all_watchers: Watchers, outlet: ResponseSink, scope: Scope) -> None:
        self._all = all_watchers
        self._outlet = outlet
        self.batches: list[tuple[EventBatch, int]] = []
        """The batches that wait for `flush`, each with its first revision."""
        self.watchers: dict[Watcher, None] = {}
        self.feed = all_watchers.hub.subscribe(scope, self)

    @property
    def weight(self) -> float:
        return STREAM_WEIGHT + WATCHER_WEIGHT * len(self.watchers)

    def deliver(self, batch: EventBatch, first: int) -> None:
        if not self.batches:
            self._all.enqueue(self)
        self.batches.append((batch, first))
        self._all.hub.events += batch.count * (len(self.watchers) - 1)  # the hub has counted one

    def flush(self) -> None:
        """Send the queued batches of events to the group's watchers."""
        batches = self.batches
        self.batches = []
        messages: list[bytes] = []
        size = 0
        writable = self._outlet.writable
        for batch, first in batches:
            for watcher in tuple(self.watchers):
                if watcher.behind:
                    continue
                if first < watcher.start or not writable:
                    watcher.fall_behind(first)
                    continue
                watcher.add_responses(batch, messages)
                size += batch.size
                if size >= GATHER_BYTES:
                    self._outlet.send_all(messages)
                    messages = []
                    size = 0
                    writable = self._outlet.writable
        self._outlet.send_all(messages)


_Slice = tuple[EventBatch | None, int]
"""The events of a slice of history, and its last revision."""


def _weight(scope: Scope) -> int:
    return 1 + (len(scope.key) + len(scope.end or b'')) // 1024


class Watchers:
    """All etcd watchers of a member. Those that are behind get a slice of history in each event-loop iteration."""

    def __init__(self, api: EtcdApi) -> None:
        self._api = api
        self._store = api.member.store
        self.hub = api.member.hub
        self._encoding = _Protobuf(api)
        self._all: dict[Watcher, None] = {}
        self._groups: dict[tuple[ResponseSink, Scope], Group] = {}
        """The group that a new watcher of a stream and a scope joins."""
        self._queue: deque[Group] = deque()
        """The groups that have something to send. While there is one, `_flush` is scheduled."""
        self._due: dict[Watcher, None] = {}
        """The watchers that are behind and whose client reads. The newest is served first, as it is least behind."""
        self._blocked: dict[ResponseSink, dict[Watcher, None]] = {}
        self._slices: dict[tuple[Scope, int, int], _Slice] = {}
        """The slices that were read last, by scope, first revision and compacted revision, while a watcher is due."""
        self._is_scheduled = False
        self.weight = 0
        """The number of watchers, and one more for each KiB of their keys."""
        self.hub.on_restart = self._restart
        api.slow_watchers = lambda: sum(bool(watcher.behind) for watcher in self._all)

    def scope(self, key: bytes, end: bytes | None, flags: int = 0) -> Scope:
        return Scope(key, end, flags, self._encoding)

    def add(self, watcher: Watcher) -> Group:
        self.hub.flush(watcher.scope)
        place = watcher.outlet, watcher.scope
        group = self._groups.get(place)
        if group is None or len(group.watchers) >= GROUP_WATCHERS_MAX:
            group = self._groups[place] = Group(self, *place)
        group.flush()
        group.watchers[watcher] = None
        self._all[watcher] = None
        self.hub.watches += 1
        self.weight += _weight(watcher.scope)
        return group

    def remove(self, watcher: Watcher) -> None:
        if watcher in self._all:
            del self._all[watcher]
            self._due.pop(watcher, None)
            self._blocked.get(watcher.outlet, {}).pop(watcher, None)
            self.hub.watches -= 1
            self.weight -= _weight(watcher.scope)
            group = watcher.group
            del group.watchers[watcher]
            if not group.watchers:
                self.hub.unsubscribe(group.feed, group)
                place = watcher.outlet, watcher.scope
                if self._groups.get(place) is group:
                    del self._groups[place]

    def enqueue(self, group: Group) -> None:
        if not self._queue:
            asyncio.get_running_loop().call_soon(self._flush)
        self._queue.append(group)

    def _flush(self) -> None:
        budget: float = WEIGHT_AT_ONCE
        while self._queue and budget > 0:
            group = self._queue.popleft()
            budget -= group.weight
            group.flush()
        if self._queue:
            asyncio.get_running_loop().call_soon(self._flush)

    def forget(self, outlet: ResponseSink) -> None:
        """Drop what is known of an outlet that has closed."""
        self._blocked.pop(outlet, None)

    def catch_up(self, watcher: Watcher) -> None:
        outlet = watcher.outlet
        if outlet.writable:
            self._due[watcher] = None
            self._schedule()
        elif outlet in self._blocked:
            self._blocked[outlet][watcher] = None
        else:
            self._blocked[outlet] = {watcher: None}
            outlet.when_writable(partial(self._unblock, outlet))

    def _unblock(self, outlet: ResponseSink) -> None:
        self._due |= dict.fromkeys(reversed(self._blocked.pop(outlet, {})))  # the first to wait is served first
        self._schedule()

    def _restart(self, served: int) -> None:
        """Resume all watchers from history, because a snapshot has replaced the state."""
        for watcher in tuple(self._all):
            watcher.group.flush()
            watcher.fall_behind(served + 1)

    def _schedule(self) -> None:
        if not self._is_scheduled:
            self._is_scheduled = True
            asyncio.get_running_loop().call_soon(self._pump)

    def _pump(self) -> None:
        self._is_scheduled = False
        if not self._store.whole:
            return  # `_restart` comes when the snapshot is in
        budget = self.hub.history_records
        with contextlib.suppress(Corrupt):  # the member closes all connections, and ends
            while self._due and budget > 0:
                watcher, _ = self._due.popitem()
                budget -= self._serve(watcher)
        if self._due:
            self._schedule()
        else:
            self._slices.clear()

    def _serve(self, watcher: Watcher) -> int:
        """Send one slice of history if the client reads, and return the cost."""
        cost = WATCH_ROWS
        if watcher.outlet.writable and watcher.behind <= self.hub.published:
            before = self.hub.history_cost
            try:
                batch, last = self._next_slice(watcher)
            except Compacted as e:
                watcher.compacted = e.compact_revision
                watcher.close()
                watcher.on_settled()
                return cost
            cost += self.hub.history_cost - before
            watcher.behind = last + 1
            if batch is not None:
                messages: list[bytes] = []
                watcher.add_responses(batch, messages)
                watcher.outlet.send_all(messages)
                cost += batch.size // ROW_BYTES
        if watcher.behind <= self.hub.published:
            self.catch_up(watcher)
        else:
            self.hub.flush(watcher.scope)  # history has covered the pending events
            watcher.group.flush()
            watcher.behind = 0
            watcher.on_settled()
        return cost

    def _next_slice(self, watcher: Watcher) -> _Slice:
        """The next slice of a watcher's history, which another watcher may just have read. Raises Compacted."""
        place = watcher.scope, watcher.behind, self._store.compacted
        if place in self._slices:
            return self._slices[place]
        events, last = self.hub.read_history(watcher.scope, watcher.behind, watcher.cursor)
        found = EventBatch(self._api, events, last) if events else None, last
        if not watcher.cursor.revision:
            self._slices[place] = found
            if len(self._slices) > SLICES_KEPT:
                del self._slices[next(iter(self._slices))]
        return found
