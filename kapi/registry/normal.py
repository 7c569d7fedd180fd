"""The normal form (`kapi.schemas.normal`) for what the server itself puts into an object."""

from __future__ import annotations

from kapi.registry.kind import Kind
from kapi.schemas.builtin import find
from kapi.schemas.normal import normalise as normalise_value
from kcore.meta.objects import Obj


def normalise(kind: Kind, obj: Obj, field: str = '') -> None:
    """In place, after defaults and `prepare`; only `field`, if the write can have changed no other."""
    r = kind.resource
    schema = find(r.group, r.version, r.kind)
    if schema is None:
        return
    if field in obj:
        normalise_value(schema.root.fields[field], obj[field])
    else:
        normalise_value(schema.root, obj)
