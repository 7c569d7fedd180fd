"""Reads the long ranges of a transaction that writes, after the write and in steps.

The state machine cuts a long result, and all later writes wait while it reads. So a range that is long at this member
is replicated as an empty one, which checks only its revision. The result tells how many writes came before it, and so
at which moment the range is read here. The same completes a result that was cut.
"""

from collections.abc import Iterator, Sequence
from typing import Any

from kcore.etcd import messages as pb
from kcore.network.grpc.status import GrpcError
from kcore.protobuf import message
from kcore.steps import TURN_ROWS, Steps
from kstore.errors import StoreError
from kstore.etcdapi import translation
from kstore.etcdapi.core import Parts
from kstore.etcdapi.reader import Reply, embedded
from kstore.model import NO_END, Do, RangeFlag, RangeQuery
from kstore.mvcc.reading import RangeResult
from kstore.mvcc.store import Store
from kstore.mvcc.walk import Moment

_PUT, _DELETE, _RANGE, _TXN = map(int, Do)


def wide_reads(asked: Sequence[Any]) -> Iterator[RangeQuery]:
    """The reads of a transaction, at any depth, that may be long: of several keys, or at an old revision."""
    for op in (*asked[1], *asked[2]):
        if op[0] == _TXN:
            yield from wide_reads(op[1:])
        elif op[0] == _RANGE and len(op) > 2:
            query = RangeQuery(*op[1:])
            if _is_wide(query):
                yield query


def _is_wide(query: RangeQuery) -> bool:
    return query.end is not None or query.revision > 0


def _empty(query: RangeQuery) -> RangeQuery:
    """A range without keys, for which the state machine checks the same revision."""
    if query.key == NO_END:  # as an end it would mean all keys
        return RangeQuery(query.key, revision=query.revision, flags=int(RangeFlag.COUNT_ONLY))
    return RangeQuery(query.key, query.key, revision=query.revision)


class Deferred:
    """A transaction whose long ranges are read after its write.

    Hold the revision `oldest` (see `Store.holding`) from before the write until the response is made.
    """

    def __init__(self, store: Store, asked: translation.Transaction) -> None:
        self._store = store
        self._asked = asked
        queries = list(wide_reads(asked))
        self.oldest = min((query.revision or store.revision for query in queries), default=store.revision)
        self._long = self._find_long(queries)
        self.is_shortened = bool(self._long)
        self.command = self._shortened(asked)
        """The transaction to replicate."""
        self._reply = Reply(store)
        self._before = 0
        self._writes = 0

    def _find_long(self, queries: list[RangeQuery]) -> set[RangeQuery]:
        """The queries to defer: those left when reading them in order has used up one event-loop iteration."""
        cost = 0
        for at, query in enumerate(queries):
            try:
                for step in self._store.reading(query._replace(revision=min(query.revision, self._store.revision))):
                    cost += step
                    if cost > TURN_ROWS:
                        return set(queries[at:])
            except StoreError:  # the state machine refuses the query, unless this member is behind
                return set(queries[at:])
        return set()

    def _shortened(self, asked: Sequence[Any]) -> translation.Transaction:
        compares, success, failure = asked
        return compares, [self._short(op) for op in success], [self._short(op) for op in failure]

    def _short(self, op: Sequence[Any]) -> Sequence[Any]:
        if op[0] == _TXN:
            return [_TXN, *self._shortened(op[1:])]
        if op[0] == _RANGE:
            query = RangeQuery(*op[1:])
            if query in self._long:
                return [_RANGE, *_empty(query)]
        return op

    def is_whole(self, result: Sequence[Any]) -> bool:
        """Whether the state machine's result needs nothing from the local state."""
        return not any(self._is_missing(op, done) for op, done in _leaves(self._asked, result))

    def _is_missing(self, op: Sequence[Any], done: Sequence[Any]) -> bool:
        return op[0] == _RANGE and (RangeResult(*done).cut or RangeQuery(*op[1:]) in self._long)

    def response(self, result: Sequence[Any]) -> Steps[Parts]:
        """The TxnResponse without its header. This member must have applied the write. Raises GrpcError, Stopped."""
        has_written = any(_count_writes(op, done) for op, done in _leaves(self._asked, result))
        self._before = result[0] - has_written
        try:
            return (yield from self._fields(self._asked, result))
        except GrpcError as e:
            raise GrpcError(e.code, f'{e}. The transaction was applied, at revision {result[0]}') from None

    def _fields(self, asked: Sequence[Any], result: Sequence[Any]) -> Steps[Parts]:
        _, succeeded, results = result
        responses = []
        for op, done in zip(asked[1 if succeeded else 2], results, strict=True):
            if op[0] == _TXN:
                inner = yield from self._fields(op[1:], done)
                response = embedded(4, [_NO_HEADER, *inner])
            elif self._is_missing(op, done):
                header = pb.RangeResponse(header={'revision': done[0]}).SerializeToString()
                found = yield from self._reply.range(RangeQuery(*op[1:]), Moment(self._before, self._writes))
                response = embedded(1, [header, *found])
            else:
                response = [translation.fill_operation(pb.ResponseOp(), op, done).SerializeToString()]
                self._writes += _count_writes(op, done)
            responses += embedded(3, response)
        return [message((2, succeeded)), *responses]


_NO_HEADER: bytes = pb.TxnResponse(header={}).SerializeToString()


def _leaves(asked: Sequence[Any], result: Sequence[Any]) -> Iterator[tuple[Sequence[Any], Sequence[Any]]]:
    """The puts, deletes and reads that have run, each with its result."""
    for op, done in zip(asked[1 if result[1] else 2], result[2], strict=True):
        if op[0] == _TXN:
            yield from _leaves(op[1:], done)
        else:
            yield op, done


def _count_writes(op: Sequence[Any], done: Sequence[Any]) -> int:
    return int(done[1] if op[0] == _DELETE else op[0] == _PUT)
