"""The values of a server-side apply: merge a configuration into an object, and remove abandoned fields. Pure.

Source: sigs.k8s.io/structured-merge-diff typed/{merge,remove}.go.
"""

from collections import deque
from collections.abc import Iterator
from typing import Any

import orjson

from kcore.meta.fieldsets import Path, element_of, encode, is_member, keyed, show, union_of
from kcore.meta.objects import Obj
from kcore.meta.schema import ANY, Node

_GONE = object()
_FEW_SETS = 16
"""More sets than this are joined, so that each field is not looked up in all of them."""


class FieldsError(ValueError):
    """The applied configuration itself is malformed (400)."""


def merge(live: Any, config: Any, schema: Node) -> Any:
    """Merge `config` into `live`, ignoring ownership and removing nothing. Raises FieldsError.

    A null counts as an empty object or list where the live value is one that merges.
    """
    if not schema.atomic and (isinstance(config, dict) or (config is None and live and isinstance(live, dict))):
        merged = dict(live) if isinstance(live, dict) else {}
        for key, value in (config or {}).items():
            merged[key] = value if type(value) is str else merge(merged.get(key), value, schema.child(key) or ANY)
        return merged
    if schema.list_type != 'atomic' and (isinstance(config, list) or (config is None and live)):
        return list(_merge_list(live if isinstance(live, list) else [], config or [], schema))
    return orjson.loads(orjson.dumps(config)) if isinstance(config, (dict, list)) else config


def _merge_list(live: list[Any], config: list[Any], node: Node) -> Iterator[Any]:
    """Merge an applied list into the live one. Applied items keep their order, and others their place among them."""
    wanted = keyed(config, node)
    if len(wanted) < len(config):
        repeated = next(element for element, item in wanted.items() if isinstance(item, tuple))
        raise FieldsError(f'duplicate entries for key {show((repeated,))}')
    if not live:
        for item in config:
            yield merge(None, item, node.items or ANY)
        return
    known = keyed(live, node)
    rest = deque((element_of(item, node), item) for item in live)
    shared = deque(element for element in wanted if element in known)
    for element, item in wanted.items():
        while rest and not (shared and rest[0][0] == shared[0]):
            passed, other = rest.popleft()
            if passed not in wanted:
                yield other
        if shared and shared[0] == element:
            shared.popleft()
        yield merge(known.get(element), item, node.items or ANY)
    yield from (item for element, item in rest if element not in wanted)


def prune(obj: Obj, schema: Node, dropped: set[Path], owned: set[Path]) -> Obj:
    """Remove from an object the `dropped` field paths that are not `owned`. See `remove_abandoned`."""
    return remove_abandoned(obj, schema, encode(dropped), [encode(owned)]) or {}


def remove_abandoned(value: Any, node: Node, last: Obj, owned: list[Obj]) -> Any:
    """Remove what was applied `last` and is in none of the `owned` sets. An object or list left empty becomes null.

    A declared field counts as owned with any path below it. A list item or a map key must be owned itself.
    """
    if len(owned) > _FEW_SETS:
        owned = [union_of(tree or None for tree in owned) or {}]
    if isinstance(value, dict) and not node.atomic:
        fields: Obj = {}
        for key, item in value.items():
            left = _left(item, node.child(key) or ANY, f'f:{key}', last, owned, declared=key in node.fields)
            if left is not _GONE:
                fields[key] = left
        return fields or (None if value else value)
    if isinstance(value, list) and node.list_type != 'atomic':
        items = (_left(i, node.items or ANY, element_of(i, node), last, owned, declared=False) for i in value)
        return [item for item in items if item is not _GONE] or (None if value else value)
    return value


def _left(value: Any, node: Node, element: str, last: Obj, owned: list[Obj], *, declared: bool) -> Any:
    below = last.get(element)
    if below is None:
        return value
    owners = [tree[element] for tree in owned if element in tree]
    if (not owners) if declared else (is_member(below) and not any(map(is_member, owners))):
        return _GONE
    return remove_abandoned(value, node, below, owners) if below else value
