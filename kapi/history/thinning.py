"""Takes records of the largest writers out of a full segment, so that a hot loop does not push out other objects. Pure.

A thinned object keeps its first and its newest versions. One version without content stands for those between, so a
query for that time learns that the content is unknown, and never gets a wrong one.
"""

from collections import Counter
from collections.abc import Iterable, Iterator, Mapping

from kapi.history.records import MILESTONE, REMARK, Record

WRITERS_MAX = 128
"""If more keys than this would have to share the room, there is no largest writer, and nothing is thinned."""


def allowance(weights: Mapping[str, int], room: int) -> int | None:
    """The most bytes that each key may keep so that all fit the room; None if they fit, or if that is too little."""
    left = room
    for index, weight in enumerate(sorted(weights.values())):
        share = left // (len(weights) - index)
        if weight > share:
            return share if share >= room // WRITERS_MAX else None
        left -= weight
    return None


def thinned(records: Iterable[tuple[Record, int]], weights: Mapping[str, int], bytes_max: int) -> Iterator[Record]:
    """The records that stay. Each comes with its weight; `weights` are the sums by key, and `bytes_max` their limit."""
    passed: Counter[str] = Counter()
    unknown: set[str] = set()
    for record, weight in records:
        key = record.key
        total = weights.get(key, 0)
        if total <= bytes_max:
            yield record
            continue
        passed[key] += weight
        is_kept = not bytes_max // 2 < passed[key] <= total - bytes_max // 2
        if is_kept and record.value:
            unknown.discard(key)
            yield record
        elif not key.startswith((REMARK, MILESTONE)) and (is_kept or key not in unknown):
            unknown.add(key)
            yield record._replace(value=b'', type=record.type if is_kept or record.type == 'created' else 'updated')
