"""The formats of the rows that hold keys and their versions. They are part of the tables on disk and of snapshots."""

from struct import Struct
from typing import NamedTuple

PLACE = Struct('>QQIQq')
"""A row of `Table.KEYS` or `Table.DEAD`: the fields of `VersionPlace`. Its bytes 8 to 20 are the version's log key."""
LOG_KEY = Struct('>QI')
"""The key of a row of `Table.LOG`: revision and sub-revision."""
NOWHERE = bytes(LOG_KEY.size)
"""The log key that stands for "no previous version" in the first version of a key."""
HEAD = 13
"""The bytes before the key-value in a log record: the log key of the version before, then 1 for a put, else 0."""
_SHORT = [bytes([0x90 | n]) for n in range(16)]  # the heads of short arrays

type Fields = tuple[bytes, bytes, int, int, int, int]
"""The fields of a `kstore.model.KeyValue`. A named tuple takes too long to make for each row of a store."""


class VersionPlace(NamedTuple):
    """The position of a version, with all its fields but the key and the value."""

    create: int
    mod: int
    sub: int
    version: int
    lease: int

    @staticmethod
    def of(row: bytes) -> VersionPlace:
        return VersionPlace._make(PLACE.unpack(row))


def array_head(count: int) -> bytes:
    """The header of a msgpack array with `count` items."""
    if count < len(_SHORT):
        return _SHORT[count]
    if count < 1 << 16:
        return b'\xdc' + count.to_bytes(2, 'big')
    return b'\xdd' + count.to_bytes(4, 'big')


def pack_array(items: list[bytes]) -> bytes:
    """A msgpack array of packed items."""
    return b''.join([array_head(len(items)), *items])
