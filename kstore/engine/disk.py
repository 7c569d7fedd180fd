"""The backend on disk: LMDB, with one transaction per batch. Each batch includes the applied index.

`files.py` verifies the whole file at the start, and `rows.py` every read. After the first damage nothing is written.

LMDB commits copy-on-write and syncs twice (pages, then the root), so a power cut leaves the last batch or the one
before it intact. That rules out `NOSYNC` and `WRITEMAP`. `NOMEMINIT` is off because it leaks process memory to disk.

A commit takes milliseconds and runs on its own thread, which also begins the transaction, as LMDB requires. The event
loop puts the records in between, in slices: a thread would compete for the interpreter lock at every record.

The memory map is doubled before the file reaches half of it. An open view (a snapshot or a backup) prevents that, and
also keeps freed pages from being reused (lmdb.h: "Caveats", `mdb_env_set_mapsize`). When writes fill the map meanwhile,
the views are revoked and the map is doubled. The reader gets an error, and its next attempt has more room.
"""

import asyncio
import contextlib
import errno
import mmap
import os
import resource
import shutil
from collections.abc import Awaitable, Callable, Sequence
from concurrent.futures import ThreadPoolExecutor
from functools import partial
from itertools import product
from pathlib import Path
from typing import NoReturn
from weakref import WeakSet

import lmdb
import structlog

from kcore.pacing import run_in_slices
from kcore.steps import ROW_BYTES, Steps
from kstore.engine import files, rows
from kstore.engine.files import DATA, DRAFT
from kstore.engine.layers import Layer, Records, Table
from kstore.engine.rows import Rows, Summary
from kstore.errors import Corrupt

log = structlog.get_logger('kstore.engine')

MAP_BYTES_MIN = 1 << 30
"""Address space reserved at first (not disk); doubled whenever half of it is used."""
SLICE_RECORDS = 256
"""The fewest records that a flush puts per event-loop iteration, unless they are large."""
SLICES = 16
"""The iterations that a flush is spread over, so that it keeps up with heavy writes."""
SLICE_RECORDS_MAX = 4_096
"""The most records that a flush puts per iteration, unless writers would outrun it. A large deletion takes longer."""
SLICE_BYTES_MAX = 2 << 20
"""The same limit for large records, in bytes. They are estimated from the mean size."""
ROOM_BYTES = 1 << 20
"""The free space that a flush may need besides its own pages. With less, a failed write counts as a full disk."""
READERS_MAX = 1024
"""Slots for read transactions. A member needs one per peer and backup, so this is never reached."""

Change = Callable[[lmdb.Transaction, Summary], Awaitable[Summary]]
"""A function that changes the tables in a transaction, and returns their new summary."""


class LmdbBackend:
    """One LMDB environment in `directory`. Any method may raise Corrupt."""

    def __init__(self, directory: Path, *, converting: Callable[[], None] = lambda: None) -> None:
        """`converting` is called just before a converted file replaces the old one; see `files.prepare`."""
        self.converted = files.prepare(directory, converting)
        """Whether this start converted the tables from a version without checksums."""
        self.on_damage: Callable[[Corrupt], None] = lambda error: None
        """Called once, before the first read that finds damage raises."""
        self._damage = ''
        self._directory = directory
        self._map_bytes = MAP_BYTES_MIN
        self._open()
        with self._env.begin() as txn:
            self._summary = self._attempted = Summary.read(txn, self._tables, self._fail)
        self._read = self._rows()
        self._thread = ThreadPoolExecutor(max_workers=1, thread_name_prefix='state')
        self._views: WeakSet[LmdbView] = WeakSet()
        self._last: lmdb.Transaction | None = None

    def _open(self) -> None:
        while (self._directory / DATA).stat().st_size * 2 > self._map_bytes:
            self._map_bytes *= 2
        try:
            self._env = lmdb.open(
                str(self._directory),
                map_size=self._map_bytes,
                max_dbs=len(rows.NAMES),
                max_readers=READERS_MAX,
                metasync=True,
                sync=True,
                readahead=False,
                mode=0o600,
            )
            self._tables = files.open_databases(self._env, None)
        except lmdb.Error as e:
            raise files.os_error(e, f'the tables in {self._directory} were not opened') from e
        self._env.reader_check()

    def _fail(self, why: str) -> NoReturn:
        first = not self._damage
        self._damage = self._damage or why
        error = Corrupt(f'{self._directory / DATA}: {why}')
        if first:
            self.on_damage(error)
        raise error

    def _current(self, txn: lmdb.Transaction) -> Summary:
        """The summary that `txn` sees. A commit whose caller was cancelled may have taken effect or not."""
        summary = Summary.read(txn, self._tables, self._fail)
        if summary not in (self._summary, self._attempted):
            self._fail('the tables went back to an earlier state')
        return summary

    def _rows(self) -> Rows:
        txn = self._env.begin()
        return Rows(txn, self._tables, self._current(txn), self._fail)

    @property
    def applied(self) -> int:
        return self._summary.applied

    @property
    def size_bytes(self) -> int:
        return files.size_bytes(self._env)

    @property
    def used_bytes(self) -> int:
        pages = 0
        for table in Table:
            stat = self._read.txn.stat(self._tables[table])
            pages += stat['branch_pages'] + stat['leaf_pages'] + stat['overflow_pages']
        return int(pages) * int(self._env.stat()['psize'])

    def get(self, table: Table, key: bytes) -> bytes | None:
        return self._read.get(table, key)

    def scan(self, table: Table, start: bytes, end: bytes | None) -> Records:
        return self._read.scan(table, start, end)

    def key_after(self, table: Table, start: bytes, rows: int) -> bytes | None:
        return self._read.key_after(table, start, rows)

    def view(self) -> LmdbView:
        view = LmdbView(self._rows(), self._views.discard)
        self._views.add(view)
        return view

    async def scrub(self) -> None:
        """Verify all rows, also those that are never read. Raises OSError when its view is revoked."""
        with contextlib.closing(self.view()) as view:
            await run_in_slices(_read_all(view))

    async def write(self, layers: Sequence[Layer], applied: int) -> None:
        async def change(txn: lmdb.Transaction, before: Summary) -> Summary:
            return Summary(applied, await self._fill(txn, layers, list(before.digests)))

        await self._transact(change, sum(4 * layer.bytes + 4096 * layer.records for layer in layers))

    async def clear(self) -> None:
        async def change(txn: lmdb.Transaction, _: Summary) -> Summary:
            for table in Table:  # LMDB visits the pages of each
                drop = partial(txn.drop, self._tables[table], delete=False)
                await asyncio.get_running_loop().run_in_executor(self._thread, drop)
            return Summary()

        await self._transact(change, 0)

    async def _transact(self, change: Change, growth: int) -> None:
        """Commit `change`, growing the map as needed. growth: estimated bytes of new pages. Raises OSError."""
        while not self._views and 2 * (self.size_bytes + growth) > self._map_bytes and self._can_double_map():
            self._double_map()
        while True:
            try:
                return await self._commit(change)
            except lmdb.MapFullError as e:
                full = f"the state's memory map of {self._map_bytes >> 20} MiB"
                for view in tuple(self._views):
                    view.revoke(f'it was read so slowly that writes filled {full}')
                if not self._can_double_map():
                    raise OSError(errno.ENOSPC, f'no address space to double {full}: see `ulimit -v`') from e
                self._double_map()
            except (lmdb.CorruptedError, lmdb.PageNotFoundError) as e:
                self._fail(f'the tables are damaged: {e}')
            except lmdb.Error as e:
                raise files.os_error(e, 'state was not written', full=self._no_room(growth)) from e

    async def _commit(self, change: Change) -> None:
        if self._damage:  # a command may be half applied
            self._fail(self._damage)
        loop = asyncio.get_running_loop()
        txn = await loop.run_in_executor(self._thread, self._begin)
        try:
            self._summary = self._current(txn)
            self._attempted = await change(txn, self._summary)
            self._attempted.write(txn, self._tables)
            await loop.run_in_executor(self._thread, txn.commit)
        except BaseException:
            with contextlib.suppress(lmdb.Error):
                await loop.run_in_executor(self._thread, txn.abort)
            raise
        self._summary = self._attempted
        self._read.txn.abort()
        self._read = self._rows()

    async def _fill(self, txn: lmdb.Transaction, layers: Sequence[Layer], digests: list[int]) -> tuple[int, ...]:
        records = sum(layer.records for layer in layers)
        size = sum(layer.bytes for layer in layers)
        share = max(SLICE_RECORDS, -(-records // SLICES))
        most = min(SLICE_RECORDS_MAX, 1 + SLICE_BYTES_MAX * records // max(size, 1))
        budget = min(share, most)
        for layer, table in product(layers, Table):
            keys = layer.keys[table]
            values = layer.values[table]
            at = 0
            while part := keys[at : at + budget]:  # sorted: neighbours share pages
                digests[table] += rows.change(txn, self._tables[table], zip(part, map(values.get, part), strict=True))
                at += len(part)
                budget -= len(part)
                if budget == 0:
                    before = layers[-1].records_behind
                    await asyncio.sleep(0)
                    budget = min(share, most + 2 * (layers[-1].records_behind - before))
        return tuple(digests)

    async def compact(self) -> None:
        """Copy what is in use to a new file and take that one. Raises OSError, also while a view is open."""
        if self._views:
            raise OSError(errno.EBUSY, 'a snapshot is under way')
        twin = self._directory / DRAFT
        loop = asyncio.get_running_loop()
        old = (self._directory / DATA).open('rb')  # the kernel frees its pages at the last close, which takes long
        try:
            await loop.run_in_executor(self._thread, self._copy, twin)
            if self._views:
                raise OSError(errno.EBUSY, 'a snapshot is under way')
            self._end_transactions()
            self._env.close()
            try:
                (twin / DATA).replace(self._directory / DATA)
                files.sync(self._directory)
            finally:
                self._open()
                self._read = self._rows()
        finally:
            self._thread.submit(old.close)
            await loop.run_in_executor(self._thread, shutil.rmtree, twin, True)

    def _copy(self, twin: Path) -> None:
        shutil.rmtree(twin, ignore_errors=True)
        twin.mkdir(mode=0o700)
        try:
            self._env.copy(str(twin), compact=True)
        except lmdb.Error as e:
            raise OSError(errno.ENOSPC, f'the tables were not copied: {e}') from e
        files.sync(twin / DATA)

    def close(self) -> None:
        self._end_transactions()
        self._thread.shutdown(wait=True)
        self._env.close()

    def _end_transactions(self) -> None:
        """LMDB waits for ever for a write transaction that another thread has left open."""
        self._read.txn.abort()
        self._thread.submit(self._abort_last).result()

    def _abort_last(self) -> None:
        if self._last is not None:  # its caller may have been cancelled before receiving it
            self._last.abort()  # nothing happens to one that has ended
        self._last = None

    def _begin(self) -> lmdb.Transaction:
        self._abort_last()
        self._last = self._env.begin(write=True)
        return self._last

    def _no_room(self, growth: int) -> bool:
        """Whether the disk, or the limit on a file's size, may have no room for `growth` more bytes."""
        wanted = growth + ROOM_BYTES
        disk = os.statvfs(self._directory)
        limit = resource.getrlimit(resource.RLIMIT_FSIZE)[0]
        size = (self._directory / DATA).stat().st_size
        return disk.f_bavail * disk.f_frsize < wanted or (limit != resource.RLIM_INFINITY and size + wanted > limit)

    def _can_double_map(self) -> bool:
        """Probe for address space. LMDB unmaps first, so a failed resize would leave the environment unusable."""
        try:
            mmap.mmap(-1, self._map_bytes, flags=mmap.MAP_PRIVATE, prot=mmap.PROT_READ).close()
        except OSError:
            return False
        return True

    def _double_map(self) -> None:
        self._map_bytes *= 2
        self._end_transactions()
        self._env.set_mapsize(self._map_bytes)
        self._read = self._rows()


def _read_all(view: LmdbView) -> Steps[None]:
    for table in Table:
        for _, value in view.scan(table, b'', None):
            yield 1 + len(value) // ROW_BYTES


class LmdbView:
    """A read transaction of its own."""

    def __init__(self, found: Rows, closed: Callable[[LmdbView], None]) -> None:
        self._rows = found
        self._closed = closed
        self._open = True
        self._revoked = ''

    def scan(self, table: Table, start: bytes, end: bytes | None) -> Records:
        self._check()
        for record in self._rows.scan(table, start, end):
            yield record
            if self._revoked:  # a scan that was cut short must look neither complete nor damaged
                self._check()

    def _check(self) -> None:
        if self._revoked:
            raise OSError(errno.ESTALE, f'the snapshot was abandoned because {self._revoked}; try again')

    def revoke(self, reason: str) -> None:
        """Close the view under its reader, whose scans raise OSError from now on."""
        log.warning('snapshot abandoned', err=reason)
        self._revoked = reason
        self.close()

    def close(self) -> None:
        if self._open:
            self._open = False
            self._rows.txn.abort()
            self._closed(self)

    def __del__(self) -> None:
        self.close()  # an iterator over it that was never started cannot do so
