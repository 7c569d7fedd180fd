"""The schema of a custom resource as its definition spells it: Kubernetes' keywords, and the way to its parts.

Being *structural* (checked when the definition is written, see `kapi.crd.checks`) means that every field's shape stands
outside of `anyOf` and the like, so one plain descent finds it.
"""

from collections.abc import Iterator
from typing import Any

SchemaProps = dict[str, Any]
"""A JSONSchemaProps as the definition spells it."""
PRESERVE_UNKNOWN = 'x-kubernetes-preserve-unknown-fields'
EMBEDDED_RESOURCE = 'x-kubernetes-embedded-resource'
INT_OR_STRING = 'x-kubernetes-int-or-string'
LIST_TYPE = 'x-kubernetes-list-type'
LIST_KEYS = 'x-kubernetes-list-map-keys'
MAP_TYPE = 'x-kubernetes-map-type'
TYPE_META = ('apiVersion', 'kind', 'metadata')


def mentions(props: Any, word: str) -> bool:
    """Whether a schema below `props` has the keyword `word`."""
    return isinstance(props, dict) and (word in props or any(mentions(c, word) for c in child_schemas(props)))


def child_schemas(props: SchemaProps) -> Iterator[SchemaProps]:
    """The schemas one level below, of fields, values and items."""
    yield from (p for p in (props.get('properties') or {}).values() if isinstance(p, dict))
    for word in ('additionalProperties', 'items'):
        if isinstance(props.get(word), dict):
            yield props[word]


def child_schema(props: SchemaProps, key: str) -> SchemaProps | None:
    """The schema of the field `key`; None if the schema does not describe it."""
    found = (props.get('properties') or {}).get(key)
    if isinstance(found, dict):
        return found
    more = props.get('additionalProperties')
    return more if isinstance(more, dict) else None


def items_of(props: SchemaProps) -> SchemaProps | None:
    """The schema by which the elements of a list are pruned; None if they are kept whole."""
    items = props['items'] if isinstance(props.get('items'), dict) else None
    return (items and items | {PRESERVE_UNKNOWN: True}) if props.get(PRESERVE_UNKNOWN) else items or {}


def allowed(props: SchemaProps, key: str, *, root: bool) -> bool:
    """Whether pruning leaves `key` alone. Absent `properties` allow nothing, as upstream."""
    return (
        key in (props.get('properties') or {})
        or 'additionalProperties' in props
        or bool(props.get(PRESERVE_UNKNOWN))
        or ((root or bool(props.get(EMBEDDED_RESOURCE))) and key in TYPE_META)
    )
