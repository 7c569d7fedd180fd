"""Services: what the server allocates, keeps and releases."""

from itertools import permutations
from typing import Any

from kcore.meta.objects import Obj
from tests.twin.session import Session

_PORTS = [{'name': 'a', 'port': 80}]
_TYPES: dict[str, Obj] = {
    'plain': {'ports': _PORTS},
    'headless': {'clusterIP': 'None', 'ports': _PORTS},
    'node-port': {'type': 'NodePort', 'ports': _PORTS},
    'balancer': {'type': 'LoadBalancer', 'ports': _PORTS},
    'local': {'type': 'LoadBalancer', 'externalTrafficPolicy': 'Local', 'ports': _PORTS},
    'external': {'type': 'ExternalName', 'externalName': 'a.example'},
}


def _service(name: str, **spec: Any) -> Obj:
    return {'apiVersion': 'v1', 'kind': 'Service', 'metadata': {'name': name}, 'spec': spec}


def a_service_changes_its_type(api: Session) -> None:
    for old, new in permutations(_TYPES, 2):
        api.note = f'{old} to {new}'
        with api.temporary():
            stored = api.given(_service('s', **_TYPES[old]))
            api.patch(stored, {'spec': {'type': 'ClusterIP', **_TYPES[new]}}, dryRun='All')
            api.update(_service('s', **_TYPES[new]))


def a_node_port_is_taken(api: Session) -> None:
    ports = [{'port': 80, 'nodePort': 30017}]
    api.create(_service('first', type='NodePort', ports=ports))
    api.create(_service('second', type='NodePort', ports=ports))
    api.create(
        _service('third', type='LoadBalancer', externalTrafficPolicy='Local', healthCheckNodePort=30017, ports=_PORTS)
    )


def a_policy_sees_what_was_allocated(api: Session) -> None:
    group = 'admissionregistration.k8s.io/v1'
    name = {'name': 'twin-services'}
    rule = {'apiGroups': [''], 'apiVersions': ['v1'], 'resources': ['services'], 'operations': ['CREATE', 'UPDATE']}
    match = {
        'resourceRules': [rule],
        'namespaceSelector': {'matchLabels': {'kubernetes.io/metadata.name': api.namespace}},
    }
    checks = [{'expression': "object.spec.clusterIP != ''"}, {'expression': '!has(object.spec.ports[0].nodePort)'}]
    spec: Obj = {'matchConstraints': match, 'validations': checks}
    api.given({'apiVersion': group, 'kind': 'ValidatingAdmissionPolicy', 'metadata': name, 'spec': spec})
    spec = {'policyName': name['name'], 'validationActions': ['Deny']}
    api.given({'apiVersion': group, 'kind': 'ValidatingAdmissionPolicyBinding', 'metadata': name, 'spec': spec})
    api.until(
        lambda: not api.create(_service('s', ports=[{'port': 80, 'nodePort': 30019}], type='NodePort'), dryRun='All').ok
    )
    api.create(_service('s', ports=_PORTS, type='NodePort'))
    api.create(_service('s', ports=_PORTS))
    api.patch(_service('s'), {'spec': {'type': 'NodePort'}})
