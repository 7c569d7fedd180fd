"""Sets of field paths: what a manager owns, and how `managedFields` writes it down.

A path is a tuple of elements in the text form of FieldsV1: `f:name` a field or map key, `k:{"name":"x"}` an item of a
keyed list, `v:"x"` a member of a set. A set holds leaves and the items of keyed lists; objects and lists that the
schema calls atomic are leaves. Source: sigs.k8s.io/structured-merge-diff fieldpath/, typed/tofieldset.go.
"""

from __future__ import annotations

from collections.abc import Iterable, Mapping
from typing import Any

import orjson

from kcore.meta.equality import equal
from kcore.meta.objects import Obj
from kcore.meta.schema import ANY, Node

Path = tuple[str, ...]
Leaves = dict[Path, Any]
"""Every owned path of an object, with its value (None for the item of a list, whose fields are listed themselves)."""

Tree = Obj | None
"""A set as FieldsV1 nests it: None is empty, `{}` is this path alone. Trees share parts and are never changed."""

KEY_DEFAULTS: Mapping[str, Any] = {'protocol': 'TCP'}
"""Key fields that may be left out, as in a port without protocol."""
_SELF = '.'
_SCALARS = frozenset({str, int, bool, float, type(None)})


def leaves(obj: Any, schema: Node) -> Leaves:
    return _leaves_at(obj, schema, ())


def _walk(value: Any, node: Node, at: Path, found: Leaves) -> None:
    if isinstance(value, dict) and not (node.atomic and at):
        if not value and at:
            found[at] = value
        for key, item in value.items():
            _walk(item, node.child(key) or ANY, (*at, f'f:{key}'), found)
    elif isinstance(value, list) and node.list_type == 'map' and node.items is not None:
        for item in value:
            where = (*at, item_element(item, node))
            found[where] = None
            _walk(item, node.items, where, found)
    elif isinstance(value, list) and node.list_type == 'set':
        for item in value:
            found[*at, _value_element(item)] = item
    else:
        found[at] = value


def diff(old: Any, new: Any, schema: Node) -> tuple[set[Path], set[Path]]:
    """(paths added or changed, paths removed): as comparing the `leaves` of both, but equal parts are not entered."""
    if not isinstance(old, dict) or not isinstance(new, dict):
        return _diff_leaves(old, new, schema, ())
    changed, removed = changes(old, new, schema)
    return decode(changed), decode(removed)


def changes(old: Obj, new: Obj, schema: Node) -> tuple[Tree, Tree]:
    """`diff` of two objects, as trees."""
    changed, removed = {}, {}
    for key, value in new.items():
        if key not in old:
            changed['f:' + key] = _describe(value, schema.child(key) or ANY)
        elif value is not old[key] and not equal(value, old[key]):
            element = 'f:' + key
            changed[element], lost = _changes(old[key], value, schema.child(key) or ANY)
            if lost is not None:
                removed[element] = lost
    for key, value in old.items():
        if key not in new and (lost := _describe(value, schema.child(key) or ANY)) is not None:
            removed['f:' + key] = lost
    return _tree(changed), _tree(removed)


def _changes(old: Any, new: Any, node: Node) -> tuple[Tree, Tree]:
    """Of two values that differ."""
    if type(old) in _SCALARS and type(new) in _SCALARS:
        return {}, None
    if isinstance(old, dict) and isinstance(new, dict) and old and new:
        return ({}, None) if node.atomic else changes(old, new, node)
    if isinstance(old, list) and isinstance(new, list):
        if node.list_type == 'atomic':
            return {}, None
        if node.list_type == 'map' and node.items is not None:
            before, after = _keyed(old, node), _keyed(new, node)
            if len(before) == len(old) and len(after) == len(new):
                return _item_changes(before, after, node.items)
    changed, removed = _diff_leaves(old, new, node, ('',))
    return encode(changed).get(''), encode(removed).get('')


def _item_changes(old: Obj, new: Obj, node: Node) -> tuple[Tree, Tree]:
    changed: dict[str, Tree] = {}
    removed: dict[str, Tree] = {element: _describe_item(old[element], node) for element in old if element not in new}
    for element, item in new.items():
        if element not in old:
            changed[element] = _describe_item(item, node)
        elif not equal(item, old[element]):
            changed[element], removed[element] = _changes(old[element], item, node)
    return _tree(changed), _tree(removed)


def _keyed(items: list[Any], node: Node) -> Obj:
    """By element. It is shorter than the list if a key repeats, or if an item has no fields."""
    return {item_element(item, node): item for item in items if item and isinstance(item, dict)}


def _diff_leaves(old: Any, new: Any, node: Node, at: Path) -> tuple[set[Path], set[Path]]:
    before, after = _leaves_at(old, node, at), _leaves_at(new, node, at)
    return {p for p, v in after.items() if p not in before or not equal(before[p], v)}, before.keys() - after.keys()


def _tree(children: Mapping[str, Tree], *, member: bool = False) -> Tree:
    """In the order of `encode`. `member`: the set also holds the path of this tree."""
    tree: Obj = {}
    for element in sorted(children) if len(children) > 1 else children:
        if element != _SELF and (child := children[element]) is not None:
            tree[element] = child
    if member and tree:
        tree[_SELF] = {}
    return tree if tree or member else None


def union(tree: Tree, more: Tree) -> Tree:
    """Returns `tree` itself if it gains nothing. Only the branches of `more` are visited."""
    if more is None:
        return tree
    if not isinstance(tree, dict):
        return more
    grown = {}
    for element, added in more.items():
        own = tree.get(element)
        if own != added and element != _SELF and (both := union(own, added)) is not own:
            grown[element] = both
    was_member = not tree or _SELF in tree
    member = was_member or not more or _SELF in more
    return _tree(tree | grown, member=member) if grown or member != was_member else tree


def subtract(tree: Tree, less: Tree) -> Tree:
    """Returns `tree` itself if it loses nothing. Only the branches that both have are visited."""
    if not isinstance(less, dict) or not isinstance(tree, dict):
        return tree
    shrunk = {}
    for element, taken in less.items():
        if element in tree and element != _SELF:
            own = tree[element]
            if (left := None if own == taken else subtract(own, taken)) is not own:
                shrunk[element] = left
    was_member = not tree or _SELF in tree
    member = was_member and bool(less) and _SELF not in less
    return _tree(tree | shrunk, member=member) if shrunk or member != was_member else tree


def _leaves_at(value: Any, node: Node, at: Path) -> Leaves:
    found: Leaves = {}
    _walk(value, node, at, found)
    return found


def item_element(item: Any, node: Node) -> str:
    """`k:{…}` of one item of a keyed list."""
    fields = item if isinstance(item, dict) else {}
    keys = {}
    for key in sorted(node.keys) if len(node.keys) > 1 else node.keys:
        keys[key] = fields[key] if key in fields else KEY_DEFAULTS.get(key)
    return f'k:{orjson.dumps(keys).decode()}'


def _value_element(item: Any) -> str:
    return f'v:{orjson.dumps(item).decode()}'


def element_of(item: Any, node: Node) -> str:
    return item_element(item, node) if node.list_type == 'map' else _value_element(item)


def encode(paths: Iterable[Path]) -> dict[str, Any]:
    """FieldsV1 of a set."""
    root: dict[str, Any] = {}
    ends: list[dict[str, Any]] = []
    for path in sorted(paths):
        node = root
        for element in path:
            node = node.setdefault(element, {})
        ends.append(node)
    for node in ends:
        if node:
            node[_SELF] = {}
    return root


def describe(obj: Obj, schema: Node) -> Obj:
    """FieldsV1 of a whole object: `encode(leaves(obj, schema))` in one go, for what is created every time."""
    return _describe_fields(obj, schema)


def _describe_fields(value: Obj, node: Node) -> Obj:
    found: Obj = {}
    for key in sorted(value):
        item = value[key]
        if type(item) in _SCALARS:
            found['f:' + key] = {}
        elif (below := _describe(item, node.child(key) or ANY)) is not None:
            found['f:' + key] = below
    return found


def _describe(value: Any, node: Node) -> Tree:
    if isinstance(value, dict):
        return (_describe_fields(value, node) or None) if value and not node.atomic else {}
    if node.list_type == 'atomic' or not isinstance(value, list):
        return {}
    if node.list_type == 'set':
        return {element: {} for element in sorted(map(_value_element, value))} or None
    if node.items is None:
        return {}
    found = {}
    for item in value:
        found[item_element(item, node)] = _describe_item(item, node.items)
    if len(found) < len(value):  # two items with one key own what either has
        return encode(_leaves_at(value, node, ()))
    return found if len(found) == 1 else _tree(found)


def _describe_item(item: Any, node: Node) -> Obj:
    found = _describe(item, node) or {}
    if found:
        found[_SELF] = {}
    return found


def contains(fields: Any, path: Path) -> bool:
    """Whether the set in a FieldsV1 holds the path."""
    for element in path:
        if not isinstance(fields, dict):
            return False
        fields = fields.get(element)
    return isinstance(fields, dict) and (not fields or _SELF in fields)


def decode(fields: Any) -> set[Path]:
    """The set in a FieldsV1; what is not one is an empty set."""
    found: set[Path] = set()
    _decode(fields, (), found)
    return found


def _decode(fields: Any, at: Path, found: set[Path]) -> None:
    if not isinstance(fields, dict):
        return
    if at and (not fields or _SELF in fields):
        found.add(at)
    for element, inner in fields.items():
        if element != _SELF:
            _decode(inner, (*at, element), found)


def is_set(fields: Any) -> bool:
    """Whether this is a FieldsV1 whose every element can be read."""
    return isinstance(fields, dict) and all(_is_element(e) and is_set(inner) for e, inner in fields.items())


def _is_element(element: str) -> bool:
    kind, _, rest = element.partition(':')
    if kind not in {'k', 'v', 'i'}:
        return kind in {'f', _SELF}
    try:
        value = orjson.loads(rest)
    except orjson.JSONDecodeError:
        return False
    return isinstance(value, dict) if kind == 'k' else kind == 'v' or isinstance(value, int)


def show(path: Path) -> str:
    """As conflicts print it: `.spec.containers[name="x"].image`."""
    return ''.join(_show(element) for element in path)


def _show(element: str) -> str:
    kind, _, rest = element.partition(':')
    match kind:
        case 'f':
            return f'.{rest}'
        case 'k':
            keys = orjson.loads(rest)
            return '[' + ','.join(f'{k}={orjson.dumps(v).decode()}' for k, v in sorted(keys.items())) + ']'
        case 'v':
            return f'[={rest}]'
        case _:
            return f'[{rest}]'


def has_descendant(path: Path, paths: Iterable[Path]) -> bool:
    size = len(path)
    return any(len(p) > size and p[:size] == path for p in paths)
