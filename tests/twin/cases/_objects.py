"""Small valid objects for the cases about the generic verbs."""

from typing import Any

from kcore.meta.objects import Obj

LABELS = {'app': 'a'}
CONTAINER = {'name': 'c', 'image': 'nginx'}
GROUP = 'verbs.example'


def named(api_version: str, kind: str, name: str = 'a', /, metadata: Obj | None = None, **fields: Any) -> Obj:
    return {'apiVersion': api_version, 'kind': kind, 'metadata': {'name': name, **(metadata or {})}, **fields}


def config_map(name: str = 'a', /, **metadata: Any) -> Obj:
    return named('v1', 'ConfigMap', name, metadata, data={'a': 'b'})


def pod(name: str = 'a', /, **spec: Any) -> Obj:
    return named('v1', 'Pod', name, spec={'containers': [CONTAINER], 'automountServiceAccountToken': False, **spec})


def deployment(template: Obj | None = None, **spec: Any) -> Obj:
    pods = {'metadata': {'labels': LABELS}, 'spec': {'containers': [CONTAINER], **(template or {})}}
    return named('apps/v1', 'Deployment', spec={'selector': {'matchLabels': LABELS}, 'template': pods, **spec})


def thing(version: str = 'v1', **fields: Any) -> Obj:
    return named(f'{GROUP}/{version}', 'Thing', **fields)


def things() -> Obj:
    """A definition with two versions, both subresources, and every way in which lists and maps merge."""
    text = {'type': 'string'}
    number = {'type': 'integer'}
    pair = {'type': 'object', 'properties': {'a': text, 'b': text}}
    item = {
        'type': 'object',
        'required': ['name'],
        'properties': {'name': text, 'port': number | {'default': 80}, 'pair': pair},
    }
    spec = {
        'replicas': number,
        'pair': pair,
        'whole': pair | {'x-kubernetes-map-type': 'atomic'},
        'pairs': {'type': 'object', 'additionalProperties': pair},
        'list': {'type': 'array', 'items': pair},
        'set': {'type': 'array', 'items': text, 'x-kubernetes-list-type': 'set'},
        'items': {
            'type': 'array',
            'items': item,
            'x-kubernetes-list-type': 'map',
            'x-kubernetes-list-map-keys': ['name', 'port'],
        },
        'free': {'type': 'object', 'x-kubernetes-preserve-unknown-fields': True},
        'maybe': text | {'nullable': True},
    }
    parts = {'spec': spec, 'status': {'replicas': number, 'pair': pair}}
    schema = {'type': 'object', 'properties': {k: {'type': 'object', 'properties': v} for k, v in parts.items()}}
    scale = {'specReplicasPath': '.spec.replicas', 'statusReplicasPath': '.status.replicas'}
    shared = {'served': True, 'schema': {'openAPIV3Schema': schema}, 'subresources': {'status': {}, 'scale': scale}}
    versions = [{'name': name, 'storage': name == 'v1', **shared} for name in ('v1', 'v2')]
    own = {'group': GROUP, 'scope': 'Namespaced', 'names': {'kind': 'Thing', 'plural': 'things'}, 'versions': versions}
    return named('apiextensions.k8s.io/v1', 'CustomResourceDefinition', f'things.{GROUP}', spec=own)
