"""The LIST+WATCH machine, pure: it says what to ask next and turns each reply into store operations.

What exists comes first through a watch with `sendInitialEvents`, which ends in a marked bookmark and then goes on as
the watch: one request, no pages, nothing held twice. A server that refuses that, or breaks it off, is asked for a list.
Both are visible downstream as `Begin … Put … Commit`, so that a store replaces its content atomically and can tell
what vanished meanwhile. Theory: kube-rs `kube-runtime/src/watcher.rs`; client-go `tools/cache/reflector.go`; KEP-3157.
Differs: every list asks for the latest state (no `resourceVersion=0`), since an answer from the past, after a failover
to a lagging server, would make a controller act on pods that are long gone.
"""

from dataclasses import dataclass

from kclient.errors import ApiError
from kclient.model import ObjectList, WatchEvent
from kcore.meta.objects import Obj

PAGE_ITEMS = 500
"""Objects asked for in one page of a list."""
INITIAL_END = 'k8s.io/initial-events-end'
"""Annotation of the bookmark after which a streamed list is complete."""
TOO_LARGE = 'ResourceVersionTooLarge'
"""The cause in a Status by which a server says that its store has not reached the requested version."""


@dataclass(frozen=True, slots=True)
class List:
    """The reflector's request for one page of a list."""

    limit: int
    continue_: str = ''


@dataclass(frozen=True, slots=True)
class Watch:
    """The reflector's request for a watch from just after `resource_version`."""

    resource_version: str


@dataclass(frozen=True, slots=True)
class Stream:
    """The reflector's request for a watch that first sends all existing objects."""


Call = List | Stream | Watch


@dataclass(frozen=True, slots=True)
class Lost:
    """The call failed or the watch ended; `gone` when the server no longer knows the revision (410)."""

    gone: bool = False
    doubted: bool = False
    """Whether the store may have gone back, so that the revision would belong to another past."""


@dataclass(frozen=True, slots=True)
class Refused:
    """The reply that tells the reflector that the server does not stream lists."""


@dataclass(frozen=True, slots=True)
class Begin:
    """A full list starts; what follows up to Commit replaces everything."""


@dataclass(frozen=True, slots=True)
class Put:
    """The operation that adds an object to the cache, or replaces it."""

    object: Obj


@dataclass(frozen=True, slots=True)
class Delete:
    """The operation that removes an object from the cache."""

    object: Obj


@dataclass(frozen=True, slots=True)
class Commit:
    """The list is complete; objects not Put since Begin do not exist any more."""

    resource_version: str


StoreOp = Begin | Put | Delete | Commit


@dataclass(frozen=True, slots=True)
class Empty:
    """The state in which the reflector knows nothing yet."""


@dataclass(frozen=True, slots=True)
class Listing:
    """The state in the middle of a list of several pages."""

    continue_: str


@dataclass(frozen=True, slots=True)
class Streaming:
    """The state in the middle of a streamed list."""


@dataclass(frozen=True, slots=True)
class Watching:
    """The state in which the store is current up to `resource_version`."""

    resource_version: str


State = Empty | Listing | Streaming | Watching


class Reflector:
    """The list-and-watch state machine of one resource.

    `next_call` and `feed` alternate; a watch's events are fed one by one.
    """

    def __init__(self, *, streams: bool = True) -> None:
        self.state: State = Empty()
        self._streams = streams
        self._broken = False
        """Whether the last streamed list broke off, so that the next list is requested in pages."""

    @property
    def in_step(self) -> bool:
        return isinstance(self.state, Watching)

    def next_call(self) -> Call:
        match self.state:
            case Listing(continue_=token):
                return List(PAGE_ITEMS, token)
            case Watching(resource_version=rv):
                return Watch(rv)
            case _:
                return Stream() if self._streams and not self._broken else List(PAGE_ITEMS)

    def feed(self, reply: ObjectList | WatchEvent | Lost | Refused) -> list[StoreOp]:
        """Take a reply, and return the store operations that follow. A reply that was not asked for is ignored."""
        match reply, self.state:
            case WatchEvent() as event, Watching():
                return self._event(event)
            case Refused(), _:
                self._streams = False
                self.state = Empty()
            case Lost(gone=gone), Empty() | Streaming():
                self._broken = not gone
                self.state = Empty()
            case Lost(gone=True) | Lost(doubted=True), _:
                self.state = Empty()
            case ObjectList() as page, Empty() | Listing():
                return self._page(page)
            case WatchEvent() as event, Empty() | Streaming():
                return self._initial(event)
        return []

    def _page(self, page: ObjectList) -> list[StoreOp]:
        ops: list[StoreOp] = [Begin()] if isinstance(self.state, Empty) else []
        ops += [Put(o) for o in page.items]
        if page.continue_:
            self.state = Listing(page.continue_)
        else:
            self.state = Watching(page.resource_version)
            self._broken = False
            ops.append(Commit(page.resource_version))
        return ops

    def _initial(self, event: WatchEvent) -> list[StoreOp]:
        if event.type == 'ERROR':
            return self.feed(Lost(gone=event.object.get('code') == 410))
        ops: list[StoreOp] = [Begin()] if isinstance(self.state, Empty) else []
        self.state = Streaming()
        if event.type != 'BOOKMARK':
            return [*ops, _change(event)]
        meta = event.object['metadata']
        if (meta.get('annotations') or {}).get(INITIAL_END) == 'true':
            self.state = Watching(str(meta['resourceVersion']))
            ops.append(Commit(str(meta['resourceVersion'])))
        return ops

    def _event(self, event: WatchEvent) -> list[StoreOp]:
        if event.type == 'ERROR':
            is_too_large = ApiError(event.object).has_cause(TOO_LARGE)
            return self.feed(Lost(gone=event.object.get('code') == 410, doubted=is_too_large))
        self.state = Watching(str(event.object['metadata']['resourceVersion']))
        return [] if event.type == 'BOOKMARK' else [_change(event)]


def _change(event: WatchEvent) -> StoreOp:
    return Delete(event.object) if event.type == 'DELETED' else Put(event.object)
