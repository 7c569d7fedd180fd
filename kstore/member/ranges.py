"""Serves the range reads of the native protocol. A long one is read in steps, between other work."""

import asyncio
import contextlib
from functools import partial

from kcore.steps import SteppedJob, Steps
from kcore.tasks import start_detached
from kstore.errors import Overloaded, StoreError
from kstore.member.access import Access
from kstore.member.connection import Connection
from kstore.member.sharing import ReadTurns
from kstore.model import RangeQuery
from kstore.mvcc.reading import AnswerLimits
from kstore.mvcc.store import Store, is_one
from kstore.wire import failure, success

ANSWER = AnswerLimits(counts_values=False)
"""The limits of one answer. A range of keys only reads no value."""


class RangeReads:
    def __init__(self, store: Store, access: Access, turns: ReadTurns) -> None:
        self._store = store
        self._access = access
        self._turns = turns

    def serve(self, connection: Connection, number: int, query: RangeQuery) -> None:
        """Answer a query, once the client reads and it is its turn."""
        connection.when_writable(partial(self._read if is_one(query) else self._queue, connection, number, query))

    def _queue(self, connection: Connection, number: int, query: RangeQuery) -> None:
        try:
            self._turns.begin(connection, partial(self._read, connection, number, query))
        except Overloaded as e:
            connection.answer(number, failure(e))

    def _read(self, connection: Connection, number: int, query: RangeQuery) -> None:
        if not connection.writable:
            self.serve(connection, number, query)
            return
        job = SteppedJob(self._result(connection, query))
        if self._turns.advance(job):
            connection.answer(number, job.result)
        else:
            start_detached('range', self._read_long(connection, number, query, job))

    def _result(self, connection: Connection, query: RangeQuery) -> Steps[bytes]:
        try:
            self._access.check(connection)  # after the barrier, because this member may not have known of auth
            found = yield from self._store.reading(query, ANSWER)
        except StoreError as e:
            return failure(e)
        return success(found.encode())

    async def _read_long(self, connection: Connection, number: int, query: RangeQuery, job: SteppedJob[bytes]) -> None:
        if not self._turns.long.is_free(connection):  # a read that waits must hold no memory
            job.close()
            job = SteppedJob(self._result(connection, query))
        try:
            with contextlib.closing(job):
                async with self._turns.long.taken_by(connection):
                    while connection.writable:  # a member that stops closes its connections before its tables
                        if job.advance():
                            connection.answer(number, job.result)
                            return
                        await asyncio.sleep(0)
        except Overloaded as e:
            connection.answer(number, failure(e))
        else:
            self.serve(connection, number, query)
