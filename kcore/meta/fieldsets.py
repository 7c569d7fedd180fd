"""Sets of field paths: what a manager owns, and how `managedFields` writes it down.

A path is a tuple of elements in the text form of FieldsV1: `f:name` a field or map key, `k:{"name":"x"}` an item of a
keyed list, `v:"x"` a member of a set. Objects and lists that the schema calls atomic have no paths below them, nor
have list items that share a key. Source: sigs.k8s.io/structured-merge-diff fieldpath/, typed/{tofieldset,compare}.go.
"""

from collections.abc import Iterable, Iterator, Mapping
from itertools import zip_longest
from typing import Any

import orjson

from kcore.meta.equality import equal
from kcore.meta.objects import Obj
from kcore.meta.schema import ANY, Node

Path = tuple[str, ...]
Leaves = dict[Path, Any]
"""The leaves of an object and the items of its keyed lists, with their values (None for an item)."""

Tree = Obj | None
"""A set as FieldsV1 nests it: None is empty, `{}` is this path alone. Trees share parts and are never changed."""

KEY_DEFAULTS: Mapping[str, Any] = {'protocol': 'TCP'}
"""Key fields that may be left out, as in a port without protocol."""
_SELF = '.'
"""The key for a tree's own path. It comes first, as upstream: Go clients compare FieldsV1 as bytes."""
_SCALARS = frozenset({str, int, bool, float, type(None)})


def leaves(obj: Any, schema: Node) -> Leaves:
    found: Leaves = {}
    _walk(obj, schema, (), found)
    return found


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
    """(paths added or changed, paths removed). An object or list that is added or removed is a path itself."""
    changed, removed = (None, None) if equal(old, new) else _changes(old, new, schema)
    return decode(changed), decode(removed)


def changes(old: Obj, new: Obj, schema: Node) -> tuple[Tree, Tree]:
    """The changed and the removed fields between two objects, as trees. Equal parts are not visited."""
    changed: Obj = {}
    removed: dict[str, Tree] = {}
    for key in sorted(new):
        value = new[key]
        if key not in old:
            changed['f:' + key] = {} if type(value) in _SCALARS else _whole(value, schema.child(key) or ANY)
            continue
        before = old[key]
        if value is not before and (value != before or not equal(value, before)):
            gained, lost = _changes(before, value, schema.child(key) or ANY)
            if gained is not None:
                changed['f:' + key] = gained
            if lost is not None:
                removed['f:' + key] = lost
    for key in old.keys() - new.keys():
        removed['f:' + key] = _whole(old[key], schema.child(key) or ANY)
    return changed or None, _tree(removed) if removed else None


def _changes(old: Any, new: Any, node: Node) -> tuple[Tree, Tree]:
    """The changed and the removed fields of two unequal values. Beside an object or list, null counts as empty."""
    if (type(old) in _SCALARS and type(new) in _SCALARS) or not (old or new):
        return {}, None
    if not node.atomic and (isinstance(old, dict) or isinstance(new, dict)):
        kind: type = dict
        changed, removed = changes(old if isinstance(old, dict) else {}, new if isinstance(new, dict) else {}, node)
    elif node.list_type != 'atomic':
        kind = list
        changed, removed = _item_changes(keyed(old, node), keyed(new, node), node.items or ANY)
    else:
        return {}, None
    if (old is None or isinstance(old, kind)) and (new is None or isinstance(new, kind)):
        return changed, removed
    return union(changed, {}), removed


def _item_changes(old: Obj, new: Obj, node: Node) -> tuple[Tree, Tree]:
    changed: dict[str, Tree] = {}
    removed: dict[str, Tree] = {element: _whole(old[element], node) for element in old if element not in new}
    for element, item in new.items():
        if element not in old:
            changed[element] = _whole(item, node)
        elif not equal(item, old[element]):
            changed[element], removed[element] = _changes(old[element], item, node)
    return _tree(changed), _tree(removed)


def keyed(items: Any, node: Node) -> Obj:
    """The items of a list by element. Items that share a key become one tuple, which counts as a leaf."""
    if not isinstance(items, list):
        return {}
    found = {}
    for item in items:
        found[item_element(item, node) if node.list_type == 'map' else _value_element(item)] = item
    if len(found) == len(items):
        return found
    groups: dict[str, list[Any]] = {}
    for item in items:
        groups.setdefault(element_of(item, node), []).append(item)
    return {element: tuple(group) if len(group) > 1 else group[0] for element, group in groups.items()}


def _whole(value: Any, node: Node) -> Obj:
    """The path of a value and every path below it."""
    found: Obj = {_SELF: {}}
    if isinstance(value, dict):
        for key in () if node.atomic else sorted(value):
            item = value[key]
            found['f:' + key] = {} if not item or type(item) in _SCALARS else _whole(item, node.child(key) or ANY)
    elif node.list_type != 'atomic':
        items = keyed(value, node)
        for element in sorted(items):
            found[element] = _whole(items[element], node.items or ANY)
    return found if len(found) > 1 else {}


def is_member(tree: Obj) -> bool:
    """Whether the set holds the path of this tree, and not only paths below it."""
    return not tree or _SELF in tree


def _tree(children: Mapping[str, Tree], *, member: bool = False) -> Tree:
    """Build a tree in the order of `encode`. `member`: the set also holds the path of this tree."""
    tree: Obj = {}
    for element in sorted(children) if len(children) > 1 else children:
        child = children[element]
        if element != _SELF and child is not None:
            tree[element] = child
    if member and tree:
        return {_SELF: {}, **tree}
    return tree if tree or member else None


def union(tree: Tree, more: Tree) -> Tree:
    """The union of two sets; `tree` itself if it gains nothing. Only the branches of `more` are visited."""
    if more is None:
        return tree
    if not isinstance(tree, dict):
        return more
    grown = {}
    for element, added in more.items():
        own = tree.get(element)
        if own != added and element != _SELF:
            both = union(own, added)
            if both is not own:
                grown[element] = both
    was_member = not tree or _SELF in tree
    member = was_member or not more or _SELF in more
    return _tree(tree | grown, member=member) if grown or member != was_member else tree


def union_of(trees: Iterable[Tree]) -> Tree:
    """The union of many sets. It joins them in pairs, because each union copies the branches that grow."""
    level = [tree for tree in trees if tree is not None]
    while len(level) > 1:
        level = [union(*pair) or {} for pair in zip_longest(level[::2], level[1::2])]
    return level[0] if level else None


def subtract(tree: Tree, less: Tree) -> Tree:
    """The difference of two sets; `tree` itself if it loses nothing. Only the branches that both have are visited."""
    if not isinstance(less, dict) or not isinstance(tree, dict):
        return tree
    shrunk = {}
    for element in less if len(less) <= len(tree) else tree:
        if element in tree and element in less and element != _SELF:
            own = tree[element]
            taken = less[element]
            left = None if own == taken else subtract(own, taken)
            if left is not own:
                shrunk[element] = left
    was_member = not tree or _SELF in tree
    member = was_member and bool(less) and _SELF not in less
    return _tree(tree | shrunk, member=member) if shrunk or member != was_member else tree


def intersection(tree: Tree, other: Tree) -> Tree:
    """The paths that both sets have. The work follows the size of `tree`."""
    return subtract(tree, subtract(tree, other))


def without(tree: Tree, branches: Tree) -> Tree:
    """`tree` without the leaves of `branches` and everything below them."""
    if not tree or not branches:
        return tree
    left = {e: without(tree[e], below) if below else None for e, below in branches.items() if e in tree}
    return _tree(tree | left, member=_SELF in tree) if left else tree


def within(tree: Tree, branches: Obj) -> Tree:
    """The paths of `tree` that lead to or through the leaves of `branches`. There, `*` stands for any element."""
    if not tree or not branches:
        return tree
    kept = {
        e: within(below, branches[e if e in branches else '*'])
        for e, below in tree.items()
        if e in branches or '*' in branches
    }
    return _tree(kept, member=_SELF in tree)


def reconciled(tree: Obj, node: Node) -> Obj:
    """Adapt a field set to the current schema: the owner of a part of a value that is now atomic owns all of it."""
    if node.atomic:
        is_untyped = not node.fields and (node.preserve_unknown or node.prunes_unknown)
        return tree if is_untyped else {}  # upstream leaves the owners of an untyped object alone
    if node.type == 'array' and node.list_type == 'atomic':
        return {}
    changed = {}
    for element, below in tree.items():
        child = below and (node.child(element[2:]) if element.startswith('f:') else node.items)
        if child:
            fitted = reconciled(below, child)
            if fitted is not below:
                changed[element] = fitted
    return tree | changed if changed else tree


def item_element(item: Any, node: Node) -> str:
    """The FieldsV1 path element `k:{…}` that identifies an item of a keyed list."""
    fields = item if isinstance(item, dict) else {}
    keys = {}
    for key in sorted(node.keys) if len(node.keys) > 1 else node.keys:
        if key in fields:
            keys[key] = fields[key]
        else:
            default = key_default(node, key)
            if default is not None or len(node.keys) == 1:
                keys[key] = default
    return f'k:{orjson.dumps(keys).decode()}'


def key_default(node: Node, key: str) -> Any:
    """The default of a key field that an item of the list `node` lacks."""
    field = node.items.fields.get(key) if node.items else None
    return KEY_DEFAULTS.get(key) if field is None or field.default is None else field.default


def _value_element(item: Any) -> str:
    return f'v:{orjson.dumps(item).decode()}'


def element_of(item: Any, node: Node) -> str:
    return item_element(item, node) if node.list_type == 'map' else _value_element(item)


def encode(paths: Iterable[Path]) -> dict[str, Any]:
    """Encode a set of field paths as FieldsV1."""
    root: dict[str, Any] = {}
    last: dict[str, Any] | None = None
    for path in sorted(paths):
        node = root
        for element in path:
            if node is last:  # the preceding path has others below it
                node[_SELF] = {}
            node = node.setdefault(element, {})
        last = node
    return root


def describe(obj: Obj, schema: Node) -> Obj:
    """FieldsV1 of an applied configuration: its leaves, the items of its lists and the keys of its maps."""
    found: Obj = {}
    for key in sorted(obj):
        item = obj[key]
        if type(item) in _SCALARS:
            found['f:' + key] = {}
        else:
            below = _describe(item, schema.child(key) or ANY, member=key not in schema.fields)
            if below is not None:
                found['f:' + key] = below
    return found


def _describe(value: Any, node: Node, *, member: bool) -> Tree:
    if isinstance(value, dict) and value and not node.atomic:
        found = describe(value, node)
    elif isinstance(value, list) and node.list_type != 'atomic':
        items = keyed(value, node)
        found = {element: _describe(items[element], node.items or ANY, member=True) for element in sorted(items)}
    else:
        return {}
    if member and found:
        return {_SELF: {}, **found}
    return found if found or member else None


def contains(fields: Any, path: Path) -> bool:
    """Whether the set in a FieldsV1 holds the path."""
    for element in path:
        if not isinstance(fields, dict):
            return False
        fields = fields.get(element)
    return isinstance(fields, dict) and (not fields or _SELF in fields)


def decode(fields: Any) -> set[Path]:
    """The set of paths in a FieldsV1; empty if the value is no FieldsV1."""
    return set(paths_of(fields))


def paths_of(fields: Any, at: Path = ()) -> Iterator[Path]:
    """Yield the paths in a FieldsV1."""
    if not isinstance(fields, dict):
        return
    if at and (not fields or _SELF in fields):
        yield at
    for element, inner in fields.items():
        if element != _SELF:
            yield from paths_of(inner, (*at, element))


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
    """Format a path as conflict messages do: `.spec.containers[name="x"].image`."""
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
