"""Schemas of the built-in kinds, read from the generated `releases/RELEASE.json.gz` and unfolded one kind at a time.

Data: `kinds` maps `group/version/Kind` to a definition's name, and `schemas` maps a name to its OpenAPI v3 schema.
`structs` maps a name to the fields of its Go type, each as [JSON name, protobuf number, shape, flags, Go type]. A field
without a JSON name is inlined.

Shapes: `v` integer, `b` bool, `s` string, `y` bytes, `d` float, `T` Time, `M` MicroTime, `D` Duration, `Q` Quantity,
`I` IntOrString, `R` raw JSON, `L` list of strings, `A`, `B` and `S` JSONSchemaPropsOr{Array,Bool,StringArray}, and
`@struct`. Flags: `r` repeated, `m` map, `p` pointer, `o` omitempty, `z` omitzero.
"""

from __future__ import annotations

import gzip
from collections.abc import Iterator
from dataclasses import replace
from functools import cache, cached_property
from importlib import resources
from typing import Any

import orjson

from kapi.schemas.schema import Schema
from kcore import KUBERNETES
from kcore.meta.gvk import Resource
from kcore.meta.schema import TEXT, Node, NodeType

RELEASE = '.'.join(KUBERNETES.split('.')[:2])
JSON_SCHEMA = 'io.k8s.apiextensions-apiserver.pkg.apis.apiextensions.v1.JSONSchemaProps'
_TYPES: dict[str, NodeType] = {
    's': 'string', 'd': 'number', 'b': 'boolean', 'Q': 'quantity', 'I': 'int-or-string', 'T': 'time',
    'M': 'micro-time', 'y': 'bytes', 'D': 'string',
}  # fmt: skip

Json = dict[str, Any]
Message = dict[int, tuple[str, str, str]]
"""Protobuf field number → (JSON name, shape, flags)."""


class Definitions:
    """All definitions of one release; nodes are made on first use and shared."""

    def __init__(self, data: Json) -> None:
        self.kinds: dict[str, str] = data['kinds']
        self.schemas: dict[str, Json] = data['schemas']
        self._structs: dict[str, list[list[Any]]] = data['structs']
        self._nodes: dict[str, Node] = {}

    @cached_property
    def messages(self) -> dict[str, Message]:
        """The structs as protobuf messages. Only the flags `r`, `m` and `p` are kept."""
        return {
            name: {number: (key, shape, flags.lstrip('oz')) for key, number, shape, flags, _ in rows}
            for name, rows in self._structs.items()
        }

    def node(self, name: str) -> Node:
        """The schema node of a definition. Raises KeyError for an unknown name."""
        found = self._nodes.get(name)
        if found is None:
            schema, rows = self.schemas[name], list(self._rows(name))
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
            if type_meta := properties.keys() - found.fields.keys():
                found.fields.update(dict.fromkeys(sorted(type_meta), TEXT))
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
        if (list_type := schema.get('x-kubernetes-list-type', 'atomic')) != 'atomic':
            rules |= {'list_type': list_type, 'keys': tuple(schema.get('x-kubernetes-list-map-keys', ()))}
        if merge_key := schema.get('x-kubernetes-patch-merge-key'):
            rules['merge_key'] = merge_key
        if strategies := schema.get('x-kubernetes-patch-strategy'):
            rules['strategies'] = tuple(strategies.split(','))
        if map_type := schema.get('x-kubernetes-map-type'):
            rules['atomic'] = map_type == 'atomic'
        return replace(node, **rules) if rules else node

    def _one(self, schema: Json, shape: str, go_type: str) -> Node:
        """The node of a single value, or of one element of a list or map."""
        if shape[0] == '@':
            return self.node(shape[1:])
        if shape == 'L':
            return Node('array', items=TEXT, go_type=go_type)
        if shape in 'RABS':
            either = None if shape == 'R' else self.node(JSON_SCHEMA)
            return Node('any', preserve_unknown=True, atomic=shape == 'R', either=either, go_type=go_type)
        kind = schema['format'] if shape == 'v' else _TYPES[shape]
        return Node(kind, enum=tuple(schema.get('enum', ())), default=schema.get('default'), go_type=go_type)


def _is_omitted(shape: str, flags: str) -> bool:
    """Whether Go omits the field's zero value. `omitempty` has no effect on a struct, such as a time or a quantity."""
    return 'z' in flags or ('o' in flags and (flags != 'o' or shape in 'vbsydL'))


@cache
def definitions(release: str = RELEASE) -> Definitions:
    data = (resources.files('kapi.schemas') / 'releases' / f'{release}.json.gz').read_bytes()
    return Definitions(orjson.loads(gzip.decompress(data)))


@cache
def find(group: str, version: str, kind: str) -> Schema | None:
    """The schema of a built-in kind, or None."""
    known = definitions()
    name = known.kinds.get(f'{group}/{version}/{kind}')
    return None if name is None else Schema(known.node(name), version, kind)


def schema_for(resource: Resource) -> Schema:
    """The schema of a built-in resource; cheap after the first call. Raises KeyError."""
    found = find(resource.group, resource.version, resource.kind)
    if found is None:
        raise KeyError(f'no schema for {resource.api_version} {resource.kind}')
    return found


def component_names(group: str, version: str) -> dict[str, str]:
    """The name of each kind's definition, for one group and version."""
    prefix = f'{group}/{version}/'
    return {key.removeprefix(prefix): name for key, name in definitions().kinds.items() if key.startswith(prefix)}
