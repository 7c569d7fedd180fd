"""The database: blocks of compressed lines in one SQLite file.

A stream is the output with one set of labels. Its lines are numbered in the order of arrival, and a block holds a run
of them. Readers address lines by number, so they need no snapshot while blocks are merged or dropped.
A block's age is the time for which the store has been open since its arrival, so no clock makes it expire early.
All methods block, may be called from any thread, and raise `sqlfile.FAILURES`.
"""

import contextlib
import hashlib
import sqlite3
import threading
from collections.abc import Callable, Iterable, Iterator, Mapping
from compression import zstd
from pathlib import Path
from typing import Any, NamedTuple

import orjson

from kcore import presence, sqlfile
from kcore.ages import RunningTime
from kcore.logql.model import SECOND, TIME_MAX, Labels
from knode.logs.store import migrations, seal
from knode.logs.store.records import Lines, by_columns, from_columns, time_of
from knode.logs.store.source import Chunk, Cursor
from knode.logs.store.words import word_list

PAGE_BYTES = 4096
MERGED_BLOCKS, SMALL_BYTES = 8, 64 << 10
"""How many small blocks of one tier are merged into one of the next, and up to which size a block is small.

Slow output then compresses as well as a burst.
"""
DROP_BYTES = 1 << 20
"""Most bytes dropped in one transaction, whose journal must fit on a full disk."""
_ZSTD: dict[int, int] = {zstd.CompressionParameter.compression_level: 1, zstd.CompressionParameter.checksum_flag: 1}
_SCHEMA = f"""
PRAGMA locking_mode = EXCLUSIVE; PRAGMA page_size = {PAGE_BYTES}; PRAGMA auto_vacuum = FULL;
PRAGMA synchronous = NORMAL; PRAGMA journal_mode = WAL; PRAGMA journal_size_limit = {4 << 20};
PRAGMA secure_delete = OFF; PRAGMA foreign_keys = ON; PRAGMA temp_store = MEMORY;
BEGIN;
CREATE TABLE IF NOT EXISTS streams (id INTEGER PRIMARY KEY, labels BLOB UNIQUE, lines INT, last INT);
CREATE INDEX IF NOT EXISTS streams_by_age ON streams (last);
CREATE TABLE IF NOT EXISTS blocks (
    stream INT, line INT, lines INT, first INT, last INT, size INT, tier INT, words BLOB, stamps BLOB, text BLOB);
CREATE INDEX IF NOT EXISTS blocks_by_line ON blocks (stream, line, lines, first, last, size, tier);
CREATE INDEX IF NOT EXISTS blocks_by_age ON blocks (last);
CREATE TABLE IF NOT EXISTS cursors (path TEXT PRIMARY KEY, file BLOB, offset INT, unfinished BLOB);
CREATE TABLE IF NOT EXISTS forwarded (
    stream INT REFERENCES streams ON DELETE CASCADE, target TEXT, lines INT, PRIMARY KEY (stream, target));
CREATE TABLE IF NOT EXISTS losses (reason TEXT PRIMARY KEY, last INT);
CREATE TABLE IF NOT EXISTS arrivals (block INTEGER PRIMARY KEY, at INT);
CREATE TABLE IF NOT EXISTS running (id INTEGER PRIMARY KEY, seconds INT);
CREATE TABLE IF NOT EXISTS seal (total INT);
COMMIT;
"""
_AT_LINE = 'FROM blocks WHERE stream = ? AND line <= ? ORDER BY line DESC LIMIT 1'


class DamagedBlock(Exception):
    """A stored block has a wrong checksum."""


class Stream(NamedTuple):
    """A log stream: the stored lines that share one set of labels."""

    id: int
    encoded_labels: bytes
    lines: int

    @property
    def labels(self) -> Labels:
        return dict(orjson.loads(self.encoded_labels))


class Span(NamedTuple):
    """Consecutive lines within one block. Times and size are those of the block."""

    stream: Stream
    line: int
    end: int
    first: int
    last: int
    size: int


class Store:
    def __init__(self, path: Path, merge_span: int, running: RunningTime) -> None:
        """Open or create the database.

        `merge_span` is the longest time that a merged block may cover, because a block expires as a whole.
        """
        self._merge_span = merge_span
        self._running = running
        self._lock = threading.RLock()
        self._db = sqlite3.connect(path, timeout=0, check_same_thread=False)
        try:
            self._db.executescript(_SCHEMA)
            seal.guard(self._db)
            self._resume()
        except sqlfile.FAILURES:
            self._db.close()
            raise

    def _resume(self) -> None:
        [(saved,)] = self._sql('SELECT max(at) FROM (SELECT at FROM arrivals UNION ALL SELECT seconds FROM running)')
        self._running.resume(saved or 0)
        migrations.date_blocks(self._db, self._note_arrival)

    def _note_arrival(self, block: int, last: int) -> None:
        self._sql('REPLACE INTO arrivals VALUES (?, ?)', block, int(self._running.of_stamp(last / SECOND)))

    def close(self) -> None:
        with self._lock:
            self._db.close()

    def _sql(self, statement: str, *values: object) -> list[Any]:
        with self._lock:
            return self._db.execute(statement, values).fetchall()

    @contextlib.contextmanager
    def _transaction(self) -> Iterator[None]:
        with self._lock, self._db:
            yield

    # --- writing

    def cursor(self, path: Path) -> Cursor:
        rows = self._sql('SELECT file, offset, unfinished FROM cursors WHERE path = ?', _cursor_key(path))
        return Cursor(*rows[0]) if rows else Cursor()

    def append(self, chunks: Iterable[Chunk]) -> None:
        with self._transaction():
            for chunk in chunks:
                self._sql('REPLACE INTO cursors VALUES (?, ?, ?, ?)', _cursor_key(chunk.path), *chunk.cursor)
                for labels, lines in chunk.streams:
                    self._append(orjson.dumps(labels, option=orjson.OPT_SORT_KEYS), lines)

    def _append(self, labels: bytes, lines: Lines) -> None:
        # Followers and Elasticsearch keep ids, so a stream that expired and returns must get another one.
        fresh = int.from_bytes(hashlib.sha256(labels + lines.stamps[0]).digest()[:8]) >> 1
        self._sql('INSERT OR IGNORE INTO streams VALUES (?, ?, 0, 0)', fresh, labels)
        [(stream, line)] = self._sql('SELECT id, lines FROM streams WHERE labels = ?', labels)
        last = self._insert(stream, line, 0, lines.stamps, b'\n'.join(lines.texts))
        end = line + len(lines.texts)
        self._sql('UPDATE streams SET lines = ?, last = max(last, ?) WHERE id = ?', end, last, stream)
        while self._merge(stream, end):
            pass

    def _insert(self, stream: int, line: int, tier: int, stamps: list[bytes], text: bytes) -> int:
        """Insert a block, and return the time of its newest line."""
        ordered = sorted(stamps)  # they nearly always are, so this is one pass
        first = time_of(ordered[0])
        last = time_of(ordered[-1])
        parts = word_list(text), by_columns(stamps), text
        packed = [None if part is None else zstd.compress(part, options=_ZSTD) for part in parts]
        row = stream, line, len(stamps), first, last, len(text), tier, *packed
        self._sql('INSERT INTO blocks VALUES (?, ?, ?, ?, ?, ?, ?, ?, ?, ?)', *row)
        self._note_arrival(self._sql('SELECT last_insert_rowid()')[0][0], last)
        return last

    def _merge(self, stream: int, end: int) -> bool:
        [(count, line, lines, tier, top_tier, largest, span)] = self._sql(
            'SELECT count(*), min(line), sum(lines), min(tier), max(tier), max(size + 30 * lines), '
            'max(last) - min(first) FROM '
            '(SELECT line, lines, tier, size, first, last FROM blocks WHERE stream = ? ORDER BY line DESC LIMIT ?)',
            stream,
            MERGED_BLOCKS,
        )
        alike = count == MERGED_BLOCKS and tier == top_tier and line + lines == end
        if not alike or largest > SMALL_BYTES or span > self._merge_span:
            return False
        rows = self._sql('SELECT stamps, text FROM blocks WHERE stream = ? AND line >= ? ORDER BY line', stream, line)
        try:
            stamps = [stamp for packed, _ in rows for stamp in from_columns(_unpack(packed))]
            text = b'\n'.join(_unpack(packed) for _, packed in rows)
        except DamagedBlock:  # searches report it
            return False
        merged = 'FROM blocks WHERE stream = ? AND line >= ?'
        self._sql(f'DELETE FROM arrivals WHERE block IN (SELECT rowid {merged})', stream, line)  # noqa: S608
        self._sql(f'DELETE {merged}', stream, line)
        self._insert(stream, line, tier + 1, stamps, text)
        return True

    # --- reading

    def streams(self, start: int) -> list[Stream]:
        """The streams with a line at or after `start`, the most recent first."""
        rows = self._sql('SELECT id, labels, lines FROM streams WHERE last >= ? ORDER BY last DESC', start)
        return [Stream(*row) for row in rows]

    def spans(self, stream: Stream, start: int = 0, end: int = TIME_MAX, *, line: int = 0) -> list[Span]:
        """The blocks that overlap a time range, from `line` up to the lines that `stream` had when it was listed."""
        rows = self._sql(
            'SELECT max(line, ?), min(line + lines, ?), first, last, size FROM blocks INDEXED BY blocks_by_line '
            'WHERE stream = ? AND line + lines > ? AND last >= ? AND first < ? ORDER BY line',
            line,
            stream.lines,
            stream.id,
            line,
            start,
            end,
        )
        return [Span(stream, *row) for row in rows if row[0] < row[1]]

    def may_match(self, span: Span, test: Callable[[bytes], bool]) -> bool:
        """Whether the block's word list passes `test`. Raises DamagedBlock."""
        rows = self._sql(f'SELECT words {_AT_LINE}', span.stream.id, span.line)
        return any(words is None or test(_unpack(words)) for (words,) in rows)

    def read(self, span: Span) -> tuple[bytes, Callable[[], list[bytes]]] | None:
        """A span's lines, joined by line feeds, and a function for their stamps; None if dropped.

        Raises DamagedBlock.
        """
        rows = self._sql(f'SELECT line, lines, stamps, text {_AT_LINE}', span.stream.id, span.line)
        if not rows or rows[0][0] + rows[0][1] <= span.line:
            return None
        [(line, lines, stamps, packed)] = rows
        text = _unpack(packed)
        part = slice(span.line - line, span.end - line)
        if part != slice(0, lines):
            text = b'\n'.join(text.split(b'\n')[part])
        return text, lambda: from_columns(_unpack(stamps))[part]

    # --- forwarding

    def unsent(self, target: str, most: int) -> list[tuple[Stream, int]]:
        """Return the streams with lines that `target` lacks, each with the number of the first such line.

        The smallest backlog comes first.
        """
        rows = self._sql(
            'SELECT id, labels, s.lines, ifnull(f.lines, 0) AS sent FROM streams s '
            'LEFT JOIN forwarded f ON stream = id AND target = ? WHERE sent < s.lines ORDER BY s.lines - sent LIMIT ?',
            target,
            most,
        )
        return [(Stream(*row[:3]), row[3]) for row in rows]

    def mark_sent(self, target: str, positions: Mapping[int, int]) -> None:
        with self._transaction():
            for stream, line in positions.items():
                self._sql('REPLACE INTO forwarded SELECT id, ?, ? FROM streams WHERE id = ?', target, line, stream)

    # --- retention

    def size(self) -> int:
        return int(self._sql('PRAGMA page_count')[0][0]) * PAGE_BYTES

    def stream_count(self) -> int:
        return int(self._sql('SELECT count(*) FROM streams')[0][0])

    def drop_oldest(self, reason: str, *, age: int | None = None, size: int = DROP_BYTES) -> int:
        """Drop about `size` bytes of the oldest blocks; with `age`, only blocks that are at least that old.

        Returns the number of lines.
        """
        dropped = 0
        size = min(size, DROP_BYTES)
        before = TIME_MAX if age is None else self._running.now_s() - age / SECOND - 1  # arrivals are rounded down
        with self._transaction():
            for rowid, stream, lines, last, stored in self._sql(
                'SELECT block, stream, lines, last, length(text) FROM blocks INDEXED BY blocks_by_age '
                'CROSS JOIN arrivals ON block = blocks.rowid WHERE at < ? ORDER BY last LIMIT 128',
                before,
            ):
                self._sql('DELETE FROM blocks WHERE rowid = ?', rowid)
                self._sql('DELETE FROM arrivals WHERE block = ?', rowid)
                self._sql('REPLACE INTO losses VALUES (?, ?)', reason, last)
                if not self._sql('SELECT 1 FROM blocks WHERE stream = ? LIMIT 1', stream):
                    self._sql('DELETE FROM streams WHERE id = ?', stream)
                dropped = dropped + lines
                size = size - stored
                if size <= 0:
                    break
        return dropped

    def save_running_time(self) -> None:
        with self._transaction():
            self._sql('REPLACE INTO running VALUES (1, ?)', int(self._running.now_s()))

    def losses(self) -> dict[str, int]:
        """The time of the newest dropped line, by reason."""
        return dict(self._sql('SELECT reason, last FROM losses'))

    def drop_cursors(self, pods: Path) -> None:
        """Delete the cursors of logs that are no longer in the directory of pods."""
        with self._transaction():
            for (key,) in self._sql('SELECT path FROM cursors'):
                if not any(presence.exists(pods / f'{key}{suffix}') for suffix in ('', '.1', '.2')):  # as it rotates
                    self._sql('DELETE FROM cursors WHERE path = ?', key)

    def shrink(self) -> None:
        """Return the space of dropped blocks to the file system."""
        self._sql('PRAGMA wal_checkpoint(RESTART)')


def _cursor_key(path: Path) -> str:
    """A log's key, `UID/logs/CONTAINER/ATTEMPT.log`, which stays valid when the data directory moves."""
    return '/'.join(path.parts[-4:])


def _unpack(packed: bytes) -> bytes:
    try:
        return bytes(zstd.decompress(packed))
    except zstd.ZstdError as e:
        raise DamagedBlock(str(e)) from e
