"""Strategic merge patch, which knows from the schema which lists join by a key.

Its directives are `$patch: delete|replace`, `$setElementOrder/<list>`, `$deleteFromPrimitiveList/<list>` and
`$retainKeys`. They act only where the object has a value to merge with.
Source: apimachinery/pkg/util/strategicpatch/patch.go.
"""

from collections import Counter, deque
from collections.abc import Collection
from typing import Any, cast

from kcore.meta.objects import Obj
from kcore.meta.patch.errors import SHOWN_CHARS_MAX, BadPatch, guarded
from kcore.meta.schema import ANY, Node

REPEATS_MAX = 16
"""Most items with one merge key and nested objects in a list of a strategic patch. Each walks the whole stored item."""

_PATCH = '$patch'
_RETAIN = '$retainKeys'
_ORDER = '$setElementOrder/'
_DELETE_FROM = '$deleteFromPrimitiveList/'
_NESTED = (dict, list)


def strategic_merge_patch(obj: Obj, patch: Obj, schema: Node) -> Obj:
    """Merge `patch` into `obj` as `schema` says. Raises BadPatch: unknown directive, missing merge key, wrong order."""
    if not isinstance(patch, dict):
        raise BadPatch('a strategic merge patch must be an object')
    return cast(Obj, guarded(lambda: _merge_map(obj, patch, schema)))


def _merge_map(original: Obj, patch: Obj, schema: Node) -> Obj:
    merged = dict(original)
    done: Collection[str] = ()
    directed = '$' in ''.join(patch)
    if directed:
        if _PATCH in patch:
            if patch[_PATCH] not in ('replace', 'delete'):
                raise BadPatch(f'unknown patch type: {patch[_PATCH]}'[:SHOWN_CHARS_MAX])
            return {k: v for k, v in patch.items() if k != _PATCH} if patch[_PATCH] == 'replace' else {}
        if _RETAIN in patch:
            _retain_keys(merged, patch)
        done = {_RETAIN} | _merge_ordered_lists(merged, patch, schema)
    for key, value in patch.items():
        if directed and key in done:
            continue
        if directed and key.startswith(_DELETE_FROM):
            _delete_primitives(merged, key.removeprefix(_DELETE_FROM), value)
        elif value is None:
            merged.pop(key, None)
        elif type(value) is str:
            merged[key] = value
        elif isinstance(value, _NESTED) and isinstance(merged.get(key), _NESTED) and _alike(merged[key], value):
            merged[key] = _merge_value(merged[key], value, schema.child(key) or ANY)
        elif _has_directive(value):
            merged.pop(key, None)
        else:
            merged[key] = _without_directives(value)
    return merged


def _alike(before: Any, value: Any) -> bool:
    return isinstance(before, dict) == isinstance(value, dict)


def _merge_value(before: Any, value: Any, schema: Node) -> Any:
    if isinstance(value, list):
        return _merge_list(before, value, schema)
    return value if 'replace' in schema.strategies else _merge_map(before, value, schema)


def _has_directive(value: Any) -> bool:
    return isinstance(value, dict) and _PATCH in value


def _retain_keys(merged: Obj, patch: Obj) -> None:
    keep = _positions(patch[_RETAIN], '') if isinstance(patch[_RETAIN], list) else None
    set_keys = (k for k, v in patch.items() if v is not None and not k.startswith((_RETAIN, _ORDER, _DELETE_FROM)))
    if keep is None or any(key not in keep for key in set_keys):
        raise BadPatch('invalid patch format of retainKeys')
    for key in [key for key in merged if key not in keep]:
        del merged[key]


def _delete_primitives(merged: Obj, key: str, doomed: Any) -> None:
    before = merged.get(key)
    if doomed is None:
        merged.pop(key, None)
    elif isinstance(before, list) and isinstance(doomed, list):
        gone = _positions(doomed, '')
        merged[key] = [item for item in before if _hashable(item, '') not in gone]


def _merge_ordered_lists(merged: Obj, patch: Obj, schema: Node) -> set[str]:
    """Handle every `$setElementOrder/x` together with its list `x`; returns the patch keys that are thereby done."""
    done: set[str] = set()
    for directive, order in patch.items():
        if not directive.startswith(_ORDER):
            continue
        if not isinstance(order, list):
            raise BadPatch(f'{directive} must be a list')
        key = directive.removeprefix(_ORDER)
        node = schema.child(key) or ANY
        before = merged.get(key)
        value = patch.get(key)
        done.add(directive)
        if key in patch and value is None:
            continue
        done.add(key)
        if value is not None and not isinstance(value, list):
            raise BadPatch(f'{key} must be a list, as {directive} is given')
        if value and order:
            _check_order(value, order, node.merge_key, directive)
        if isinstance(before, list):
            result = _merge_list(before, value, node) if value is not None else before
            merged[key] = _in_order(result, order, before, node.merge_key)
        elif value is not None:
            merged[key] = _without_directives(value)
    return done


def _check_order(value: list[Any], order: list[Any], merge_key: str, directive: str) -> None:
    """Check that a patch lists its items in the order of its `$setElementOrder` directive."""
    at = 0
    for item in value:
        if _has_directive(item):
            continue
        identity = _identity(item, merge_key)
        while at < len(order) and _identity(order[at], merge_key) != identity:
            at += 1
        if at == len(order):
            raise BadPatch(f"the order in the patch list doesn't match the {directive} list")
        at += 1


def _identity(item: Any, merge_key: str) -> Any:
    if not merge_key:
        return item
    if not isinstance(item, dict) or item.get(merge_key) is None:
        shown = ' '.join(f'{k}:{v}' for k, v in sorted(item.items())) if isinstance(item, dict) else item
        raise BadPatch(f'map: map[{shown}] does not contain declared merge key: {merge_key}'[:SHOWN_CHARS_MAX])
    return item[merge_key]


def _merge_list(original: list[Any], patch: list[Any], schema: Node) -> list[Any]:
    if 'merge' not in schema.strategies:
        return patch
    if not schema.merge_key:
        known = _positions(original, '')
        added = sorted(at for identity, at in _positions(patch, '').items() if identity not in known)
        return _in_order([*original, *(patch[at] for at in added)], patch, original, '')
    key = schema.merge_key
    items = [item for item in patch if not _has_directive(item)]
    kept, replace = _apply_list_directives(original, patch, key) if len(items) < len(patch) else (original, False)
    if replace:
        return items
    _check_repeats(items, key)
    merged = list(kept)
    position = _positions(kept, key)
    undisturbed = len(position) == len(kept)
    last = -1
    for item in items:
        at = position.setdefault(_hashable(item, key), len(merged))
        if at == len(merged):
            merged.append(item)
        else:
            merged[at] = _merge_map(merged[at], item, schema.items or ANY)
        undisturbed = undisturbed and last < at < len(kept)
        last = at
    return merged if undisturbed else _in_order(merged, items, kept, key)


def _check_repeats(items: list[Any], key: str) -> None:
    if len(items) > REPEATS_MAX:
        counts = Counter(_hashable(item, key) for item in items if isinstance(item, dict) and _has_objects(item))
        most = max(counts.values(), default=0)
        if most > REPEATS_MAX:
            raise BadPatch(f'a list of the patch has {most} items with the same {key}, the limit is {REPEATS_MAX}')


def _has_objects(item: Obj) -> bool:
    """Whether a list item has directives or nested objects.

    An empty list counts, since it may stand for one of objects.
    """
    values = (value[0] if isinstance(value, list) and value else value for value in item.values())
    return '$' in ''.join(item) or any(isinstance(value, _NESTED) for value in values)


def _apply_list_directives(original: list[Any], patch: list[Any], key: str) -> tuple[list[Any], bool]:
    """Apply a list's `$patch` items. Returns what is left of the original, and whether one of them was `replace`."""
    doomed = set()
    replace = False
    for item in patch:
        directive = item.get(_PATCH) if isinstance(item, dict) else None
        if directive == 'delete':
            if item.get(key) is None:
                raise BadPatch('delete patch type with no merge key defined')
            doomed.add(_hashable(item, key))
        elif directive == 'replace':
            replace = True
        elif directive == 'merge':
            raise BadPatch('merging lists cannot yet be specified in the patch')
        elif directive is not None:
            raise BadPatch(f'unknown patch type found: {directive}')
    return [o for o in original if not (isinstance(o, dict) and _hashable(o.get(key), '') in doomed)], replace


def _hashable(item: Any, merge_key: str) -> Any:
    """The identity of a list item as the key of a dict."""
    value = _identity(item, merge_key)
    if isinstance(value, str):
        return value
    return type(value) is bool, repr(value) if isinstance(value, _NESTED) else value


def _positions(items: list[Any], merge_key: str) -> dict[Any, int]:
    """The first index of each item of a list, by its merge key."""
    return {_hashable(items[i], merge_key): i for i in range(len(items) - 1, -1, -1)}


def _in_order(items: list[Any], order: list[Any], before: list[Any], key: str) -> list[Any]:
    """Items named in `order` in that order; the others keep their place relative to those that `before` knows."""
    rank = _positions(order, key)
    old = _positions(before, key)
    ids = [_hashable(item, key) for item in items]
    named = sorted([(rank[identity], i) for i, identity in enumerate(ids) if identity in rank])
    others = deque(sorted([(old.get(identity, -1), i) for i, identity in enumerate(ids) if identity not in rank]))
    out: list[Any] = []
    for _, i in named:
        while others and 0 <= others[0][0] < old.get(ids[i], -1):
            out.append(items[others.popleft()[1]])
        out.append(items[i])
    return out + [items[i] for _, i in others]


def _without_directives(value: Any) -> Any:
    """What remains of a patch value where there was nothing to merge it with: no nulls, no objects with `$patch`."""
    if isinstance(value, dict):
        return {
            key: item if type(item) is str else _without_directives(item)
            for key, item in value.items()
            if item is not None and not _has_directive(item)
        }
    if isinstance(value, list):
        return [_without_directives(item) for item in value if not _has_directive(item)]
    return value
