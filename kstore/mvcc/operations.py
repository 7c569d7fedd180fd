"""Parses and validates the operations of a write, without reading the store.

The parsers take the store's `level` (see `kstore.wire.LEVEL`). At level 1 they raise Outdated for what needs level 2.
Source: etcd 3.5, server/etcdserver/api/v3rpc/key.go.
"""

from collections.abc import Iterable, Sequence
from dataclasses import dataclass
from typing import Any, NamedTuple

from kstore.errors import BadRequest, Outdated, TooLarge
from kstore.model import NO_END, Do, PutFlag, RangeQuery, Relation, Target
from kstore.mvcc.ranges import KeyRanges
from kstore.wire import LEVEL

TXN_OPS_MAX = 128
"""The most compares of a transaction, and the most operations in one of its branches.

A nested transaction may have as many as the longest list of the enclosing one leaves over.
"""
KEY_BYTES_MAX = VALUE_BYTES_MAX = 1536 * 1024
SHORT_KEY_BYTES_MAX = 480
"""The longest key at level 1."""
INT_MAX = (1 << 63) - 1
_PUT, _DELETE, _RANGE, _TXN = map(int, Do)  # a look-up in an enum takes 0.1 µs, and `&` on a flag ten times that
PREV_KV, IGNORE_VALUE, IGNORE_LEASE = map(int, (PutFlag.PREV_KV, PutFlag.IGNORE_VALUE, PutFlag.IGNORE_LEASE))
_VALUE = int(Target.VALUE)
_TARGETS = tuple(map(int, Target))  # a look-up in a set raises TypeError if a client sends a list
_RELATIONS = tuple(map(int, Relation))
_DUPLICATE = 'duplicate key given in txn request'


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


Operation = Put | Delete | RangeQuery | Txn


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


def check_put_arguments(key: object, value: object, lease: object, flags: object, level: int) -> None:
    """Validate the arguments of a put. Raises BadRequest, TooLarge, Outdated."""
    if type(value) is not bytes:
        raise BadRequest('value must be bytes')
    if len(value) > VALUE_BYTES_MAX:
        raise TooLarge(f'value of {len(value)} bytes is over the limit of {VALUE_BYTES_MAX}')
    if type(key) is not bytes or not 0 < len(key) <= SHORT_KEY_BYTES_MAX:
        if type(key) is bytes and len(key) > KEY_BYTES_MAX:
            raise TooLarge(f'key of {len(key)} bytes is over the limit of {KEY_BYTES_MAX}')
        check_key(key, level)
    if type(lease) is not int or lease:
        check_lease(lease, level=level)
    if type(flags) is not int or flags:
        bits = check_int(flags, 'flags')
        if bits & IGNORE_VALUE and value:
            raise BadRequest('value is provided')
        if bits & IGNORE_LEASE and lease:
            raise BadRequest('lease is provided')


def parse_put(key: Any, value: Any = b'', lease: Any = 0, flags: Any = 0, *, level: int = LEVEL) -> Put:
    check_put_arguments(key, value, lease, flags, level)
    return Put(key, value, lease, flags)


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
    deletes = []
    nested = []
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
    own = list(puts)
    deleted = KeyRanges()
    seen = 0

    def check(keys: Iterable[bytes]) -> None:
        nonlocal seen
        for op in deletes[seen:]:
            if op.end != NO_END:
                deleted.add(op.key, op.end)
        seen = len(deletes)
        if any(map(deleted.covers, keys)):
            raise BadRequest(_DUPLICATE)

    for inner in nested:
        then = _check_duplicates(inner.success, LEVEL)
        otherwise = _check_duplicates(inner.failure, LEVEL)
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
        if target not in _TARGETS or relation not in _RELATIONS:
            raise BadRequest('unknown compare target or relation')
        if type(operand) is not (bytes if target == _VALUE else int):
            raise BadRequest('compare operand has the wrong type')
        compares.append(Compare(check_key(key, level), check_end(end), target, relation, operand))
    return compares
