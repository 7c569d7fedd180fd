"""Translates etcd's key-value requests into the store's, and the store's results into etcd's responses.

A request is checked as etcd checks it, and in the same order. Source: etcd's server/etcdserver/api/v3rpc/key.go.
"""

from collections.abc import Iterable, Sequence
from typing import Any

from kcore.etcd import errors
from kcore.etcd import messages as pb
from kcore.network.grpc.status import Code, GrpcError
from kcore.protobuf import varint
from kstore.model import Do, PutFlag, RangeFlag, RangeQuery, SortOrder, SortTarget
from kstore.mvcc.operations import TXN_OPS_MAX

_PUT, _DELETE, _RANGE, _TXN = map(int, (Do.PUT, Do.DELETE, Do.RANGE, Do.TXN))
_PREV_KV, _IGNORE_VALUE, _IGNORE_LEASE = map(int, (PutFlag.PREV_KV, PutFlag.IGNORE_VALUE, PutFlag.IGNORE_LEASE))
_COUNT_ONLY = int(RangeFlag.COUNT_ONLY)
_KEYS_ONLY = int(RangeFlag.KEYS_ONLY)
_TARGETS = frozenset(SortTarget)
_ORDERS = frozenset(SortOrder)
_OPERANDS = dict(enumerate(('version', 'create_revision', 'mod_revision', 'value', 'lease')))
"""The field of a compare that holds the operand, by target. Targets and relations have etcd's numbers in the store."""
_PLAIN = RangeQuery(b'')[1:]
_ONE_BYTES = 2
"""The encoded size of a field that is 1 or true."""

Transaction = tuple[list[Any], list[Any], list[Any]]
"""The compares of a transaction and its two branches."""


# -- requests. All raise GrpcError -----------------------------------------------------------------------------------


def plain_key(request: pb.RangeRequest) -> bytes:
    """The key of a plain get of one key's newest version; empty for any other request.

    The encoded size shows that no other field is set, which is cheaper than reading them all.
    """
    key: bytes = request.key
    size = 1 + len(varint(len(key))) + len(key)
    if request.serializable:
        size += _ONE_BYTES
    if request.limit == 1:  # as kube-apiserver asks
        size += _ONE_BYTES
    return key if request.ByteSize() == size else b''


def query(request: pb.RangeRequest) -> RangeQuery:
    key = request.key
    if not key:
        raise errors.EMPTY_KEY()
    if request.sort_target not in _TARGETS or request.sort_order not in _ORDERS:
        raise GrpcError(Code.INVALID_ARGUMENT, 'etcdserver: invalid sort option')
    return RangeQuery(
        key,
        request.range_end or None,
        max(request.limit, 0),
        max(request.revision, 0),
        (_COUNT_ONLY if request.count_only else 0) | (_KEYS_ONLY if request.keys_only else 0),
        request.sort_target,
        request.sort_order,
        request.min_mod_revision,
        request.max_mod_revision,
        request.min_create_revision,
        request.max_create_revision,
    )


def put(request: pb.PutRequest) -> tuple[Any, ...]:
    key = request.key
    value = request.value
    lease = request.lease
    flags = _PREV_KV if request.prev_kv else 0
    if not key:
        raise errors.EMPTY_KEY()
    if request.ignore_value:
        if value:
            raise errors.VALUE_PROVIDED()
        flags |= _IGNORE_VALUE
    if request.ignore_lease:
        if lease:
            raise errors.LEASE_PROVIDED()
        flags |= _IGNORE_LEASE
    return (key, value, lease, flags) if flags else (key, value, lease)


def delete(request: pb.DeleteRangeRequest) -> tuple[Any, ...]:
    if not request.key:
        raise errors.EMPTY_KEY()
    return request.key, request.range_end or None, (_PREV_KV if request.prev_kv else 0)


def transaction(request: pb.TxnRequest, ops_left: int = TXN_OPS_MAX) -> Transaction:
    """Translate etcd's TxnRequest. `ops_left` is the number of operations that the enclosing transactions allow."""
    ops_left -= max(len(request.compare), len(request.success), len(request.failure))
    if ops_left < 0:
        raise errors.TOO_MANY_OPS()
    compares = [_compare(compare) for compare in request.compare]
    return (
        compares,
        [_operation(op, ops_left) for op in request.success],
        [_operation(op, ops_left) for op in request.failure],
    )


def _compare(compare: pb.Compare) -> list[Any]:
    if not compare.key:
        raise errors.EMPTY_KEY()
    operand = getattr(compare, _OPERANDS.get(compare.target, 'version'))
    return [compare.key, compare.range_end or None, compare.target, compare.result, operand]


def _operation(op: pb.RequestOp, ops_left: int) -> list[Any]:
    """Translate one operation of a transaction.

    Trailing defaults are left out, so that a compare-and-swap is recognised.
    """
    match op.WhichOneof('request'):
        case 'request_put':
            return [_PUT, *put(op.request_put)]
        case 'request_range':
            read = query(op.request_range)
            return [_RANGE, read.key] if read[1:] == _PLAIN else [_RANGE, *read]
        case 'request_delete_range':
            return [_DELETE, *delete(op.request_delete_range)]
        case 'request_txn':
            return [_TXN, *transaction(op.request_txn, ops_left)]
    raise errors.KEY_NOT_FOUND()


# -- responses, without their outermost header -----------------------------------------------------------------------


def key_value(raw: Sequence[Any]) -> pb.KeyValue:
    key, value, create, mod, version, lease = raw
    return pb.KeyValue(key=key, value=value, create_revision=create, mod_revision=mod, version=version, lease=lease)


def add_key_values(field: Any, kvs: Iterable[Sequence[Any]]) -> None:
    """Append the store's key-values to a repeated protobuf field."""
    add = field.add
    for key, value, create, mod, version, lease in kvs:
        add(key=key, value=value, create_revision=create, mod_revision=mod, version=version, lease=lease)


def fill_put(response: pb.PutResponse, result: Sequence[Any]) -> pb.PutResponse:
    if result[1] is not None:
        response.prev_kv.CopyFrom(key_value(result[1]))
    return response


def fill_delete(response: pb.DeleteRangeResponse, result: Sequence[Any]) -> pb.DeleteRangeResponse:
    response.deleted = result[1]
    add_key_values(response.prev_kvs, result[2])
    return response


def fill_txn(response: pb.TxnResponse, asked: Sequence[Any], result: Sequence[Any]) -> pb.TxnResponse:
    """Fill a TxnResponse from the result of the transaction `asked`.

    The header of an operation has only a revision, and that of a nested transaction is empty.
    """
    _, response.succeeded, results = result
    for op, done in zip(asked[1 if response.succeeded else 2], results, strict=True):
        fill_operation(response.responses.add(), op, done)
    return response


def fill_operation(response: pb.ResponseOp, op: Sequence[Any], done: Sequence[Any]) -> pb.ResponseOp:
    if op[0] == _PUT:
        fill_put(response.response_put, done).header.revision = done[0]
    elif op[0] == _DELETE:
        fill_delete(response.response_delete_range, done).header.revision = done[0]
    elif op[0] == _TXN:
        fill_txn(response.response_txn, op[1:], done).header.SetInParent()
    elif done[4]:  # the values have grown since their size was estimated
        raise GrpcError(Code.RESOURCE_EXHAUSTED, 'etcdserver: the transaction was applied, but it read too much')
    else:
        found = response.response_range
        found.header.revision, found.count, found.more = done[:3]
        add_key_values(found.kvs, done[3])
    return response
