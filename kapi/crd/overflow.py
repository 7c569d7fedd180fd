"""Integers whose `maximum` overflows in upstream on x86-64, so that it refuses each of their values."""

from typing import Any

from kapi.crd.values import paired
from kapi.schemas.props import SchemaProps, child_schema, child_schemas


def has_overflow(props: SchemaProps) -> bool:
    return _overflows(props) or any(map(has_overflow, child_schemas(props)))


def sets_overflowing(props: SchemaProps | None, new: Any, old: Any) -> bool:
    """Whether a write gives such an integer a new value. Upstream spares one that is unchanged."""
    if props is None or new == old:
        return False
    if isinstance(new, dict):
        before = old if isinstance(old, dict) else {}
        return any(sets_overflowing(child_schema(props, key), item, before.get(key)) for key, item in new.items())
    if isinstance(new, list):
        return any(sets_overflowing(props.get('items'), *pair) for pair in paired(props, new, old))
    return type(new) is int and _overflows(props)


def _overflows(props: SchemaProps) -> bool:
    return bool(props.get('maximum', 0) >= 2**63)
