"""Decodes the recorded requests and responses of etcd's protocol. Those of its JSON gateway are protobuf by then."""

from collections.abc import Callable
from functools import partial
from typing import Any

from kcore.etcd.methods import METHODS
from kcore.network.grpc.status import GrpcError
from kstore.errors import StoreError
from kstore.etcdapi import translation
from kstore.model import DeleteReply, KeyValue, RangeReply, TxnReply, WriteReply
from kstore.mvcc import operations
from kubeling.localstore import requests
from kubeling.localstore.history import UNTOLD
from kubeling.localstore.requests import Request

_HOLDERS: dict[str, Callable[[Any], bytes]] = {
    'Lock/Lock': lambda response: response.key,
    'Election/Campaign': lambda response: response.leader.key,
    'Election/Leader': lambda response: response.kv.key,
}


def request(method: str, encoded: bytes) -> Request | None:
    """The call that a message asks for; None if it is malformed."""
    asked = METHODS[method].request.FromString(encoded)
    try:
        match method:
            case 'KV/Range':
                return requests.read(translation.query(asked), _result(method, _range), serializable=asked.serializable)
            case 'KV/Put':
                return requests.put(_result(method, _put), *translation.put(asked))
            case 'KV/DeleteRange':
                return requests.delete(_result(method, _delete), *translation.delete(asked))
            case 'KV/Txn':
                return _transaction(asked)
    except GrpcError, StoreError:  # the member has refused it too
        return None
    if method in _HOLDERS:
        return Request('holder', (asked.name,), _result(method, _HOLDERS[method]), is_write=method != 'Election/Leader')
    return Request('', (), bytes, is_write=True)


def queue(method: str, encoded: bytes) -> bytes:
    """The name of the lock or the election that a message concerns, or the key that it names."""
    asked = METHODS[method].request.FromString(encoded)
    if method == 'Lock/Unlock':
        return bytes(asked.key)
    return bytes(asked.name if method in _HOLDERS else asked.leader.key)


def _transaction(asked: Any) -> Request:
    transaction = translation.transaction(asked)
    operations.parse(*transaction)
    found = requests.txn(_result('KV/Txn', _txn), *transaction)
    # As in etcd, a member answers by itself unless a read asks for more. So it does if there are only comparisons.
    if all(op.request_range.serializable for op in (*asked.success, *asked.failure)):
        found.options = {'serializable': True}
    return found


def _result(method: str, decode: Callable[[Any], Any]) -> Callable[[bytes], Any]:
    return partial(_decoded, METHODS[method].response, decode)


def _decoded(message: Any, decode: Callable[[Any], Any], encoded: bytes) -> Any:
    return decode(message.FromString(encoded))


def _key_value(kv: Any) -> KeyValue:
    return KeyValue(kv.key, kv.value, kv.create_revision, kv.mod_revision, kv.version, kv.lease)


def _range(response: Any) -> RangeReply:
    return RangeReply(response.header.revision, response.count, response.more, list(map(_key_value, response.kvs)))


def _put(response: Any) -> WriteReply:
    return WriteReply(response.header.revision, _key_value(response.prev_kv) if response.HasField('prev_kv') else None)


def _delete(response: Any) -> DeleteReply:
    return DeleteReply(response.header.revision, response.deleted, list(map(_key_value, response.prev_kvs)))


def _txn(response: Any, *, is_nested: bool = False) -> TxnReply:
    decoders: dict[str, Callable[[Any], Any]] = {
        'response_range': _range,
        'response_put': _put,
        'response_delete_range': _delete,
        'response_txn': partial(_txn, is_nested=True),
    }
    fields = [(op.WhichOneof('response'), op) for op in response.responses]
    results = [decoders[name](getattr(op, name)) for name, op in fields]
    return TxnReply(UNTOLD if is_nested else response.header.revision, response.succeeded, results)
