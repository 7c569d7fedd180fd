"""Distributes changes to watches, like etcd's watchable store. Synced watches share events that are encoded once.

A watch's *scope* is its key range, its flags and its protocol's encoding. A watch is *synced* once it has all events up
to the current revision. The synced watches of one scope, on all connections, share a *feed*. The feed encodes a batch
of events once, as a whole frame, and a *listener* appends those shared bytes to its connection. An *unsynced* watch
calls `read_history` until it is synced. The connections keep those watches: see `kstore.member.watching` and
`kstore.etcdapi.watchers`.

Each listener costs a system call per frame, however many events the frame holds. After sending, a feed therefore
waits for a *batching delay*, and sends the events of that time as one frame. After a single event the delay is only as
long as the sending takes, so events wait for little but each other. It grows with the square root of the events in the
frame, which makes it proportional to their rate. An event that comes after the delay leaves at once.
"""

import math
from bisect import bisect_right
from collections.abc import Callable, Sequence
from dataclasses import dataclass, field
from operator import attrgetter
from typing import Any, Protocol

from kcore.steps import ROW_BYTES, Steps, at_once
from kstore.errors import Compacted
from kstore.model import WatchFlag
from kstore.mvcc.encoding import PREV_KV, SCAN_RECORDS, EncodedEvents, Encoding, Scope, fragments_for, progress_frame
from kstore.mvcc.intervals import Intervals
from kstore.mvcc.logindex import LogIndex, Position
from kstore.mvcc.runs import Runs
from kstore.mvcc.store import Change, Store

HISTORY_RECORDS = 1_000
HISTORY_BYTES = 4 * 1024 * 1024
"""The limits of a *slice*: the history that one watch reads in one loop iteration. A revision is sent only whole."""
WATCH_ROWS = 10
"""What it costs to add, notify or remove one watch: see `kcore.steps`."""
DELAY_PER_LISTENER_S = 0.000025
"""About what it takes to send one frame to a listener of weight 1."""
DELAY_S_MIN = 0.001
"""The shortest batching delay. One below the timers' resolution is skipped."""
DELAY_S_MAX = 0.03
"""The longest batching delay."""
PENDING_BYTES_MAX = 256 * 1024
"""A feed sends before the end of its batching delay once its pending events have this size."""
PREPARE_PASSES = 3
"""How often a large write looks for new feeds to encode its events for. The limit ends it while watches keep coming."""


class Listener(Protocol):
    """A connection's subscription to a feed."""

    @property
    def weight(self) -> float:
        """The cost of sending a frame to this listener, for server and client, relative to the native protocol."""

    def deliver(self, frames: Any, first: int, /) -> None:
        """Append shared frames to the connection, without blocking. `first` is their oldest revision.

        A listener whose connection is full may drop them, and read history from `first` later.
        """


@dataclass(eq=False, slots=True)
class Feed:
    """The stream of encoded events that all synced watches of one scope share."""

    id: int
    scope: Scope
    listeners: dict[Listener, None] = field(default_factory=dict)
    pending: list[bytes] = field(default_factory=list)
    """Encoded events that are published but not sent."""
    pending_bytes: int = 0
    first_revision: int = 0
    """The revision of the oldest pending event."""
    batching: bool = False
    """Whether a batching delay is running."""
    sent_revision: int = 0
    """The revision up to which the last frame went; -1 if none was sent since `notify_progress`."""


@dataclass(slots=True)
class HistoryCursor:
    """An unsynced watch's state between two slices of history."""

    revision: int = 0
    """The revision of which the last slice held only a part; 0 if there is none."""
    sub_revision: int = 0
    """The sub-revision at which reading continues."""
    events: list[bytes] = field(default_factory=list)
    """The encoded events of that part."""
    follows_key: bool = True
    """Whether a watch of one key reads that key's versions. If they exceed a slice, it reads the log of all keys."""


class WatchHub:
    """Distributes a member's changes to its feeds, each of which serves all synced watches of one scope."""

    def __init__(self, store: Store, call_later: Callable[..., object]) -> None:
        self._call_later = call_later
        self._store = store
        self._index = LogIndex(store, call_later)
        self._feeds: dict[Scope, Feed] = {}
        self._next_id = 1
        self._key_feeds: dict[bytes, list[Feed]] = {}
        self._range_feeds = Intervals[Feed]()
        self._prepared: tuple[Runs, dict[Scope, EncodedEvents]] | None = None
        """What `prepare_large_write` has made for the next `publish`: its changes, and their events by scope."""
        self._progress_feeds: dict[Feed, None] = {}
        """The feeds whose watches asked for progress notifications."""
        self.on_progress_due: Callable[[], None] = lambda: None
        """Called when a feed that wants progress notifications may no longer know the current revision."""
        self.published = store.revision
        """The revision up to which all changes have been given to the feeds."""
        self.history_records = HISTORY_RECORDS
        self.history_cost = 0
        """A running total of the work spent on reading history, in records, by which callers bound an iteration."""
        self.delay_per_listener_s = DELAY_PER_LISTENER_S
        self.delay_s_max = DELAY_S_MAX
        self.watches = 0
        """The number of open watches, on all connections."""
        self.events = 0
        """The number of events delivered to listeners, for metrics."""
        self.on_restart: Callable[[int], None] = lambda served: None
        """Called after a snapshot replaced the state, with the last revision served.

        etcd's watchers resume from there.
        """

    def __len__(self) -> int:
        return len(self._feeds)

    def subscribe(self, scope: Scope, listener: Listener) -> Feed:
        """Subscribe a listener to a scope.

        It gets everything after `published`, provided that `flush` was called first.
        """
        feed = self._feeds.get(scope)
        if feed is None:
            feed = self._feeds[scope] = Feed(self._next_id, scope)
            self._next_id += 1
            if scope.end is None:
                self._key_feeds.setdefault(scope.key, []).append(feed)
            else:
                self._range_feeds.add(feed, scope.key, scope.end)
        feed.listeners[listener] = None
        if scope.flags & WatchFlag.PROGRESS:
            self._progress_feeds[feed] = None
            self.on_progress_due()
        return feed

    def unsubscribe(self, feed: Feed, listener: Listener) -> None:
        del feed.listeners[listener]
        if feed.listeners:
            return
        del self._feeds[feed.scope]
        self._progress_feeds.pop(feed, None)
        if feed.scope.end is not None:
            self._range_feeds.remove(feed)
        else:
            others = [other for other in self._key_feeds.pop(feed.scope.key) if other is not feed]
            if others:
                self._key_feeds[feed.scope.key] = others

    def feeds_of(self, key: bytes) -> Sequence[Feed]:
        return [*self._key_feeds.get(key, ()), *self._range_feeds.containing(key)]

    def prepare_large_write(self, draft: Store, runs: Runs) -> Steps[None]:
        """Encode the events of a large write in steps, before it takes effect. The next `publish` must have just these.

        draft: the store as it will be after the write.
        """
        changes = runs.changes
        found: dict[Scope, EncodedEvents] = {}
        if len(changes) < len(runs) * len(self._feeds):  # it is cheaper to look up the keys than to ask each feed
            found = dict.fromkeys((yield from self._untouched_scopes(changes)), EncodedEvents())
        for _ in range(PREPARE_PASSES):
            for scope in tuple(self._feeds):
                if scope in self._feeds and scope not in found:
                    found[scope] = yield from fragments_for(scope, draft, runs)
        self._prepared = runs, found

    def _untouched_scopes(self, changes: Sequence[Change]) -> Steps[list[Scope]]:
        """The scopes that contain none of the changed keys."""
        feeds = dict.fromkeys(self._feeds.values())
        for change in changes:
            touched = self.feeds_of(change.key)
            for feed in touched:
                feeds.pop(feed, None)
            yield 2 + len(touched)
        return [feed.scope for feed in feeds if feed.listeners]  # one that was dropped meanwhile has missed look-ups

    def _publish_prepared(self, runs: Runs, found: dict[Scope, EncodedEvents], revision: int) -> None:
        """Send a large write's events after all pending ones. Those of a feed that is new since are encoded now."""
        self._prepared = None
        for feed in tuple(self._feeds.values()):
            self._send(feed)
        self.published = revision
        self.on_progress_due()
        for scope, feed in tuple(self._feeds.items()):
            fragments = found.get(scope) or at_once(fragments_for(scope, self._store, runs))
            if fragments.count:
                feed.first_revision = fragments.first
                self._deliver(feed, scope.encoding.large_batch(feed.id, fragments, revision), fragments.count)

    def publish(self, changes: Sequence[Change], revision: int) -> None:
        """Give each feed its part of `changes`, which are the whole revisions up to `revision`, in order."""
        if self._prepared is not None:
            self._publish_prepared(*self._prepared, revision)
            return
        self.published = revision
        if not self._feeds:
            return
        touched: dict[Feed, None] = {}
        for change in changes:
            encoded: dict[tuple[Encoding, int], bytes] = {}
            for feed in self.feeds_of(change.key):
                if feed.scope.wants(change):
                    encoding = feed.scope.encoding
                    flags = feed.scope.flags & PREV_KV
                    variant = encoding, flags
                    event = encoded[variant] = encoded.get(variant) or encoding.event(self._store, change, flags)
                    if not feed.pending:
                        feed.first_revision = change.revision
                    feed.pending.append(event)
                    feed.pending_bytes += len(event)
                    touched[feed] = None
        if not self._progress_feeds.keys() <= touched.keys():
            self.on_progress_due()
        for feed in touched:
            if not feed.batching:
                self._send_and_delay(feed)
            elif feed.pending_bytes >= PENDING_BYTES_MAX:
                self._send(feed)

    def flush(self, scope: Scope) -> None:
        """Send the pending events of `scope` now, so that its listeners have everything up to `published`."""
        feed = self._feeds.get(scope)
        if feed is not None:
            self._send(feed)

    def restart(self) -> int:
        """Restart the feeds after a snapshot replaced the state.

        Returns the revision up to which listeners were served.
        """
        for feed in tuple(self._feeds.values()):
            self._send(feed)
        served = self.published
        self.published = self._store.revision
        self.on_progress_due()
        self.on_restart(served)
        return served

    def _send_and_delay(self, feed: Feed) -> None:
        """Send a feed's pending events, and start the batching delay that fits their number."""
        sending_s = sum([listener.weight for listener in feed.listeners]) * self.delay_per_listener_s
        batch_delay_s = min(sending_s * math.sqrt(len(feed.pending)), self.delay_s_max)
        feed.batching = batch_delay_s >= DELAY_S_MIN
        if feed.batching:
            self._call_later(batch_delay_s, self._send_and_delay, feed)
        self._send(feed)

    def _send(self, feed: Feed) -> None:
        if not feed.pending:
            return
        events = feed.pending
        feed.pending = []
        feed.pending_bytes = 0
        self._deliver(feed, feed.scope.encoding.batch(feed.id, events, self.published), len(events))

    def _deliver(self, feed: Feed, frames: Any, events: int) -> None:
        feed.sent_revision = self.published
        self.events += events * len(feed.listeners)
        for listener in tuple(feed.listeners):
            listener.deliver(frames, feed.first_revision)

    def notify_progress(self) -> Steps[None]:
        """Send a progress notification to the feeds that asked for them and were idle since the last call."""
        for feed in tuple(self._progress_feeds):
            if not feed.pending:
                if feed.sent_revision < self.published:
                    notification = progress_frame(feed.id, self.published)
                    for listener in tuple(feed.listeners):
                        listener.deliver(notification, self.published + 1)
                feed.sent_revision = -1  # idle: one notification per interval
            yield 2 + len(feed.listeners)

    def read_history(self, scope: Scope, start: int, cursor: HistoryCursor) -> tuple[list[bytes], int]:
        """Read one slice of history from revision `start` on. Raises Compacted when `start` is too old.

        Returns the events of whole revisions, and the revision up to which they are complete. If the slice ends within
        `start`, that is the revision before it, and the next call goes on from `cursor`.
        """
        store = self._store
        if start < store.compacted:
            raise Compacted(f'revision {start} has been compacted', store.compacted)
        events, sub_revision = (cursor.events, cursor.sub_revision) if cursor.revision == start else ([], 0)
        cursor.revision = 0
        cursor.events = []
        self.history_cost += SCAN_RECORDS
        if scope.end is None and not sub_revision and cursor.follows_key:
            # The key's own versions spare each resuming watcher a pass over the writes of all other keys.
            changes = self._changes_of(scope.key, start)
            if changes is not None:
                return scope.encoding.past_events(store, scope.wanted(changes), scope.flags), store.revision
            cursor.follows_key = False
        changes, (unfinished, next_sub_revision) = self._read_log_slice(scope, (start, sub_revision))
        last = unfinished - 1
        if sub_revision:  # a long revision is sent by itself
            last = min(last, start)
        sent_up_to = max(last, start)  # the events of an unfinished `start` wait in the cursor
        wanted = scope.wanted(changes[: bisect_right(changes, sent_up_to, key=attrgetter('revision'))])
        events += scope.encoding.past_events(store, wanted, scope.flags)
        if last >= start:
            return events, last
        cursor.revision = start
        cursor.sub_revision = next_sub_revision
        cursor.events = events
        return [], last

    def _read_log_slice(self, scope: Scope, position: Position) -> tuple[list[Change], Position]:
        """The next changes of a scope that can be read in one iteration, and the position after them."""
        changes: list[Change] = []
        cost_limit = self.history_cost + self.history_records
        size = 0
        while position[0] <= self._store.revision and self.history_cost < cost_limit and size < HISTORY_BYTES:
            found, position, cost = self._index.read(scope, position, self.history_records, HISTORY_BYTES)
            changes += found
            size += sum([len(change.record) for change in found])
            self.history_cost += cost
        return changes, position

    def _changes_of(self, key: bytes, start: int) -> list[Change] | None:
        """All changes of one key from `start` on, or None if they are more than one slice of history."""
        changes: list[Change] = []
        size = 0
        for change in self._store.versions(key, start):
            if len(changes) >= self.history_records or size >= HISTORY_BYTES:
                return None
            self.history_cost += 1 + len(change.record) // ROW_BYTES
            size += len(change.record)
            changes.append(change)
        return changes[::-1]
