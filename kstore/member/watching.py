"""The watches of one connection. Those that lag are served from history, and current ones from shared feeds.

States of a watch: *catching up* (its own frames, by watch id) → *fed* (frames of its feed, shared by all watches of
the same scope on this and every other connection). A connection whose buffer is full does not buffer: its
subscriptions fall behind, remember where, and are pumped from history once the buffer has drained, as if they had just
resumed.
"""

import asyncio
from collections import deque
from collections.abc import Callable
from dataclasses import dataclass, field
from itertools import islice
from typing import Protocol

from kcore.pacing import start_in_slices
from kcore.steps import Steps
from kstore.errors import BadRequest, Compacted, Overloaded, StoreError, to_wire
from kstore.mvcc.encoding import Scope, encode_frames, feed_head, history_head, progress_frame
from kstore.mvcc.store import Store
from kstore.mvcc.watch import WATCH_ROWS, HistoryCursor, WatchHub
from kstore.wire import Stream, frame, pack

WATCHES_MAX = 10_000
"""Watches of one connection; one more is refused."""


class Outlet(Protocol):
    """The interface that the watches need of their connection."""

    writable: bool

    def send(self, data: bytes) -> None: ...

    def send_events(self, frames: bytes) -> None: ...

    def call_soon_pump(self) -> None:
        """Call `Watches.pump` in a later loop iteration."""


class Pumps:
    """Lets the connections of a member read history in turns. Together they get one slice in each loop iteration."""

    def __init__(self, hub: WatchHub) -> None:
        self._hub = hub
        self._waiting: deque[Callable[[], None]] = deque()
        self._is_scheduled = False

    def add(self, pump: Callable[[], None]) -> None:
        self._waiting.append(pump)
        self._schedule()

    def _schedule(self) -> None:
        if self._waiting and not self._is_scheduled:
            self._is_scheduled = True
            asyncio.get_running_loop().call_soon(self._run)

    def _run(self) -> None:
        self._is_scheduled = False
        enough = self._hub.history_cost + self._hub.history_records
        try:
            for _ in range(len(self._waiting)):
                self._waiting.popleft()()
                if self._hub.history_cost >= enough:
                    break
        finally:
            self._schedule()


@dataclass(eq=False, slots=True)
class Watch:
    id: int
    scope: Scope
    position: int
    """Next revision to send, while catching up."""
    cursor: HistoryCursor = field(default_factory=HistoryCursor)


class Subscription:
    """A connection's subscription to a shared feed of watch events."""

    __slots__ = ('_outlet', 'behind', 'cursor', 'feed', 'watches')
    weight = 1.0

    def __init__(self, hub: WatchHub, scope: Scope, outlet: Outlet) -> None:
        self._outlet = outlet
        self.watches: set[int] = set()
        self.behind = 0
        """The first revision that was not sent to this subscription; 0 while it is up to date."""
        self.cursor = HistoryCursor()
        self.feed = hub.subscribe(scope, self)

    def deliver(self, frames: bytes, first: int) -> None:
        """Send a feed's frames, or note where the subscription fell behind if the connection is full."""
        if self.behind:
            return
        if self._outlet.writable:
            self._outlet.send_events(frames)
        else:
            self.behind = first


class Watches:
    """All watches of one connection."""

    def __init__(self, hub: WatchHub, store: Store, outlet: Outlet) -> None:
        self._hub = hub
        self._store = store
        self._outlet = outlet
        self._catching_up: dict[int, Watch] = {}
        self._fed: dict[int, Subscription] = {}
        self._subscriptions: dict[Scope, Subscription] = {}
        self._lagging: deque[Subscription] = deque()
        """The subscriptions that were behind when the connection last became writable, in the order of their turns."""
        self._pumping = False
        self.requested: set[int] = set()
        """Watches that wait for the read barrier before they are added."""

    def __len__(self) -> int:
        return len(self._catching_up) + len(self._fed)

    @property
    def slow(self) -> int:
        """The number of watches that are still catching up or have fallen behind."""
        return len(self._catching_up) + sum(len(s.watches) for s in self._subscriptions.values() if s.behind)

    def add(self, watch_id: int, scope: Scope, start: int) -> int:
        """Begin a watch at revision `start`, or after the present when it is 0; returns the revision it starts at.

        Raises Compacted, BadRequest (the id is taken), Overloaded, Stopped.
        """
        self._store.check_whole()
        if watch_id in self._catching_up or watch_id in self._fed:
            raise BadRequest('watch id is in use on this connection')
        if len(self) >= WATCHES_MAX:
            raise Overloaded(f'more than {WATCHES_MAX} watches on one connection')
        start = start or self._hub.published + 1
        if start < self._store.compacted:
            raise Compacted(f'revision {start} has been compacted', self._store.compacted)
        self._catching_up[watch_id] = Watch(watch_id, scope, start)
        self._hub.watches += 1
        self._schedule()
        return start

    def remove(self, watch_id: int) -> None:
        """End a watch; an unknown one is fine."""
        self.requested.discard(watch_id)
        self._hub.watches -= watch_id in self._catching_up or watch_id in self._fed
        if self._catching_up.pop(watch_id, None) is None:
            subscription = self._fed.pop(watch_id, None)
            if subscription is not None:
                subscription.watches.discard(watch_id)
                if not subscription.watches:
                    self._unsubscribe(subscription)

    def progress(self, watch_id: int) -> None:
        """Send a progress notice if the watch has caught up."""
        subscription = self._fed.get(watch_id)
        if subscription is None:
            return
        self._hub.flush(subscription.feed.scope)
        if not subscription.behind:
            self._outlet.send(progress_frame(subscription.feed.id, self._hub.published))

    def close(self) -> None:
        self._hub.watches -= len(self)
        self._catching_up.clear()
        self._fed.clear()
        self._lagging.clear()
        self.requested.clear()
        start_in_slices(self._leave_feeds())

    def _leave_feeds(self) -> Steps[None]:
        while self._subscriptions:
            _, subscription = self._subscriptions.popitem()
            self._hub.unsubscribe(subscription.feed, subscription)
            yield WATCH_ROWS

    def restart(self, published: int) -> None:
        """Resume all watches from history after `published`, because a snapshot has replaced the state."""
        for subscription in self._subscriptions.values():
            subscription.behind = subscription.behind or published + 1
        self.resume()

    def resume(self) -> None:
        """Resume serving lagging watches, because the connection's buffer has drained."""
        self._lagging = deque(subscription for subscription in self._subscriptions.values() if subscription.behind)
        self._schedule()

    def pump(self) -> None:
        """Send history to the watches that are behind, in turns, until a slice is read or the buffer is full."""
        self._pumping = False
        if not self._store.whole:
            return  # `restart` comes when the snapshot is in
        enough = self._hub.history_cost + self._hub.history_records
        while self._lagging and self._outlet.writable and self._hub.history_cost < enough:
            subscription = self._lagging.popleft()
            if subscription.watches:
                self._pump_subscription(subscription)
                if subscription.behind:
                    self._lagging.append(subscription)
        enough = self._hub.history_cost + self._hub.history_records
        for watch in list(islice(self._catching_up.values(), self._hub.history_records)):
            if not self._outlet.writable or self._hub.history_cost >= enough:
                break
            self._catching_up[watch.id] = self._catching_up.pop(watch.id)  # its next turn comes last
            self._hub.history_cost += WATCH_ROWS
            self._pump_watch(watch)
        if self._catching_up or self._lagging:
            self._schedule()

    def _schedule(self) -> None:
        if not self._pumping and self._outlet.writable:
            self._pumping = True
            self._outlet.call_soon_pump()

    def _pump_subscription(self, subscription: Subscription) -> None:
        feed = subscription.feed
        try:
            last = self._send(feed_head(feed.id), feed.scope, subscription.behind, subscription.cursor)
        except Compacted as e:
            for watch_id in tuple(subscription.watches):
                self.remove(watch_id)
                self._cancel(watch_id, e)
            return
        if last >= self._hub.published:
            self._hub.flush(feed.scope)  # history has covered the pending events
        subscription.behind = 0 if last >= self._hub.published else last + 1

    def _pump_watch(self, watch: Watch) -> None:
        self._hub.flush(watch.scope)
        subscription = self._subscriptions.get(watch.scope)
        if subscription is not None and subscription.behind:
            return  # the subscription first: both must reach the present in the same iteration
        try:
            if watch.position <= self._hub.published:
                watch.position = self._send(history_head(watch.id), watch.scope, watch.position, watch.cursor) + 1
        except Compacted as e:
            self.remove(watch.id)
            self._cancel(watch.id, e)
            return
        if watch.position <= self._hub.published:
            return
        if subscription is None:
            subscription = self._subscriptions[watch.scope] = Subscription(self._hub, watch.scope, self._outlet)
        del self._catching_up[watch.id]
        subscription.watches.add(watch.id)
        self._fed[watch.id] = subscription
        note = [0, int(Stream.CAUGHT_UP), watch.id, subscription.feed.id, self._hub.published]
        self._outlet.send(frame(pack(note)))

    def _send(self, head: bytes, scope: Scope, start: int, cursor: HistoryCursor) -> int:
        """One slice of history; returns its last revision."""
        events, last = self._hub.read_history(scope, start, cursor)
        if events:
            self._outlet.send(encode_frames(head, events, last))
        return last

    def _cancel(self, watch_id: int, error: StoreError) -> None:
        code, body = to_wire(error)
        self._outlet.send(frame(pack([0, int(Stream.CANCELLED), watch_id, code, body])))

    def _unsubscribe(self, subscription: Subscription) -> None:
        self._hub.unsubscribe(subscription.feed, subscription)
        del self._subscriptions[subscription.feed.scope]
