"""The OpenAPI documents, compared for each path and schema that both sides have. Descriptions are our own."""

import json
from typing import Any

from tests.lab.rawclient import Answer, Request
from tests.twin.session import Exchange, Session

_FREE = {'x-kubernetes-preserve-unknown-fields': True}
_EMBEDDED = {'type': 'object', 'x-kubernetes-embedded-resource': True}
_FIELDS = {
    'count': {'type': 'integer', 'default': 1},
    'text': {'type': 'string', 'nullable': True},
    'port': {'x-kubernetes-int-or-string': True},
    'any': _EMBEDDED | _FREE,
    'inner': _EMBEDDED | {'properties': {'a': {'type': 'string'}}},
    'free': {'type': 'object', 'properties': {'a': {'type': 'string'}}, **_FREE},
    'list': {'type': 'array', 'nullable': True, 'items': {'type': 'string'}},
}
_SPEC = {'type': 'object', 'required': ['text', 'count'], 'properties': _FIELDS}
_GROUP = 'open-api.example.com'


def _bare(value: Any, shared: dict[str, Any], *, names: bool = False) -> Any:
    """The value without descriptions, and with v2's shared parameters written out.

    `names`: its keys are field names.
    """
    if isinstance(value, list):
        return [_bare(item, shared) for item in value]
    if not isinstance(value, dict):
        return value
    if str(value.get('$ref')).startswith('#/parameters/'):
        value = shared[value['$ref'].rpartition('/')[2]]
    kept = {key: item for key, item in value.items() if names or key != 'description'}
    return {key: _bare(item, shared, names=key == 'properties' and not names) for key, item in kept.items()}


def _read(api: Session, path: str) -> Any:
    """Read an OpenAPI document. The real server labels its index as plain text."""
    with api.unobserved():
        body = api.send('GET', path).body
    return json.loads(body) if isinstance(body, str) else body


def _compare(api: Session, path: str) -> None:
    document = _read(api, path)
    schemas = document.get('definitions') or document['components'].get('schemas', {})
    for name, part in (document['paths'] | schemas).items():
        answer = Answer(200, _bare(part, document.get('parameters', {})))
        api.exchanges.append(Exchange(f'{path} {name}', Request('GET', path), answer))


def documents(api: Session) -> None:
    subresources = {'status': {}, 'scale': {'specReplicasPath': '.spec.count', 'statusReplicasPath': '.status.count'}}
    schemas = {'v1': {'properties': {'spec': _SPEC}}, 'v2': _FREE}
    versions = [
        {
            'name': name,
            'served': True,
            'storage': name == 'v1',
            'subresources': subresources,
            'schema': {'openAPIV3Schema': {'type': 'object', **schema}},
        }
        for name, schema in schemas.items()
    ]
    api.define(
        {
            'apiVersion': 'apiextensions.k8s.io/v1',
            'kind': 'CustomResourceDefinition',
            'metadata': {'name': f'things.{_GROUP}'},
            'spec': {
                'group': _GROUP,
                'scope': 'Namespaced',
                'names': {'plural': 'things', 'kind': 'Thing'},
                'versions': versions,
            },
        }
    )
    api.until(lambda: f'apis/{_GROUP}/v2' in _read(api, '/openapi/v3')['paths'])
    api.until(lambda: f'/apis/{_GROUP}/v2/things' in _read(api, '/openapi/v2')['paths'])
    index = _read(api, '/openapi/v3')['paths']
    for path in ('/openapi/v2', *(f'/openapi/v3/{name}' for name in index)):
        _compare(api, path)
