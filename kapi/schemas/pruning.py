"""The full walks over a custom resource and its schema: unknown fields, pruning, nulls and their defaults.

`meta` is always the schema of ObjectMeta in the cluster's release.
Source: apiextensions-apiserver pkg/apiserver/schema/{pruning,defaulting,objectmeta}.
"""

from collections.abc import Iterator
from typing import Any

import orjson

from kapi.schemas import sizes
from kapi.schemas.props import (
    EMBEDDED_RESOURCE,
    INT_OR_STRING,
    TYPE_META,
    SchemaProps,
    allowed,
    child_schema,
    items_of,
)
from kapi.schemas.schema import ObjectWithPairs, Schema
from kapi.schemas.sizes import in_path
from kcore.effort import spend

DEFAULTS_BYTES_MAX = 3 * 1024 * 1024
"""The most JSON that defaults may add to an object, which is as much as a request may bring."""
_VALUE_EFFORT = 24
"""What the steps of a write spend on an added value, in the unit of `kcore.effort`."""


class WholeFloat(int):
    """An integer that a request has written as `2.0`. It is stored as `2`, but rules and the scale cannot read it."""

    cel_type = 'int'
    """Its type in the expressions of admission, which have no schema."""


class Default:
    """The default of a field, as JSON."""

    __slots__ = ('text', 'values')

    def __init__(self, value: Any) -> None:
        text = orjson.dumps(value)
        self.text = text.decode()  # orjson's bytes keep a larger buffer
        self.values = sizes.values_in(text) if isinstance(value, dict | list) else 1


class AddedDefaults:
    """Counts what defaults add to one object. Each item of a list gets its own copy of them."""

    __slots__ = ('_chars', '_values')

    def __init__(self) -> None:
        self._chars = self._values = 0

    def copy_of(self, default: Default) -> Any:
        """Raises TooManyValues."""
        self._values += default.values
        self._chars += len(default.text)
        if self._values > sizes.VALUES_MAX or self._chars > DEFAULTS_BYTES_MAX:
            limits = f'{sizes.VALUES_MAX} values or {DEFAULTS_BYTES_MAX} bytes'
            raise sizes.TooManyValues(f'the defaults of the schema add more than the limit of {limits} to the object')
        spend(_VALUE_EFFORT * default.values)
        return orjson.loads(default.text)


def prefixed(prefix: str, text: str) -> str:
    return text.replace('"', f'"{prefix}.', 1)


def unknown_field_errors(
    meta: Schema | None, props: SchemaProps | None, value: Any, at: str, *, root: bool = False
) -> Iterator[str]:
    """Yield an error for each unknown or duplicate field, in document order. Without a schema only duplicates count."""
    if isinstance(value, dict):
        seen: set[str] = set()
        for key, item in value.pairs if isinstance(value, ObjectWithPairs) else value.items():
            where = f'{at}.{in_path(key)}' if at else in_path(key)
            if key in seen:
                yield f'duplicate field "{where}"'
                continue
            seen.add(key)
            if props is not None and not allowed(props, key, root=root):
                yield f'unknown field "{where}"'
            elif key == 'metadata' and props is not None and (root or props.get(EMBEDDED_RESOURCE)):
                if meta and not root and isinstance(item, dict):
                    yield from (prefixed(where, text) for text in meta.inspect(item).strict)
            elif isinstance(item, dict | list):
                yield from unknown_field_errors(
                    meta, child_schema(props, key) if props is not None else None, item, where
                )
    elif isinstance(value, list):
        items = None if props is None else items_of(props)
        for i, item in enumerate(value):
            if isinstance(item, dict | list):
                yield from unknown_field_errors(meta, items, item, f'{at}[{i}]')


def duplicates(value: Any) -> Iterator[str]:
    """`duplicate field "…"` for each repeated key, in document order."""
    return unknown_field_errors(None, None, value, '')


def prune(meta: Schema, props: SchemaProps, value: Any, *, root: bool = False) -> None:
    """Remove what the schema does not know, in place. The root's metadata is left alone."""
    if isinstance(value, dict):
        for key in [k for k in value if not allowed(props, k, root=root)]:
            del value[key]
        for key, item in value.items():
            if key == 'metadata' and (root or props.get(EMBEDDED_RESOURCE)):
                if not root and isinstance(item, dict):
                    meta.prune(item)
                continue
            below = child_schema(props, key)
            if below is not None and isinstance(item, dict | list):
                prune(meta, below, item)
    elif isinstance(value, list):
        items = items_of(props)
        if items is not None:
            for item in value:
                prune(meta, items, item)


def malformed(meta: Schema, props: SchemaProps, value: Any, at: str) -> Iterator[str]:
    """What cannot be decoded in the apiVersion, kind and metadata of embedded objects."""
    if isinstance(value, dict):
        for key, item in value.items():
            where = f'{at}.{in_path(key)}' if at else in_path(key)
            if not (at and props.get(EMBEDDED_RESOURCE) and key in TYPE_META):
                if isinstance(item, dict | list):
                    below = child_schema(props, key)
                    if below is not None:
                        yield from malformed(meta, below, item, where)
            elif item is None and _drops_null(props, key):
                continue
            elif key != 'metadata' and not isinstance(item, str):
                yield f'{where}: Invalid value: {orjson.dumps(item).decode()}: must be a string'
            elif key == 'metadata' and item is not None:
                why = meta.inspect(item).type_error
                if why:
                    yield f'{where}: Invalid value: {why}'
    elif isinstance(value, list) and isinstance(props.get('items'), dict):
        for i, item in enumerate(value):
            yield from malformed(meta, props['items'], item, f'{at}[{i}]')


def _drops_null(props: SchemaProps, key: str) -> bool:
    below = child_schema(props, key)
    return below is not None and not below.get('nullable')


def is_whole_float(value: Any) -> bool:
    return type(value) is float and value.is_integer() and abs(value) < 2**53


def tidy(meta: Schema, props: SchemaProps, value: Any, added: AddedDefaults | None, *, root: bool = True) -> None:
    """Replace each disallowed null by its default or drop it, and turn the integer 1.0 into a WholeFloat, in place.

    Without `added`, a null that has a default stays.
    """
    if isinstance(value, dict):
        has_metadata = 'metadata' in value and not (value['metadata'] is None and _drops_null(props, 'metadata'))
        if props.get(EMBEDDED_RESOURCE) and not root and has_metadata:
            value['metadata'] = value['metadata'] or {}
            if meta.normalise(value['metadata']) and not value['metadata'].get('creationTimestamp'):
                value['metadata'].pop('creationTimestamp', None)
        entries: list[tuple[Any, SchemaProps | None]] = [
            (key, child_schema(props, key)) for key in value if not (root and key == 'metadata')
        ]
    elif isinstance(value, list):
        entries = [(i, props.get('items')) for i in range(len(value))]
    else:
        return
    for key, below in entries:
        if below is None:
            continue
        if is_whole_float(value[key]) and (below.get('type') == 'integer' or below.get(INT_OR_STRING)):
            value[key] = WholeFloat(value[key])
        elif value[key] is not None:
            tidy(meta, below, value[key], added, root=False)
        elif not below.get('nullable'):
            if below.get('default') is not None:
                value[key] = added and added.copy_of(Default(below['default']))
            elif isinstance(value, dict):
                del value[key]
