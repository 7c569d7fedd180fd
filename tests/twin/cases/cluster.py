"""Rules of Nodes, volumes, Secrets and certificate requests that a change of one field does not reach."""

import base64
import json
from typing import Any

from kcore.meta.objects import Obj
from tests.twin.session import TABLE, Session
from tests.twin.values import samples

_CLASS = 'volume.beta.kubernetes.io/storage-class'
_OLD_LABEL = 'beta.kubernetes.io/os'


def _sample(name: str, **fields: Any) -> Obj:
    version, kind = name.split()
    return {'apiVersion': version, 'kind': kind, **samples()['kinds'][name][0], 'metadata': {'name': 'twin'}, **fields}


def _noted(name: str, key: str, value: str) -> Obj:
    return _sample(name, metadata={'name': 'twin', 'annotations': {key: value}})


def annotations_with_a_meaning(api: Session) -> None:
    avoided = json.dumps({'preferAvoidPods': [{}, {'podSignature': {'podController': {'controller': False}}}]})
    for name, key, values in (
        ('v1 Node', 'scheduler.alpha.kubernetes.io/taints', ('[{"key": "a"}]', '{}', '[]', 'a')),
        ('v1 Node', 'scheduler.alpha.kubernetes.io/preferAvoidPods', ('{}', '[]', avoided)),
        ('v1 PersistentVolume', _CLASS, ('a',)),
        ('v1 PersistentVolume', 'volume.beta.kubernetes.io/mount-options', ('a',)),
        ('v1 PersistentVolumeClaim', _CLASS, ('a',)),
        ('v1 Service', 'service.beta.kubernetes.io/load-balancer-source-ranges', ('10.1.0.0/16', 'a', '')),
        ('v1 Service', 'service.kubernetes.io/topology-aware-hints', ('auto',)),
        ('v1 ServiceAccount', 'kubernetes.io/enforce-mountable-secrets', ('true',)),
        ('networking.k8s.io/v1 Ingress', 'kubernetes.io/ingress.class', ('a',)),
        ('storage.k8s.io/v1 StorageClass', 'storageclass.kubernetes.io/is-default-class', ('true',)),
        ('storage.k8s.io/v1 StorageClass', 'storageclass.beta.kubernetes.io/is-default-class', ('true',)),
    ):
        for value in values:
            api.create(_noted(name, key, value), dryRun='All', headers=TABLE)


def deprecated_node_labels(api: Session) -> None:
    terms = [{'matchLabelExpressions': [{'key': _OLD_LABEL, 'values': ['a']}]}]
    selector = {'matchLabels': {_OLD_LABEL: 'a'}, 'matchExpressions': [{'key': _OLD_LABEL, 'operator': 'Exists'}]}
    api.create(_sample('storage.k8s.io/v1 StorageClass', allowedTopologies=terms), dryRun='All')
    api.create(_sample('storage.k8s.io/v1 CSIStorageCapacity', nodeTopology=selector), dryRun='All')
    api.create(_sample('node.k8s.io/v1 RuntimeClass', scheduling={'nodeSelector': {_OLD_LABEL: 'a'}}), dryRun='All')


def secrets_of_each_type(api: Session) -> None:
    keys = ('tls.crt', 'tls.key', 'username', 'ssh-privatekey', '.dockercfg', '.dockerconfigjson')
    for kind in samples()['enums']['Secret.type']:
        for text in (b'', b'{}', b'[]', b'null', b'-----BEGIN CERTIFICATE-----\nYQ==\n-----END CERTIFICATE-----\n'):
            api.create(
                _sample('v1 Secret', type=kind, data=dict.fromkeys(keys, base64.b64encode(text).decode())), dryRun='All'
            )


def a_bound_claim_is_resized(api: Session) -> None:
    claim = api.given(_sample('v1 PersistentVolumeClaim'))
    api.patch(claim, {'spec': {'volumeName': 'a'}})
    api.patch(claim, {'status': {'phase': 'Bound', 'capacity': {'storage': '1Gi'}}}, sub='status')
    api.get(claim, headers=TABLE)
    for spec in ({'volumeName': 'b'}, {'storageClassName': 'a'}, {'volumeMode': 'Block'}):
        api.patch(claim, {'spec': spec}, dryRun='All')
    for size in ('2Gi', '1024Mi', '1Mi'):
        api.patch(claim, {'spec': {'resources': {'requests': {'storage': size}}}}, dryRun='All')


def a_certificate_request_is_decided(api: Session) -> None:
    request = api.given(_sample('certificates.k8s.io/v1 CertificateSigningRequest'))
    approved, denied, failed = ({'type': kind, 'status': 'True'} for kind in ('Approved', 'Denied', 'Failed'))
    for sub, conditions in (
        ('status', [approved]),
        ('approval', [approved, denied]),
        ('approval', [{**approved, 'status': 'False'}]),
        ('approval', [approved]),
        ('approval', []),
        ('status', [{**approved, 'reason': 'Other'}, failed]),
        ('status', [approved]),
    ):
        api.patch(request, {'status': {'conditions': conditions}}, sub=sub)
    api.patch(request, {'status': {'certificate': 'YQ=='}}, sub='approval')
    api.get(request, headers=TABLE)


def mandatory_flow_objects_are_fixed(api: Session) -> None:
    for kind, name, spec in (
        ('FlowSchema', 'catch-all', {'matchingPrecedence': 9}),
        ('FlowSchema', 'exempt', {}),
        ('PriorityLevelConfiguration', 'catch-all', {'limited': {'lendablePercent': 1}}),
        ('PriorityLevelConfiguration', 'exempt', {'exempt': {'lendablePercent': 1}}),
    ):
        with api.unobserved():
            stored = api.get(
                {'apiVersion': 'flowcontrol.apiserver.k8s.io/v1', 'kind': kind, 'metadata': {'name': name}}
            ).body
        api.create({**stored, 'metadata': {'name': name}, 'spec': stored['spec'] | spec}, dryRun='All')
