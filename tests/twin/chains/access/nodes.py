"""Draws pods with their volumes on two nodes, and the requests of those nodes."""

from collections.abc import Iterator
from typing import Any

from kcore.meta.objects import Obj
from tests.twin.chains.access.case import (
    ABSENT,
    ADMIN,
    CORE,
    REVIEWS,
    SPACE,
    Case,
    SigningRequest,
    UidOf,
    as_user,
    named,
)
from tests.twin.chains.access.roles import VERBS, granted
from tests.twin.chains.dice import Dice

STORAGE = '/apis/storage.k8s.io/v1'
NODES = ('n1', 'n2')
PODS = tuple(f'p{number}' for number in range(6))
SECRETS = tuple(f's{number}' for number in range(10))
CLAIMS = ('c0', 'c1', 'c2', 'c3')
"""Each is also the name of a PersistentVolume."""
MIRROR = {'kubernetes.io/config.mirror': 'x'}
SIZE = {'storage': '1Gi'}
CLAIM = {'accessModes': ['ReadWriteOnce'], 'resources': {'requests': SIZE}}
CONTAINER = {'name': 'c', 'image': 'i'}
ISCSI = {'targetPortal': '127.0.0.1', 'iqn': 'iqn.2001-04.com.example:a', 'lun': 0}
TARGETS = (
    ('', 'secrets', SPACE, SECRETS), ('', 'configmaps', SPACE, SECRETS), ('', 'pods', SPACE, (*PODS, 'mirror')),
    ('', 'persistentvolumeclaims', SPACE, (*CLAIMS, 'p0-v0')), ('', 'persistentvolumes', '', CLAIMS),
    ('', 'serviceaccounts', SPACE, ('app', 'idle')), ('', 'nodes', '', NODES),
    ('coordination.k8s.io', 'leases', 'kube-node-lease', NODES), ('storage.k8s.io', 'csinodes', '', NODES),
    ('storage.k8s.io', 'volumeattachments', '', NODES),
)  # fmt: skip
"""The group, resource, namespace and names of the objects that can be related to a node."""
OTHERS = (
    'services', 'endpoints', 'namespaces', 'events', 'events.events.k8s.io', 'endpointslices.discovery.k8s.io',
    'networkpolicies.networking.k8s.io', 'runtimeclasses.node.k8s.io', 'storageclasses.storage.k8s.io',
    'csidrivers.storage.k8s.io', 'certificatesigningrequests.certificates.k8s.io', 'deployments.apps',
    'clustertrustbundles.certificates.k8s.io', 'podcertificaterequests.certificates.k8s.io',
    'tokenreviews.authentication.k8s.io', 'localsubjectaccessreviews.authorization.k8s.io',
    'resourceslices.resource.k8s.io', 'resourceclaims.resource.k8s.io',
)  # fmt: skip
LABELS = ('a', 'kubernetes.io/os', 'k8s.io/a', 'x.node.kubernetes.io/a', 'x.node-restriction.kubernetes.io/a')
Write = tuple[str, str, Any]


def objects(dice: Dice) -> Iterator[tuple[str, Obj]]:
    """The nodes, and what they may need, each with the path of its collection."""
    yield from granted('trusted', [{'verbs': ['*'], 'apiGroups': ['*'], 'resources': ['*']}])
    yield f'{CORE}/secrets', named('s0')
    yield f'{STORAGE}/csidrivers', named('known', spec={'tokenRequests': [{'audience': 'storage'}]})
    for name in ('app', 'idle'):
        yield f'{CORE}/serviceaccounts', named(name)
    for node in NODES:
        attachment = {'attacher': 'known', 'nodeName': node, 'source': {'persistentVolumeName': 'c0'}}
        yield '/api/v1/nodes', named(node)
        yield f'{STORAGE}/volumeattachments', named(node, spec=attachment)
    for name in CLAIMS:
        ref = dice.mostly({'namespace': SPACE, 'name': name}, {'namespace': 'default', 'name': name}, ABSENT)
        volume = {'accessModes': ['ReadWriteOnce'], 'capacity': SIZE, 'claimRef': ref, **_persistent_source(dice)}
        claim = {**CLAIM, 'storageClassName': '', 'volumeName': dice.mostly(name, 'c0', ABSENT)}
        yield '/api/v1/persistentvolumes', named(name, spec=volume)
        yield f'{CORE}/persistentvolumeclaims', named(name, spec=claim)
    for name in PODS:
        spec = _pod_spec(dice, dice.mostly('n1', 'n2', 'n2', '', rate=0.35), volumes=dice.randint(1, 3))
        yield f'{CORE}/pods', named(name, spec=spec | {'serviceAccountName': 'app'})
    mirror = {'name': 'mirror', 'annotations': MIRROR}
    yield f'{CORE}/pods', {'metadata': mirror, 'spec': {'nodeName': 'n1', 'containers': [CONTAINER]}}


def _persistent_source(dice: Dice) -> Any:
    ref = {'name': dice.one(*SECRETS), 'namespace': dice.mostly(SPACE, 'default')}
    field = dice.one('nodeStage', 'nodePublish', 'nodeExpand', 'controllerPublish')
    return dice.one(
        {'csi': {'driver': dice.one('known', 'unknown'), 'volumeHandle': 'h', f'{field}SecretRef': ref}},
        {'iscsi': {**ISCSI, 'secretRef': dice.one(ref, {'name': ref['name']})}},
        {'flexVolume': {'driver': 'a/b', 'secretRef': ref}},
        {'cinder': {'volumeID': 'v', 'secretRef': ref}},
    )


def _pod_spec(dice: Dice, node: str, *, volumes: int) -> Obj:
    ref = {'name': dice.one(*SECRETS)}
    claims = [{'persistentVolumeClaim': {'claimName': name}} for name in (*CLAIMS, 'missing')]
    sources: list[Obj] = [
        *claims,
        {'secret': {'secretName': ref['name']}},
        {'configMap': ref},
        {'projected': {'sources': [{dice.one('secret', 'configMap'): ref}]}},
        {'projected': {'sources': [{'serviceAccountToken': {'path': 't', 'audience': 'vault'}}]}},
        {'csi': {'driver': dice.one('known', 'unknown'), 'nodePublishSecretRef': dice.one(ref, ABSENT)}},
        {'iscsi': {**ISCSI, 'secretRef': ref}},
        {'ephemeral': {'volumeClaimTemplate': {'spec': CLAIM}}},
        {'emptyDir': {}},
    ]
    variables = dice.mostly(ABSENT, [{'secretRef': ref}], [{'configMapRef': ref}])
    return {
        'nodeName': node,
        'containers': [{**CONTAINER, 'envFrom': variables}],
        'imagePullSecrets': dice.mostly(ABSENT, [ref]),
        'volumes': [{'name': f'v{at}', **source} for at, source in enumerate(dice.sample(sources, volumes))],
    }


def _node(dice: Dice) -> tuple[str, list[str]]:
    return 'system:node:' + dice.mostly('n1', 'n2', 'n2', 'n3', ''), dice.mostly(['system:nodes'], [], rate=0.03)


def review(dice: Dice) -> Case:
    other, _, other_group = dice.one(*OTHERS).partition('.')
    group, resource, namespace, names = dice.mostly(dice.one(*TARGETS), (other_group, other, '', NODES), rate=0.4)
    requirement = {'key': 'spec.nodeName', 'operator': dice.mostly('In', 'NotIn'), 'values': dice.some(NODES, 1)}
    attributes = {
        'verb': dice.one('get', 'get', 'get', *VERBS),
        'group': group,
        'resource': resource,
        'subresource': dice.mostly('', 'status', 'status', 'token', 'eviction', 'proxy', rate=0.2),
        'namespace': dice.mostly(namespace, 'default', ''),
        'name': dice.mostly(dice.one(*names), '', rate=0.25),
        'fieldSelector': dice.one(ABSENT, ABSENT, {'rawSelector': 'spec.nodeName=n1'}, {'requirements': [requirement]}),
    }
    user, groups = _node(dice)
    spec = {'user': user, 'groups': groups, 'resourceAttributes': attributes}
    return Case('POST', f'{REVIEWS}/subjectaccessreviews', {'spec': spec}, certificate=ADMIN)


def read(dice: Dice) -> Case:
    group, resource, namespace, names = dice.one(*TARGETS, *TARGETS[:3])
    root = (f'/apis/{group}/v1' if group else '/api/v1') + dice.mostly('', '/watch', rate=0.08)
    path = f'{root}/namespaces/{namespace}/{resource}' if namespace else f'{root}/{resource}'
    name = dice.one(*names)
    selector = f'metadata.name={name}'
    if resource == 'pods':
        selector = dice.one(selector, 'spec.nodeName=n1', 'spec.nodeName!=n2', 'spec.nodeName=n2,spec.nodeName=n1')
    return as_user(
        *_node(dice), 'GET', path + dice.mostly(f'/{name}', '', *[f'?fieldSelector={selector}'] * 3, rate=0.4)
    )


def write(dice: Dice) -> Case:
    """A write by a node. The group `trusted` may do everything, so that only NodeRestriction decides."""
    user, groups = _node(dice)
    drawn = dice.one(_node_write, _pod_write, _mirror_pod, _claim_write, _token_request, _other_write)(dice)
    return as_user(user, groups + dice.mostly([], ['trusted'], rate=0.35), *drawn)


def _node_write(dice: Dice) -> Write:
    name = dice.mostly('n1', 'n2')
    source = {'configMap': {'name': 'a', 'namespace': 'b', 'kubeletConfigKey': 'c'}}
    owners = [{'apiVersion': 'v1', 'kind': 'Node', 'name': 'n2', 'uid': 'u'}]
    labels = dict.fromkeys(dice.some(LABELS), 'x')
    taints = dice.one([], [{'key': 'k', 'effect': 'NoSchedule'}])
    body = {
        'metadata': {'name': name, 'labels': labels, 'ownerReferences': dice.mostly(ABSENT, owners)},
        'spec': dice.one({}, {'unschedulable': True}, {'taints': taints}, {'configSource': source}),
    }
    path = f'/api/v1/nodes/{name}'
    writes = [('PATCH', path, body), ('PATCH', f'{path}/status', body), ('POST', '/api/v1/nodes', body)]
    return dice.choice([*writes, ('DELETE', path, None)])


def _pod_write(dice: Dice) -> Write:
    name = dice.one(*PODS, 'mirror', 'missing')
    path = f'{CORE}/pods/{name}'
    claims = {'resourceClaimStatuses': [{'name': 'a', 'resourceClaimName': 'b'}]}
    change = dice.one({'status': {'message': 'm'}}, {'status': claims}, {'metadata': {'labels': {'a': 'b'}}})
    writes: list[Write] = [
        ('PATCH', f'{path}/status', change),
        ('PATCH', path + dice.one('', '/status', '/resize', '/ephemeralcontainers'), change),
        ('DELETE', path, None),
        ('POST', f'{path}/eviction', named(name, apiVersion='policy/v1', kind='Eviction')),
    ]
    return dice.choice(writes)


def _mirror_pod(dice: Dice) -> Write:
    owner = {'apiVersion': 'v1', 'kind': 'Node', 'name': 'n1', 'uid': UidOf('nodes', 'n1'), 'controller': True}
    owner |= dice.mostly({}, {'name': 'n2'}, {'uid': 'other'}, {'controller': False}, {'blockOwnerDeletion': True})
    owners = dice.mostly([owner], [], [owner, owner | {'uid': 'second', 'controller': False}])
    annotations = dice.mostly(MIRROR, {})
    spec = _pod_spec(dice, dice.mostly('n1', 'n2'), volumes=dice.randrange(2))
    spec['serviceAccountName'] = dice.mostly(ABSENT, 'app') if annotations else 'app'
    meta = {'name': 'new', 'annotations': annotations, 'ownerReferences': owners}
    return 'POST', f'{CORE}/pods', {'metadata': meta, 'spec': spec}


def _claim_write(dice: Dice) -> Write:
    conditions = [{'type': 'Resizing', 'status': 'True'}]
    status = dice.one({'capacity': SIZE}, {'conditions': conditions}, {'allocatedResources': SIZE}, {'phase': 'Lost'})
    others = dice.mostly({}, {'metadata': {'labels': {'a': 'b'}}}, {'spec': {'volumeMode': 'Block'}})
    path = f'{CORE}/persistentvolumeclaims/{dice.one(*CLAIMS)}{dice.mostly("/status", "")}'
    return 'PATCH', path, {'status': status, **others}


def _token_request(dice: Dice) -> Write:
    pod = dice.one(*PODS, 'missing')
    ref = {'apiVersion': 'v1', 'kind': 'Pod', 'name': pod, 'uid': UidOf('pods', pod)}
    ref |= dice.mostly({}, {'uid': 'other'}, {'uid': ABSENT}, {'kind': 'Secret'}, {'name': ''})
    audiences = dice.one([], ['vault'], ['storage'], ['cloud'], ['vault', 'storage'])
    spec = {'boundObjectRef': dice.mostly(ref, ABSENT, rate=0.05), 'audiences': audiences}
    return 'POST', f'{CORE}/serviceaccounts/{dice.mostly("app", "idle")}/token', {'spec': spec}


def _other_write(dice: Dice) -> Write:
    node = dice.one(*NODES)
    signer = dice.one('kubernetes.io/kube-apiserver-client-kubelet', 'kubernetes.io/kubelet-serving', 'example.com/a')
    request = {'signerName': signer, 'usages': ['client auth'], 'request': SigningRequest(f'system:node:{node}')}
    writes: list[Write] = [
        (
            'POST',
            f'/apis/coordination.k8s.io/v1/namespaces/{dice.mostly("kube-node-lease", SPACE)}/leases',
            named(node),
        ),
        ('POST', f'{STORAGE}/csinodes', named(node, spec={'drivers': []})),
        ('POST', '/apis/certificates.k8s.io/v1/certificatesigningrequests', named('new', spec=request)),
    ]
    return dice.choice(writes)
