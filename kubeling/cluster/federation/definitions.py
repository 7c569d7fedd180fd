"""The CustomResourceDefinitions of hubs and members."""

import pkgutil
from functools import cache

import yaml

from kcore.contracts import federation
from kcore.meta.gvk import Resource
from kcore.meta.objects import Obj, get_path, spec_of

OF_MEMBERS = (federation.EXPORTS, federation.IMPORTS)
OF_HUBS = (
    federation.MEMBERS,
    federation.BINDINGS,
    federation.POLICIES,
    federation.CLUSTER_POLICIES,
    federation.OVERRIDES,
    federation.CLUSTER_OVERRIDES,
    federation.EXPORTS,
)


@cache
def _kinds() -> Obj:
    return dict(yaml.safe_load(pkgutil.get_data('kubeling.cluster.federation', 'kinds.yaml') or b''))


def definition(resource: Resource) -> Obj:
    kind = _kinds()[resource.kind]
    fields = {
        'spec': {'type': 'object', **kind['spec']},
        'status': {'type': 'object', 'x-kubernetes-preserve-unknown-fields': True},
    }
    schema = {'type': 'object', 'description': kind['description'], 'properties': fields}
    columns = [{'name': name, 'type': 'string', 'jsonPath': path} for name, path in kind['columns'].items()]
    columns.append({'name': 'Age', 'type': 'date', 'jsonPath': '.metadata.creationTimestamp'})
    version = {
        'served': True,
        'subresources': {'status': {}},
        'schema': {'openAPIV3Schema': schema | ({'required': ['spec']} if 'required' in kind['spec'] else {})},
        'additionalPrinterColumns': columns,
    }
    names = (resource.version,) if resource.group == federation.GROUP else federation.MCS_VERSIONS
    return {
        'metadata': {'name': resource.qualified},
        'spec': {
            'group': resource.group,
            'scope': 'Namespaced' if resource.namespaced else 'Cluster',
            'names': {'plural': resource.plural, 'kind': resource.kind, 'shortNames': [kind['short']]},
            'versions': [version | {'name': name, 'storage': name == resource.version} for name in names],
        },
    }


def is_own(crd: Obj, resource: Resource) -> bool:
    """Whether a CRD was created by a join of any release. Only its description shows that."""
    found = [get_path(version, 'schema.openAPIV3Schema.description') for version in spec_of(crd).get('versions', ())]
    return _kinds()[resource.kind]['description'] in found
