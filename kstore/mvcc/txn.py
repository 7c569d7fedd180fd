"""Compare, then do one of two lists of operations: every write of the store goes through here, at one revision each.

Whatever can fail is checked before anything is written; a transaction is applied whole or not at all. Operations run in
order, reads see the writes before them, and all writes of a transaction share one revision (their order is the
sub-revision). The compares of nested transactions see the state before any write.

The parsers take the store's `level` (see `kstore.wire.LEVEL`). At level 1 they raise Outdated for what 0.2.0 refuses.
Source: etcd 3.5, server/etcdserver/apply.go and api/v3rpc/key.go.
"""

from __future__ import annotations

from collections.abc import Callable, Iterable, Sequence
from dataclasses import dataclass
from typing import Any, NamedTuple

from kstore.engine.layers import Table
from kstore.errors import BadRequest, KeyNotFound, LeaseNotFound, Outdated, TooLarge
from kstore.model import NO_END, Do, PutFlag, RangeQuery, Relation, Target
from kstore.mvcc import select
from kstore.mvcc.ranges import Ranges
from kstore.mvcc.store import Change, Place, Store, pack_array
from kstore.wire import LEVEL, pack, unpack

TXN_OPS_MAX = 128
"""The most compares of a transaction, and the most operations in one of its branches.

A nested transaction may have as many as the longest list of the enclosing one leaves over.
"""
KEY_BYTES_MAX = VALUE_BYTES_MAX = 1536 * 1024
SHORT_KEY_BYTES_MAX = 480
"""The longest key at level 1."""
INT_MAX = (1 << 63) - 1
_NIL = b'\xc0'
_PUT, _DELETE, _RANGE, _TXN = map(int, Do)  # a look-up in an enum takes 0.1 µs, and `&` on a flag ten times that
_PREV_KV, _IGNORE_VALUE, _IGNORE_LEASE = map(int, PutFlag)
_VALUE = int(Target.VALUE)
_DUPLICATE = 'duplicate key given in txn request'
_SWAP = (Target.MOD, Relation.EQUAL, _PUT, _RANGE)


@dataclass(slots=True)
class Put:
    key: bytes
    value: bytes
    lease: int
    flags: int


@dataclass(slots=True)
class Delete:
    key: bytes
    end: bytes | None
    flags: int


class Compare(NamedTuple):
    key: bytes
    end: bytes | None
    target: int
    relation: int
    operand: int | bytes


@dataclass(slots=True)
class Txn:
    compares: list[Compare]
    success: list[Operation]
    failure: list[Operation]


@dataclass(slots=True)
class Branch:
    """A transaction whose compares have been evaluated."""

    succeeded: bool
    steps: list[Step]


Operation = Put | Delete | RangeQuery | Txn
Step = Put | Delete | RangeQuery | Branch


def check_level(level: int, what: str) -> None:
    if level < LEVEL:
        raise Outdated(f'the store did not accept {what} yet: send the request again')


def check_key(key: object, level: int = LEVEL) -> bytes:
    """Validate a key, and return it. Raises BadRequest, Outdated."""
    if type(key) is not bytes or not key:
        raise BadRequest('key is not provided')
    if len(key) > SHORT_KEY_BYTES_MAX:
        check_level(level, f'keys over {SHORT_KEY_BYTES_MAX} bytes')
    return key


def check_end(end: object) -> bytes | None:
    if end is None or (type(end) is bytes and end):
        return end
    raise BadRequest('range end must be bytes, or nil for a single key')


def check_int(value: object, name: str) -> int:
    """Return `value` if 0 <= value < 2^63, and raise BadRequest otherwise."""
    if type(value) is not int or not 0 <= value <= INT_MAX:
        raise BadRequest(f'{name} must be an integer from 0 to 2^63-1')
    return value


def check_lease(value: object, *, level: int = LEVEL) -> int:
    """Validate a lease id, and return it. Raises BadRequest, Outdated."""
    if type(value) is not int or not 0 <= value <= INT_MAX:
        if type(value) is not int or value > 0:
            raise BadRequest('lease must be an integer from -2^63 to 2^63-1')
        check_level(level, 'negative lease ids')
    return value


def parse_put(key: object, value: object = b'', lease: object = 0, flags: object = 0, *, level: int = LEVEL) -> Put:
    """Validate the arguments of a put. Raises BadRequest, TooLarge, Outdated."""
    if type(value) is not bytes:
        raise BadRequest('value must be bytes')
    if len(value) > VALUE_BYTES_MAX:
        raise TooLarge(f'value of {len(value)} bytes is over the limit of {VALUE_BYTES_MAX}')
    if type(key) is not bytes or not 0 < len(key) <= SHORT_KEY_BYTES_MAX:
        if type(key) is bytes and len(key) > KEY_BYTES_MAX:
            raise TooLarge(f'key of {len(key)} bytes is over the limit of {KEY_BYTES_MAX}')
        key = check_key(key, level)
    if type(lease) is not int or lease:
        lease = check_lease(lease, level=level)
    put = Put(key, value, lease, 0 if type(flags) is int and not flags else check_int(flags, 'flags'))
    if put.flags:
        if put.flags & _IGNORE_VALUE and value:
            raise BadRequest('value is provided')
        if put.flags & _IGNORE_LEASE and lease:
            raise BadRequest('lease is provided')
    return put


def parse_delete(key: object, end: object = None, flags: object = 0, *, level: int = LEVEL) -> Delete:
    return Delete(check_key(key, level), check_end(end), check_int(flags, 'flags'))


def parse_range(raw: Sequence[Any], level: int = LEVEL) -> RangeQuery:
    """Parse a range query, whose trailing fields may be left out. Raises BadRequest."""
    if not 1 <= len(raw) <= len(RangeQuery._fields):
        raise BadRequest('malformed range')
    for name, value in zip(RangeQuery._fields[2:], raw[2:], strict=False):
        if type(value) is not int:
            raise BadRequest(f'{name} must be an integer')
    check_key(raw[0], level)
    check_end(raw[1] if len(raw) > 1 else None)
    return RangeQuery(*raw)


def parse(compares: object, success: object, failure: object, *, level: int = LEVEL) -> Txn:
    """Parse a whole transaction. Raises BadRequest, TooLarge, Outdated."""
    found = _parse(compares, success, failure, level, TXN_OPS_MAX)
    for branch in (found.success, found.failure):
        if len(branch) > 1 or (branch and type(branch[0]) is Txn):
            _check_duplicates(branch, level)
    return found


def _parse(compares: object, success: object, failure: object, level: int, most: int) -> Txn:
    if type(compares) is not list or type(success) is not list or type(failure) is not list:
        raise BadRequest('compares and operations must be lists')
    count = max(len(compares), len(success), len(failure))
    if count > most:
        raise TooLarge(f'too many operations in txn request: {count}, the limit is {most}')
    left = most - count
    return Txn(_compares(compares, level), _operations(success, level, left), _operations(failure, level, left))


def _operations(raw: list[Any], level: int, left: int) -> list[Operation]:
    operations: list[Operation] = []
    for item in raw:
        if not isinstance(item, list) or not 2 <= len(item) <= 12:
            raise BadRequest('malformed operation')
        if item[0] == _PUT and len(item) <= 5:
            operations.append(parse_put(*item[1:], level=level))
        elif item[0] == _DELETE and len(item) <= 4:
            operations.append(parse_delete(*item[1:], level=level))
        elif item[0] == _RANGE:
            operations.append(parse_range(item[1:], level))
        elif item[0] == _TXN and len(item) == 4:
            check_level(level, 'nested transactions')
            operations.append(_parse(item[1], item[2], item[3], level, left))
        else:
            raise BadRequest('unknown operation')
    return operations


def _check_duplicates(operations: Sequence[Operation], level: int) -> tuple[set[bytes], list[Delete]]:
    """The keys that a branch may put, and its deletes. Raises BadRequest if it may put a key twice, or also delete it.

    Like etcd, this overlooks deletes that have no upper bound, and those in a later nested transaction.
    """
    puts: set[bytes] = set()
    deletes, nested = [], []
    for op in operations:
        if type(op) is Put:
            if op.key in puts:
                raise BadRequest(_DUPLICATE)
            puts.add(op.key)
        elif type(op) is Txn:
            nested.append(op)
        elif type(op) is Delete:
            deletes.append(op)
    for op in deletes:
        if op.end is None:
            if op.key in puts:
                raise BadRequest(_DUPLICATE)
        elif op.end == NO_END:
            if puts and op.key <= max(puts):
                check_level(level, 'a put and a delete of one key')
        elif any(op.key <= key < op.end for key in puts):
            raise BadRequest(_DUPLICATE)
    if nested:
        _add_nested(nested, puts, deletes)
    return puts, deletes


def _add_nested(nested: list[Txn], puts: set[bytes], deletes: list[Delete]) -> None:
    """Add the writes of nested transactions to those of their branch. Raises BadRequest."""
    own, deleted, seen = list(puts), Ranges(), 0

    def check(keys: Iterable[bytes]) -> None:
        nonlocal seen
        for op in deletes[seen:]:
            if op.end != NO_END:
                deleted.add(op.key, op.end)
        seen = len(deletes)
        if any(map(deleted.covers, keys)):
            raise BadRequest(_DUPLICATE)

    for inner in nested:
        then, otherwise = _check_duplicates(inner.success, LEVEL), _check_duplicates(inner.failure, LEVEL)
        keys = then[0] | otherwise[0]
        if not keys.isdisjoint(puts):
            raise BadRequest(_DUPLICATE)
        check(keys)
        puts |= keys
        deletes += then[1] + otherwise[1]
    check(own)


def _compares(raw: list[Any], level: int) -> list[Compare]:
    compares = []
    for item in raw:
        if not isinstance(item, list) or len(item) != 5:
            raise BadRequest('malformed compare')
        key, end, target, relation, operand = item
        if target not in _MEASURE or relation not in _RELATION:
            raise BadRequest('unknown compare target or relation')
        if type(operand) is not (bytes if target == _VALUE else int):
            raise BadRequest('compare operand has the wrong type')
        compares.append(Compare(check_key(key, level), check_end(end), target, relation, operand))
    return compares


_ABSENT = Place(0, 0, 0, 0, 0)
_MEASURE: dict[int, Callable[[Place], int]] = {
    Target.VERSION: lambda p: p.version,
    Target.CREATE: lambda p: p.create,
    Target.MOD: lambda p: p.mod,
    Target.VALUE: lambda p: 0,  # looked up in the log, see _holds
    Target.LEASE: lambda p: p.lease,
}
_RELATION: dict[int, Callable[[Any, Any], bool]] = {
    Relation.EQUAL: lambda a, b: bool(a == b),
    Relation.GREATER: lambda a, b: bool(a > b),
    Relation.LESS: lambda a, b: bool(a < b),
    Relation.NOT_EQUAL: lambda a, b: bool(a != b),
}


def holds(store: Store, compare: Compare) -> bool:
    """Whether every key of the compare's range satisfies it; a missing single key counts as all zeros, and never
    satisfies a compare of its value. An empty range holds, except for the value."""
    if compare.end is None:
        place = store.place(compare.key)
        if place is None and compare.target == _VALUE:
            return False
        return _holds(store, compare, compare.key, place or _ABSENT)
    found = list(store.places(compare.key, compare.end))
    if not found:
        return compare.target != _VALUE and _holds(store, compare, compare.key, _ABSENT)
    return all(_holds(store, compare, key, place) for key, place in found)


def _holds(store: Store, compare: Compare, key: bytes, place: Place) -> bool:
    if compare.target == _VALUE:
        return _RELATION[compare.relation](value_of(store, key), compare.operand)
    return _RELATION[compare.relation](_MEASURE[compare.target](place), compare.operand)


def value_of(store: Store, key: bytes) -> bytes:
    kv = store.current(key)
    return b'' if kv is None else unpack(kv)[1]


def execute(store: Store, transaction: Txn, changes: list[Change]) -> bytes:
    """Apply a transaction, and return its packed result. Raises what `check_steps` raises."""
    branch = choose(store, transaction)
    check_steps(store, branch.steps)
    results = run(store, branch.steps, changes)
    return b'\x93' + pack(store.revision) + pack(branch.succeeded) + pack_array(results)


def choose(store: Store, transaction: Txn) -> Branch:
    """Evaluate the compares of a transaction, and of those that are nested in its chosen branch."""
    branch, operations = Branch(True, []), transaction.success
    for compare in transaction.compares:
        if not holds(store, compare):
            branch.succeeded, operations = False, transaction.failure
            break
    for op in operations:
        branch.steps.append(choose(store, op) if isinstance(op, Txn) else op)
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
    needs_key = op.flags and op.flags & (_IGNORE_VALUE | _IGNORE_LEASE)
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


def run(store: Store, steps: Sequence[Step], changes: list[Change]) -> list[bytes]:
    """Do checked steps at the next revision; one packed result each. The revision moves iff something changed."""
    first = len(changes)
    results = _run(store, steps, store.revision + 1, changes, first)
    if len(changes) > first:
        store.revision += 1
    return results


def _run(store: Store, steps: Sequence[Step], revision: int, changes: list[Change], first: int) -> list[bytes]:
    results = []
    for op in steps:
        if isinstance(op, Put):
            results.append(_put(store, op, revision, changes, first))
        elif isinstance(op, Delete):
            results.append(_delete(store, op, revision, changes, first))
        elif isinstance(op, Branch):
            inner = pack_array(_run(store, op.steps, revision, changes, first))
            results.append(b'\x93' + pack(store.revision + (len(changes) > first)) + pack(op.succeeded) + inner)
        elif len(changes) > first:
            results.append(store.range(op, written=True)._replace(revision=revision).encode())
        else:
            results.append(store.range(op).encode())
    return results


def swap(store: Store, compares: Any, success: Any, failure: Any, level: int = LEVEL) -> Change | None:
    """Apply a winning compare-and-swap of one key, which is nearly every write of an API server.

    Returns None and changes nothing for any other transaction. Raises what parsing the transaction would raise.
    """
    match compares, success, failure:
        case [[key, None, target, relation, mod]], [[then, put_key, value, lease]], [[otherwise, read_key]] if (
            (target, relation, then, otherwise) == _SWAP and key == put_key == read_key and type(mod) is int
        ):
            parse_put(check_key(key, level), value, lease, level=level)
            if store.mod_revision(key) == mod and (not lease or lease in store.leases):
                store.revision += 1
                return store.put(key, value, lease, store.revision, 0)
    return None


def _put(store: Store, op: Put, revision: int, changes: list[Change], first: int) -> bytes:
    value, lease = op.value, op.lease
    previous = _NIL
    if op.flags:
        if op.flags & _PREV_KV:
            previous = store.current(op.key) or _NIL
        if op.flags & _IGNORE_VALUE:
            value = value_of(store, op.key)
        if op.flags & _IGNORE_LEASE:
            place = store.place(op.key)
            lease = place.lease if place else 0
    changes.append(store.put(op.key, value, lease, revision, len(changes) - first))
    return b'\x92' + pack(revision) + previous


def _delete(store: Store, op: Delete, revision: int, changes: list[Change], first: int) -> bytes:
    previous = []
    deleted = 0
    for key in store.keys(op.key, op.end):
        if op.flags & _PREV_KV:
            previous.append(store.current(key) or _NIL)
        change = store.delete(key, revision, len(changes) - first)
        if change is not None:
            changes.append(change)
            deleted += 1
    return b'\x93' + pack(store.revision + (len(changes) > first)) + pack(deleted) + pack_array(previous)
