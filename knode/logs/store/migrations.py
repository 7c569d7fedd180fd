"""Completes the log store of release 0.2.0 when it is opened."""

import sqlite3
from collections.abc import Callable


def date_blocks(db: sqlite3.Connection, note_arrival: Callable[[int, int], None]) -> None:
    """Give each block without a time of arrival that of its last line, in one transaction. Raises FAILURES."""
    with db:
        undated = db.execute('SELECT rowid, last FROM blocks WHERE rowid NOT IN (SELECT block FROM arrivals)')
        for block, last in undated.fetchall():
            note_arrival(block, last)
