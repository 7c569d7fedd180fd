"""The file of the tables before a member uses it: created, verified in full, or converted from an earlier version.

LMDB trusts its pages and may crash on a damaged one, so `pages.py` first reads them without it. A file that it
cannot prove sound is judged by `lmdb.verify` and by a search for each row.

A new file is written under `draft/` and then renamed, so a crash leaves the old file or the whole new one.
"""

import errno
import os
import re
import shutil
from collections.abc import Callable, Iterator
from functools import partial
from pathlib import Path
from typing import Any, NoReturn

import lmdb
import structlog
from lmdb.verify import VerifyError, verify

from kcore import presence
from kcore.env import DISK_FULL
from kcore.env.disk import full_sync
from kstore.engine import migrations, pages, rows
from kstore.engine.layers import LAYER_BYTES_MAX, Records, Table
from kstore.engine.rows import NAMES, SUMMARY, Databases, Rows, Summary
from kstore.errors import Corrupt

log = structlog.get_logger('kstore.engine')

DATA = 'data.mdb'
DRAFT = 'draft'
_ABOUT_SPACE = re.compile(r'freeDB|header mp_pages|overflow pages, record says')
"""Matches the findings of `lmdb.verify` that concern no read."""


def prepare(directory: Path, converting: Callable[[], None]) -> bool:
    """Leave a verified file of the present version in `directory`. Returns whether it was converted.

    converting: called just before a converted file replaces the old one, to lock earlier releases out.
    Raises Corrupt; Refused for a newer version; OSError, and then the file is as it was.
    """
    directory.mkdir(mode=0o700, parents=True, exist_ok=True)
    shutil.rmtree(directory / DRAFT, ignore_errors=True)
    file = directory / DATA
    if not presence.exists(file) or not file.stat().st_size:  # the log refills the tables, or shows that they are lost
        _rewrite(directory, 0, lambda _: iter(()))
        return False
    fail = partial(_fail, file)
    _read_ahead(file)
    digests = pages.verified_digests(file)
    is_space_sound = digests is not None or _verify_pages(file)
    try:
        with lmdb.open(str(directory), map_size=file.stat().st_size, max_dbs=len(NAMES), mode=0o600) as env:
            _fill_up(file, size_bytes(env))
            with env.begin() as txn:
                if txn.get(SUMMARY) is None:
                    _convert(directory, txn, open_databases(env, txn, NAMES[:-1]), converting)
                    return True
                dbs = open_databases(env, txn)
                summary = Summary.read(txn, dbs, fail)
                if digests is not None and summary.digests == tuple(digests.get(NAMES[table]) for table in Table):
                    return False
                found = Rows(txn, dbs, summary, fail)
                if is_space_sound:
                    _verify_rows(file, found, dbs)
                else:
                    log.warning('tables are rewritten, because their record of free space is unsound', file=str(file))
                    _rewrite(directory, summary.applied, lambda table: found.scan(table, b'', None))
    except lmdb.Error as e:
        fail(f'the tables cannot be opened: {e}')
    return False


def _fail(file: Path, why: str) -> NoReturn:
    raise Corrupt(f'{file}: {why}')


def _verify_pages(file: Path) -> bool:
    """Verify the file's pages, and return whether its records of used and free space are sound too.

    Those hold no data, so they are no reason to give up a member. LMDB itself can leave them other than `verify`
    allows: a list of free pages may be larger (`mdb_freelist_save` in mdb.c), and a value that shrinks keeps its pages.
    """
    try:
        problems = verify(str(file))  # type: ignore[no-untyped-call]
    except VerifyError as e:
        problems = [str(e)]
    fatal = [problem for problem in problems if not _ABOUT_SPACE.search(problem)]
    if fatal:
        _fail(file, f'the tables cannot be opened: {fatal[0]}')
    return not problems


def _read_ahead(file: Path) -> None:
    """Bring the file into the page cache in order. The checks read it page by page, in the order of its keys."""
    with file.open('rb', buffering=0) as source:
        buffer = bytearray(1 << 20)
        while source.readinto(buffer):
            pass


def _fill_up(file: Path, size: int) -> None:
    """Extend a truncated file to its proper size.

    Otherwise the kernel would kill the process when the missing part is read.
    """
    if file.stat().st_size < size:
        os.truncate(file, size)


def _verify_rows(file: Path, found: Rows, dbs: Databases) -> None:
    """Verify the rows.

    A cursor follows the leaves, so only a search from the root also tests the keys in the branches.
    """
    for table in Table:
        for key, _ in found.scan(table, b'', None):
            if found.txn.get(key, db=dbs[table]) is None:
                _fail(file, f'table {table.name} is damaged: a search misses one of its rows')


def _convert(directory: Path, txn: Any, dbs: Databases, converting: Callable[[], None]) -> None:
    applied = migrations.applied_index(txn, dbs)
    if applied is None:
        _fail(directory / DATA, 'the summary of the tables is missing')
    _rewrite(directory, applied, partial(migrations.scan, txn, dbs), converting)
    log.info('tables were converted', dir=str(directory), version=rows.VERSION)


def _rewrite(
    directory: Path, applied: int, scan: Callable[[Table], Records], written: Callable[[], None] = lambda: None
) -> None:
    """Replace the file by one with these records. Raises OSError."""
    file = directory / DATA
    draft = directory / DRAFT
    room = 4 * (file.stat().st_size if presence.exists(file) else 0) + (1 << 20)
    try:
        with lmdb.open(str(draft), map_size=room, max_dbs=len(NAMES), sync=False, mode=0o700) as env:
            dbs = [env.open_db(name) for name in NAMES]
            digests = [0] * len(Table)
            for table in Table:
                for batch in _batches(scan(table)):
                    with env.begin(write=True) as txn:
                        digests[table] += rows.change(txn, dbs[table], batch)
            with env.begin(write=True) as txn:
                Summary(applied, tuple(digests)).write(txn, dbs)
        sync(draft / DATA)
        written()
        (draft / DATA).replace(file)
        sync(directory)
    except lmdb.Error as e:
        raise os_error(e, f'{file} was not written, which needs room for a copy of the live data') from e
    finally:
        shutil.rmtree(draft, ignore_errors=True)


def _batches(records: Records) -> Iterator[list[tuple[bytes, bytes]]]:
    batch = []
    size = 0
    for key, value in records:
        batch.append((key, value))
        size += len(key) + len(value)
        if size >= LAYER_BYTES_MAX:
            yield batch
            batch = []
            size = 0
    if batch:
        yield batch


def open_databases(env: lmdb.Environment, txn: lmdb.Transaction | None, names: tuple[bytes, ...] = NAMES) -> Databases:
    return [env.open_db(name, txn=txn, create=False) for name in names]


def size_bytes(env: lmdb.Environment) -> int:
    return int(env.info()['last_pgno'] + 1) * int(env.stat()['psize'])


def os_error(error: lmdb.Error, what: str, *, full: bool = False) -> OSError:
    """Convert an LMDB error to an OSError, with ENOSPC if space ran out.

    LMDB reports only ENOSPC as such, but a quota or a limit on the file's size is a full disk too. `full` says that
    there was no room for the write: LMDB reports EIO when only a part of it fitted.
    """
    full = full or isinstance(error, lmdb.DiskError) or any(os.strerror(code) in str(error) for code in DISK_FULL)
    text = f'{what}: {error}'
    return OSError(errno.ENOSPC, text) if full else OSError(text)


def sync(path: Path) -> None:
    """Make a file or a directory durable."""
    fd = os.open(path, os.O_RDONLY | os.O_CLOEXEC)
    try:
        full_sync(fd)
    finally:
        os.close(fd)
