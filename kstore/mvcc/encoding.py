"""Encodes the events of watches as frames of the native protocol. `kstore.mvcc.watch` distributes them."""

from collections.abc import Iterable
from dataclasses import dataclass, field
from typing import Any, NamedTuple

from kcore.steps import Steps
from kstore.model import NO_END, WatchFlag
from kstore.mvcc.records import pack_array
from kstore.mvcc.runs import Runs
from kstore.mvcc.store import Change, Store
from kstore.mvcc.walk import cost_of
from kstore.wire import Stream, frame, pack

FRAGMENT_BYTES = 1024 * 1024
"""The most bytes of events in one frame. A longer batch is split, with `more` set on all frames but the last."""
SCAN_RECORDS = 20
"""The cost of starting to read history, in records read."""
_NIL = b'\xc0'
PREV_KV = int(WatchFlag.PREV_KV)
_NO_PUT = int(WatchFlag.NO_PUT)
_NO_DELETE = int(WatchFlag.NO_DELETE)


@dataclass(slots=True)
class EncodedEvents:
    """The events that a large write has for one scope."""

    parts: list[bytes] = field(default_factory=list)
    """The encoded events, in pieces made by `Encoding.fragment`."""
    count: int = 0
    first: int = 0
    """The revision of the oldest event."""


class Encoding:
    """Encodes watch events in the store's native protocol. etcd's API has a subclass."""

    def event(self, store: Store, change: Change, flags: int) -> bytes:
        return encode_event(store, change, flags)

    def past_events(self, store: Store, changes: Iterable[Change], flags: int) -> list[bytes]:
        """Encode events that are read from history."""
        return [self.event(store, change, flags) for change in changes]

    def batch(self, feed: int, events: list[bytes], revision: int) -> Any:
        """Build the frames that carry a feed's encoded events up to `revision` to its listeners."""
        return encode_frames(feed_head(feed), events, revision)

    def fragment(self, events: list[bytes]) -> bytes:
        """Join encoded events of one revision into one piece of a large batch."""
        return pack_array(events)

    def large_batch(self, feed: int, fragments: EncodedEvents, revision: int) -> Any:
        """Build a feed's frames, like `batch`, from events that are already joined into pieces."""
        return _frames(feed_head(feed), fragments.parts, revision)


class Scope(NamedTuple):
    """The key range, flags and encoding of a watch. Watches with equal scopes share a feed."""

    key: bytes
    end: bytes | None
    flags: int
    encoding: Encoding = Encoding()

    def covers(self, key: bytes) -> bool:
        if self.end is None:
            return key == self.key
        return key >= self.key and (self.end == NO_END or key < self.end)

    def wants(self, change: Change) -> bool:
        return not self.flags & (_NO_PUT if change.is_put else _NO_DELETE)

    def wanted(self, changes: Iterable[Change]) -> Iterable[Change]:
        return filter(self.wants, changes) if self.flags & (_NO_PUT | _NO_DELETE) else changes


def encode_event(store: Store, change: Change, flags: int) -> bytes:
    """Encode an event as `[type, key-value, previous or nil]`."""
    previous = (store.previous(change) if flags & PREV_KV else None) or _NIL
    return b''.join((b'\x93', change.record[12:], previous))


def encode_frames(head: bytes, events: Iterable[bytes], revision: int) -> bytes:
    """Frames `[0, kind, id, revision, more, events]`; `head` is the packed `0, kind, id`."""
    fragments: list[bytes] = []
    fragment: list[bytes] = []
    size = 0
    for event in events:
        if size + len(event) > FRAGMENT_BYTES and fragment:
            fragments.append(pack_array(fragment))
            fragment = []
            size = 0
        fragment.append(event)
        size += len(event)
    fragments.append(pack_array(fragment))
    return _frames(head, fragments, revision)


def _frames(head: bytes, fragments: list[bytes], revision: int) -> bytes:
    head = b'\x96' + head + pack(revision)
    frames = [frame(head + b'\xc3' + fragment) for fragment in fragments[:-1]]
    frames.append(frame(head + b'\xc2' + fragments[-1]))
    return b''.join(frames)


def fragments_for(scope: Scope, store: Store, runs: Runs) -> Steps[EncodedEvents]:
    """Encode, in steps, the events that a large write has for one scope."""
    found = EncodedEvents()
    for run in runs.within(scope.key, scope.end):
        events: list[bytes] = []
        size = 0
        for change in run:
            yield 1
            if not scope.wants(change):
                continue
            event = scope.encoding.event(store, change, scope.flags)
            if size + len(event) > FRAGMENT_BYTES and events:
                found.parts.append(scope.encoding.fragment(events))
                events = []
                size = 0
            events.append(event)
            size += len(event)
            found.count += 1
            found.first = found.first or change.revision
            yield cost_of(event)
        if events:
            found.parts.append(scope.encoding.fragment(events))
        yield SCAN_RECORDS
    return found


def feed_head(feed: int) -> bytes:
    return bytes((0, Stream.FEED)) + pack(feed)


def history_head(watch: int) -> bytes:
    return bytes((0, Stream.HISTORY)) + pack(watch)


def progress_frame(feed: int, revision: int) -> bytes:
    return frame(pack([0, int(Stream.PROGRESS), feed, revision]))
