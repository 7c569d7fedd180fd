"""The three patch formats that carry a difference: JSON Patch, JSON Merge Patch and strategic merge.

Strategic merge knows from the schema which lists join by a key, and takes directives: `$patch: delete|replace`,
`$setElementOrder/<list>`, `$deleteFromPrimitiveList/<list>`, `$retainKeys`. They act only where the object has a value
to merge with. No function changes its arguments; results share unchanged parts with them.
Sources: RFC 6902 and RFC 7386 as evanphx/json-patch 4 reads them, apimachinery/pkg/util/strategicpatch/patch.go.
"""

from __future__ import annotations

import re
from collections import Counter, deque
from collections.abc import Callable, Collection, Mapping, Sequence
from typing import Any, cast

import orjson

from kcore.meta.equality import equal
from kcore.meta.objects import Obj
from kcore.meta.schema import ANY, Node

MAX_JSON_PATCH_OPERATIONS = 10_000
COPIED_BYTES_MAX = 3 * 1024 * 1024
"""Of JSON that the `copy` operations of one patch may add; each could double what is there (upstream's figure)."""
REPEATS_MAX = 16
"""Items with one merge key and nested objects in a list of a strategic patch. Each goes over the whole stored item."""
_SHOWN_CHARS_MAX = 200
"""Of a failed operation's path in the message."""
REJECTED = 'the server rejected our request due to an error in our request'

_PATCH = '$patch'
_RETAIN = '$retainKeys'
_ORDER = '$setElementOrder/'
_DELETE_FROM = '$deleteFromPrimitiveList/'
_NESTED = (dict, list)
_INDEX = re.compile(r'[+-]?[0-9]{1,18}')


class PatchError(ValueError):
    """The patch cannot be applied."""


class BadPatch(PatchError):
    """The patch itself is malformed (400)."""


class PatchFailed(PatchError):
    """A well-formed patch does not fit this object: a failed `test`, a path that is not there (422)."""


class PatchTooLarge(PatchError):
    """More operations than `MAX_JSON_PATCH_OPERATIONS` (413)."""


def json_patch(obj: Obj, operations: Sequence[Mapping[str, Any]]) -> Obj:
    """RFC 6902 with upstream's leniency. Raises PatchError.

    A missing key or `value` reads as null, `replace` adds a missing key, and a negative index counts from the end.
    """
    if not isinstance(operations, list) or not all(isinstance(o, dict | None) for o in operations):
        raise BadPatch('a JSON patch must be a list of operations')
    if len(operations) > MAX_JSON_PATCH_OPERATIONS:
        raise PatchTooLarge(
            f'The allowed maximum operations in a JSON patch is {MAX_JSON_PATCH_OPERATIONS}, got {len(operations)}'
        )
    try:
        document = _Document(orjson.loads(orjson.dumps(obj)))
        for operation in orjson.loads(orjson.dumps(operations)):
            document.perform(operation or {})
        orjson.dumps(document.root)
    except orjson.JSONEncodeError:
        raise BadPatch('the patch is nested too deeply') from None
    if not isinstance(document.root, dict):
        raise PatchFailed('the JSON patch does not leave an object')
    return document.root


class _Document:
    """What a JSON patch changes in place. The private methods raise LookupError for a path that is not there."""

    def __init__(self, root: Any) -> None:
        self.root = root
        self._copied = 0

    def perform(self, operation: Obj) -> None:
        op, path, value = operation.get('op'), operation.get('path'), operation.get('value')
        why = ''
        try:
            match op:
                case 'add':
                    self._add(path, value)
                case 'remove':
                    self._remove(path)
                case 'replace' if not path and path is not None:
                    self.root = value if isinstance(value, _NESTED) else self.root
                case 'replace':
                    parent, key = self._place(path)
                    parent[key] = value
                case 'move':
                    self._add(path, self._remove(operation.get('from')))
                case 'copy':
                    self._add(path, self._copy(operation.get('from')))
                case 'test':
                    found = self.root if path == '' else self._get(path)
                    why = '' if _sorted_json(found) == _sorted_json(value) else 'test failed'
                case _:
                    why = 'unknown operation'
        except LookupError:
            why = 'missing path or value'
        if why:
            raise PatchFailed(f'{REJECTED}: {f"{op} {path}"[:_SHOWN_CHARS_MAX]}: {why}')

    def _place(self, path: Any, *, adding: bool = False) -> tuple[Any, Any]:
        """The object or list that has the path's last part, and that part as its key or index."""
        if not isinstance(path, str) or '/' not in path:
            raise LookupError
        *above, last = (part.replace('~1', '/').replace('~0', '~') for part in path.split('/')[1:])
        parent = self.root
        for part in above:
            parent = parent[_key(parent, part, adding=False)]
        return parent, _key(parent, last, adding=adding)

    def _get(self, path: Any) -> Any:
        parent, key = self._place(path)
        return parent.get(key) if isinstance(parent, dict) else parent[key]

    def _add(self, path: Any, value: Any) -> None:
        parent, key = self._place(path, adding=True)
        if isinstance(parent, list):
            parent.insert(key, value)
        else:
            parent[key] = value

    def _remove(self, path: Any) -> Any:
        parent, key = self._place(path)
        return parent.pop(key)

    def _copy(self, path: Any) -> Any:
        text = orjson.dumps(self._get(path))
        self._copied += len(text)
        if self._copied > COPIED_BYTES_MAX:
            what = 'Unable to complete the copy, the accumulated size increase of copy is'
            raise PatchFailed(f'{what} {self._copied}, exceeding the limit {COPIED_BYTES_MAX}')
        return orjson.loads(text)


def _key(parent: Any, part: str, *, adding: bool) -> Any:
    """Raises LookupError."""
    if isinstance(parent, dict):
        return part
    if not isinstance(parent, list):
        raise LookupError
    if adding and part == '-':
        return len(parent)
    if not _INDEX.fullmatch(part):
        raise LookupError
    return range(len(parent) + adding)[int(part)]


def _sorted_json(value: Any) -> bytes:
    return orjson.dumps(value, option=orjson.OPT_SORT_KEYS)


def merge_patch(obj: Any, patch: Any) -> Any:
    """RFC 7386: maps merge, null deletes, everything else replaces. Raises BadPatch when nested too deeply."""
    return _guarded(lambda: _merge(obj, patch))


def _merge(obj: Any, patch: Any) -> Any:
    if not isinstance(patch, dict):
        return patch
    merged = dict(obj) if isinstance(obj, dict) else {}
    for key, value in patch.items():
        if value is None:
            merged.pop(key, None)
        elif isinstance(value, dict):
            merged[key] = _merge(merged.get(key), value)
        elif isinstance(value, list) and b'null' in orjson.dumps(value):
            merged[key] = _without_nulls(value)
        else:
            merged[key] = value
    return merged


def _without_nulls(value: Any) -> Any:
    if isinstance(value, dict):
        return {key: _without_nulls(item) for key, item in value.items() if item is not None}
    return [_without_nulls(item) for item in value] if isinstance(value, list) else value


def two_way_merge_patch(old: Mapping[str, Any], new: Mapping[str, Any]) -> Obj:
    """The smallest merge patch that turns `old` into `new`; empty when they are equal. Nulls in `new` are absences."""
    patch: Obj = {key: None for key in old if new.get(key) is None and old[key] is not None}
    for key, value in new.items():
        before = old.get(key)
        if value is None or equal(value, before):
            continue
        if isinstance(value, dict) and isinstance(before, dict):
            if inner := two_way_merge_patch(before, value):
                patch[key] = inner
        else:
            patch[key] = value
    return patch


def strategic_merge_patch(obj: Obj, patch: Obj, schema: Node) -> Obj:
    """Merge `patch` into `obj` as `schema` says. Raises BadPatch: unknown directive, missing merge key, wrong order."""
    if not isinstance(patch, dict):
        raise BadPatch('a strategic merge patch must be an object')
    return cast(Obj, _guarded(lambda: _merge_map(obj, patch, schema)))


def _guarded(merge: Callable[[], Any]) -> Any:
    try:
        return merge()
    except (RecursionError, orjson.JSONEncodeError):
        raise BadPatch('the patch is nested too deeply') from None


def _merge_map(original: Obj, patch: Obj, schema: Node) -> Obj:
    merged = dict(original)
    done: Collection[str] = ()
    if directed := '$' in ''.join(patch):
        if _PATCH in patch:
            if patch[_PATCH] not in ('replace', 'delete'):
                raise BadPatch(f'unknown patch type: {patch[_PATCH]}'[:_SHOWN_CHARS_MAX])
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
        elif isinstance(value, _NESTED) and isinstance(before := merged.get(key), _NESTED) and _alike(before, value):
            merged[key] = _merge_value(before, value, schema.child(key) or ANY)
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
        before, value = merged.get(key), patch.get(key)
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
    """The patch's own items must come in the announced order."""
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
        raise BadPatch(f'map: map[{shown}] does not contain declared merge key: {merge_key}'[:_SHOWN_CHARS_MAX])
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
    undisturbed, last = len(position) == len(kept), -1
    for item in items:
        at = position.setdefault(_hashable(item, key), len(merged))
        if at == len(merged):
            merged.append(item)
        else:
            merged[at] = _merge_map(merged[at], item, schema.items or ANY)
        undisturbed, last = undisturbed and last < at < len(kept), at
    return merged if undisturbed else _in_order(merged, items, kept, key)


def _check_repeats(items: list[Any], key: str) -> None:
    if len(items) > REPEATS_MAX:
        counts = Counter(_hashable(item, key) for item in items if isinstance(item, dict) and _has_objects(item))
        if (most := max(counts.values(), default=0)) > REPEATS_MAX:
            raise BadPatch(f'a list of the patch has {most} items with the same {key}, the limit is {REPEATS_MAX}')


def _has_objects(item: Obj) -> bool:
    """An empty list may stand for one of objects."""
    values = (value[0] if isinstance(value, list) and value else value for value in item.values())
    return '$' in ''.join(item) or any(isinstance(value, _NESTED) for value in values)


def _apply_list_directives(original: list[Any], patch: list[Any], key: str) -> tuple[list[Any], bool]:
    """(what is left of the original, whether `$patch: replace` was among the items)."""
    doomed, replace = set(), False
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
    """The first index of each identity."""
    return {_hashable(items[i], merge_key): i for i in range(len(items) - 1, -1, -1)}


def _in_order(items: list[Any], order: list[Any], before: list[Any], key: str) -> list[Any]:
    """Items named in `order` in that order; the others keep their place relative to those that `before` knows."""
    rank, old = _positions(order, key), _positions(before, key)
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
