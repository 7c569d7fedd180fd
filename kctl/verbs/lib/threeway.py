"""The three-way patch of `apply`: from what was applied last, what is wanted now, and what is live.

What the manifest dropped since the last time is removed, what it says is set, everything else (defaults, other writers'
fields) stays. Lists whose schema has a merge key are merged by it. The patch is a strategic merge patch; without a
schema (custom resources) a JSON merge patch, which replaces lists whole.
Source: Kubernetes documentation, "How apply calculates differences and merges changes".
"""

from __future__ import annotations

from collections import Counter
from typing import Any

from kcore.meta.equality import equal
from kcore.meta.objects import Obj
from kcore.meta.schema import ANY, Node


def patch(last: Obj, wanted: Obj, live: Obj, schema: Node | None) -> Obj:
    """The three-way patch; empty if there is nothing to do. Without a schema it is a JSON merge patch."""
    return _Diff(strategic=schema is not None).maps(last, wanted, live, schema or ANY)


class _Diff:
    def __init__(self, *, strategic: bool) -> None:
        self._strategic = strategic

    def maps(self, last: Obj, wanted: Obj, live: Obj, schema: Node) -> Obj:
        changes: Obj = {k: None for k in last if k not in wanted and live.get(k) is not None}
        for key, value in wanted.items():
            if value is None:
                if live.get(key) is not None:
                    changes[key] = None
                continue
            child = schema.child(key) or ANY
            changes |= self._field(key, last.get(key), value, live.get(key), child)
        if changes and self._strategic and 'retainKeys' in schema.strategies:
            changes['$retainKeys'] = sorted(wanted)
        return changes

    def _field(self, key: str, last: Any, wanted: Any, live: Any, schema: Node) -> Obj:
        """The entries that this field needs in the patch of its object."""
        if isinstance(wanted, dict) and isinstance(live, dict) and 'replace' not in schema.strategies:
            inner = self.maps(last if isinstance(last, dict) else {}, wanted, live, schema)
            return {key: inner} if inner else {}
        if not isinstance(wanted, list) or not isinstance(live, list) or not self._merges(schema):
            return {} if equal(wanted, live) else {key: wanted}
        before = last if isinstance(last, list) else []
        if schema.merge_key:
            return self._objects(key, before, wanted, live, schema)
        added = [v for v in wanted if v not in live]
        removed = [v for v in before if v not in wanted and v in live]
        changes = ({key: added} if added else {}) | ({f'$deleteFromPrimitiveList/{key}': removed} if removed else {})
        in_order = [v for v in live if v in wanted] == wanted
        return changes | ({f'$setElementOrder/{key}': wanted} if wanted and (changes or not in_order) else {})

    def _merges(self, schema: Node) -> bool:
        return self._strategic and 'merge' in schema.strategies

    def _objects(self, key: str, last: list[Any], wanted: list[Any], live: list[Any], schema: Node) -> Obj:
        """A list of objects that is merged by the value of one field."""
        by = schema.merge_key
        if not all(isinstance(i, dict) and isinstance(i.get(by), str | int) for i in (*wanted, *live)):
            return {} if equal(wanted, live) else {key: wanted}
        known = _numbered(live, by)
        before = _numbered([i for i in last if isinstance(i, dict) and isinstance(i.get(by), str | int)], by)
        asked = _numbered(wanted, by)
        names = [i[by] for i in wanted]
        changes: list[Obj] = []
        for place, item in asked.items():
            present = known.get(place)
            if present is None:
                changes.append(item)
                continue
            inner = self.maps(before.get(place, {}), item, present, schema.items or ANY)
            if 'retainKeys' in schema.strategies and inner:
                inner['$retainKeys'] = sorted(item)
            if inner:
                changes.append({by: item[by], **inner})
        changes += [{'$patch': 'delete', by: place[0]} for place in before if place in known and place not in asked]
        order = {f'$setElementOrder/{key}': [{by: name} for name in names]}
        if changes:
            return {key: changes, **order}
        return {} if [place for place in known if place in asked] == list(asked) else order


def _numbered(items: list[Obj], by: str) -> dict[tuple[str | int, int], Obj]:
    """Items by their merge key and its count so far. A key may repeat, as port 53 does for UDP and TCP."""
    counts: Counter[str | int] = Counter()
    numbered = {}
    for item in items:
        counts[item[by]] += 1
        numbered[item[by], counts[item[by]]] = item
    return numbered


def without_nulls(value: Any) -> Any:
    """A value without its null fields. A patch takes them for deletions, so `apply` does not create them either."""
    if isinstance(value, dict):
        return {key: without_nulls(field) for key, field in value.items() if field is not None}
    return [without_nulls(item) for item in value] if isinstance(value, list) else value
