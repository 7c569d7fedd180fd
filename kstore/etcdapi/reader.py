"""Serves ranges, and transactions that only read, from the local state.

etcd answers a range of any length with one message. A long one is read here in steps, at one revision, so that Raft and
other requests are served in between.
"""

from collections.abc import Callable, Iterable, Sequence
from functools import partial

from msgpack import unpackb

from kcore.etcd import errors
from kcore.etcd import messages as pb
from kcore.network.grpc.calls import Call
from kcore.network.grpc.status import Code, GrpcError
from kcore.pacing import finish
from kcore.protobuf import BYTES, message, varint
from kcore.steps import SteppedJob, Steps
from kstore.command import Caller
from kstore.etcdapi import translation
from kstore.etcdapi.core import EtcdApi, Parts
from kstore.etcdfile.keyvalues import VARINTS, encode
from kstore.model import RangeQuery
from kstore.mvcc import operations, txn
from kstore.mvcc.reading import UNLIMITED, AnswerLimits, Listing, RangeRead, RangeResult, keys_only
from kstore.mvcc.records import Fields
from kstore.mvcc.store import Store
from kstore.mvcc.walk import Moment, Row

REPLY_BYTES_MAX = 192 * 1024 * 1024
"""The size limit of the key-values in one response."""

Plan = Callable[[], Steps[Parts]]
"""A function that begins a read. It checks the permission, and answers from the state at its first step."""


def embedded(number: int, parts: Parts) -> Parts:
    """Encode a protobuf message as the field `number` of an enclosing message."""
    return [varint(number << 3 | BYTES) + varint(sum(map(len, parts))), *parts]


def _kvs_fields(kvs: Iterable[Fields]) -> bytes:
    """Encode key-values as the field `kvs` of a RangeResponse."""
    parts: list[bytes] = []
    for kv in map(encode, kvs):
        parts += b'\x12', VARINTS[len(kv)], kv
    return b''.join(parts)


class _ProtobufListing(Listing):
    """Encodes the key-values of a RangeResponse, in pieces that can be concatenated."""

    def with_values(self, kvs: list[bytes]) -> list[bytes]:
        return [_kvs_fields(map(unpackb, kvs))]

    def without_values(self, rows: Sequence[Row]) -> list[bytes]:
        return [_kvs_fields(keys_only(rows))]


_PROTOBUF = _ProtobufListing()
_COUNT_OF_ONE = message((4, 1))


class Reply:
    """Reads and encodes the ranges of one response."""

    def __init__(self, store: Store) -> None:
        self._store = store
        self._left = REPLY_BYTES_MAX

    @property
    def room(self) -> AnswerLimits:
        return AnswerLimits(self._left, UNLIMITED, counts_values=False)

    def range(self, query: RangeQuery, moment: Moment) -> Steps[Parts]:
        """Read and encode a range at a moment that the caller holds, unless the query names a revision."""
        if query.revision:
            moment = Moment(query.revision)
        found = yield from RangeRead(self._store, query, moment, self.room, listing=_PROTOBUF).result()
        return self.fields(found)

    def fields(self, found: RangeResult) -> Parts:
        """The fields of a RangeResponse but the header. Raises GrpcError if it is too large."""
        self._left -= sum(map(len, found.kvs))
        if found.cut or self._left <= 0:
            text = f'etcdserver: the response is larger than {REPLY_BYTES_MAX} bytes; read it in parts with a limit'
            raise GrpcError(Code.RESOURCE_EXHAUSTED, text)
        return [*found.kvs, message((3, found.more), (4, found.total))]


class RangeReader:
    def __init__(self, api: EtcdApi) -> None:
        self._api = api
        self._member = api.member
        self._store = api.member.store
        self._turns = api.member.reads

    def range(self, call: Call, request: pb.RangeRequest) -> None:
        serializable = request.serializable
        if not serializable and self._member.node.is_learner:
            raise errors.NOT_SUPPORTED_FOR_LEARNER()
        key = translation.plain_key(request)
        if key:
            read = partial(self._read_one, call, self._api.caller(call), key)
        else:
            query = translation.query(request)
            read = partial(self._read, call, partial(self._range, self._api.caller(call), query))
        self._when_readable(call, read, serializable=serializable)

    def txn(self, call: Call, asked: translation.Transaction, *, serializable: bool) -> None:
        """Serve a transaction whose operations are all ranges."""
        transaction = operations.parse(*asked)
        plan = partial(self._txn, self._api.caller(call), transaction)
        self._when_readable(call, partial(self._read, call, plan), serializable=serializable)

    def _range(self, caller: Caller | None, query: RangeQuery) -> Steps[Parts]:
        self._member.fsm.auth.check_read(caller, query.key, query.end)
        reply = Reply(self._store)
        found = yield from self._store.reading(query, reply.room, listing=_PROTOBUF)
        return [self._api.header_field(found.revision), *reply.fields(found)]

    def _txn(self, caller: Caller | None, transaction: operations.Txn) -> Steps[Parts]:
        store = self._store
        store.check_whole()
        self._member.fsm.auth.check_txn(caller, transaction)
        revision = store.revision
        succeeded = True
        with store.holding(revision):
            for compare in transaction.compares:
                succeeded = succeeded and (yield from txn.holds_at(store, compare, revision))
            branch = transaction.success if succeeded else transaction.failure
            queries = [op for op in branch if isinstance(op, RangeQuery)]
            for query in queries:
                store.check_revision(query.revision)
            reply = Reply(store)
            header = pb.RangeResponse(header={'revision': revision}).SerializeToString()
            responses = []
            with store.holding(min([query.revision or revision for query in queries], default=revision)):
                for query in queries:
                    encoded = yield from reply.range(query, Moment(revision))
                    responses += embedded(3, embedded(1, [header, *encoded]))
        return [self._api.header_field(revision), message((2, succeeded)), *responses]

    def _when_readable(self, call: Call, read: Callable[[], None], *, serializable: bool) -> None:
        """Read once the local state is new enough and the client can take the answer.

        As in etcd, a serializable read sees the writes that this member has answered, unless there is no leader.
        """
        if not serializable:
            self._member.barrier.read(lambda error: call.end(error) if error else call.when_writable(read))
        elif self._store.revision < self._api.acknowledged and self._member.node.leader_id:
            self._member.barrier.read(lambda _: call.when_writable(read))
        else:
            call.when_writable(read)

    def _read_one(self, call: Call, caller: Caller | None, key: bytes) -> None:
        """Answer a plain get of one key, which needs neither steps nor pieces."""
        self._member.fsm.auth.check_read(caller, key, None)
        self._store.check_whole()
        kv = self._store.current(key)
        found = b'' if kv is None else _kvs_fields([unpackb(kv)]) + _COUNT_OF_ONE
        call.reply(self._api.header_field() + found)

    def _read(self, call: Call, plan: Plan) -> None:
        self._turns.begin(call.client, partial(call.run, self._begin, call, plan))

    def _begin(self, call: Call, plan: Plan) -> None:
        if not call.writable:
            call.when_writable(partial(self._read, call, plan))
            return
        job = SteppedJob(plan())
        if self._turns.advance(job):
            call.reply_parts(job.result)
        else:
            self._api.serve(call, self._read_long(call, plan, job))
            call.when_closed(job.close)

    async def _read_long(self, call: Call, plan: Plan, job: SteppedJob[Parts]) -> Parts:
        if not self._turns.long.is_free(call.client):  # a read that waits must hold no memory
            job.close()
            job = SteppedJob(plan())
        while True:
            async with self._turns.long.taken_by(call.client):
                if call.writable:
                    return await finish(job)
            job.close()
            job = SteppedJob(plan())
            await call.drain()
