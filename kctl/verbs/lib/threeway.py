"""The three-way patch of `apply`: from what was applied last, what is wanted now, and what is live.

It has two halves. The deletions lead from the last manifest to the wanted one, and the changes from the live object to
the wanted one. So defaults and the fields of other writers stay. Lists whose schema has a merge key are merged by it.
The patch is a strategic merge patch. Without a schema it is a JSON merge patch, which replaces lists whole.

The patch is kubectl's also where that is odd, as for a repeated merge key: a manifest that works here must work there.
Source: apimachinery/pkg/util/strategicpatch/patch.go and jsonmergepatch/patch.go.
"""

from collections import Counter
from typing import Any

from kcore import imports
from kcore.meta.equality import equal
from kcore.meta.objects import Obj
from kcore.meta.schema import ANY, Node


def patch(last: Obj, wanted: Obj, live: Obj, schema: Node | None) -> Obj:
    """The three-way patch; empty if there is nothing to do. Without a schema it is a JSON merge patch."""
    if schema is None:
        deletions = _only(_merge_patch(last, wanted), nulls=True)
        changes = _only(_merge_patch(live, wanted), nulls=False)
    else:
        deletions = _Half(deletes=True).maps(last, wanted, schema)
        changes = _Half(deletes=False).maps(live, wanted, schema)
    return _joined(deletions, changes, wanted, schema or ANY)


def for_kind(last: Obj, wanted: Obj, live: Obj) -> tuple[str, Obj]:
    """The type of patch that the live object's kind takes, and the three-way patch."""
    with imports.quickly():
        from kapi.schemas import builtin  # noqa: PLC0415 — only when there is something to compare

    group, _, version = live['apiVersion'].rpartition('/')
    schema = builtin.find_builtin_schema(group, version, live['kind'])
    return 'strategic' if schema else 'merge', patch(last, wanted, live, schema.root if schema else None)


def _merge_patch(old: Obj, wanted: Obj) -> Obj:
    """The JSON merge patch from one object to another."""
    changes: Obj = {key: None for key in old if key not in wanted}
    for key, value in wanted.items():
        if isinstance(value, dict) and isinstance(old.get(key), dict):
            if inner := _merge_patch(old[key], value):
                changes[key] = inner
        elif key not in old or not equal(old[key], value):
            changes[key] = value
    return changes


def _only(changes: Obj, *, nulls: bool) -> Obj:
    """The nulls of a JSON merge patch, or all the rest. An empty object is a value."""
    kept = {}
    for key, value in changes.items():
        if isinstance(value, dict) and value:
            if inner := _only(value, nulls=nulls):
                kept[key] = inner
        elif (value is None) == nulls:
            kept[key] = value
    return kept


class _Half:
    """Computes the deletions of a strategic merge patch, or its changes."""

    def __init__(self, *, deletes: bool) -> None:
        self._deletes = deletes

    def maps(self, old: Obj, wanted: Obj, schema: Node, *, retains_keys: bool = False) -> Obj:
        dropped = [key for key in old if key not in wanted]
        half: Obj = dict.fromkeys(dropped) if self._deletes else {}
        for key in wanted:
            half |= self._field(key, old, wanted[key], schema.child(key) or ANY)
        retained = sorted(key for key in wanted if wanted[key] is not None)
        if retains_keys and retained and (half or any(old[key] is not None for key in dropped)):
            half['$retainKeys'] = retained
        return half

    def _field(self, key: str, old: Obj, wanted: Any, schema: Node) -> Obj:
        """The entries that this field needs in the patch of its object."""
        before = old.get(key)
        if isinstance(wanted, dict) and isinstance(before, dict):
            if 'replace' in schema.strategies:
                return {} if self._deletes else {key: wanted}
            inner = self.maps(before, wanted, schema, retains_keys='retainKeys' in schema.strategies)
            return {key: inner} if inner else {}
        if isinstance(wanted, list) and isinstance(before, list) and before and 'merge' in schema.strategies:
            if not schema.merge_key:
                return self._scalars(key, before, wanted)
            if _have_keys([*before, *wanted], schema.merge_key):
                return self._objects(key, before, wanted, schema)
        return {} if self._deletes or (key in old and equal(before, wanted)) else {key: wanted}

    def _scalars(self, key: str, old: list[Any], wanted: list[Any]) -> Obj:
        if self._deletes:
            removed = sorted((value for value in old if value not in wanted), key=str)
            entries = {f'$deleteFromPrimitiveList/{key}': removed, f'$setElementOrder/{key}': removed and wanted}
        else:
            is_same = sorted(old, key=str) == wanted  # kubectl has sorted the live list before it compares
            added = [value for value in wanted if value not in old]
            entries = {key: added, f'$setElementOrder/{key}': [] if is_same else wanted}
        return {name: values for name, values in entries.items() if values}

    def _objects(self, key: str, old: list[Obj], wanted: list[Obj], schema: Node) -> Obj:
        """A list of objects that is merged by the value of one field."""
        by = schema.merge_key
        known = _numbered(old, by)
        asked = _numbered(wanted, by)
        retains_keys = 'retainKeys' in schema.strategies
        items = []
        for place, item in asked.items():
            if place not in known:
                items += [] if self._deletes else [item]
            elif inner := self.maps(known[place], item, schema.items or ANY, retains_keys=retains_keys):
                items.append({by: item[by], **inner})
        if self._deletes:
            items += [{'$patch': 'delete', by: place[0]} for place in known if place not in asked]
        half: Obj = {key: _in_order(items, wanted, by)} if items else {}
        is_reordered = not self._deletes and list(known) != list(asked)
        if wanted and (items or is_reordered):
            half[f'$setElementOrder/{key}'] = [{by: item[by]} for item in wanted]
        return half


def _joined(deletions: Obj, changes: Obj, wanted: Obj, schema: Node) -> Obj:
    """One patch from its two halves."""
    joined = deletions | changes
    for key in deletions.keys() & changes.keys() & wanted.keys():
        child = schema.child(key) or ANY
        if isinstance(changes[key], dict) and isinstance(deletions[key], dict):
            joined[key] = _joined(deletions[key], changes[key], wanted[key], child)
        elif isinstance(changes[key], list) and child.merge_key:
            joined[key] = _joined_items(deletions[key], changes[key], wanted[key], child)
    return joined


def _joined_items(deletions: list[Obj], changes: list[Obj], wanted: list[Obj], schema: Node) -> list[Obj]:
    by = schema.merge_key
    items = [*deletions]
    places = _first_places(items, by)
    wanted_places = _first_places(wanted, by)
    for change in changes:
        at = places.setdefault(change[by], len(items))
        if at == len(items):
            items.append(change)
        else:
            items[at] = _joined(items[at], change, wanted[wanted_places[change[by]]], schema.items or ANY)
    return _in_order(items, wanted, by)


def _in_order(items: list[Obj], wanted: list[Obj], by: str) -> list[Obj]:
    """The items of a patch in the order of the wanted list, and the deletions last."""
    places = _first_places(wanted, by)
    return sorted(items, key=lambda item: len(wanted) if '$patch' in item else places[item[by]])


def _first_places(items: list[Obj], by: str) -> dict[str | int, int]:
    """The index at which each merge key first occurs."""
    return {item[by]: at for at, item in reversed(list(enumerate(items)))}


def _have_keys(items: list[Any], by: str) -> bool:
    return all(isinstance(item, dict) and isinstance(item.get(by), str | int) for item in items)


def _numbered(items: list[Obj], by: str) -> dict[tuple[str | int, int], Obj]:
    """Items from the last to the first, by their merge key and its count so far.

    A key may repeat, as port 53 does for UDP and TCP. kubectl's sort reverses such items before it pairs them.
    """
    counts: Counter[str | int] = Counter()
    numbered = {}
    for item in reversed(items):
        counts[item[by]] += 1
        numbered[item[by], counts[item[by]]] = item
    return numbered


def without_nulls(value: Any) -> Any:
    """A value without its null fields. A patch takes them for deletions, so `apply` does not create them either."""
    if isinstance(value, dict):
        return {key: without_nulls(field) for key, field in value.items() if field is not None}
    return [without_nulls(item) for item in value] if isinstance(value, list) else value
