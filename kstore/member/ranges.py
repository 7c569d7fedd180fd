"""Serves the range reads of the native protocol. A long one is read in steps, between other work."""

from __future__ import annotations

import asyncio
import contextlib
from functools import partial

from kcore.steps import SteppedJob, Steps
from kcore.tasks import start_detached
from kstore.errors import StoreError
from kstore.member.access import Access
from kstore.member.connection import Connection
from kstore.model import RangeQuery
from kstore.mvcc.reading import LONG_READS_MAX
from kstore.mvcc.store import Store
from kstore.wire import failure, success


class RangeReads:
    def __init__(self, store: Store, access: Access) -> None:
        self._store = store
        self._access = access
        self._long_reads = asyncio.Semaphore(LONG_READS_MAX)

    def read(self, connection: Connection, number: int, query: RangeQuery) -> bytes | None:
        """The packed result of a short read. A long one returns None, and is answered later."""
        job = SteppedJob(self._result(connection, query))
        if job.advance():
            return job.result
        start_detached('range', self._read_long(connection, number, query, job))
        return None

    def _result(self, connection: Connection, query: RangeQuery) -> Steps[bytes]:
        try:
            self._access.check(connection)  # after the barrier, because this member may not have known of auth
            found = yield from self._store.reading(query)
        except StoreError as e:
            return failure(e)
        return success(found.encode())

    async def _read_long(self, connection: Connection, number: int, query: RangeQuery, job: SteppedJob[bytes]) -> None:
        if self._long_reads.locked():  # a read that waits must hold no memory
            job.close()
            job = SteppedJob(self._result(connection, query))
        with contextlib.closing(job):
            async with self._long_reads:
                while connection.writable:  # a member that stops closes its connections before its tables
                    if job.advance():
                        connection.answer(number, job.result)
                        return
                    await asyncio.sleep(0)
        connection.answer_when_writable(number, partial(self.read, connection, number, query))
