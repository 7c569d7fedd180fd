"""The format of the rows in LMDB, which has no checksums of its own, and reads that verify them.

A row's value ends with the CRC-32C of its key and value, so a changed row is noticed when it is read. Damage can also
hide a row. A search that a damaged key has misled ends next to that key, or between rows that do not enclose what it
looks for, so the rows on both sides of a gap are verified too. For all else there is the *summary*: one row, written
with every batch, with the applied index and a digest of each table. Every scan of a whole table must add up to it.
"""

from collections.abc import Callable, Iterable, Sequence
from itertools import islice
from struct import Struct
from typing import Any, NamedTuple, NoReturn

import lmdb
from google_crc32c import value as crc32c

from kstore.engine.layers import Records, Table
from kstore.errors import Refused

VERSION = 2
SUMMARY = b'summary'
"""Name of the database that holds the summary, and its key there."""
NAMES = (*(table.name.lower().encode() for table in Table), SUMMARY)

CRC = Struct('<I')
SOUND_CRC = crc32c(CRC.pack(0))
"""The CRC that any bytes have when their own CRC is appended."""
ROW_WEIGHT = 1 << 32
"""The weight of one row in a digest, which is the sum of the rows' CRCs plus this for each row."""
_SUMMARY = Struct(f'>BQ{len(Table)}q')

Databases = Sequence['lmdb._Database']
"""Handles in the order of `NAMES`."""
Fail = Callable[[str], NoReturn]
"""Raises Corrupt for the damage that the text describes."""


class Summary(NamedTuple):
    applied: int = 0
    digests: tuple[int, ...] = (0,) * len(Table)

    @classmethod
    def read(cls, txn: lmdb.Transaction, dbs: Databases, fail: Fail) -> Summary:
        row = txn.get(SUMMARY, db=dbs[-1])
        if row is None or crc32c(SUMMARY + row) != SOUND_CRC:
            fail('the summary of the tables is damaged')
        if row[0] != VERSION:
            raise Refused(f'a newer release wrote these tables: they have version {row[0]}, this one reads {VERSION}')
        _, applied, *digests = _SUMMARY.unpack_from(row)
        return cls(applied, tuple(digests))

    def write(self, txn: lmdb.Transaction, dbs: Databases) -> None:
        change(txn, dbs[-1], [(SUMMARY, _SUMMARY.pack(VERSION, self.applied, *self.digests))])


def change(txn: lmdb.Transaction, db: lmdb._Database, records: Iterable[tuple[bytes, bytes | None]]) -> int:
    """Put each record, or delete it if its value is None. Returns what that adds to the table's digest."""
    added = 0
    trailer = CRC.pack
    with txn.cursor(db) as cursor:
        last = bytes(cursor.key()) if cursor.last() else b''
        for key, value in records:
            if value is None:
                old = cursor.pop(key)
            else:
                crc = crc32c(key + value)
                row = value + trailer(crc)
                added += ROW_WEIGHT + crc
                # An append leaves a full page full. Any other put splits it, which wastes up to half of each page.
                if key > last and cursor.put(key, row, append=True):
                    last = key
                    continue
                old = cursor.replace(key, row)
            if old is not None:
                added -= ROW_WEIGHT + int.from_bytes(old[-4:], 'little')
    return added


class Rows:
    """The verified contents of one read transaction."""

    def __init__(self, txn: Any, dbs: Databases, summary: Summary, fail: Fail) -> None:
        self.txn = txn
        self._dbs = dbs
        self._digests = summary.digests
        self._fail = fail
        self._cursors = [txn.cursor(db) for db in dbs]

    def get(self, table: Table, key: bytes) -> bytes | None:
        if not self._digests[table]:
            return None
        cursor = self._cursors[table]
        try:
            found = cursor.set_range(key)
            if found:
                at, row = cursor.item()
                if at < key or crc32c(at + row) != SOUND_CRC:
                    self._damaged(table)
                if at == key:
                    value: bytes = row[:-4]
                    return value
            if cursor.prev() if found else cursor.last():
                at, row = cursor.item()
                if at >= key or crc32c(at + row) != SOUND_CRC:
                    self._damaged(table)
        except lmdb.Error as e:
            self._damaged(table, str(e))
        return None

    def scan(self, table: Table, start: bytes, end: bytes | None) -> Records:
        """The verified records with start <= key < end, in ascending order."""
        if start:
            self.get(table, start)  # verifies the place where the scan begins
        whole = not start and end is None
        digest = 0
        previous = b''
        try:
            with self.txn.cursor(self._dbs[table]) as cursor:
                for key, row in cursor.iternext() if cursor.set_range(start) else ():
                    if key <= previous or crc32c(key + row) != SOUND_CRC:
                        self._damaged(table)
                    if end is not None and key >= end:
                        return
                    if whole:
                        digest += ROW_WEIGHT + CRC.unpack_from(row, -4)[0]
                    previous = key
                    yield key, row[:-4]
        except lmdb.Error as e:
            self._damaged(table, str(e))
        if whole and digest != self._digests[table]:
            self._damaged(table, 'its rows are not those that were written')

    def key_after(self, table: Table, start: bytes, rows: int) -> bytes | None:
        """The key that follows the first `rows` rows from `start` on; None if the table ends before.

        Only the rows at both ends are verified. Those between them are only counted, so their bytes do not matter.
        """
        self.get(table, start)
        try:
            with self.txn.cursor(self._dbs[table]) as cursor:
                keys = cursor.iternext(values=False) if cursor.set_range(start) else iter(())
                key: bytes | None = next(islice(keys, rows, None), None)
                if key is not None and (key <= start or crc32c(key + cursor.value()) != SOUND_CRC):
                    self._damaged(table)
        except lmdb.Error as e:
            self._damaged(table, str(e))
        return key

    def _damaged(self, table: Table, why: str = 'a row is out of order or does not match its checksum') -> NoReturn:
        self._fail(f'table {table.name} is damaged: {why}')
