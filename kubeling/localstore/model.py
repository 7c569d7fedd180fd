"""What a correct store answers, and what it changes. It shares no code with the store's state machine."""

import operator
from bisect import bisect_left, bisect_right, insort
from collections import defaultdict
from collections.abc import Callable, Mapping, Sequence
from typing import Any

from kstore.model import (
    NO_END,
    CasReply,
    DeleteReply,
    Do,
    GetReply,
    KeyValue,
    PutFlag,
    RangeFlag,
    RangeQuery,
    RangeReply,
    Relation,
    SortOrder,
    SortTarget,
    Target,
    TxnReply,
    WriteReply,
)

FIRST_REVISION = 1
"""The revision of an empty store."""
Changes = dict[bytes, KeyValue | None]
"""The keys that one revision has written, and with None those that it has deleted."""

_MOVES_MAX = 1_000
"""The most keys that are inserted into a sorted list, or removed from it, one by one. For more it is sorted anew."""
_ABSENT = KeyValue(b'', b'', 0, 0, 0, 0)
_FIELDS = {'CREATE': 'create_revision', 'MOD': 'mod_revision'}
_RELATIONS: Mapping[int, Callable[[Any, Any], Any]] = {
    Relation.EQUAL: operator.eq,
    Relation.GREATER: operator.gt,
    Relation.LESS: operator.lt,
    Relation.NOT_EQUAL: operator.ne,
}


def _field(target: Target | SortTarget) -> Callable[[KeyValue], Any]:
    return operator.attrgetter(_FIELDS.get(target.name, target.name.lower()))


class Versions:
    """The keys of a store at each of its revisions."""

    def __init__(self, changes: Mapping[int, Changes]) -> None:
        self.changes = changes
        self.revision = max(changes, default=FIRST_REVISION)
        self._revisions = defaultdict[bytes, list[int]](list)
        self._ever_leased = defaultdict[int, set[bytes]](set)
        for revision in sorted(changes):
            for key, kv in changes[revision].items():
                self._revisions[key].append(revision)
                if kv and kv.lease:
                    self._ever_leased[kv.lease].add(key)
        self._live: list[bytes] = []
        self._live_at = FIRST_REVISION
        """The revision whose keys `_live` has, in order. A check reads the revisions nearly in their order."""
        self._holders: dict[bytes, tuple[int, bytes]] = {}

    def at(self, key: bytes, revision: int) -> KeyValue | None:
        revisions = self._revisions.get(key, ())
        position = bisect_right(revisions, revision)
        return self.changes[revisions[position - 1]][key] if position else None

    def count(self, start: bytes, end: bytes, revision: int) -> int:
        return len(self._places(start, end, revision))

    def keys(self, start: bytes, end: bytes, revision: int, part: slice = slice(None)) -> list[bytes]:
        """The keys that a range has at a revision, or a part of them."""
        places = self._places(start, end, revision)
        return [self._live[place] for place in places[part]]

    def holder(self, name: bytes, revision: int) -> bytes:
        """The oldest key below the name of a lock, or none. All its waiters ask for that at each revision."""
        if self._holders.get(name, (0,))[0] != revision:
            queue = [self.at(key, revision) for key in self.keys(name + b'/', name + b'0', revision)]
            oldest = min(filter(None, queue), key=_field(SortTarget.CREATE), default=_ABSENT)
            self._holders[name] = revision, oldest.key
        return self._holders[name][1]

    def _places(self, start: bytes, end: bytes, revision: int) -> range:
        if revision != self._live_at:
            self._move_to(min(revision, self.revision))
        live = self._live
        return range(bisect_left(live, start), len(live) if end == NO_END else bisect_left(live, end))

    def _move_to(self, revision: int) -> None:
        low, high = sorted((self._live_at, revision))
        touched = {key for between in range(low + 1, high + 1) for key in self.changes.get(between, ())}
        turned = {key for key in touched if bool(self.at(key, low)) != bool(self.at(key, high))}
        self._live_at = revision
        if len(turned) > _MOVES_MAX:
            self._live = sorted(turned.symmetric_difference(self._live))
            return
        for key in turned:
            if self.at(key, revision):
                insort(self._live, key)
            else:
                del self._live[bisect_left(self._live, key)]

    def end_of(self, lease: int, revision: int) -> Changes:
        """What the end of a lease changes, if the store is at a revision."""
        found = (self.at(key, revision) for key in self._ever_leased.get(lease, ()))
        return {kv.key: None for kv in found if kv and kv.lease == lease}

    def may_end_a_lease(self, revision: int) -> bool:
        """Whether a revision deletes exactly the keys of one lease."""
        key, kv = next(iter(self.changes[revision].items()))
        before = self.at(key, revision - 1)
        if kv or not before or not before.lease:
            return False
        return self.changes[revision] == self.end_of(before.lease, revision - 1)


class Model:
    """A store at one revision, for one call. Its methods are those of `StoreClient`, and `holder`."""

    def __init__(self, versions: Versions, revision: int) -> None:
        self._versions = versions
        self._before = revision
        self.changes: Changes = {}
        self.leases: set[int] = set()
        """The leases that the call has needed."""

    def revision(self) -> int:
        return self._before + 1 if self.changes else self._before

    def get(self, key: bytes, *, revision: int = 0, serializable: bool = False) -> GetReply:
        return GetReply(self.revision(), next(iter(self._read(key, None, revision)), None))

    def range(
        self,
        start: bytes,
        end: bytes | None,
        *,
        limit: int = 0,
        revision: int = 0,
        count_only: bool = False,
        keys_only: bool = False,
        serializable: bool = False,
        sort: Sequence[int] = (0, 0),
        bounds: Sequence[int] = (0, 0, 0, 0),
    ) -> RangeReply:
        is_descending = sort[1] == SortOrder.DESCEND
        is_page = limit > 0 and sort[0] == SortTarget.KEY and not any(bounds)
        if end is not None and not self.changes and (count_only or is_page):
            at = revision if revision > 0 else self._before
            count = self._versions.count(start, end, at)
            page = slice(-limit - 1, None) if is_descending else slice(limit + 1)
            keys = [] if count_only else self._versions.keys(start, end, at, page)
            found = [kv for key in keys if (kv := self._versions.at(key, at))]
        else:
            found = self._read(start, end, revision)
            count = len(found)
        min_mod, max_mod, min_create, max_create = bounds
        matches = [
            kv
            for kv in ([] if count_only else found)
            if min_mod <= kv.mod_revision <= (max_mod or kv.mod_revision)
            and min_create <= kv.create_revision <= (max_create or kv.create_revision)
        ]
        matches.sort(key=_field(SortTarget(sort[0])), reverse=is_descending)
        listed = [kv._replace(value=b'') if keys_only else kv for kv in matches[: limit if limit > 0 else None]]
        return RangeReply(self.revision(), count, len(matches) > len(listed), listed)

    def put(self, key: bytes, value: bytes, *, lease: int = 0, prev_kv: bool = False) -> WriteReply:
        return self._put(key, value, lease, PutFlag.PREV_KV if prev_kv else 0)

    def delete(self, key: bytes, *, prev_kv: bool = False) -> DeleteReply:
        return self.delete_range(key, None, prev_kv=prev_kv)

    def delete_range(self, start: bytes, end: bytes | None, *, prev_kv: bool = False) -> DeleteReply:
        found = self._read(start, end)
        self.changes |= dict.fromkeys(kv.key for kv in found)
        return DeleteReply(self.revision(), len(found), found if prev_kv else [])

    def cas(self, key: bytes, expected_mod_revision: int, value: bytes, *, lease: int = 0) -> CasReply:
        if not self._holds(key, None, Target.MOD, Relation.EQUAL, expected_mod_revision):
            return CasReply(self.revision(), False, self.get(key).kv)
        return CasReply(self._put(key, value, lease).revision, True, None)

    def cad(self, key: bytes, expected_mod_revision: int) -> CasReply:
        current = self.get(key).kv
        succeeded = self._holds(key, None, Target.MOD, Relation.EQUAL, expected_mod_revision)
        if succeeded:
            self.delete(key)
        return CasReply(self.revision(), succeeded, current)

    def holder(self, name: bytes) -> bytes:
        """The key that etcd's services Lock and Election name as the holder or the leader."""
        return self._versions.holder(name, self._before)

    def txn(
        self, compare: Sequence[Any], success: Sequence[Any], failure: Sequence[Any] = (), *, serializable: bool = False
    ) -> TxnReply:
        succeeded = all(self._holds(*condition) for condition in compare)
        steps: Mapping[int, Callable[..., Any]] = {
            Do.PUT: self._put,
            Do.DELETE: self._delete,
            Do.RANGE: self._query,
            Do.TXN: self.txn,
        }
        results = [steps[what](*arguments) for what, *arguments in (success if succeeded else failure)]
        return TxnReply(self.revision(), succeeded, results)

    def _read(self, start: bytes, end: bytes | None, revision: int = 0) -> list[KeyValue]:
        """The keys of a range at a revision; with 0 as they are now, after this call's own writes."""
        own = self.changes if revision <= 0 else {}
        at = revision if revision > 0 else self._before
        if end is None:
            keys = [start]
        else:
            written = (key for key in own if start <= key and (end == NO_END or key < end))
            keys = sorted({*self._versions.keys(start, end, at), *written})
        return [kv for key in keys if (kv := own[key] if key in own else self._versions.at(key, at))]

    def _holds(self, key: bytes, end: bytes | None, target: int, relation: int, operand: int | bytes) -> bool:
        """Whether a comparison holds before any write. A missing key has no value, and 0 for each number."""
        found = self._read(key, end, self._before)
        if not found and target == Target.VALUE:
            return False
        return all(_RELATIONS[relation](_field(Target(target))(kv), operand) for kv in found or [_ABSENT])

    def _put(self, key: bytes, value: bytes = b'', lease: int = 0, flags: int = 0) -> WriteReply:
        current = self.get(key).kv
        old = current or _ABSENT
        value = old.value if flags & PutFlag.IGNORE_VALUE else value
        lease = old.lease if flags & PutFlag.IGNORE_LEASE else lease
        revision = self._before + 1
        self.changes[key] = KeyValue(key, value, old.create_revision or revision, revision, old.version + 1, lease)
        self.leases.add(lease)
        return WriteReply(revision, current if flags & PutFlag.PREV_KV else None)

    def _delete(self, key: bytes, end: bytes | None = None, flags: int = 0) -> DeleteReply:
        return self.delete_range(key, end, prev_kv=bool(flags & PutFlag.PREV_KV))

    def _query(self, *fields: Any) -> RangeReply:
        query = RangeQuery(*fields)
        return self.range(
            query.key,
            query.end,
            limit=query.limit,
            revision=query.revision,
            count_only=bool(query.flags & RangeFlag.COUNT_ONLY),
            keys_only=bool(query.flags & RangeFlag.KEYS_ONLY),
            sort=(query.sort_target, query.sort_order),
            bounds=(query.min_mod, query.max_mod, query.min_create, query.max_create),
        )
