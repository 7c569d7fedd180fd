"""The tables of version 1, which releases up to 0.2.0 wrote. `files.prepare` rewrites them at a member's first start.

They have no checksums and no summary, and keep the applied index in `Table.META`.
"""

from typing import Any

from kstore.engine.layers import Records, Table
from kstore.engine.rows import Databases

_APPLIED = b'\xffapplied'


def applied_index(txn: Any, dbs: Databases) -> int | None:
    """The applied index; None if the tables have rows without one, and so are not of version 1."""
    applied = txn.get(_APPLIED, db=dbs[Table.META])
    if applied is None and any(txn.stat(db)['entries'] for db in dbs):
        return None
    return int.from_bytes(applied or b'', 'big')


def scan(txn: Any, dbs: Databases, table: Table) -> Records:
    return (row for row in txn.cursor(dbs[table]) if table is not Table.META or row[0] != _APPLIED)
