"""Schemas of the built-in kinds, read from the generated `releases/RELEASE.json.gz` and unfolded one kind at a time.

Data: `kinds` maps `group/version/Kind` to a definition's name, and `schemas` maps a name to its OpenAPI v3 schema.
`stored` has the version in which upstream stores a kind, where that is another one.
`structs` maps a name to the fields of its Go type, each as [JSON name, protobuf number, shape, flags, Go type]. A field
without a JSON name is inlined.

Shapes: `v` integer, `b` bool, `s` string, `y` bytes, `d` float, `T` Time, `M` MicroTime, `D` Duration, `Q` Quantity,
`I` IntOrString, `R` raw JSON, `L` list of strings, `A`, `B` and `S` JSONSchemaPropsOr{Array,Bool,StringArray}, and
`@struct`. Flags: `r` repeated, `m` map, `p` pointer, `o` omitempty, `z` omitzero.
"""

import gzip
from collections.abc import Iterator
from dataclasses import replace
from functools import cache, cached_property
from importlib import resources
from typing import Any

import orjson

from kapi.schemas.schema import Schema
from kcore.features import ungated
from kcore.features.gates import DEFAULT, Gates
from kcore.meta.gvk import Resource
from kcore.meta.schema import STRING_SCHEMA, Node, NodeType

JSON_SCHEMA = 'io.k8s.apiextensions-apiserver.pkg.apis.apiextensions.v1.JSONSchemaProps'
OBJECT_META = 'io.k8s.apimachinery.pkg.apis.meta.v1.ObjectMeta'
_TYPES: dict[str, NodeType] = {
    's': 'string',
    'd': 'number',
    'b': 'boolean',
    'Q': 'quantity',
    'I': 'int-or-string',
    'T': 'time',
    'M': 'micro-time',
    'y': 'bytes',
    'D': 'string',
}

Json = dict[str, Any]
Message = dict[int, tuple[str, str, str]]
"""The JSON name, shape and flags of each field of a protobuf message, by field number."""


class Definitions:
    """The schema definitions of one Kubernetes release. Their nodes are built on first use and shared."""

    def __init__(self, data: Json) -> None:
        self.kinds: dict[str, str] = data['kinds']
        self.stored: dict[str, str] = data['stored']
        self.schemas: dict[str, Json] = data['schemas']
        self._structs: dict[str, list[list[Any]]] = data['structs']
        self._nodes: dict[str, Node] = {}
        self._found: dict[tuple[str, str, str], Schema] = {}

    def find(self, group: str, version: str, kind: str) -> Schema | None:
        """The schema of a built-in kind, or None."""
        found = self._found.get((group, version, kind))
        if found is None:
            name = self.kinds.get(f'{group}/{version}/{kind}')
            if name:
                found = self._found[group, version, kind] = Schema(self.node(name), version, kind)
        return found

    @cached_property
    def object_meta(self) -> Schema:
        return Schema(self.node(OBJECT_META), 'v1', 'ObjectMeta')

    @cached_property
    def messages(self) -> dict[str, Message]:
        """The protobuf layout of each struct.

        Only the field flags `r` (repeated), `m` (map) and `p` (pointer) are kept.
        """
        return {
            name: {number: (key, shape, flags.lstrip('oz')) for key, number, shape, flags, _ in rows}
            for name, rows in self._structs.items()
        }

    def node(self, name: str) -> Node:
        """The schema node of a definition. Raises KeyError for an unknown name."""
        found = self._nodes.get(name)
        if found is None:
            schema = self.schemas[name]
            rows = list(self._rows(name))
            found = self._nodes[name] = Node(
                'object',
                name,
                required=tuple(schema.get('required', ())),
                atomic=schema.get('x-kubernetes-map-type') == 'atomic',
                pointers=frozenset(key for key, _, _, flags, _ in rows if 'p' in flags),
                omitted=frozenset(key for key, _, shape, flags, _ in rows if _is_omitted(shape, flags)),
            )
            properties = schema.get('properties', {})
            for key, _, shape, flags, go_type in rows:  # after the node is known, because of cycles
                found.fields[key] = self._field(properties[key], shape, flags, go_type)
            type_meta = properties.keys() - found.fields.keys()
            if type_meta:
                found.fields.update(dict.fromkeys(sorted(type_meta), STRING_SCHEMA))
                found.omitted |= type_meta
        return found

    def _rows(self, name: str) -> Iterator[list[Any]]:
        for row in self._structs[name]:
            yield from [row] if row[0] else self._rows(row[2][1:])

    def _field(self, schema: Json, shape: str, flags: str, go_type: str) -> Node:
        if 'r' in flags:
            items = self._one(schema['items'], shape, go_type.partition(']')[2])
            node = Node('array', items=items, go_type=go_type)
        elif 'm' in flags:
            items = self._one(schema['additionalProperties'], shape, go_type.partition(']')[2])
            node = Node('map', items=items, go_type=go_type)
        else:
            node = self._one(schema, shape, go_type)
        rules: Json = {}
        list_type = schema.get('x-kubernetes-list-type', 'atomic')
        if list_type != 'atomic':
            rules |= {'list_type': list_type, 'keys': tuple(schema.get('x-kubernetes-list-map-keys', ()))}
        merge_key = schema.get('x-kubernetes-patch-merge-key')
        if merge_key:
            rules['merge_key'] = merge_key
        strategies = schema.get('x-kubernetes-patch-strategy')
        if strategies:
            rules['strategies'] = tuple(strategies.split(','))
        map_type = schema.get('x-kubernetes-map-type')
        if map_type:
            rules['atomic'] = map_type == 'atomic'
        return replace(node, **rules) if rules else node

    def _one(self, schema: Json, shape: str, go_type: str) -> Node:
        """The node of a single value, or of one element of a list or map."""
        if shape[0] == '@':
            return self.node(shape[1:])
        if shape == 'L':
            return Node('array', items=STRING_SCHEMA, go_type=go_type)
        if shape in 'RABS':
            either = None if shape == 'R' else self.node(JSON_SCHEMA)
            return Node('any', preserve_unknown=True, atomic=shape == 'R', either=either, go_type=go_type)
        kind = schema['format'] if shape == 'v' else _TYPES[shape]
        return Node(kind, enum=tuple(schema.get('enum', ())), default=schema.get('default'), go_type=go_type)


def _is_omitted(shape: str, flags: str) -> bool:
    """Whether Go omits the field's zero value. `omitempty` has no effect on a struct, such as a time or a quantity."""
    return 'z' in flags or ('o' in flags and (flags != 'o' or shape in 'vbsydL'))


def builtin_definitions(gates: Gates = DEFAULT) -> Definitions:
    """The definitions of a cluster's release. A process reads only the releases that it is asked for."""
    return _read(gates.minor)


@cache
def _read(minor: int) -> Definitions:
    data = (resources.files('kapi.schemas') / 'releases' / f'1.{minor}.json.gz').read_bytes()
    return Definitions(orjson.loads(gzip.decompress(data)))


def find_builtin_schema(group: str, version: str, kind: str, gates: Gates = DEFAULT) -> Schema | None:
    """The schema of a built-in kind, or None."""
    return _read(gates.minor).find(group, version, kind)


def schema_for(resource: Resource, gates: Gates = DEFAULT) -> Schema:
    """The schema of a built-in resource; cheap after the first call. Raises KeyError."""
    found = find_builtin_schema(resource.group, resource.version, resource.kind, gates)
    if found is None:
        raise KeyError(f'no schema for {resource.api_version} {resource.kind}')
    return found


def empty_metadata(gates: Gates) -> Json:
    """What Go writes for an ObjectMeta without any field."""
    return {} if gates.is_enabled(ungated.EMPTY_TIMESTAMP_OMITTED) else {'creationTimestamp': None}


def component_names(group: str, version: str, gates: Gates = DEFAULT) -> dict[str, str]:
    """The name of each kind's definition, for one group and version."""
    prefix = f'{group}/{version}/'
    kinds = builtin_definitions(gates).kinds
    return {key.removeprefix(prefix): name for key, name in kinds.items() if key.startswith(prefix)}
