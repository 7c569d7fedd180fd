"""Filtering and sorting of ranges, and quick reads of packed key-values."""

from kstore.errors import BadRequest
from kstore.model import RangeQuery, SortOrder, SortTarget
from kstore.mvcc.records import VersionPlace

_FIELDS: dict[int, slice] = {
    SortTarget.CREATE: slice(0, 8),
    SortTarget.MOD: slice(8, 16),
    SortTarget.VERSION: slice(20, 28),
}
"""Where a packed place has the numbers to sort by. They are big-endian, so their bytes sort as they do."""
_TARGETS = frozenset(SortTarget)


def key_of(record: bytes, at: int = 0) -> bytes:
    """The key of the packed key-value that begins at `at`, without unpacking the rest."""
    kind = record[at + 1]  # after the array's head byte: bin8, bin16 or bin32
    if kind == 0xC4:
        return record[at + 3 : at + 3 + record[at + 2]]
    start = at + (4 if kind == 0xC5 else 6)
    return record[start : start + int.from_bytes(record[at + 2 : start], 'big')]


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
