"""Custom resources in OpenAPI: their own schema, completed by what every object has.

Source: apiextensions-apiserver pkg/controller/openapi/builder/builder.go.
"""

from typing import Any

from kapi.registry.kind import Kind
from kapi.schemas.builtin import OBJECT_META
from kapi.schemas.openapi import META_V1_PACKAGE, schema_reference
from kapi.schemas.props import EMBEDDED_RESOURCE, INT_OR_STRING, SchemaProps
from kcore.meta.gvk import Resource
from kcore.steps import Steps

Json = dict[str, Any]
FIELD_ROWS = 4
"""The cost of copying the schema of one field, in the unit of `kcore.steps`."""
_API_VERSION = {'type': 'string', 'description': 'APIVersion defines the group and version that this object follows.'}
_KIND = {'type': 'string', 'description': 'Name of the type that this object is of.'}
_METADATA = {
    'allOf': [schema_reference(OBJECT_META)],
    'description': "Standard object's metadata: name, labels, owners.",
}
_NUMBER_OR_TEXT = [{'type': 'integer'}, {'type': 'string'}]


def component_name(resource: Resource) -> str:
    """The OpenAPI name of a custom resource, such as `com.example.stable.v1.CronTab` for `stable.example.com/v1`."""
    return '.'.join((*reversed(resource.group.split('.')), resource.version, resource.kind))


def component_schemas(kind: Kind, props: SchemaProps) -> Steps[dict[str, Json]]:
    """The component schemas of one served version: the object and its list."""
    r = kind.resource
    name = component_name(r)
    own = _resource((yield from _published(props))) | {'type': 'object'}
    own['x-kubernetes-group-version-kind'] = [{'group': r.group, 'version': r.version, 'kind': r.kind}]
    listed: Json = {
        'type': 'object',
        'description': f'A list of {r.kind} objects.',
        'required': ['items'],
        'properties': {
            'apiVersion': _API_VERSION,
            'kind': _KIND,
            'metadata': {'allOf': [schema_reference(f'{META_V1_PACKAGE}.ListMeta')]},
            'items': {'type': 'array', 'items': schema_reference(name)},
        },
        'x-kubernetes-group-version-kind': [{'group': r.group, 'version': r.version, 'kind': kind.list_kind}],
    }
    return {name: own, name.removesuffix(r.kind) + kind.list_kind: listed}


def _resource(props: SchemaProps) -> Json:
    fields = {'apiVersion': _API_VERSION, 'kind': _KIND, **(props.get('properties') or {}), 'metadata': _METADATA}
    return props | {'properties': fields}


def _published(props: SchemaProps) -> Steps[Json]:
    """The schema to publish, with the additions that the embedded-resource and int-or-string extensions imply."""
    made = dict(props)
    if props.get('properties'):
        made['properties'] = fields = {}
        for key, field in props['properties'].items():
            fields[key] = yield from _published(field)
        yield FIELD_ROWS * len(fields)
    for word in ('items', 'additionalProperties'):
        if isinstance(props.get(word), dict):
            made[word] = yield from _published(props[word])
    if props.get(EMBEDDED_RESOURCE):
        made = _resource(made) | {'required': list(dict.fromkeys((*props.get('required', ()), 'kind', 'apiVersion')))}
    if props.get(INT_OR_STRING) and not props.keys() & {'anyOf', 'allOf'}:
        made['anyOf'] = _NUMBER_OR_TEXT
    return made
