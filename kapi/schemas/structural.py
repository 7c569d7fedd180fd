"""One version of a definition's schema, prepared for the objects that pass it, and its `Node` graph.

A quick test finds the objects that need none of the walks of `kapi.schemas.pruning`.
"""

import re
from functools import cached_property
from itertools import islice
from typing import Any

import orjson

from kapi.schemas import sizes
from kapi.schemas.builtin import builtin_definitions
from kapi.schemas.decode import KindMismatch, StrictError, Validation
from kapi.schemas.props import (
    EMBEDDED_RESOURCE,
    INT_OR_STRING,
    LIST_KEYS,
    LIST_TYPE,
    MAP_TYPE,
    PRESERVE_UNKNOWN,
    TYPE_META,
    SchemaProps,
    child_schemas,
    items_of,
    mentions,
)
from kapi.schemas.pruning import (
    AddedDefaults,
    Default,
    is_whole_float,
    malformed,
    prefixed,
    prune,
    tidy,
    unknown_field_errors,
)
from kapi.schemas.schema import STRICT_ERRORS_MAX, ObjectWithPairs, Schema
from kcore.features.gates import DEFAULT, Gates
from kcore.meta.objects import Obj
from kcore.meta.schema import Node, NodeType

_NESTED = frozenset({dict, list, ObjectWithPairs})
_SCALARS: dict[str, NodeType] = {'string': 'string', 'boolean': 'boolean', 'integer': 'int64', 'number': 'number'}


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
                strict += [prefixed('metadata', text) for text in found.strict]
            strict += islice(
                unknown_field_errors(self.meta, self._written.props, obj, '', root=True), STRICT_ERRORS_MAX
            )
            if strict and validation == 'Strict':
                raise StrictError(self.kind, self.version, strict)
            plain: Obj = orjson.loads(orjson.dumps(obj)) if isinstance(obj, ObjectWithPairs) else obj
            if isinstance(plain.get('metadata'), dict):
                self.meta.prune(plain['metadata'])
                self.meta.normalise(plain['metadata'])
            why = next(malformed(self.meta, self.props, plain, ''), None)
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
        self._defaults = {k: Default(p['default']) for k, p in fields.items() if p.get('default') is not None}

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
            return value is not None and not isinstance(value, ObjectWithPairs) and not is_whole_float(value)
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


def _closed(props: SchemaProps) -> SchemaProps:
    """Rewrite a boolean `additionalProperties` so that it keeps a field, but no fields inside it. Changes `props`."""
    if isinstance(props.get('additionalProperties'), bool):
        props['additionalProperties'] = {'nullable': True}
    for below in child_schemas(props):
        _closed(below)
    return props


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
