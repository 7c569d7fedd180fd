"""The storage interface: keys, bytes and one revision counter; no Kubernetes, no HTTP.

Theory: a store is a map from key to bytes with one revision that grows with every change. Reads are linearizable,
writes are conditional on the revision of what was read, and a watch replays every change after a revision in order.
Drivers pass one suite, `tests/processes/kapi/storage/test_conformance.py`; so does the watch cache, which is a
driver over a driver. Source: apiserver storage/interfaces.go, reduced to what both etcd-like stores and memory can do.
"""

from collections.abc import AsyncIterator, Awaitable, Callable, Sequence
from contextvars import ContextVar
from dataclasses import dataclass
from typing import Protocol

VALUE_BYTES_MAX = 1536 * 1024
"""The largest value that the store accepts. It is etcd's default."""
USES_RESERVE = ContextVar('uses_reserve', default=False)
"""Whether an update may go beyond the quota, if the store has a reserve for that."""


class StorageError(Exception):
    """The base class of the errors that a storage driver raises on purpose."""


class KeyMissing(StorageError):
    """No value under this key."""


class KeyExists(StorageError):
    """The key that `create` was to write exists already."""


class Compacted(StorageError):
    """The revision asked for is no longer kept; `oldest` is the first one that is."""

    def __init__(self, message: str = 'the revision asked for has been compacted', *, oldest: int = 0) -> None:
        super().__init__(message)
        self.oldest = oldest


class FutureRevision(StorageError):
    """The revision asked for lies ahead of the store; `current` is where the store is."""

    def __init__(self, message: str = 'the revision asked for is ahead of the store', *, current: int = 0) -> None:
        super().__init__(message)
        self.current = current


class StorageUnavailable(StorageError):
    """The store has no quorum, cannot be reached or has timed out. Nothing is known to have been written."""

    is_transient = True


class Replaced(StorageError):
    """The store no longer continues what this client has read: it went back, was replaced, or its members differ.

    An API server exits, and loads the objects at its next start.
    """


class StorageFull(StorageError):
    """The store refuses to grow."""


class ValueTooLarge(StorageError):
    """The value exceeds what the store takes in one write."""


@dataclass(slots=True)  # these three are made for each write, and a frozen one takes three times as long
class Versioned:
    """A value and the revision that wrote it (for a deletion: the revision that removed it)."""

    key: str
    value: bytes
    rv: int


@dataclass(slots=True)
class Event:
    """One change. A deletion carries the last value; `prev` is the value before a put, None when it created."""

    key: str
    rv: int
    value: bytes
    prev: bytes | None
    deleted: bool = False


@dataclass(slots=True)
class Batch:
    """Changes from a watch.

    Everything up to `rv` has been delivered with them; a batch without events only reports progress.
    """

    rv: int
    events: Sequence[Event]
    is_resumed: bool = False
    """Whether the watch has gone on over a new connection. The store may have gone back in between."""


@dataclass(frozen=True, slots=True)
class Page:
    """A slice of a prefix at revision `rv`, ordered by key."""

    items: Sequence[Versioned]
    rv: int
    remaining: int = 0
    """The number of keys after the page's last item; 0 on the last page."""


Change = Callable[[Versioned], Awaitable[bytes]]
"""A function that computes a key's new value. It may run several times, and its errors reach the caller."""

Check = Callable[[Versioned], None]
"""A function that checks the current value before a deletion, and raises to refuse it."""


class Storage(Protocol):
    """The interface of a storage driver. Prefixes end in `/`, and an `rv` of 0 means the current revision."""

    async def start(self) -> None: ...

    async def close(self) -> None: ...

    async def get(self, key: str) -> Versioned:
        """Read a key, linearizably. Raises KeyMissing."""

    async def list(self, prefix: str, *, rv: int = 0, limit: int = 0, after: str = '') -> Page:
        """Keys under `prefix` greater than `after`, at revision `rv` exactly. Raises Compacted, FutureRevision."""

    async def create(self, key: str, value: bytes, *, ttl_s: int = 0) -> Versioned:
        """Write a new key. Raises KeyExists. With `ttl_s` the store deletes the key after about that time."""

    async def update(self, key: str, change: Change, *, ttl_s: int = 0, origin: Versioned | None = None) -> Versioned:
        """Read a key, compute its new value with `change`, and write it, retrying on a conflict.

        An equal value is not written and keeps its revision.
        origin:  a possibly stale value to try first, saving the read. Whatever `change` raises for a stale origin is
                 retried once with a fresh value.
        Raises:  KeyMissing.
        """

    async def delete(self, key: str, *, check: Check | None = None, origin: Versioned | None = None) -> Versioned:
        """Delete a key, and return its last value with the deletion's revision.

        `origin` is as for `update`. Raises KeyMissing.
        """

    def watch(self, prefix: str, *, from_rv: int) -> AsyncIterator[Batch]:
        """Changes with revision > `from_rv`, for ever. Raises Compacted when that is too old."""

    async def current_revision(self) -> int:
        """The store's revision, which is at least that of every write acknowledged before the call."""

    def nudge(self) -> None:
        """Ask the store for the watch's progress. A reader waits for a revision that may touch no watched key."""
