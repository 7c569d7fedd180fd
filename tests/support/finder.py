"""The manifests of a small operator, for tests of the bug finder."""

import json
from collections.abc import Mapping
from pathlib import Path

from kcore.meta.objects import Obj

_SCHEMA = {'openAPIV3Schema': {'type': 'object', 'x-kubernetes-preserve-unknown-fields': True}}
CRD: Obj = {
    'apiVersion': 'apiextensions.k8s.io/v1',
    'kind': 'CustomResourceDefinition',
    'metadata': {'name': 'sites.example.com'},
    'spec': {
        'group': 'example.com',
        'scope': 'Namespaced',
        'names': {'kind': 'Site', 'plural': 'sites'},
        'versions': [{'name': 'v1', 'served': True, 'storage': True, 'schema': _SCHEMA}],
    },
}
SITE: Obj = {'apiVersion': 'example.com/v1', 'kind': 'Site', 'metadata': {'name': 'web'}, 'spec': {'replicas': 2}}


def deployment(name: str) -> Obj:
    labels = {'app': name}
    template = {'metadata': {'labels': labels}, 'spec': {'containers': [{'name': 'manager', 'image': name}]}}
    spec = {'selector': {'matchLabels': labels}, 'template': template}
    return {'apiVersion': 'apps/v1', 'kind': 'Deployment', 'metadata': {'name': name}, 'spec': spec}


def write_tree(folder: Path, tree: Mapping[str, object]) -> Path:
    """Write texts as they are, and other values as JSON. Returns the folder."""
    for name, content in tree.items():
        (folder / name).parent.mkdir(parents=True, exist_ok=True)
        (folder / name).write_text(content if isinstance(content, str) else json.dumps(content))
    return folder
