"""Decodes the recorded requests and responses of the store's own protocol."""

from collections.abc import Callable, Sequence
from functools import partial
from typing import Any

from kstore.command import Action, Command
from kstore.errors import BY_CODE, OK, StoreError
from kstore.model import DeleteReply, Do, KeyValue, RangeFlag, RangeQuery, RangeReply, TxnReply, WriteReply, key_value
from kstore.mvcc import operations
from kstore.wire import Op, unpack
from kubeling.localstore import requests
from kubeling.localstore.history import CERTAIN, UNTOLD
from kubeling.localstore.requests import REFUSED, Request


class _Beginning(list[KeyValue]):  # noqa: PLW1641 — a list has no hash
    """The part of a range that has fitted into one response. It equals each list that begins with it."""

    def __eq__(self, other: object) -> bool:
        return isinstance(other, list) and other[: len(self)] == list(self)


def request(payload: bytes) -> Request | None:
    """The call that a frame asks for; None if it is malformed, or does not read or write keys."""
    try:
        match unpack(payload)[1:]:
            case [Op.RANGE, *query]:
                return _read(operations.parse_range(query))
            case [Op.WRITE, bytes(command), *_]:
                return _write(Command.decode(command))
            case [Op.REVISION]:
                return Request('revision', (), partial(_result, int))
    except StoreError:  # the member has refused it too
        return None
    return None


def _read(query: RangeQuery) -> Request:
    return requests.read(query, partial(_result, _range), serializable=bool(query.flags & int(RangeFlag.SERIALIZABLE)))


def _write(command: Command) -> Request | None:
    command.check_argument_count()
    arguments = command.arguments
    match command.action:
        case Action.PUT:
            operations.parse([], [[int(Do.PUT), *arguments]], [])
            found = requests.put(partial(_result, _put), *arguments)
        case Action.DELETE:
            operations.parse([], [[int(Do.DELETE), *arguments]], [])
            found = requests.delete(partial(_result, _delete), *arguments)
        case Action.TXN:
            operations.parse(*arguments)
            found = requests.txn(partial(_result, partial(_txn, arguments)), *arguments)
        case _:
            return None
    found.identity = (command.client, command.sequence) if command.client else None
    return found


def _result(decode: Callable[[Any], Any], payload: bytes) -> Any:
    _, code, body = unpack(payload)
    if code == OK:
        return decode(body)
    return REFUSED if issubclass(BY_CODE[code], CERTAIN) else None


def _range(raw: Sequence[Any]) -> RangeReply:
    revision, count, more, kvs, is_cut = raw
    found = [KeyValue(*kv) for kv in kvs]
    if is_cut:  # the client asks for the rest in further calls
        return RangeReply(revision, count if found else UNTOLD, UNTOLD, _Beginning(found))
    return RangeReply(revision, count, more, found)


def _put(raw: Sequence[Any]) -> WriteReply:
    return WriteReply(raw[0], key_value(raw[1]))


def _delete(raw: Sequence[Any]) -> DeleteReply:
    return DeleteReply(raw[0], raw[1], [KeyValue(*kv) for kv in raw[2]])


def _txn(asked: Sequence[Any], raw: Sequence[Any]) -> TxnReply:
    revision, succeeded, results = raw
    decoders: dict[int, Callable[[Any], Any]] = {Do.PUT: _put, Do.DELETE: _delete, Do.RANGE: _range}
    steps = zip(asked[1 if succeeded else 2], results, strict=True)
    replies = [_txn(step[1:], done) if step[0] == Do.TXN else decoders[step[0]](done) for step, done in steps]
    return TxnReply(revision, succeeded, replies)
