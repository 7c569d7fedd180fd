"""The backend on disk: LMDB, with one transaction per batch. Each batch includes the applied index.

LMDB commits copy-on-write and syncs twice (pages, then the root), so a power cut leaves the last batch or the one
before it intact. That rules out `NOSYNC` and `WRITEMAP`. `NOMEMINIT` is off because it leaks process memory to disk.

A commit takes milliseconds and runs on its own thread, which also begins the transaction, as LMDB requires. The event
loop puts the records in between, in slices: a thread would compete for the interpreter lock at every record.

The memory map is doubled before the file reaches half of it. An open view (a snapshot or a backup) prevents that, and
also keeps freed pages from being reused (lmdb.h: "Caveats", `mdb_env_set_mapsize`). When writes fill the map meanwhile,
the views are revoked and the map is doubled. The reader gets an error, and its next attempt has more room.
"""

from __future__ import annotations

import asyncio
import contextlib
import errno
import mmap
import os
import resource
import shutil
from collections.abc import Awaitable, Callable
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path
from typing import Any
from weakref import WeakSet

import lmdb
import structlog

from kcore.env import DISK_FULL
from kstore.engine.layers import Layer, Records, Table
from kstore.errors import Corrupt

log = structlog.get_logger('kstore.engine')

MAP_BYTES_MIN = 1 << 30
"""Address space reserved at first (not disk); doubled whenever half of it is used."""
SLICE_RECORDS = 256
"""Minimum of records that a flush puts per event-loop iteration."""
SLICES = 16
"""Maximum of iterations that a flush is spread over, so that it keeps up with heavy writes."""
ROOM_BYTES = 1 << 20
"""What a flush may need beside its own pages; with less a failed write is taken for a full disk."""
READERS_MAX = 1024
"""Slots for read transactions. A member needs one per peer and backup, so this is never reached."""
_APPLIED = b'\xffapplied'

Change = Callable[[lmdb.Transaction], Awaitable[None]]


class LmdbBackend:
    """One LMDB environment in `directory`."""

    def __init__(self, directory: Path) -> None:
        directory.mkdir(mode=0o700, parents=True, exist_ok=True)
        self._directory = directory
        self._map_bytes = MAP_BYTES_MIN
        self._open()
        self._thread = ThreadPoolExecutor(max_workers=1, thread_name_prefix='state')
        self._views: WeakSet[LmdbView] = WeakSet()
        self._last: lmdb.Transaction | None = None
        self._applied = self._read_applied()

    def _open(self) -> None:
        directory = self._directory
        size = directory / 'data.mdb'
        while size.exists() and size.stat().st_size * 2 > self._map_bytes:
            self._map_bytes *= 2
        try:
            self._env = lmdb.open(
                str(directory),
                map_size=self._map_bytes,
                max_dbs=len(Table),
                max_readers=READERS_MAX,
                metasync=True,
                sync=True,
                readahead=False,
                mode=0o600,
            )
            cut = self._fill_up(directory / 'data.mdb')
            self._tables = [self._env.open_db(table.name.lower().encode()) for table in Table]
            if cut:
                self._read_through()
        except lmdb.Error as e:
            raise Corrupt(f'state in {directory} cannot be opened: {e}; restore a snapshot or join as new') from e
        self._env.reader_check()
        self._read = self._env.begin()

    def _fill_up(self, file: Path) -> bool:
        """Give a file that was cut short its length: the kernel would end the process when what is missing is read."""
        if file.stat().st_size >= self.size_bytes:
            return False
        log.warning('state is shorter than it should be', file=str(file), bytes=file.stat().st_size)
        os.truncate(file, self.size_bytes)
        return True

    def _read_through(self) -> None:
        """Raises lmdb.Error when a page in use is none."""
        with self._env.begin() as txn:
            for table in self._tables:
                for _ in txn.cursor(db=table).iternext(values=True):
                    pass

    @property
    def applied(self) -> int:
        return self._applied

    @property
    def size_bytes(self) -> int:
        return int(self._env.info()['last_pgno'] + 1) * int(self._env.stat()['psize'])

    @property
    def used_bytes(self) -> int:
        pages = 0
        for table in self._tables:
            stat = self._read.stat(table)
            pages += stat['branch_pages'] + stat['leaf_pages'] + stat['overflow_pages']
        return int(pages) * int(self._env.stat()['psize'])

    def get(self, table: Table, key: bytes) -> bytes | None:
        value: bytes | None = self._read.get(key, db=self._tables[table])
        return value

    def scan(self, table: Table, start: bytes, end: bytes | None) -> Records:
        return _scan(self._read, self._tables[table], start, end)

    def view(self) -> LmdbView:
        view = LmdbView(self, self._env.begin(), self._tables)
        self._views.add(view)
        return view

    def view_closed(self, view: LmdbView) -> None:
        self._views.discard(view)

    async def write(self, layer: Layer, applied: int) -> None:
        async def change(txn: lmdb.Transaction) -> None:
            await self._fill(txn, layer)
            txn.put(_APPLIED, applied.to_bytes(8, 'big'), db=self._tables[Table.META])

        await self._transact(change, 4 * layer.bytes + 4096 * layer.records)
        self._applied = applied

    async def clear(self) -> None:
        async def change(txn: lmdb.Transaction) -> None:
            for db in self._tables:
                txn.drop(db, delete=False)

        await self._transact(change, 0)
        self._applied = 0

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
            except lmdb.Error as e:
                raise _os_error(e, full=self._no_room(growth)) from e

    async def _commit(self, change: Change) -> None:
        loop = asyncio.get_running_loop()
        txn = await loop.run_in_executor(self._thread, self._begin)
        try:
            await change(txn)
            await loop.run_in_executor(self._thread, txn.commit)
        except BaseException:
            with contextlib.suppress(lmdb.Error):
                await loop.run_in_executor(self._thread, txn.abort)
            raise
        self._renew()

    async def _fill(self, txn: lmdb.Transaction, layer: Layer) -> None:
        budget = slice_records = max(SLICE_RECORDS, -(-layer.records // SLICES))
        for table in Table:
            db = self._tables[table]
            values = layer.values[table]
            for key in layer.keys[table]:  # sorted: neighbours share pages
                value = values[key]
                if value is None:
                    txn.delete(key, db=db)
                else:
                    txn.put(key, value, db=db)
                budget -= 1
                if budget == 0:
                    budget = slice_records
                    await asyncio.sleep(0)

    async def compact(self) -> None:
        """Copy what is in use to a new file and take that one. Raises OSError, also while a view is open."""
        if self._views:
            raise OSError(errno.EBUSY, 'a snapshot is under way')
        twin = self._directory / 'compact'
        loop = asyncio.get_running_loop()
        try:
            await loop.run_in_executor(self._thread, self._copy, twin)
            if self._views:
                raise OSError(errno.EBUSY, 'a snapshot is under way')
            self._read.abort()
            self._env.close()
            try:
                (twin / 'data.mdb').replace(self._directory / 'data.mdb')
                _sync_directory(self._directory)
            finally:
                self._open()
        finally:
            await loop.run_in_executor(self._thread, shutil.rmtree, twin, True)

    def _copy(self, twin: Path) -> None:
        shutil.rmtree(twin, ignore_errors=True)
        twin.mkdir(mode=0o700)
        try:
            self._env.copy(str(twin), compact=True)
        except lmdb.Error as e:
            raise OSError(errno.ENOSPC, f'the tables were not copied: {e}') from e
        fd = os.open(twin / 'data.mdb', os.O_RDONLY | os.O_CLOEXEC)
        try:
            os.fsync(fd)
        finally:
            os.close(fd)

    def close(self) -> None:
        self._read.abort()
        self._thread.shutdown(wait=True)
        self._env.close()

    def _begin(self) -> lmdb.Transaction:
        if self._last is not None:  # its caller may have been cancelled before receiving it
            self._last.abort()  # nothing happens to one that has ended
        self._last = None
        self._last = self._env.begin(write=True)
        return self._last

    def _renew(self) -> None:
        self._read.abort()
        self._read = self._env.begin()

    def _read_applied(self) -> int:
        raw = self._read.get(_APPLIED, db=self._tables[Table.META])
        return int.from_bytes(raw, 'big') if raw else 0

    def _no_room(self, growth: int) -> bool:
        """Whether the disk, or the limit on a file's size, may have no room for `growth` more bytes."""
        wanted = growth + ROOM_BYTES
        disk, limit = os.statvfs(self._directory), resource.getrlimit(resource.RLIMIT_FSIZE)[0]
        size = (self._directory / 'data.mdb').stat().st_size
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
        self._read.abort()
        self._env.set_mapsize(self._map_bytes)
        self._read = self._env.begin()


def _os_error(error: lmdb.Error, *, full: bool = False) -> OSError:
    """LMDB names ENOSPC only; a quota or a limit on the file's size is as full a disk.

    full: there was no room for what was to be written. LMDB says EIO when only a part of a write fitted.
    """
    full = full or isinstance(error, lmdb.DiskError) or any(os.strerror(code) in str(error) for code in DISK_FULL)
    text = f'state was not written: {error}'
    return OSError(errno.ENOSPC, text) if full else OSError(text)


def _sync_directory(path: Path) -> None:
    fd = os.open(path, os.O_RDONLY | os.O_DIRECTORY | os.O_CLOEXEC)
    try:
        os.fsync(fd)
    finally:
        os.close(fd)


class LmdbView:
    """A read transaction of its own."""

    def __init__(self, backend: LmdbBackend, txn: lmdb.Transaction, tables: list[lmdb._Database]) -> None:
        self._backend = backend
        self._txn = txn
        self._tables = tables
        self._open = True
        self._revoked = ''

    def scan(self, table: Table, start: bytes, end: bytes | None) -> Records:
        try:
            yield from _scan(self._txn, self._tables[table], start, end)
        except lmdb.Error as e:
            self._check()
            raise OSError(errno.EIO, f'state was not read: {e}') from e
        self._check()  # a scan that was cut short must never look complete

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
            self._txn.abort()
            self._backend.view_closed(self)

    def __del__(self) -> None:
        self.close()  # an iterator over it that was never started cannot do so


def _scan(txn: Any, db: lmdb._Database, start: bytes, end: bytes | None) -> Records:
    with txn.cursor(db) as cursor:
        if not (cursor.set_range(start) if start else cursor.first()):
            return
        records: Records = cursor.iternext()
        if end is None:
            yield from records
            return
        for record in records:
            if record[0] >= end:
                return
            yield record
