"""Rows whose keys are too long for LMDB. They are ordered in memory, as all of etcd's keys are.

On disk each is a row of `Table.META` under a hash of its key. Their values are small: only `Table.LOG` holds the
users' values, and its keys are revisions.
"""

import hashlib
from bisect import bisect_left, insort
from collections.abc import Iterable, Iterator

from kstore.wire import pack, unpack

STORED_BYTES_MAX = 488
"""The longest key that is stored as it is. LMDB allows 511 bytes. A store at level 1 has no longer key."""
PREFIX = b'long/'
"""The key prefix of this module's rows in `Table.META`."""
END = b'long0'
"""The first key after all keys that begin with PREFIX."""
INSERTS_MAX = 1_000
"""New keys that are inserted one by one. For more, sorting all keys is faster."""

_Place = tuple[int, bytes]


class LongKeys:
    """The long keys of all tables, with their values. Changes are sorted in when a scan needs them."""

    def __init__(self, stored: Iterable[tuple[bytes, bytes]] = ()) -> None:
        self.values: dict[_Place, bytes | None] = {}
        """The value of each long key; None for a deleted row that is still in `_sorted` or `_new`."""
        for _, row in stored:
            table, key, value = unpack(row)
            self.values[table, key] = value
        self._sorted = sorted(self.values)
        self._new: list[_Place] = []
        self._deleted = 0
        self._unsaved: dict[bytes, bytes | None] = {}

    def get(self, table: int, key: bytes) -> bytes | None:
        return self.values.get((table, key))

    def set(self, table: int, key: bytes, value: bytes | None) -> None:
        """Put a row, or delete it if `value` is None."""
        place = (int(table), key)
        name = PREFIX + hashlib.sha256(bytes([table]) + key).digest()
        self._unsaved[name] = None if value is None else pack((*place, value))
        if place not in self.values:
            self._new.append(place)
        self.values[place] = value
        self._deleted += value is None
        if 2 * self._deleted > len(self.values):
            self.values = {place: value for place, value in self.values.items() if value is not None}
            self._sorted, self._new = ([p for p in places if p in self.values] for places in (self._sorted, self._new))
            self._deleted = 0

    def take_unsaved(self) -> list[tuple[bytes, bytes | None]]:
        """The changes of `Table.META` since the last call, in order."""
        unsaved = self._unsaved
        self._unsaved = {}
        return sorted(unsaved.items())

    def scan(self, table: int, start: bytes, end: bytes | None) -> Iterator[tuple[bytes, bytes]]:
        places = self._ordered()
        stop = (table + 1, b'') if end is None else (table, end)
        for at in range(bisect_left(places, (table, start)), bisect_left(places, stop)):
            value = self.values[places[at]]
            if value is not None:
                yield places[at][1], value

    def copy(self) -> LongKeys:
        twin = LongKeys()
        twin.values = dict(self.values)
        twin._sorted = list(self._ordered())
        return twin

    def _ordered(self) -> list[_Place]:
        new = self._new
        self._new = []
        if len(new) > INSERTS_MAX:
            self._sorted = sorted(self._sorted + new)
        else:
            for place in new:
                insort(self._sorted, place)
        return self._sorted
