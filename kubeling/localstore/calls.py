"""Reads the members' records, makes one history of them, and has it checked."""

import io
from collections import defaultdict
from collections.abc import Hashable, Iterator
from dataclasses import dataclass, field
from pathlib import Path
from typing import Any

import msgpack

from kcore.network.grpc.status import Code
from kstore.errors import StoreError
from kstore.model import DeleteReply, KeyValue, TxnReply, WriteReply
from kubeling.chaos.timeline import Write
from kubeling.localstore import etcd_calls, linear, native_calls
from kubeling.localstore.history import NEVER, Operation
from kubeling.localstore.model import Changes, Versions
from kubeling.localstore.requests import REFUSED, Request
from kubeling.localstore.witness import NATIVE, QUEUE_METHODS, Note

_REFUSALS = (Code.INVALID_ARGUMENT, Code.NOT_FOUND, Code.OUT_OF_RANGE, Code.PERMISSION_DENIED, Code.UNAUTHENTICATED)
"""The codes of gRPC after which nothing has been done."""
_LEAST_S = 1e-4
"""The latency that is drawn for a write at which its member's record ends."""


@dataclass(slots=True)
class _Attempt:
    """One arrival of a request at a member."""

    client: str
    request: Request
    began: int
    ended: int = 0
    result: Any = None
    """As in `Operation`."""


@dataclass
class Record:
    """What the clients of a store have done up to a moment."""

    operations: list[Operation] = field(default_factory=list)
    writes: list[Write] = field(default_factory=list)
    calls: int = 0
    """The number of calls on keys. A request for the revision is judged but not counted: clients probe with it."""
    changes: dict[int, Changes] = field(default_factory=dict)
    """By revision. They may go on beyond the moment."""
    queues: set[bytes] = field(default_factory=set)
    """The names of the locks and elections whose keys the members have written for their clients."""

    def is_of_a_queue(self, revision: int) -> bool:
        """Whether etcd's services Lock and Election may have made a revision."""
        key, *others = self.changes[revision]
        return not others and (key in self.queues or key.rpartition(b'/')[0] in self.queues)


def has_any(folder: Path) -> bool:
    """Whether a client has made a call on keys."""
    asked = (fields for path in folder.iterdir() for kind, _, *fields in _entries(path) if kind == Note.ASKED)
    return any(request and request.kind != 'revision' for request in (_request(*fields[2:]) for fields in asked))


def check(folder: Path, last: Operation) -> int:
    """Check the calls up to the end of a last one, and return their number. Raises NotLinearizable, Undecided."""
    record = read(folder, last.end)
    versions = Versions(record.changes)
    linear.check(
        [*record.operations, last],
        versions,
        lambda revision: versions.may_end_a_lease(revision) or record.is_of_a_queue(revision),
    )
    return record.calls


def read(folder: Path, until: int) -> Record:
    """Read the records of all members. A call that had no response at the moment `until` counts as unanswered."""
    record = Record()
    calls = defaultdict[Hashable, list[_Attempt]](list)
    for path in sorted(folder.iterdir()):
        for attempt in _attempts(path, until, record):
            calls[attempt.request.identity or id(attempt)].append(attempt)
    for attempts in calls.values():
        _add(record, sorted(attempts, key=lambda attempt: attempt.began))
    record.writes.sort(key=lambda write: write.ended)
    return record


def _entries(path: Path) -> Iterator[list[Any]]:
    """The whole entries that a file has now. Its member may go on writing."""
    with path.open('rb') as file:
        size = file.seek(0, io.SEEK_END)
        file.seek(0)
        unpacker = msgpack.Unpacker(file, max_buffer_size=0)
        for entry in unpacker:
            if unpacker.tell() > size:
                return
            yield entry


def _attempts(path: Path, until: int, record: Record) -> list[_Attempt]:
    """The attempts in one file. Its changes and the names of its queues go into the record."""
    attempts: dict[int, _Attempt] = {}
    last = 0
    for kind, moment, *fields in _entries(path):
        if kind == Note.CHANGED:
            record.changes.update(_changes(*fields))
            continue
        if moment >= until:
            continue
        last = moment
        if kind == Note.ASKED:
            number, client, method, encoded = fields
            if request := _request(method, encoded):
                attempts[number] = _Attempt(client, request, moment)
            if method in QUEUE_METHODS:
                record.queues.add(etcd_calls.queue(method, encoded))
        elif attempt := attempts.get(fields[0]):
            attempt.ended = moment
            if kind == Note.ANSWERED:
                attempt.result = attempt.request.result(fields[1])
            elif fields[1] in _REFUSALS:
                attempt.result = REFUSED
    for attempt in attempts.values():
        attempt.ended = attempt.ended or last
    return list(attempts.values())


def _request(method: str, encoded: bytes) -> Request | None:
    return native_calls.request(encoded) if method == NATIVE else etcd_calls.request(method, encoded)


def _changes(changes: list[Any]) -> dict[int, Changes]:
    found = defaultdict[int, Changes](dict)
    for revision, is_put, packed in changes:
        kv = KeyValue(*msgpack.unpackb(packed))
        found[revision][kv.key] = kv if is_put else None
    return found


def _add(record: Record, attempts: list[_Attempt]) -> None:
    """Add one call, which the store's own client may have repeated.

    Several attempts may have had a result that changes nothing. Only one result may tell of a change, so that the check
    cannot explain a second one.
    """
    first = attempts[0]
    request = first.request
    served = [attempt for attempt in attempts if not isinstance(attempt.result, StoreError | None)]
    served.sort(key=lambda attempt: attempt.ended)
    changing = [attempt for attempt in served if _has_changed(attempt.result)]
    is_refused = all(attempt.result is REFUSED for attempt in attempts)
    if request.kind:
        judged = changing[:1] + [attempt for attempt in served if not _has_changed(attempt.result)]
        record.operations += [request.operation(one.client, first.began, one.ended, one.result) for one in judged]
        if not changing and any(attempt.result is None for attempt in attempts):
            record.operations.append(request.operation(first.client, first.began, NEVER, None))
    record.calls += request.kind != 'revision'
    if request.is_write:
        ended = (served[0] if served else attempts[-1]).ended
        began_s = first.began / 1e9
        record.writes.append(Write(began_s, max(ended / 1e9, began_s + _LEAST_S), bool(served) or is_refused))


def _has_changed(result: object) -> bool:
    if isinstance(result, TxnReply):
        return any(map(_has_changed, result.results))
    return isinstance(result, WriteReply) or (isinstance(result, DeleteReply) and result.deleted > 0)
