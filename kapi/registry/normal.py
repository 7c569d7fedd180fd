"""The normal form (`kapi.schemas.normal`) for what the server itself puts into an object."""

from __future__ import annotations

import re
from typing import Any

import orjson

from kapi.registry.kind import Kind
from kapi.schemas.builtin import find
from kapi.schemas.normal import normalise as normalise_value
from kcore.meta import quantity
from kcore.meta.objects import Obj
from kcore.meta.schema import Node

_STRUCTS = frozenset({'metadata', 'spec', 'status'})
_FRACTION = re.compile(rb'[0-9]{7}[mun]"')


def normalise(kind: Kind, obj: Obj, old: Obj | None = None) -> None:
    """Bring an object into the normal form, in place, after defaults and `prepare`.

    Parts that equal the stored object's are normal already.
    """
    r = kind.resource
    schema = find(r.group, r.version, r.kind)
    if schema is None:
        return
    root, meta = schema.root, obj['metadata']
    managed = meta.pop('managedFields', None)  # the server's own work, and often half of the object
    changed = [key for key, value in obj.items() if value != old[key]] if old and obj.keys() == old.keys() else None
    if changed is not None and {*changed} <= _STRUCTS and all(map(obj.get, changed)):
        for key in changed:
            normalise_value(root.fields[key], obj[key])
    else:
        normalise_value(root, obj)
    if managed:
        meta['managedFields'] = managed


def keep_rounded(kind: Kind, new: Obj, old: Obj) -> None:
    """Keep a stored amount that release 0.2.0 rounded up to whole bytes.

    So sending `1.1Gi` again does not change the spec.
    """
    spec, r = new.get('spec'), kind.resource
    if (
        spec != old.get('spec')
        and _FRACTION.search(orjson.dumps(spec))
        and (schema := find(r.group, r.version, r.kind))
    ):
        _rounded(schema.root.child('spec'), spec, old.get('spec'))


def _rounded(node: Node | None, new: Any, old: Any) -> Any:
    if node is None or type(new) is not type(old):
        return new
    if isinstance(new, dict):
        new.update({key: _rounded(node.child(key), item, old.get(key)) for key, item in new.items()})
    elif isinstance(new, list):
        new[: len(old)] = [_rounded(node.items, *pair) for pair in zip(new, old, strict=False)]
    elif node.type == 'quantity' and 2**20 < quantity.parse(new) < quantity.parse(old) == quantity.value(new):
        return old
    return new
