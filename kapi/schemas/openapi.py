"""OpenAPI v3 component schemas of the built-in kinds: upstream's, with descriptions of our own.

kubectl reads from them which GVK a path serves, how strategic merge joins lists, and what `explain` shows. What it
shows of fields stands in `descriptions.json`: by the last part of a definition's name, then by field; "" is the
definition itself, `*` any definition. The words are our own.
"""

import re
from collections.abc import Iterable
from functools import cache
from importlib import resources
from typing import Any

import orjson

from kapi.schemas.builtin import Definitions, builtin_definitions, component_names
from kcore.features.gates import DEFAULT, Gates

Json = dict[str, Any]
META_V1_PACKAGE = 'io.k8s.apimachinery.pkg.apis.meta.v1'
GVK_EXTENSION = 'x-kubernetes-group-version-kind'
_PREFIX = '#/components/schemas/'
_REFERENCE = re.compile(rf'"\$ref":"{_PREFIX}([^"]+)"')


@cache
def descriptions() -> dict[str, dict[str, str]]:
    found: dict[str, dict[str, str]] = orjson.loads(
        (resources.files('kapi.schemas') / 'descriptions.json').read_bytes()
    )
    return found


def _described(definition: str, field: str = '') -> str:
    """The description of a definition or of its field; empty if there is none."""
    known = descriptions()
    own = definition.rpartition('.')[2]
    return known.get(own, {}).get(field) or (known['*'].get(field, '') if field else '')


def schema_reference(name: str) -> Json:
    return {'$ref': _PREFIX + name}


def components(group: str, version: str, kinds: Iterable[str] | None = None, gates: Gates = DEFAULT) -> dict[str, Json]:
    """The schemas of these kinds, by default of all in the group and version; of their lists; and all they refer to."""
    names = component_names(group, version, gates)
    found: dict[str, Json] = {}
    for kind in names if kinds is None else [kind for kind in kinds if kind in names]:
        name = names[kind]
        gvk = {'group': group, 'version': version, 'kind': kind}
        found |= referenced_schemas([schema_reference(name), schema_reference(f'{name}List')], gates)
        if gvk not in found[name][GVK_EXTENSION]:  # another version has the same type
            found[name] = found[name] | {GVK_EXTENSION: [gvk]}
    return found


def referenced_schemas(value: Any, gates: Gates = DEFAULT) -> dict[str, Json]:
    """The built-in schemas that a part of a document refers to, directly or not."""
    found: dict[str, Json] = {}
    known = builtin_definitions(gates)
    todo = _references(known, value)
    while todo:
        name = todo.pop()
        if name not in found:
            found[name], further = _schema(known, name)
            todo += further
    return found


def _references(known: Definitions, value: Any) -> list[str]:
    return sorted(known.schemas.keys() & _REFERENCE.findall(orjson.dumps(value).decode()))


@cache
def _schema(known: Definitions, name: str) -> tuple[Json, list[str]]:
    """The described schema of a definition, and the names of the definitions that it refers to."""
    schema = known.schemas[name]
    # Clients' templates take an empty schema for a missing one.
    made = _with(schema, _described(name) if schema else 'Any JSON value.')
    if 'properties' in schema:
        made['properties'] = {key: _with(field, _described(name, key)) for key, field in schema['properties'].items()}
    return made, _references(known, schema)


def _with(schema: Json, description: str) -> Json:
    return schema | ({'description': description} if description else {})
