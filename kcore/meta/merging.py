"""The values of a server-side apply: merge a configuration into an object, and remove abandoned fields. Pure.

Source: sigs.k8s.io/structured-merge-diff typed/{merge,remove}.go.
"""

from __future__ import annotations

from collections.abc import Iterable, Iterator, Mapping
from typing import Any

import orjson

from kcore.meta.fieldsets import Path, element_of
from kcore.meta.objects import Obj
from kcore.meta.schema import ANY, Node


class FieldsError(ValueError):
    """The applied configuration itself is malformed (400)."""


def merge(live: Any, config: Any, schema: Node) -> Any:
    """Merge `config` into `live`, ignoring ownership and removing nothing. Raises FieldsError."""
    if isinstance(config, dict) and isinstance(live, dict) and not (schema.atomic and schema.type != 'any'):
        merged = dict(live)
        for key, value in config.items():
            if isinstance(value, (dict, list)):
                child = schema.child(key) or ANY
                merged[key] = merge(live[key], value, child) if key in live else _fresh(value, child)
            else:
                merged[key] = value
        return merged
    if isinstance(config, list) and schema.list_type != 'atomic':
        return _merge_list(live if isinstance(live, list) else [], config, schema)
    return _copy(config)


def _copy(value: Any) -> Any:
    return orjson.loads(orjson.dumps(value)) if isinstance(value, dict | list) else value


def _fresh(value: Any, node: Node) -> Any:
    """A deep copy that checks list items for duplicates on the way."""
    if isinstance(value, dict):
        return {key: _fresh(item, node.child(key) or ANY) for key, item in value.items()}
    if isinstance(value, list) and node.list_type != 'atomic':
        return _merge_list([], value, node)
    return _copy(value)


def _merge_list(live: list[Any], config: list[Any], node: Node) -> list[Any]:
    """Live items keep their order and come before new ones; shared ones follow the configuration's order."""
    wanted: dict[str, Any] = {}
    for item in config:
        element = element_of(item, node)
        if element in wanted:
            raise FieldsError(f'duplicate entries for key [{element.partition(":")[2]}]')
        wanted[element] = item
    known = {element_of(item, node): item for item in live}
    shared = iter([e for e in wanted if e in known])
    order = [next(shared) if element in wanted else element for element in known]
    order += [e for e in wanted if e not in known]
    child = node.items or ANY
    return [
        merge(known[e], wanted[e], child) if e in wanted and e in known
        else _fresh(wanted[e], child) if e in wanted
        else known[e]
        for e in order
    ]  # fmt: skip


def prune(obj: Obj, schema: Node, dropped: set[Path], owned: set[Path]) -> Obj:
    """Remove the dropped paths that no manager owns, and whatever map or list that leaves empty."""
    doomed = dropped.difference(owned, _ancestors(owned))
    left: Obj = _remove(obj, schema, (), doomed, _ancestors(doomed))
    return left


def _ancestors(paths: Iterable[Path]) -> set[Path]:
    return {path[:size] for path in paths for size in range(len(path))}


def _remove(value: Any, node: Node, at: Path, doomed: set[Path], above: set[Path]) -> Any:
    if isinstance(value, dict) and at in above:
        protected = _key_fields(at)
        out: Obj = {}
        for key, item in value.items():
            where = (*at, f'f:{key}')
            if where in doomed and key not in protected:
                continue
            left = _remove(item, node.child(key) or ANY, where, doomed, above)
            if left in ({}, []) and item not in ({}, []):
                continue
            out[key] = left
        return out
    if isinstance(value, list) and node.list_type != 'atomic' and at in above:
        return list(_remove_items(value, node, at, doomed, above))
    return value


def _remove_items(value: list[Any], node: Node, at: Path, doomed: set[Path], above: set[Path]) -> Iterator[Any]:
    for item in value:
        where = (*at, element_of(item, node))
        if where not in doomed:
            yield _remove(item, node.items or ANY, where, doomed, above)


def _key_fields(at: Path) -> Mapping[str, Any]:
    """The fields by which the list item at this path is known; they stay as long as the item does."""
    if at and at[-1].startswith('k:'):
        found: dict[str, Any] = orjson.loads(at[-1][2:])
        return found
    return {}
