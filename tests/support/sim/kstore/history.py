"""What clients asked and were told, with their watches and leases: the input of every checker."""

import copy
import itertools
from collections.abc import Awaitable, Callable
from dataclasses import dataclass, field
from typing import Any

from kstore.model import DeleteReply, KeyValue, RangeReply, TxnReply
from kubeling.localstore.history import CERTAIN, NEVER, Operation


@dataclass
class WatchRun:
    """One watch of one client, from its start to its end."""

    client: str
    start: bytes
    end: bytes | None
    asked: int
    """First revision asked for; 0: from now on."""
    opened: int = NEVER
    """Moment at which the client was told that the watch stands."""
    first: int = 0
    """First revision of the watch, by the server's word."""
    puts: bool = True
    deletes: bool = True
    progress: bool = False
    batches: list[tuple[int, tuple[Any, ...]]] = field(default_factory=list)
    """Revision and events of each batch."""
    compacted: int = 0
    """The compacted revision, if a compaction ended the watch."""
    closed: bool = False
    """Whether the client ended the watch, which then need not have seen the end of the history."""

    def wants(self, is_put: bool, key: bytes) -> bool:
        """Whether an event belongs to this watch."""
        covered = key == self.start if self.end is None else self.start <= key < self.end
        return covered and (self.puts if is_put else self.deletes)


@dataclass
class LeaseRun:
    """What one client knows of one lease; times in virtual seconds."""

    id: int
    ttl_s: int
    asked_at: float
    """When the grant was asked for."""
    confirmed: list[tuple[float, float]] = field(default_factory=list)
    """The grant and the renewals that were confirmed, each with the times of its request and its answer."""
    refused_at: float = 0.0
    """When a renewal was answered with 0."""
    last_asked: float = 0.0
    """When a request that may renew it was last made or reached a member, answered or not."""
    revoked: bool = False
    """The client asked for its end (whether or not it got an answer)."""


@dataclass
class History:
    """Everything that the checkers judge, but for the ledger (see `ledger.py`)."""

    operations: list[Operation] = field(default_factory=list)
    now: Callable[[], int] = field(default_factory=lambda: itertools.count(1).__next__)
    """Many things happen at one instant of a clock, and a checker needs to know which came first."""
    watches: list[WatchRun] = field(default_factory=list)
    leases: dict[int, LeaseRun] = field(default_factory=dict)

    async def record[T](
        self, client: str, kind: str, method: Callable[..., Awaitable[T]], /, *arguments: Any, **options: Any
    ) -> T:
        """Call the method, and note what came of it."""
        op = Operation(client, kind, arguments, self.now(), options=options)
        self.operations.append(op)
        try:
            result = await method(*arguments, **options)
        except CERTAIN as e:
            op.result = type(e)(str(e))  # without the frames of its traceback
            op.end = self.now()
            raise
        has_lists = isinstance(result, RangeReply | DeleteReply | TxnReply)  # which the caller may change
        op.result = copy.deepcopy(result) if has_lists else result
        op.end = self.now()
        return result


def plain(kv: KeyValue | None) -> tuple[Any, ...] | None:
    """A key-value as the ledger holds it: (value, create, mod, version, lease)."""
    return None if kv is None else (kv.value, kv.create_revision, kv.mod_revision, kv.version, kv.lease)
