"""Normalises (see `kapi.schemas.normal`) the fields that the server itself adds to an object."""

from collections.abc import Callable, Iterable, Iterator
from functools import reduce
from typing import Any

from kapi.registry.kind import Kind
from kapi.registry.options import FieldValidation
from kapi.registry.strategy import FieldPath
from kapi.schemas.builtin import find_builtin_schema
from kapi.schemas.normal import normalise as normalise_value
from kapi.schemas.schema import Schema
from kcore.meta import quantity
from kcore.meta.gvk import Resource
from kcore.meta.objects import Obj
from kcore.meta.schema import Node

SchemaConformer = Callable[[Resource, Obj, FieldValidation], tuple[Obj, list[str]]]
"""A function that normalises and prunes an object by its schema, and also returns warnings. It raises BadRequest."""

_STRUCTS = frozenset({'metadata', 'spec', 'status'})


def schema_of(kind: Kind) -> Schema | None:
    """The schema of a built-in kind under its gates; None for a custom one."""
    r = kind.resource
    return find_builtin_schema(r.group, r.version, r.kind, kind.strategy.gates)


def normalise(kind: Kind, obj: Obj, old: Obj | None = None) -> None:
    """Bring an object into the normal form, in place, after defaults and `prepare`.

    Parts that equal the stored object's are normal already.
    """
    schema = schema_of(kind)
    if schema is None:
        return
    root = schema.root
    meta = obj['metadata']
    managed = meta.pop('managedFields', None)  # the server's own work, and often half of the object
    changed = [key for key, value in obj.items() if value != old[key]] if old and obj.keys() == old.keys() else None
    if old and changed is not None and {*changed} <= _STRUCTS and all(map(obj.get, changed)):
        for key in changed:
            _normalise_changes(root.fields[key], obj[key], old[key] or {})
    else:
        normalise_value(root, obj)
    if managed:
        meta['managedFields'] = managed


def _normalise_changes(node: Node, new: Obj, old: Obj) -> None:
    """Normalise the fields of a struct that differ from the stored ones. A pod's binding thus skips its containers."""
    changed = {key: value for key, value in new.items() if key not in old or value != old[key]}
    same = new.keys() - changed
    normalise_value(node, changed)
    for key in new.keys() - same - changed.keys():
        del new[key]
    for key, value in changed.items():
        if key not in same:  # the normal form has filled in the zeros of those that it requires
            new[key] = value


def keep_amounts(kind: Kind, new: Obj, old: Obj) -> None:
    """Keep the stored text of an amount in another spelling, so that sending the amount again changes no spec.

    A stored object may have `1125m` for `1.125`, or `1.1Gi` rounded up to whole bytes. Only the client knows which.
    """
    spec = new.get('spec')
    if spec != old.get('spec') and (schema := schema_of(kind)):
        _kept(schema.root.child('spec'), spec, old.get('spec'))


def _kept(node: Node | None, new: Any, old: Any) -> Any:
    """`new` with the stored text of each equivalent amount in `old`. Only the parts that differ are visited."""
    if node is None or type(new) is not type(old):
        return new
    if type(new) is dict:
        for key, item in new.items():
            before = old.get(key)
            if item != before:
                new[key] = _kept(node.child(key), item, before)
    elif type(new) is list:
        new[: len(old)] = [a if a == b else _kept(node.items, a, b) for a, b in zip(new, old, strict=False)]
    elif node.type == 'quantity':
        is_rounded = 2**20 < quantity.parse(new) < quantity.parse(old) == quantity.value(new)
        return old if is_rounded or quantity.canonical(new) == old else new
    return new


def empty_value_paths(node: Node, value: Any, path: FieldPath = ()) -> Iterator[FieldPath]:
    """The paths of empty lists, maps and bytes, before the normal form drops them."""
    if node.type in {'array', 'map', 'bytes'} and value in ([], {}, ''):
        yield path
    elif node.type == 'object' and isinstance(value, dict):
        for key in value.keys() & node.fields.keys():
            yield from empty_value_paths(node.fields[key], value[key], (*path, key))
    elif node.type == 'array' and node.items and isinstance(value, list):
        for index, item in enumerate(value):
            yield from empty_value_paths(node.items, item, (*path, index))


def dropped(obj: Obj, paths: Iterable[FieldPath]) -> list[str]:
    """The top-level fields in which normalisation has dropped an empty list or map of `paths`.

    A default may have filled the other paths.
    """
    return sorted({str(path[0]) for path in paths if reduce(_step, path, obj) is None})


def put_back(obj: Obj, paths: Iterable[FieldPath]) -> None:
    """Undo the dropping of empty values, each as an empty list, where the object still has the field's holder."""
    for *above, key in paths:
        holder = reduce(_step, above, obj)
        if holder is not None:
            holder.setdefault(str(key), [])


def _step(value: Any, key: Any) -> Any:
    if isinstance(value, list):
        return value[key] if key < len(value) else None
    return value.get(key) if value else None
