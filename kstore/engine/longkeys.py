"""Rows whose keys are too long for LMDB. They are ordered in memory, as all of etcd's keys are.

On disk each is a row of `Table.META` under a hash of its key. Their values are small: only `Table.LOG` holds the
users' values, and its keys are revisions.
"""

from __future__ import annotations

import hashlib
from bisect import bisect_left, insort
from collections.abc import Iterable, Iterator

from kstore.wire import pack, unpack

STORED_BYTES_MAX = 488
"""The longest key that is stored as it is. LMDB allows 511 bytes, and 0.2.0 wrote up to this many."""
PREFIX, END = b'long/', b'long0'
"""The range of these rows in `Table.META`."""


class LongKeys:
    """The long keys of all tables, with their values."""

    def __init__(self, stored: Iterable[tuple[bytes, bytes]] = ()) -> None:
        self._values: dict[tuple[int, bytes], bytes] = {}
        for _, row in stored:
            table, key, value = unpack(row)
            self._values[table, key] = value
        self.keys = sorted(self._values)

    def get(self, table: int, key: bytes) -> bytes | None:
        return self._values.get((table, key))

    def set(self, table: int, key: bytes, value: bytes | None) -> tuple[bytes, bytes | None]:
        """Put a row, or delete it if `value` is None. Returns the same change as it is stored."""
        place, name = (int(table), key), PREFIX + hashlib.sha256(bytes([table]) + key).digest()
        if value is None:
            if self._values.pop(place, None) is not None:
                del self.keys[bisect_left(self.keys, place)]
            return name, None
        if place not in self._values:
            insort(self.keys, place)
        self._values[place] = value
        return name, pack((*place, value))

    def scan(self, table: int, start: bytes, end: bytes | None) -> Iterator[tuple[bytes, bytes]]:
        stop = (table + 1, b'') if end is None else (table, end)
        for at in range(bisect_left(self.keys, (table, start)), bisect_left(self.keys, stop)):
            place = self.keys[at]
            yield place[1], self._values[place]

    def copy(self) -> LongKeys:
        twin = LongKeys()
        twin._values, twin.keys = dict(self._values), list(self.keys)
        return twin
