"""etcd's KV service. Source of its semantics: etcd's server/etcdserver/v3_server.go and apply.go."""

from __future__ import annotations

import asyncio
from collections.abc import Callable, Sequence
from functools import partial
from typing import Any

from kcore.etcd import errors
from kcore.etcd import messages as pb
from kcore.network.grpc.calls import Call
from kstore.command import Action
from kstore.door import translation
from kstore.door.core import Door, Handler
from kstore.door.proposer import outcome
from kstore.door.reader import Reader
from kstore.model import Do
from kstore.mvcc import txn

SWEEP_POLL_S = 0.02


class KeyValues:
    """Range, Put, DeleteRange, Txn and Compact."""

    def __init__(self, door: Door) -> None:
        self._door = door
        self._reader = Reader(door)

    def handlers(self) -> dict[str, Handler]:
        return {
            'KV/Range': self._reader.range, 'KV/Put': self.put, 'KV/DeleteRange': self.delete, 'KV/Txn': self.txn,
            'KV/Compact': self.compact,
        }  # fmt: skip

    def put(self, call: Call, request: pb.PutRequest) -> None:
        self._write(call, Action.PUT, translation.put(request), _put_response)

    def delete(self, call: Call, request: pb.DeleteRangeRequest) -> None:
        self._write(call, Action.DELETE, translation.delete(request), _delete_response)

    def txn(self, call: Call, request: pb.TxnRequest) -> None:
        asked = compares, success, failure = translation.transaction(request)
        if all(op[0] == Do.RANGE for op in (*success, *failure)):
            serializable = all(op.request_range.serializable for op in (*request.success, *request.failure))
            self._reader.txn(call, asked, serializable=serializable)
            return
        if len(success) > 1 or len(failure) > 1:
            txn.parse(*asked)  # a duplicate key is refused without a log entry
        guard = compares[0][0] if len(compares) == 1 and compares[0][1] is None else None
        self._write(call, Action.TXN, asked, partial(_txn_response, asked), guard)

    async def compact(self, call: Call, request: pb.CompactionRequest) -> pb.CompactionResponse:
        if request.revision < 0:
            raise errors.COMPACTED()
        (revision,) = await self._door.write(call, Action.COMPACT, request.revision)
        if request.physical:
            await self._door.up_to_date()
            while self._door.member.store.sweeping:  # noqa: ASYNC110 — the flusher sweeps in slices
                await asyncio.sleep(SWEEP_POLL_S)
        return pb.CompactionResponse(header=self._door.header(revision))

    def _write(
        self, call: Call, action: Action, arguments: Sequence[Any], encode: Callable[[Any], bytes],
        guard: bytes | None = None,
    ) -> None:  # fmt: skip
        def answer(packed: bytes) -> None:
            result = outcome(packed)
            self._door.acknowledged = max(self._door.acknowledged, result[0])
            call.reply(self._door.header_field(result[0]) + encode(result))

        self._door.proposer.propose(action, arguments, partial(call.run, answer), self._door.caller(call), guard)


def _put_response(result: Sequence[Any]) -> bytes:
    return b'' if result[1] is None else bytes(translation.fill_put(pb.PutResponse(), result).SerializeToString())


def _delete_response(result: Sequence[Any]) -> bytes:
    return bytes(translation.fill_delete(pb.DeleteRangeResponse(), result).SerializeToString())


def _txn_response(asked: translation.Transaction, result: Sequence[Any]) -> bytes:
    return bytes(translation.fill_txn(pb.TxnResponse(), asked, result).SerializeToString())
