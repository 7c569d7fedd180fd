"""etcd's KV service. Source of its semantics: etcd's server/etcdserver/v3_server.go and apply.go."""

import asyncio
from collections.abc import Callable, Sequence
from functools import partial
from typing import Any

from kcore.etcd import errors
from kcore.etcd import messages as pb
from kcore.network.grpc.calls import Call
from kcore.pacing import run_in_slices
from kcore.protobuf import varint
from kstore.command import Action
from kstore.errors import ResultTooLarge, StoreError
from kstore.etcdapi import translation
from kstore.etcdapi.core import EtcdApi, Handler, Parts, has_ended
from kstore.etcdapi.deferred import Deferred, wide_reads
from kstore.etcdapi.proposer import Write
from kstore.etcdapi.reader import RangeReader
from kstore.etcdapi.results import RESULTS_BYTES_MAX, Allowance, estimate
from kstore.member.tickets import Respond, answer_of, unpack_result
from kstore.model import Do
from kstore.mvcc import operations
from kstore.wire import pack

SWEEP_POLL_S = 0.02
_SUCCEEDED: bytes = pb.TxnResponse(succeeded=True).SerializeToString()


class KeyValues:
    """etcd's KV service: Range, Put, DeleteRange, Txn and Compact."""

    def __init__(self, api: EtcdApi) -> None:
        self._api = api
        self._store = api.member.store
        self._reader = RangeReader(api)
        self._results = Allowance()

    def handlers(self) -> dict[str, Handler]:
        return {
            'KV/Range': self._reader.range,
            'KV/Put': self.put,
            'KV/DeleteRange': self.delete,
            'KV/Txn': self.txn,
            'KV/Compact': self.compact,
        }

    def put(self, call: Call, request: pb.PutRequest) -> None:
        put = translation.put(request)
        size = estimate(self._store, (Do.PUT, *put)) if request.prev_kv else 0
        self._write(call, Action.PUT, put, _put_response, size)

    def delete(self, call: Call, request: pb.DeleteRangeRequest) -> None:
        delete = translation.delete(request)
        self._write(call, Action.DELETE, delete, _delete_response, estimate(self._store, (Do.DELETE, *delete)))

    def txn(self, call: Call, request: pb.TxnRequest) -> None:
        asked = compares, success, failure = translation.transaction(request)
        if all(op[0] == Do.RANGE for op in (*success, *failure)):
            serializable = all(op.request_range.serializable for op in (*request.success, *request.failure))
            self._reader.txn(call, asked, serializable=serializable)
            return
        if len(success) > 1 or len(failure) > 1:
            operations.parse(*asked)  # a duplicate key is refused without a log entry
        guard = compares[0][0] if len(compares) == 1 and compares[0][1] is None else None
        size = estimate(self._store, (Do.TXN, *asked))
        if size > RESULTS_BYTES_MAX or any(wide_reads(asked)):
            self._api.serve(call, self._txn_with_ranges(call, asked, size, guard))
        else:
            self._write(call, Action.TXN, asked, partial(_txn_response, asked), size, guard=guard)

    async def _txn_with_ranges(
        self, call: Call, asked: translation.Transaction, size: int, guard: bytes | None
    ) -> Parts:
        """Replicate a transaction, and read its long ranges here: see `kstore.etcdapi.deferred`."""
        api = self._api
        deferred = Deferred(self._store, asked)
        with self._store.holding(deferred.oldest):
            if deferred.is_shortened:  # the state machine does not see which keys are read
                await api.up_to_date()
                api.member.fsm.auth.check_txn(api.caller(call), operations.parse(*asked))
            propose = partial(self._propose, call, Action.TXN, deferred.command, size=size, guard=guard)
            result = await answer_of(lambda respond, _: propose(respond))
            api.acknowledged = max(api.acknowledged, result[0])
            if deferred.is_whole(result):
                return [api.header_field(result[0]), _txn_response(asked, result)]
            try:
                if self._store.revision < result[0]:
                    await api.up_to_date()
                async with api.member.reads.long.taken_by(call.client):
                    return [api.header_field(result[0]), *await run_in_slices(deferred.response(result))]
            except StoreError as e:  # its own status would tell the client that nothing was written
                raise ResultTooLarge(f'the transaction was applied at revision {result[0]}, but not read: {e}') from e

    async def compact(self, call: Call, request: pb.CompactionRequest) -> pb.CompactionResponse:
        if request.revision < 0:
            raise errors.COMPACTED()
        (revision,) = await self._api.write(call, Action.COMPACT, request.revision)
        if request.physical:
            await self._api.up_to_date()
            while self._store.sweeping:  # noqa: ASYNC110 — the flusher sweeps in slices
                await asyncio.sleep(SWEEP_POLL_S)
        return pb.CompactionResponse(header=self._api.acknowledge(revision))

    def _write(
        self,
        call: Call,
        action: Action,
        arguments: Sequence[Any],
        encode: Callable[[Any], bytes],
        size: int,
        *,
        guard: bytes | None = None,
    ) -> None:
        """Replicate a write, and reply with its encoded result. `size` is the estimated size of that result."""
        self._propose(call, action, arguments, partial(self._reply, call, encode), size=size, guard=guard)

    def _reply(self, call: Call, encode: Callable[[Any], bytes], packed: bytes) -> None:
        api = self._api
        try:  # as in `Call.run`, whose call would cost each reply
            result = unpack_result(packed)
            revision = result[0]
            if revision > api.acknowledged:  # noqa: PLR1730 — `max` is a slow call
                api.acknowledged = revision
            call.reply(api.header_field(revision) + encode(result))
        except Exception as e:
            call.end(e)

    def _propose(
        self, call: Call, action: Action, arguments: Sequence[Any], respond: Respond, *, size: int, guard: bytes | None
    ) -> None:
        """Replicate a command once there is room for its result, unless the call has closed by then."""
        proposer = self._api.proposer
        caller = self._api.caller(call)
        gave_up = partial(has_ended, call)
        if not size:
            proposer.propose(Write(action, arguments, respond, gave_up, caller, guard, call.client))
            return

        def answered(packed: bytes) -> None:
            respond(packed)
            self._results.give_back(size)

        def start() -> None:
            if call.is_closed:
                self._results.give_back(size)
            else:
                proposer.propose(Write(action, arguments, answered, gave_up, caller, guard, call.client))

        self._results.take(call.client, size, lambda: len(pack(arguments)), start)


def _put_response(result: Sequence[Any]) -> bytes:
    return b'' if result[1] is None else bytes(translation.fill_put(pb.PutResponse(), result).SerializeToString())


def _delete_response(result: Sequence[Any]) -> bytes:
    return bytes(translation.fill_delete(pb.DeleteRangeResponse(), result).SerializeToString())


def _txn_response(asked: translation.Transaction, result: Sequence[Any]) -> bytes:
    """Encode a TxnResponse. Neighbours with equal results, such as puts, are encoded once."""
    _, succeeded, results = result
    parts = [_SUCCEEDED] if succeeded else []
    previous = None
    field = b''
    for op, done in zip(asked[1 if succeeded else 2], results, strict=True):
        if (op[0], done) != previous:
            previous = op[0], done
            response = translation.fill_operation(pb.ResponseOp(), op, done).SerializeToString()
            field = b'\x1a' + varint(len(response)) + response
        parts.append(field)
    return b''.join(parts)
