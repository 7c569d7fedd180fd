"""One SQLite database: a snapshot of all objects, then every change without a gap, in the order of time.

Records are stored in zstd blocks, where similar versions cost little. The index names the blocks that hold a key.
Each block has a checksum, which is verified at each read. The rest of the file has one too, which is verified before
the first query. All methods block, and may be called from several threads.
"""

import sqlite3
import threading
from collections import Counter
from collections.abc import Callable, Iterable, Iterator, Sequence
from compression import zstd
from contextlib import contextmanager
from functools import lru_cache
from pathlib import Path
from typing import Any, NamedTuple

import msgpack
import orjson

from kapi.history.records import Record
from kcore import presence, sqlfile

BLOCK_BYTES = 256 * 1024
CACHED_BLOCKS = 16
_ZSTD: dict[int, int] = {zstd.CompressionParameter.compression_level: 1, zstd.CompressionParameter.checksum_flag: 1}
_SETUP = """
PRAGMA locking_mode = EXCLUSIVE; PRAGMA journal_mode = WAL; PRAGMA synchronous = NORMAL; PRAGMA cache_size = -1024;
PRAGMA wal_autocheckpoint = 256; PRAGMA journal_size_limit = 1048576; PRAGMA temp_store = MEMORY;
BEGIN;
CREATE TABLE IF NOT EXISTS span (id INTEGER PRIMARY KEY, start, "end", rv, gap);
CREATE TABLE IF NOT EXISTS blocks (id INTEGER PRIMARY KEY, until INTEGER, data BLOB);
CREATE INDEX IF NOT EXISTS by_time ON blocks (until);
CREATE TABLE IF NOT EXISTS keys (key TEXT, block INTEGER, PRIMARY KEY (key, block)) WITHOUT ROWID;
CREATE TABLE IF NOT EXISTS seal (id INTEGER PRIMARY KEY, ran, blocks, checksum);
COMMIT;
"""


class Damaged(Exception):
    """The segment cannot be read any more."""


class Span(NamedTuple):
    start: int
    end: int
    rv: int
    """The segment is complete up to this revision."""
    gap: str
    """Why changes are missing before the segment's start. Empty if none are."""


class Segment:
    def __init__(self, number: int, path: Path | None) -> None:
        """Refer to the segment with this number. Without a `path`, the segment is kept in memory."""
        self.number = number
        self.path = path
        self.span = Span(0, 0, 0, '')
        self.size = 0
        self.usable = True
        self.ran_s: float | None = None
        """The server's running time at the last write; None if a Kubeling version without checksums wrote the file."""
        self.verified = False
        self.weights: Counter[str] = Counter()
        """For each key, the stored bytes of the changes that this process has appended."""
        self._blocks_sum = 0
        self._lock = threading.RLock()
        self._connection: sqlite3.Connection | None = None

    def _db(self) -> sqlite3.Connection:
        if not self.usable:
            raise Damaged(f'segment {self.number} is gone')
        if self._connection is None:
            if self.size and not (self.path and presence.exists(self.path)):
                raise self._damaged('it was deleted')
            self._connection = sqlite3.connect(self.path or ':memory:', timeout=0, check_same_thread=False)
            try:
                self._connection.executescript(_SETUP)
            except sqlfile.FAILURES:
                self.close()
                raise
        return self._connection

    def close(self) -> None:
        """Close the database. The next call of another method opens its file again."""
        with self._lock:
            if self._connection is not None:
                self._connection.close()
                self._connection = None

    @contextmanager
    def _using(self) -> Iterator[sqlite3.Connection]:
        with self._lock:
            try:
                yield self._db()
            except sqlfile.FAILURES as e:
                if sqlfile.is_damage(e, self.path):
                    raise self._damaged(e) from e
                raise

    def _rows(self, sql: str, *values: object) -> list[Any]:
        with self._using() as db:
            return db.execute(sql, values).fetchall()

    def _damaged(self, why: object) -> Damaged:
        self.usable = False
        return Damaged(f'{self.path}: {why}')

    def load(self) -> None:
        """Read the segment's span from its file. Raises Damaged, also if the snapshot was never committed."""
        rows = self._rows('SELECT start, "end", rv, gap FROM span')
        if not rows:
            raise self._damaged('no snapshot')
        for ran_s, blocks_sum, checksum in self._rows('SELECT ran, blocks, checksum FROM seal'):
            if checksum != sqlfile.row_checksum(*rows[0], ran_s, blocks_sum):
                raise self._damaged('its checksum does not match')
            self.ran_s = ran_s
            self._blocks_sum = blocks_sum
        self.span = Span(*rows[0])
        self.size = self._rows('SELECT page_count * page_size FROM pragma_page_count, pragma_page_size')[0][0]

    def verify(self) -> None:
        """Verify the database's structure and the checksum of its index, unless that has been done. Raises Damaged."""
        if self.verified:
            return
        with self._using() as db:
            sqlfile.check_structure(db)
            keys = dict(db.execute('SELECT block, json_group_array(key) FROM keys GROUP BY block'))
            blocks = db.execute('SELECT id, until FROM blocks').fetchall()
            found = sum(sqlfile.row_checksum(n, until, *sorted(orjson.loads(keys.get(n, '[]')))) for n, until in blocks)
            if self.ran_s is not None and found != self._blocks_sum:
                raise self._damaged('the checksum of its index does not match')
            self._blocks_sum = found
            self.verified = True

    def latest(self) -> int:
        """The time of the last record."""
        self.verify()
        return int(self._rows('SELECT max(until) FROM blocks')[0][0] or self.span.start)

    def append(self, records: Iterable[Record], span: Span, ran_s: float) -> None:
        """Append records in one transaction. Raises sqlite3.Error, Damaged."""
        self.verify()
        with self._lock:
            with self._using() as db, db:
                total = self._blocks_sum + sum(_insert(db, block, self.weights) for block in _blocks(records))
                db.execute('REPLACE INTO span VALUES (1, ?, ?, ?, ?)', span)
                seal = ran_s, total, sqlfile.row_checksum(*span, ran_s, total)
                db.execute('REPLACE INTO seal VALUES (1, ?, ?, ?)', seal)
            self.load()

    def block(self, number: int) -> Sequence[Any]:
        return self._sized_block(number)[0]

    def _sized_block(self, number: int) -> tuple[Sequence[Any], int]:
        try:
            ((data,),) = self._rows('SELECT data FROM blocks WHERE id = ?', number)
            return msgpack.unpackb(zstd.decompress(data), use_list=False), len(data)
        except (zstd.ZstdError, ValueError, TypeError) as e:
            raise self._damaged(e) from e

    def weighed(self) -> Iterator[tuple[Record, int]]:
        """All records, oldest first, each with its part of `weights`."""
        for (number,) in self._rows('SELECT id FROM blocks ORDER BY id'):
            rows, size = self._sized_block(number)
            yield from _weighed([Record(*row) for row in rows], size)

    def replace(self, old: Segment, rename: Callable[[Path, Path], None]) -> None:
        """Put this segment's file in the place of the one that `old` has. That cannot be read any more."""
        with self._lock, old._lock:
            old.close()
            if self.path and old.path:
                self.close()
                rename(self.path, old.path)
                self.path = old.path
            old.usable = False

    def _numbers(self, select: str, scope: str, *values: int) -> list[int]:
        """The distinct block numbers that the query `select` finds. It takes the bounds of the scope's keys first."""
        bounds = scope, scope + '\U0010ffff' if scope.endswith('/') else scope
        ((found,),) = self._rows(f'SELECT json_group_array(DISTINCT block) FROM ({select})', *bounds, *values)  # noqa: S608
        return list(orjson.loads(found))

    def _first_after(self, at: int) -> int:
        """The first block with a record later than `at`; else the last block."""
        self.verify()
        rows = self._rows('SELECT id FROM blocks WHERE until > ? ORDER BY until, id LIMIT 1', at)
        return int((rows or self._rows('SELECT max(id) FROM blocks'))[0][0] or 0)

    def state(self, scopes: Sequence[str], at: int) -> dict[str, Record]:
        """The objects that existed at this time. A scope is a key, or a prefix that ends in a slash."""
        cut = self._first_after(at)
        select = 'SELECT max(block) AS block FROM keys WHERE key BETWEEN ? AND ? AND block < ? GROUP BY key'
        numbers = {number for scope in scopes for number in self._numbers(select, scope, cut)}
        found: dict[str, Record] = {}
        for number in sorted({*numbers, cut} - {0}):
            for record in _within(cached_block(self, number), scopes):
                if record.at > at:
                    break
                if record.type == 'deleted':
                    found.pop(record.key, None)
                else:
                    found[record.key] = record
        return found

    def backwards(self, scope: str, since: int, until: int) -> Iterator[Record]:
        """The records after `since` and up to `until`, newest first."""
        select = 'SELECT block FROM keys WHERE key BETWEEN ? AND ? AND block BETWEEN ? AND ?'
        numbers = self._numbers(select, scope, self._first_after(since), self._first_after(until))
        for number in sorted(numbers, reverse=True):
            yield from (r for r in _within(reversed(cached_block(self, number)), (scope,)) if since < r.at <= until)


cached_block = lru_cache(CACHED_BLOCKS)(Segment.block)
"""A cache of decoded blocks, which a query of many objects reads repeatedly. The archive clears it after each query."""


def _insert(db: sqlite3.Connection, block: Sequence[Record], weights: Counter[str]) -> int:
    """Insert a block, add it to the weights, and return the checksum of its entries in the index."""
    data = zstd.compress(msgpack.packb(block), options=_ZSTD)
    for record, weight in _weighed(block, len(data)):
        if weight:
            weights[record.key] += weight
    until = block[-1].at
    number = db.execute('INSERT INTO blocks (until, data) VALUES (?, ?)', (until, data)).lastrowid
    keys = sorted({record.key for record in block})
    # One statement, because `executemany` would wait for the interpreter lock after every row.
    db.execute('INSERT INTO keys SELECT value, ? FROM json_each(?)', (number, orjson.dumps(keys).decode()))
    return sqlfile.row_checksum(number, until, *keys)


def _weighed(block: Sequence[Record], size: int) -> Iterator[tuple[Record, int]]:
    """Divide the stored size of a block among its records. Those of the snapshot weigh nothing."""
    plain = sum(len(record.key) + len(record.value) for record in block)
    for record in block:
        yield record, 0 if record.type == 'observed' else 1 + size * (len(record.key) + len(record.value)) // plain


def _within(rows: Iterable[Any], scopes: Sequence[str]) -> Iterator[Record]:
    keys = set(scopes)
    prefixes = tuple(scope for scope in scopes if scope.endswith('/'))
    return (Record(*row) for row in rows if row[0] in keys or row[0].startswith(prefixes))


def _blocks(records: Iterable[Record]) -> Iterator[list[Record]]:
    block: list[Record] = []
    size = 0
    for record in records:
        block.append(record)
        size += len(record.value)
        if size >= BLOCK_BYTES:
            yield block
            block = []
            size = 0
    if block:
        yield block
