"""A checksum over the whole database, except the compressed lines, which have their own.

It is the sum of the rows' checksums. Triggers keep it up to date, in the transaction that changes a row. They are
temporary ones, so the file stays open to programs that do not know the function.
"""

import sqlite3

from kcore import sqlfile
from kcore.statefile import Damaged

COLUMNS = {
    'streams': '@id, @labels, @lines, @last',
    'blocks': '@rowid, @stream, @line, @lines, @first, @last, @size, @tier, '
    'typeof(@words), typeof(@stamps), typeof(@text)',
    'cursors': '@path, @file, @offset, @unfinished',
    'forwarded': '@stream, @target, @lines',
    'losses': '@reason, @last',
    'arrivals': '@block, @at',
    'running': '@seconds',
}
_CHANGES = {'INSERT': ('+ NEW',), 'DELETE': ('- OLD',), 'UPDATE': ('+ NEW', '- OLD')}


def guard(db: sqlite3.Connection) -> None:
    """Verify the file, and keep its checksum from now on. A file without one gets its first. Raises FAILURES."""
    db.create_function('checksum', -1, sqlfile.row_checksum, deterministic=True)
    sqlfile.check_structure(db)
    sums = (f'SELECT ifnull(sum({_checksum(table, table)}), 0) FROM {table}' for table in COLUMNS)  # noqa: S608
    found = sum(db.execute(sql).fetchone()[0] for sql in sums)
    saved = db.execute('SELECT total FROM seal').fetchall()
    if not saved:
        with db:
            db.execute('INSERT INTO seal VALUES (?)', (found,))
    elif saved != [(found,)]:
        raise Damaged('its checksum does not match')
    db.execute('PRAGMA recursive_triggers = ON')  # else REPLACE deletes without a trigger
    for table in COLUMNS:
        for event, terms in _CHANGES.items():
            change = ' '.join(f'{sign} {_checksum(table, row)}' for sign, row in map(str.split, terms))
            update = f'UPDATE seal SET total = total {change}'  # noqa: S608
            db.execute(f'CREATE TEMP TRIGGER {table}_{event} AFTER {event} ON {table} BEGIN {update}; END')


def _checksum(table: str, row: str) -> str:
    return f'checksum({COLUMNS[table].replace("@", f"{row}.")})'
