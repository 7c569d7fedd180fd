"""A recorded request of any protocol, as a call of `kubeling.localstore.model.Model`."""

from collections.abc import Callable, Hashable, Mapping, Sequence
from dataclasses import dataclass, field
from typing import Any

from kstore.errors import StoreError
from kstore.model import Do, GetReply, PutFlag, RangeFlag, RangeQuery, RangeReply, TxnReply
from kubeling.localstore.history import Operation

REFUSED = StoreError('refused')
"""The result of a request after which nothing has been done."""


@dataclass(slots=True)
class Request:
    kind: str
    """Empty for a call whose response tells nothing about the keys."""
    arguments: tuple[Any, ...]
    result: Callable[[bytes], Any]
    """Decodes a response. It gives REFUSED for a refusal, and None for an error that leaves the outcome open."""
    options: Mapping[str, Any] = field(default_factory=dict)
    is_write: bool = False
    identity: Hashable = None
    """What the repetitions of a write share."""

    def operation(self, client: str, began: int, ended: int, result: Any) -> Operation:
        if self.kind == 'get' and isinstance(result, RangeReply) and result.count == len(result.kvs) <= 1:
            result = GetReply(result.revision, next(iter(result.kvs), None))
        return Operation(client, self.kind, self.arguments, began, ended, result, self.options)


def read(query: RangeQuery, result: Callable[[bytes], Any], *, serializable: bool) -> Request:
    options: dict[str, Any] = {'revision': query.revision, 'serializable': serializable}
    flags = query.flags & ~int(RangeFlag.SERIALIZABLE)
    if query._replace(flags=flags) == RangeQuery(query.key, revision=query.revision):
        return Request('get', (query.key,), result, options)
    options |= {
        'limit': query.limit,
        'count_only': bool(flags & int(RangeFlag.COUNT_ONLY)),
        'keys_only': bool(flags & int(RangeFlag.KEYS_ONLY)),
    }
    if query.sort_target or query.sort_order:
        options['sort'] = query.sort_target, query.sort_order
    if any(bounds := (query.min_mod, query.max_mod, query.min_create, query.max_create)):
        options['bounds'] = bounds
    return Request('range', (query.key, query.end), result, options)


def put(result: Callable[[bytes], Any], key: bytes, value: bytes, lease: int = 0, flags: int = 0) -> Request:
    if flags & int(PutFlag.IGNORE_VALUE | PutFlag.IGNORE_LEASE):  # only a transaction of the model has these
        return txn(lambda response: _alone(result(response)), [], [[int(Do.PUT), key, value, lease, flags]], [])
    options = {'lease': lease, 'prev_kv': bool(flags & int(PutFlag.PREV_KV))}
    return Request('put', (key, value), result, options, is_write=True)


def delete(result: Callable[[bytes], Any], key: bytes, end: bytes | None = None, flags: int = 0) -> Request:
    return Request('delete_range', (key, end), result, {'prev_kv': bool(flags & int(PutFlag.PREV_KV))}, is_write=True)


def txn(
    result: Callable[[bytes], Any], compare: Sequence[Any], success: Sequence[Any], failure: Sequence[Any]
) -> Request:
    is_write = any(operation[0] != Do.RANGE for operation in (*success, *failure))
    return Request('txn', (compare, success, failure), result, is_write=is_write)


def _alone(result: Any) -> Any:
    """The result of a transaction with one operation."""
    return result if isinstance(result, StoreError | None) else TxnReply(result.revision, True, [result])
