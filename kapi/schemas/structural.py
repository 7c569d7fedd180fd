"""The structural schema of a custom resource at work: unknown fields, pruning, nulls, defaults, and its `Node` graph.

The schema stays what the definition says, a map in JSON-schema words; being *structural* (checked when the definition
is written, see `kapi.crd.checks`) means that every field's shape stands outside of `anyOf` and the like, so one plain
descent finds it. `meta` is always the schema of ObjectMeta in the cluster's release.

Source: apiextensions-apiserver pkg/apiserver/schema/{pruning,defaulting,objectmeta}.
"""

import re
from collections.abc import Iterator
from functools import cached_property
from itertools import islice
from typing import Any

import orjson

from kapi.schemas import sizes
from kapi.schemas.builtin import builtin_definitions
from kapi.schemas.decode import KindMismatch, StrictError, Validation
from kapi.schemas.schema import STRICT_ERRORS_MAX, ObjectWithPairs, Schema
from kapi.schemas.sizes import in_path
from kcore.effort import spend
from kcore.features.gates import DEFAULT, Gates
from kcore.meta.objects import Obj
from kcore.meta.schema import Node, NodeType

SchemaProps = dict[str, Any]
"""A JSONSchemaProps as the definition spells it."""

PRESERVE_UNKNOWN = 'x-kubernetes-preserve-unknown-fields'
EMBEDDED_RESOURCE = 'x-kubernetes-embedded-resource'
INT_OR_STRING = 'x-kubernetes-int-or-string'
LIST_TYPE = 'x-kubernetes-list-type'
LIST_KEYS = 'x-kubernetes-list-map-keys'
MAP_TYPE = 'x-kubernetes-map-type'
TYPE_META = ('apiVersion', 'kind', 'metadata')
DEFAULTS_BYTES_MAX = 3 * 1024 * 1024
"""The most JSON that defaults may add to an object, which is as much as a request may bring."""
_VALUE_EFFORT = 24
"""What the steps of a write spend on an added value, in the unit of `kcore.effort`."""
_NESTED = frozenset({dict, list, ObjectWithPairs})
_SCALARS: dict[str, NodeType] = {'string': 'string', 'boolean': 'boolean', 'integer': 'int64', 'number': 'number'}


class WholeFloat(int):
    """An integer that a request has written as `2.0`. It is stored as `2`, but rules and the scale cannot read it."""

    cel_type = 'int'
    """Its type in the expressions of admission, which have no schema."""


class _Default:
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

    def copy_of(self, default: _Default) -> Any:
        """Raises TooManyValues."""
        self._values += default.values
        self._chars += len(default.text)
        if self._values > sizes.VALUES_MAX or self._chars > DEFAULTS_BYTES_MAX:
            limits = f'{sizes.VALUES_MAX} values or {DEFAULTS_BYTES_MAX} bytes'
            raise sizes.TooManyValues(f'the defaults of the schema add more than the limit of {limits} to the object')
        spend(_VALUE_EFFORT * default.values)
        return orjson.loads(default.text)


class StructuralSchema:
    """One version of a definition's schema."""

    def __init__(self, props: SchemaProps, version: str, kind: str, gates: Gates = DEFAULT) -> None:
        self.props = props
        self.version = version
        self.kind = kind
        self.meta = builtin_definitions(gates).object_meta

    @cached_property
    def node(self) -> Node:
        """The schema's node graph. It is built at first use, because most versions of most CRDs never get an object."""
        return node_of(self.meta, self.props, root=True)

    @cached_property
    def embeds(self) -> bool:
        """Whether the schema has an embedded resource."""
        return mentions(self.props, EMBEDDED_RESOURCE)

    @cached_property
    def _shape(self) -> Shape:
        return Shape(self.props, root=True)

    @cached_property
    def _written(self) -> Shape:
        """The schema against which request bodies are checked.

        Objects that were stored with more than it allows are still read whole.
        """
        text = orjson.dumps(self.props)
        if not re.search(b'"additionalProperties":[tf]', text):
            return self._shape
        return Shape(_closed(orjson.loads(text)), root=True)

    def conform(self, obj: Obj, validation: Validation, strict_error: str = '') -> tuple[Obj, list[str]]:
        """The object without unknown fields and out-of-place nulls, and warnings for its sender.

        `strict_error` is what a strict parser found wrong before.
        Wrong types below `metadata` are refused here; elsewhere they are the validation's business, as upstream.
        Raises KindMismatch, StrictError, TooManyValues.
        """
        strict = [strict_error] if strict_error else []
        try:
            metadata = obj.get('metadata')
            if self.meta.normalise(metadata):
                if not strict and self._written.is_clean(obj):
                    return obj, []
            elif isinstance(metadata, dict):
                found = self.meta.inspect(metadata)
                if found.type_error:
                    raise self._mismatch(found.type_error.replace('field ', f'field {self.kind}.metadata.', 1))
                strict += [_below('metadata', text) for text in found.strict]
            strict += islice(
                unknown_field_errors(self.meta, self._written.props, obj, '', root=True), STRICT_ERRORS_MAX
            )
            if strict and validation == 'Strict':
                raise StrictError(self.kind, self.version, strict)
            plain: Obj = orjson.loads(orjson.dumps(obj)) if isinstance(obj, ObjectWithPairs) else obj
            if isinstance(plain.get('metadata'), dict):
                self.meta.prune(plain['metadata'])
                self.meta.normalise(plain['metadata'])
            why = next(_malformed(self.meta, self.props, plain, ''), None)
            if why:
                raise self._mismatch(why)
            if strict:
                prune(self.meta, self._written.props, plain, root=True)
            tidy(self.meta, self.props, plain, AddedDefaults())
        except RecursionError:
            raise self._mismatch('json: exceeded max depth') from None
        return plain, strict if validation == 'Warn' else []

    def prune(self, obj: Obj) -> None:
        prune(self.meta, self.props, obj, root=True)

    def pruned(self, obj: Obj) -> Obj:
        """A converted object without what this version does not allow. It is `obj` itself if that is clean."""
        if self._shape.is_clean(obj):
            return obj
        copied: Obj = orjson.loads(orjson.dumps(obj))
        self.prune(copied)
        tidy(self.meta, self.props, copied, None)
        return copied

    def default(self, obj: Obj) -> None:
        """Fill in the defaults, in place. Raises TooManyValues."""
        self._shape.default(obj, AddedDefaults())

    def settled(self, obj: Obj) -> Obj:
        """A stored custom resource, pruned and with defaults. It is `obj` itself if nothing has to change."""
        if self._shape.is_clean(obj, defaulted=True):
            return obj
        if (
            not self._shape.has_defaults
            and next(iter(unknown_field_errors(self.meta, self.props, obj, '', root=True)), None) is None
        ):
            return obj
        copied: Obj = orjson.loads(orjson.dumps(obj))
        self.prune(copied)
        try:
            tidy(self.meta, self.props, copied, AddedDefaults())
            self.default(copied)
        except sizes.TooManyValues:  # the definition has got these defaults later
            return self.pruned(obj)
        return obj if copied == obj else copied

    def _mismatch(self, why: str) -> KindMismatch:
        return KindMismatch(self.kind, self.version, why)


class Shape:
    """One level of a schema, indexed for the walks that every object takes. Deeper levels are made on first use."""

    def __init__(self, props: SchemaProps, *, root: bool = False) -> None:
        self.props = props
        self._root = root
        fields = {key: p for key, p in (props.get('properties') or {}).items() if isinstance(p, dict)}
        self._properties = fields
        self._known = {*fields, *(TYPE_META if root or props.get(EMBEDDED_RESOURCE) else ())}
        self._is_embedded = bool(props.get(EMBEDDED_RESOURCE)) and not root
        self._open = 'additionalProperties' in props or bool(props.get(PRESERVE_UNKNOWN))
        self._defaults = {k: _Default(p['default']) for k, p in fields.items() if p.get('default') is not None}

    @cached_property
    def has_defaults(self) -> bool:
        return mentions(self.props, 'default')

    @cached_property
    def _fields(self) -> dict[str, Shape]:
        return {key: Shape(props) for key, props in self._properties.items()}

    @cached_property
    def _values(self) -> Shape | None:
        props = self.props.get('additionalProperties')
        return Shape(props) if isinstance(props, dict) else None

    @cached_property
    def _items(self) -> Shape | None:
        props = items_of(self.props)
        return None if props is None else Shape(props)

    def is_clean(self, value: Any, *, defaulted: bool = False) -> bool:
        """Quickly test that a value needs no pruning, no `tidy` and, with `defaulted`, no defaults.

        False means that they may.
        """
        if type(value) is list:
            items = self._items
            if items is not None:
                for item in value:
                    if type(item) is not str and not items.is_clean(item, defaulted=defaulted):
                        return False
            return True
        if type(value) is not dict:
            return value is not None and not isinstance(value, ObjectWithPairs) and not _is_whole_float(value)
        if self._is_embedded or not (self._open or self._known.issuperset(value)):
            return False
        if defaulted and self._defaults and not self._defaults.keys() <= value.keys():
            return False
        for key, item in value.items():
            if type(item) is str:
                continue
            if type(item) in _NESTED:
                below = None if self._root and key == 'metadata' else self._fields.get(key) or self._values
                if below is not None and not below.is_clean(item, defaulted=defaulted):
                    return False
            elif item is None or (type(item) is float and item.is_integer()):
                return False
        return True

    def default(self, value: Any, added: AddedDefaults) -> None:
        """Fill in defaults, in place, outside in, so that a default object gets its own fields' defaults."""
        if not self.has_defaults:
            return
        if isinstance(value, dict):
            for key, default in self._defaults.items():
                if key not in value or (value[key] is None and not self._properties[key].get('nullable')):
                    value[key] = added.copy_of(default)
            for key, item in value.items():
                if type(item) in _NESTED:
                    below = self._fields.get(key) or self._values
                    if below:
                        below.default(item, added)
        elif isinstance(value, list) and self._items is not None:
            for item in value:
                self._items.default(item, added)


def _below(prefix: str, text: str) -> str:
    return text.replace('"', f'"{prefix}.', 1)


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


def _closed(props: SchemaProps) -> SchemaProps:
    """Rewrite a boolean `additionalProperties` so that it keeps a field, but no fields inside it. Changes `props`."""
    if isinstance(props.get('additionalProperties'), bool):
        props['additionalProperties'] = {'nullable': True}
    for below in child_schemas(props):
        _closed(below)
    return props


def allowed(props: SchemaProps, key: str, *, root: bool) -> bool:
    """Whether pruning leaves `key` alone. Absent `properties` allow nothing, as upstream."""
    return (
        key in (props.get('properties') or {})
        or 'additionalProperties' in props
        or bool(props.get(PRESERVE_UNKNOWN))
        or ((root or bool(props.get(EMBEDDED_RESOURCE))) and key in TYPE_META)
    )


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
                    yield from (_below(where, text) for text in meta.inspect(item).strict)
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


def _malformed(meta: Schema, props: SchemaProps, value: Any, at: str) -> Iterator[str]:
    """What cannot be decoded in the apiVersion, kind and metadata of embedded objects."""
    if isinstance(value, dict):
        for key, item in value.items():
            where = f'{at}.{in_path(key)}' if at else in_path(key)
            if not (at and props.get(EMBEDDED_RESOURCE) and key in TYPE_META):
                if isinstance(item, dict | list):
                    below = child_schema(props, key)
                    if below is not None:
                        yield from _malformed(meta, below, item, where)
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
            yield from _malformed(meta, props['items'], item, f'{at}[{i}]')


def _drops_null(props: SchemaProps, key: str) -> bool:
    below = child_schema(props, key)
    return below is not None and not below.get('nullable')


def _is_whole_float(value: Any) -> bool:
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
        if _is_whole_float(value[key]) and (below.get('type') == 'integer' or below.get(INT_OR_STRING)):
            value[key] = WholeFloat(value[key])
        elif value[key] is not None:
            tidy(meta, below, value[key], added, root=False)
        elif not below.get('nullable'):
            if below.get('default') is not None:
                value[key] = added and added.copy_of(_Default(below['default']))
            elif isinstance(value, dict):
                del value[key]


def node_of(meta: Schema, props: SchemaProps, *, root: bool = False, in_preserved: bool = False) -> Node:
    """Convert a CRD's schema to the `Node` graph that server-side apply and `managedFields` use.

    in_preserved: whether a schema above this one preserves unknown fields. An apply may then have them at any depth.
    Source: kube-openapi pkg/schemaconv/openapi.go.
    """
    kind = props.get('type')
    in_preserved = in_preserved or bool(props.get(PRESERVE_UNKNOWN))
    if props.get(INT_OR_STRING):
        return Node('int-or-string', nullable=bool(props.get('nullable')))
    if kind == 'array':
        items = props.get('items')
        node = Node('array', items=node_of(meta, items, in_preserved=in_preserved) if isinstance(items, dict) else None)
        node.list_type = props.get(LIST_TYPE) or 'atomic'
        node.keys = tuple(props.get(LIST_KEYS) or ())
    elif kind == 'object' or root:
        node = _object_node(meta, props, root=root, in_preserved=in_preserved)
        node.atomic = props.get(MAP_TYPE) == 'atomic'
    else:
        node = Node(_SCALARS.get(str(kind), 'any'))
        node.preserve_unknown = node.type == 'any'
        node.default = props.get('default')
    node.nullable = bool(props.get('nullable'))
    return node


def _object_node(meta: Schema, props: SchemaProps, *, root: bool, in_preserved: bool) -> Node:
    more = props.get('additionalProperties')
    properties = props.get('properties') or {}
    if isinstance(more, dict) and not properties:
        return Node('map', items=node_of(meta, more, in_preserved=in_preserved))
    embedded = root or bool(props.get(EMBEDDED_RESOURCE))
    fields = {key: node_of(meta, value, in_preserved=in_preserved) for key, value in properties.items()}
    if embedded:
        fields |= {'apiVersion': Node('string'), 'kind': Node('string'), 'metadata': meta.root}
    return Node(
        'object',
        fields=fields,
        required=tuple(props.get('required') or ()),
        preserve_unknown=bool(props.get(PRESERVE_UNKNOWN) or more),
        prunes_unknown=more is None and (in_preserved or not fields),
        embedded=embedded,
    )
