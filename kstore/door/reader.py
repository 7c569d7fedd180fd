"""Serves ranges, and transactions that only read, from the local state.

etcd answers a range of any length with one message. A long one is read here in pages of one revision, so that Raft and
other requests are served in between.
"""

from __future__ import annotations

import asyncio
from collections.abc import Callable, Sequence
from functools import partial

import msgpack

from kcore.etcd import messages as pb
from kcore.network.grpc.calls import Call
from kcore.network.grpc.status import Code, GrpcError
from kcore.protobuf import message
from kstore.door import translation
from kstore.door.core import Door
from kstore.errors import Compacted, StoreError
from kstore.model import RangeQuery, SortOrder, SortTarget
from kstore.mvcc import operations, select, txn

PAGE_BYTES = 256 * 1024
"""The key-values that a range reads in one event-loop iteration."""
LONG_READS_MAX = 4
"""The requests of more than one page that are read at a time. Further ones wait."""
REPLY_BYTES_MAX = 192 * 1024 * 1024

Ranges = tuple[Sequence[RangeQuery], Callable[[list[bytes]], bytes]]
"""The ranges to read, and the function that makes a response of their encodings."""
Plan = Callable[[], Ranges]
"""Checks the permission and chooses the ranges, by the present state."""


class Reader:
    def __init__(self, door: Door) -> None:
        self._door, self._member, self._store = door, door.member, door.member.store
        self._long_reads = asyncio.Semaphore(LONG_READS_MAX)

    def range(self, call: Call, request: pb.RangeRequest) -> None:
        query, caller = translation.query(request), self._door.caller(call)

        def plan() -> Ranges:
            self._member.fsm.auth.check_read(caller, query.key, query.end)
            return (query,), b''.join

        self._when_readable(call, plan, serializable=request.serializable)

    def txn(self, call: Call, asked: translation.Transaction, *, serializable: bool) -> None:
        """Serve a transaction whose operations are all ranges."""
        transaction, caller = operations.parse(*asked), self._door.caller(call)

        def plan() -> Ranges:
            self._store.check_whole()
            self._member.fsm.auth.check_txn(caller, transaction)
            succeeded = txn.choose(self._store, transaction).succeeded
            queries = [RangeQuery(*op[1:]) for op in asked[1 if succeeded else 2]]
            return queries, partial(_txn_response, succeeded, self._store.revision)

        self._when_readable(call, plan, serializable=serializable)

    def _when_readable(self, call: Call, plan: Plan, *, serializable: bool) -> None:
        """Read once the local state is new enough and the client can take the answer.

        As in etcd, a serializable read sees the writes that this member has answered, unless there is no leader.
        """

        def passed(error: StoreError | None) -> None:
            if error is None or serializable:
                call.when_writable(partial(self._read, call, plan))
            else:
                call.end(error)

        if serializable and (self._store.revision >= self._door.acknowledged or not self._member.node.leader_id):
            passed(None)
        else:
            self._member.barrier.read(passed)

    def _read(self, call: Call, plan: Plan) -> None:
        queries, response = plan()
        ranges, size = [], 0
        for query in queries:
            page = self._store.range(query, PAGE_BYTES)
            if page.cut or size > PAGE_BYTES:
                self._door.serve(call, self._read_long(call, plan))
                return
            ranges.append(_encode(page.kvs, page.total, more=page.more))
            size += len(ranges[-1])
        call.reply(self._door.header_field() + response(ranges))

    async def _read_long(self, call: Call, plan: Plan) -> None:
        while not call.is_closed:
            await call.drain()
            async with self._long_reads:
                if call.writable:
                    await self._try_long(call, plan)

    async def _try_long(self, call: Call, plan: Plan) -> None:
        """Reply, unless a compaction overtakes the read. Raises what the request would raise in the present state."""
        queries, response = plan()
        revision, ranges, room = self._store.revision, [], REPLY_BYTES_MAX
        for query in queries:
            self._store.check_revision(query.revision)
        try:
            for query in queries:
                ranges.append(await self._pages(query._replace(revision=query.revision or revision), room))
                room -= len(ranges[-1])
        except Compacted:
            return
        call.reply(self._door.header_field(revision) + response(ranges))

    async def _pages(self, query: RangeQuery, room: int) -> bytes:
        """Encode a whole range. One that is not by ascending key cannot be continued after RANGE_KEYS_MAX keys."""
        ascending = query.sort_target == SortTarget.KEY and query.sort_order != SortOrder.DESCEND
        bytes_max = room if select.is_special(query) else PAGE_BYTES  # such a range reads all its keys for each page
        parts: list[bytes] = []
        total = 0
        while True:
            page = self._store.range(query, bytes_max)
            total = total or page.total
            parts.append(_encode(page.kvs))
            room -= sum(map(len, page.kvs))
            if room <= 0:
                text = f'etcdserver: the response is larger than {REPLY_BYTES_MAX} bytes; read it in parts with a limit'
                raise GrpcError(Code.RESOURCE_EXHAUSTED, text)
            await asyncio.sleep(0)
            if not (page.cut and ascending):
                return b''.join([*parts, _encode([], total, more=page.more)])
            limit = query.limit and query.limit - len(page.kvs)
            query = query._replace(key=select.key_of(page.kvs[-1]) + b'\0', limit=limit)


def _encode(kvs: list[bytes], count: int = 0, *, more: bool = False) -> bytes:
    """Fields of a RangeResponse. Such encodings can be concatenated."""
    response = pb.RangeResponse(count=count, more=more)
    translation.add_key_values(response.kvs, map(msgpack.unpackb, kvs))
    return bytes(response.SerializeToString())


def _txn_response(succeeded: bool, revision: int, ranges: list[bytes]) -> bytes:
    """The fields `succeeded` and `responses`, each with a `response_range`."""
    header = pb.RangeResponse(header={'revision': revision}).SerializeToString()
    return message((2, succeeded), *((3, message((1, header + one))) for one in ranges))
