"""Filtering and sorting of ranges, and quick reads of packed key-values."""

from kstore.errors import BadRequest
from kstore.model import RangeQuery, SortOrder, SortTarget
from kstore.mvcc.records import VersionPlace
from kstore.wire import pack, unpack

_FIELDS: dict[int, slice] = {
    SortTarget.CREATE: slice(0, 8),
    SortTarget.MOD: slice(8, 16),
    SortTarget.VERSION: slice(20, 28),
}
"""Where a packed place has the numbers to sort by. They are big-endian, so their bytes sort as they do."""
_TARGETS = frozenset(SortTarget)


def key_of(kv: bytes) -> bytes:
    """The key of a packed key-value, without unpacking the rest."""
    kind = kv[1]  # after the array's head byte: bin8, bin16 or bin32
    if kind == 0xC4:
        return kv[3 : 3 + kv[2]]
    if kind == 0xC5:
        return kv[4 : 4 + int.from_bytes(kv[2:4], 'big')]
    return kv[6 : 6 + int.from_bytes(kv[2:6], 'big')]


def without_value(kv: bytes) -> bytes:
    raw = unpack(kv)
    raw[1] = b''
    return pack(raw)


def is_special(query: RangeQuery) -> bool:
    """Whether the query has a filter, or a sort other than by ascending key."""
    return (
        query.sort_target != SortTarget.KEY
        or query.sort_order not in (SortOrder.NONE, SortOrder.ASCEND)
        or has_filter(query)
    )


def has_filter(query: RangeQuery) -> bool:
    return bool(query.min_mod or query.max_mod or query.min_create or query.max_create)


def check_sort(query: RangeQuery) -> None:
    if query.sort_target not in _TARGETS or not 0 <= query.sort_order <= SortOrder.DESCEND:
        raise BadRequest('invalid sort option')


def measure(target: int, key: bytes, place: bytes) -> bytes:
    """What a row is sorted by, for any target but the value."""
    return place[_FIELDS[target]] if target in _FIELDS else key


def passes(query: RangeQuery, place: VersionPlace) -> bool:
    """Whether a version passes the query's filters."""
    return (
        (not query.min_mod or place.mod >= query.min_mod)
        and (not query.max_mod or place.mod <= query.max_mod)
        and (not query.min_create or place.create >= query.min_create)
        and (not query.max_create or place.create <= query.max_create)
    )
