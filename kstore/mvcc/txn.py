"""Compare, then do one of two lists of operations: every write of the store goes through here, at one revision each.

Whatever can fail is checked before anything is written; a transaction is applied whole or not at all. Operations run in
order, reads see the writes before them, and all writes of a transaction share one revision (their order is the
sub-revision). The compares of nested transactions see the state before any write.

Source: etcd 3.5, server/etcdserver/apply.go.
"""

from collections.abc import Callable, Sequence
from dataclasses import dataclass
from itertools import batched
from typing import Any

from kcore.steps import Steps, at_once
from kstore.engine.layers import Table
from kstore.errors import KeyNotFound, LeaseNotFound
from kstore.model import Do, RangeQuery, Relation, Target
from kstore.mvcc import select
from kstore.mvcc.changes import Changes
from kstore.mvcc.operations import (
    IGNORE_LEASE,
    IGNORE_VALUE,
    PREV_KV,
    Compare,
    Delete,
    Put,
    Txn,
    check_key,
    check_put_arguments,
)
from kstore.mvcc.reading import RangeResult
from kstore.mvcc.records import HEAD, VersionPlace, array_head, pack_array
from kstore.mvcc.store import Change, Store
from kstore.mvcc.walk import BATCH_ROWS, Moment, RangeScan, Row, cost_of
from kstore.wire import LEVEL, pack, unpack

DELETE_ROWS = 5
"""What it costs to delete a key: see `kcore.steps`."""
READ_BYTES_MAX = 64 * 1024 * 1024
"""The size of a transaction's reads after which its further ones are cut to nothing.

Earlier releases read on. It is no less than `SESSIONS_BYTES_MAX`, so that all releases forget the same sessions.
"""
_NIL = b'\xc0'
_UNREAD = RangeResult(0, 0, more=True, kvs=[], cut=True)
_VALUE = int(Target.VALUE)
_SWAP = (Target.MOD, Relation.EQUAL, Do.PUT.value, Do.RANGE.value)


@dataclass(slots=True)
class Branch:
    """A transaction whose compares have been evaluated."""

    succeeded: bool
    steps: list[Step]


Step = Put | Delete | RangeQuery | Branch
_ABSENT = VersionPlace(0, 0, 0, 0, 0)
_MEASURE: dict[int, Callable[[VersionPlace], int]] = {
    Target.VERSION: lambda p: p.version,
    Target.CREATE: lambda p: p.create,
    Target.MOD: lambda p: p.mod,
    Target.LEASE: lambda p: p.lease,
}
_RELATION: dict[int, Callable[[Any, Any], bool]] = {
    Relation.EQUAL: lambda a, b: bool(a == b),
    Relation.GREATER: lambda a, b: bool(a > b),
    Relation.LESS: lambda a, b: bool(a < b),
    Relation.NOT_EQUAL: lambda a, b: bool(a != b),
}


def may_be_long(transaction: Txn) -> bool:
    """Whether a transaction's work can grow with the store, because it has a key range or reads an old revision."""
    for op in (*transaction.compares, *transaction.success, *transaction.failure):
        if isinstance(op, Txn):
            if may_be_long(op):
                return True
        elif not isinstance(op, Put) and (op.end is not None or (isinstance(op, RangeQuery) and op.revision)):
            return True
    return False


def holds(store: Store, compare: Compare) -> Steps[bool]:
    """Whether every key of the compare's range satisfies it now."""
    if compare.end is not None:
        return (yield from holds_at(store, compare, store.revision))
    place = store.place(compare.key)
    if place is None:
        return _holds_for_none(compare)
    if compare.target == _VALUE:
        return _RELATION[compare.relation](value_of(store, compare.key), compare.operand)
    return _holds_for(compare, place)


def holds_at(store: Store, compare: Compare, revision: int) -> Steps[bool]:
    """Whether a compare is satisfied at a revision, which the caller keeps from compaction."""
    walk = RangeScan(store, compare.key, compare.end, Moment(revision))
    is_empty = True
    while not walk.is_done:
        for row in (yield from walk.batch()):
            is_empty = False
            if compare.target == _VALUE:
                kv = walk.key_value(row)
                yield cost_of(kv)
                satisfies = _RELATION[compare.relation](unpack(kv)[1], compare.operand)
            else:
                yield 1
                satisfies = _holds_for(compare, VersionPlace.of(row[1]))
            if not satisfies:
                return False
    return not is_empty or _holds_for_none(compare)


def _holds_for(compare: Compare, place: VersionPlace) -> bool:
    return _RELATION[compare.relation](_MEASURE[compare.target](place), compare.operand)


def _holds_for_none(compare: Compare) -> bool:
    """Whether a compare holds for a missing key or empty range. Its numbers count as zero; a value never matches."""
    return compare.target != _VALUE and _holds_for(compare, _ABSENT)


def value_of(store: Store, key: bytes) -> bytes:
    kv = store.current(key)
    return b'' if kv is None else unpack(kv)[1]


def execute(transaction: Txn, store: Store, changes: Changes) -> Steps[bytes]:
    """Apply a transaction, and return its packed result. Raises what `check_steps` raises.

    This and the other writes in steps may pause only on a draft: see `kstore.state.writes`.
    """
    branch = yield from choose(store, transaction)
    return (yield from _execute_branch(store, branch, changes))


def result_if_compares_fail(store: Store, transaction: Txn) -> Steps[bytes | None]:
    """What `execute` would return if the compares fail and the transaction then only reads; else None."""
    if not all(isinstance(op, RangeQuery) for op in transaction.failure):
        return None
    branch = yield from choose(store, transaction)
    if branch.succeeded:
        return None
    return (yield from _execute_branch(store, branch, []))


def _execute_branch(store: Store, branch: Branch, changes: Changes) -> Steps[bytes]:
    check_steps(store, branch.steps)
    results = yield from _at_next_revision(store, branch.steps, changes)
    return b''.join([b'\x93', pack(store.revision), pack(branch.succeeded), array_head(len(results)), *results])


def choose(store: Store, transaction: Txn) -> Steps[Branch]:
    """Evaluate the compares of a transaction, and of those that are nested in its chosen branch."""
    branch = Branch(True, [])
    for compare in transaction.compares:
        if not (yield from holds(store, compare)):
            branch.succeeded = False
            break
    for op in transaction.success if branch.succeeded else transaction.failure:
        branch.steps.append((yield from choose(store, op)) if isinstance(op, Txn) else op)
    return branch


def check_steps(store: Store, steps: Sequence[Step]) -> None:
    """Check everything that could refuse a step, before any is carried out, and in etcd's order.

    Raises KeyNotFound, LeaseNotFound, Compacted, FutureRevision, BadRequest.
    """
    for query in _check_puts(store, steps):
        store.check_revision(query.revision)
        select.check_sort(query)


def check_put(store: Store, op: Put) -> None:
    """Check a put outside a transaction, for which etcd looks at the lease first. Raises LeaseNotFound, KeyNotFound."""
    _check_lease_exists(store, op)
    _check_key_exists(store, op)


def _check_lease_exists(store: Store, op: Put) -> None:
    if op.lease and op.lease not in store.leases:
        raise LeaseNotFound(f'lease {op.lease} not found')


def _check_key_exists(store: Store, op: Put) -> None:
    needs_key = op.flags and op.flags & (IGNORE_VALUE | IGNORE_LEASE)
    if needs_key and store.engine.get(Table.KEYS, op.key) is None:
        raise KeyNotFound('key not found')


def _check_puts(store: Store, steps: Sequence[Step]) -> list[RangeQuery]:
    """Check the puts at all depths, and return the reads."""
    reads = []
    for op in steps:
        if type(op) is Put:
            if op.flags or op.lease:
                _check_key_exists(store, op)
                _check_lease_exists(store, op)
        elif type(op) is RangeQuery:
            reads.append(op)
        elif type(op) is Branch:
            reads += _check_puts(store, op.steps)
    return reads


def put(store: Store, op: Put, changes: Changes) -> bytes:
    """Do a checked put at the next revision, and return its packed result."""
    result = _put(store, op, store.revision + 1, changes, len(changes))
    store.revision += 1
    return result


def delete(op: Delete, store: Store, changes: Changes) -> Steps[bytes]:
    """Do a deletion outside a transaction, and return its packed result."""
    (result,) = yield from _at_next_revision(store, [op], changes)
    return result


def delete_leased(store: Store, lease_id: int, changes: Changes) -> Steps[None]:
    """Delete the keys of a lease at the next revision, if it has any."""
    first = len(changes)
    for keys in batched(store.leased(lease_id), BATCH_ROWS, strict=False):
        rows = [(key, store.engine.get(Table.KEYS, key)) for key in keys if key is not None]
        changes.extend(store.delete(_present(rows), store.revision + 1, len(changes) - first))
        yield DELETE_ROWS * len(keys)
    if len(changes) > first:
        store.revision += 1


def run(store: Store, steps: Sequence[Step], changes: Changes) -> list[bytes]:
    """Do checked steps without a pause, and return the packed result of each."""
    return at_once(_at_next_revision(store, steps, changes))


def _at_next_revision(store: Store, steps: Sequence[Step], changes: Changes) -> Steps[list[bytes]]:
    """Run a transaction's steps at the next revision. The store's revision advances only if something changed."""
    first = len(changes)
    results, _ = yield from _run(store, steps, changes, first, READ_BYTES_MAX)
    if len(changes) > first:
        store.revision += 1
    return results


def _run(
    store: Store, steps: Sequence[Step], changes: Changes, first: int, room: int
) -> Steps[tuple[list[bytes], int]]:
    """The packed result of each step, and what is left of the `room` for reads."""
    revision = store.revision + 1
    results = []
    for op in steps:
        if isinstance(op, Put):
            result = _put(store, op, revision, changes, first)
        elif isinstance(op, Delete):
            result = yield from _delete(store, op, revision, changes, first)
        elif isinstance(op, Branch):
            inner, room = yield from _run(store, op.steps, changes, first, room)
            result = b'\x93' + pack(store.revision + (len(changes) > first)) + pack(op.succeeded) + pack_array(inner)
        else:
            written = len(changes) > first
            found = (yield from store.reading(op, written=written)) if room >= 0 else _UNREAD
            result = found._replace(revision=store.revision + written).encode()
            room -= len(result)
        results.append(result)
    return results, room


def compare_and_swap(store: Store, compares: Any, success: Any, failure: Any, level: int = LEVEL) -> Change | None:
    """Apply a winning compare-and-swap of one key, which is nearly every write of an API server.

    Returns None and changes nothing for any other transaction. Raises what parsing the transaction would raise.
    """
    match compares, success, failure:
        case [[key, None, target, relation, mod]], [[then, put_key, value, lease]], [[otherwise, read_key]] if (
            (target, relation, then, otherwise) == _SWAP and key == put_key == read_key and type(mod) is int
        ):
            check_put_arguments(check_key(key, level), value, lease, 0, level)
            if not lease or lease in store.leases:
                return store.swap(key, mod, value, lease)
    return None


def _put(store: Store, op: Put, revision: int, changes: Changes, first: int) -> bytes:
    value = op.value
    lease = op.lease
    previous = _NIL
    if op.flags:
        if op.flags & PREV_KV:
            previous = store.current(op.key) or _NIL
        if op.flags & IGNORE_VALUE:
            value = value_of(store, op.key)
        if op.flags & IGNORE_LEASE:
            place = store.place(op.key)
            lease = place.lease if place else 0
    changes.append(store.put(op.key, value, lease, revision, len(changes) - first))
    return b'\x92' + pack(revision) + previous


def _delete(store: Store, op: Delete, revision: int, changes: Changes, first: int) -> Steps[bytes]:
    previous = bytearray()
    deleted = 0
    for visited in store.visit(op.key, op.end):
        rows = _present(visited)
        if op.flags & PREV_KV:
            for _, place in rows:
                kv = store.record(place[8:20])[HEAD:]
                previous += kv
                yield cost_of(kv)
        changes.extend(store.delete(rows, revision, len(changes) - first))
        deleted += len(rows)
        yield DELETE_ROWS * len(visited)
    head = b'\x93' + pack(store.revision + (len(changes) > first)) + pack(deleted)
    return head + array_head(deleted if previous else 0) + previous


def _present(rows: list[tuple[bytes, bytes | None]]) -> list[Row]:
    return [(key, place) for key, place in rows if place is not None]
