"""Damage in SQLite files. SQLite has no checksums, so the owner of a file keeps one of its rows."""

import os
import sqlite3
import zlib
from pathlib import Path

from kcore.statefile import Damaged

FAILURES = (sqlite3.Error, UnicodeDecodeError, Damaged)
"""The exceptions that a damaged SQLite file can cause. SQLite's messages may quote damaged names."""
_OF_THE_MACHINE = frozenset(
    (
        sqlite3.SQLITE_BUSY,
        sqlite3.SQLITE_LOCKED,
        sqlite3.SQLITE_FULL,
        sqlite3.SQLITE_IOERR,
        sqlite3.SQLITE_CANTOPEN,
        sqlite3.SQLITE_NOMEM,
        sqlite3.SQLITE_PERM,
        sqlite3.SQLITE_PROTOCOL,
        sqlite3.SQLITE_INTERRUPT,
    )
)


def is_damage(error: Exception, path: Path | None) -> bool:
    """Whether one of the FAILURES means damage.

    False if the file is intact, as when it is locked or the disk is full.
    """
    code = getattr(error, 'sqlite_errorcode', 0) & 0xFF
    if code == sqlite3.SQLITE_READONLY:  # a field of the header can say so, too
        return path is not None and os.access(path, os.W_OK) and os.access(path.parent, os.W_OK)
    return code not in _OF_THE_MACHINE and not isinstance(error, sqlite3.ProgrammingError)


def check_structure(db: sqlite3.Connection) -> None:
    """Read the whole file: its trees are in order, and its indexes agree with its tables. Raises FAILURES."""
    [(verdict,)] = db.execute('PRAGMA integrity_check(1)')
    if verdict != 'ok':
        raise Damaged(verdict)


def row_checksum(*values: object) -> int:
    return zlib.crc32(repr(values).encode())
