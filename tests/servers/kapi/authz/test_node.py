"""Nodes are kept apart: an agent sees and writes what belongs to its own pods."""

from importlib.resources import files
from typing import Any

import pytest
import yaml

from kcore.contracts.holders import HOLDER
from kcore.contracts.localvolumes import LOCALVOLUMES
from tests.lab.waiting import until
from tests.support.hush import hushed
from tests.support.kapi.crd.fixtures import acting

CORE = '/api/v1/namespaces/default'


def pod(name: str, node: str, **spec: Any) -> dict[str, Any]:
    found = {'nodeName': node, 'serviceAccountName': 'app', 'containers': [{'name': 'c', 'image': 'i'}], **spec}
    return {'metadata': {'name': name}, 'spec': found}


def uses(kind: str, name: str) -> list[dict[str, Any]]:
    source = {'secret': {'secretName': name}} if kind == 'secret' else {kind: {'name': name}}
    return [{'name': 'v', **source}]


@pytest.fixture
async def nodes(world: Any, api: Any) -> Any:
    """Two agents; pod `a` on node n1 uses secret `sa` and configmap `ca`, pod `b` on n2 uses secret `sb`."""
    await api.post(f'{CORE}/serviceaccounts', {'metadata': {'name': 'app'}})
    for name in ('sa', 'sb', 'free'):
        await api.post(f'{CORE}/secrets', {'metadata': {'name': name}, 'stringData': {'k': hushed('v')}})
    await api.post(f'{CORE}/configmaps', {'metadata': {'name': 'ca'}, 'data': {'k': 'v'}})
    env = [{'name': 'X', 'valueFrom': {'configMapKeyRef': {'name': 'ca', 'key': 'k'}}}]
    containers = [{'name': 'c', 'image': 'i', 'env': env}]
    assert (
        await api.post(f'{CORE}/pods', pod('a', 'n1', volumes=uses('secret', 'sa'), containers=containers))
    ).status == 201
    assert (await api.post(f'{CORE}/pods', pod('b', 'n2', imagePullSecrets=[{'name': 'sb'}]))).status == 201
    agents = [await world.user(f'system:node:{n}', 'system:nodes') for n in ('n1', 'n2')]
    for n, agent in zip(('n1', 'n2'), agents, strict=True):
        assert (await agent.post('/api/v1/nodes', {'metadata': {'name': n}})).status == 201
    return agents


async def test_a_node_reads_only_the_objects_that_its_pods_refer_to(nodes: Any) -> None:
    one, two = nodes
    assert (await one.get(f'{CORE}/secrets/sa')).status == 200
    assert (await one.get(f'{CORE}/configmaps/ca')).status == 200
    refused = await two.get(f'{CORE}/secrets/sa')
    assert refused.status == 403
    assert "no relationship found between node 'n2' and this object" in refused.json['message']
    assert (await one.get(f'{CORE}/secrets/sb')).status == 403
    assert (await two.get(f'{CORE}/secrets/sb')).status == 200
    assert (await two.get(f'{CORE}/configmaps/ca')).status == 403
    for path in ('secrets/free', 'secrets', 'configmaps'):
        assert (await one.get(f'{CORE}/{path}')).status == 403, path
    assert (await one.get(f'{CORE}/secrets?fieldSelector=metadata.name%3Dsa')).status == 200
    assert (await one.put(f'{CORE}/secrets/sa', {'metadata': {'name': 'sa'}})).status == 403


async def test_a_node_reads_the_persistent_volumes_whose_files_it_is_to_delete(
    nodes: Any, api: Any, world: Any
) -> None:
    one, two = nodes
    addon = yaml.safe_load_all(files('kapi.addons').joinpath('storage.yaml').read_text())
    [definition] = (obj for obj in addon if obj['kind'] == 'CustomResourceDefinition')
    async with acting(world.server):
        await api.post('/apis/apiextensions.k8s.io/v1/customresourcedefinitions', definition)
        await until(lambda: api.get(LOCALVOLUMES.path()), lambda response: response.status == 200)
    orders = {'kept': {}, 'deleted': {'deleted': True}, 'order': {'recycle': '/old', 'owner': 'recycled'}}
    for name, spec in orders.items():
        local = {'apiVersion': LOCALVOLUMES.api_version, 'kind': LOCALVOLUMES.kind, 'metadata': {'name': name}}
        assert (
            await api.post(LOCALVOLUMES.path(), local | {'spec': {'store': 's', 'nodeName': 'n1', **spec}})
        ).status == 201
    for name, status in (('kept', 403), ('deleted', 404), ('order', 403), ('recycled', 404)):
        assert (await one.get(f'/api/v1/persistentvolumes/{name}')).status == status, name
        assert (await two.get(f'/api/v1/persistentvolumes/{name}')).status == 403, name


async def test_a_node_records_the_holder_of_its_pods_hand_made_volume_once_and_changes_nothing_else(
    nodes: Any, api: Any
) -> None:
    async def status(node: Any, name: str, change: dict[str, Any]) -> int:
        return (await node.patch(f'/api/v1/persistentvolumes/{name}', change)).status

    one, two = nodes
    for name, source in (('v', {'hostPath': {'path': '/mnt/data'}}), ('nfs', {'nfs': {'server': 's', 'path': '/a'}})):
        spec = {'accessModes': ['ReadWriteOnce'], 'capacity': {'storage': '1'}, **source}
        spec['claimRef'] = {'namespace': 'default', 'name': name}
        await api.post('/api/v1/persistentvolumes', {'metadata': {'name': name}, 'spec': spec})
        volumes = [{'name': 'v', 'persistentVolumeClaim': {'claimName': name}}]
        assert (await api.post(f'{CORE}/pods', pod(name, 'n1', volumes=volumes))).status == 201
    record = {'metadata': {'annotations': {HOLDER: 's/node-1'}}}
    assert await status(two, 'v', record) == 403
    assert await status(one, 'nfs', record) == 403
    assert await status(one, 'v', record | {'spec': {'persistentVolumeReclaimPolicy': 'Recycle'}}) == 403
    for meta in ({'annotations': {'other': 'x'}}, {'labels': {'a': 'b'}}, {'finalizers': None}):
        assert await status(one, 'v', {'metadata': meta}) == 403, meta
    assert await status(one, 'v', record) == 200
    for value in ('s/node-2', None):
        assert await status(one, 'v', {'metadata': {'annotations': {HOLDER: value}}}) == 403, value


async def test_a_node_reads_the_attachments_and_secrets_of_its_own_csi_volumes(nodes: Any, api: Any) -> None:
    one, two = nodes
    modes = {'accessModes': ['ReadWriteOnce']}
    attachments = '/apis/storage.k8s.io/v1/volumeattachments'
    csi = {
        'driver': 'd',
        'volumeHandle': 'h',
        'nodeStageSecretRef': {'name': 'free', 'namespace': 'default'},
        'controllerPublishSecretRef': {'name': 'sb', 'namespace': 'default'},
    }
    volume = {'csi': csi, 'capacity': {'storage': '1'}, 'claimRef': {'namespace': 'default', 'name': 'own'}}
    await api.post('/api/v1/persistentvolumes', {'metadata': {'name': 'v'}, 'spec': modes | volume})
    for name, node in (('own', 'n1'), ('forged', 'n2')):
        claim = modes | {'volumeName': 'v', 'resources': {'requests': {'storage': '1'}}}
        await api.post(f'{CORE}/persistentvolumeclaims', {'metadata': {'name': name}, 'spec': claim})
        volumes = [{'name': 'v', 'persistentVolumeClaim': {'claimName': name}}]
        assert (await api.post(f'{CORE}/pods', pod(name, node, volumes=volumes))).status == 201
    attachment = {'attacher': 'd', 'nodeName': 'n1', 'source': {'persistentVolumeName': 'v'}}
    await api.post(attachments, {'metadata': {'name': 'a'}, 'spec': attachment})
    paths = (f'{CORE}/secrets/free', f'{attachments}/a', attachments)
    assert [(await one.get(path)).status for path in (*paths, f'{CORE}/secrets/sb')] == [200, 200, 403, 403]
    assert [(await two.get(path)).status for path in paths] == [403] * 3
    await api.delete(f'{CORE}/pods/own?gracePeriodSeconds=0')
    await api.get(f'{CORE}/pods')
    assert (await one.get(f'{CORE}/secrets/free')).status == 403


async def test_a_nodes_access_to_an_object_ends_with_the_pod_that_refers_to_it(nodes: Any, api: Any) -> None:
    one, _ = nodes
    assert (await one.get(f'{CORE}/secrets/sa')).status == 200
    await api.delete(f'{CORE}/pods/a?gracePeriodSeconds=0')
    await api.get(f'{CORE}/pods')
    assert (await one.get(f'{CORE}/secrets/sa')).status == 403


async def test_pods_of_other_nodes_are_neither_listed_nor_read_nor_written(nodes: Any) -> None:
    one, _ = nodes
    own = await one.get('/api/v1/pods?fieldSelector=spec.nodeName%3Dn1')
    assert [p['metadata']['name'] for p in own.json['items']] == ['a']
    assert (await one.get('/api/v1/pods')).status == 403
    assert (await one.get('/api/v1/pods?fieldSelector=spec.nodeName%3Dn2')).status == 403
    assert (await one.get(f'{CORE}/pods/a')).status == 200
    assert (await one.get(f'{CORE}/pods/b')).status == 403
    status = {'status': {'phase': 'Failed'}}
    assert (await one.patch(f'{CORE}/pods/a/status', status)).status == 200
    assert (await one.patch(f'{CORE}/pods/b/status', status)).status == 403
    assert (await one.delete(f'{CORE}/pods/b')).status == 403
    assert (await one.post(f'{CORE}/pods', pod('c', 'n1'))).status == 403


async def test_a_node_gets_tokens_only_for_its_own_pods(nodes: Any, api: Any) -> None:
    one, two = nodes
    made = (await api.get(f'{CORE}/pods/a')).json
    ref = {'apiVersion': 'v1', 'kind': 'Pod', 'name': 'a', 'uid': made['metadata']['uid']}
    path = f'{CORE}/serviceaccounts/app/token'
    assert (await one.post(path, {'spec': {'boundObjectRef': ref}})).status == 201
    assert (await two.post(path, {'spec': {'boundObjectRef': ref}})).status == 403
    unbound = await one.post(path, {'spec': {}})
    assert unbound.status == 403
    assert 'not bound to a pod' in unbound.json['message']
    no_uid = {k: v for k, v in ref.items() if k != 'uid'}
    assert (await one.post(path, {'spec': {'boundObjectRef': no_uid}})).status == 403
    await api.post(f'{CORE}/serviceaccounts', {'metadata': {'name': 'other'}})
    assert (await one.post(f'{CORE}/serviceaccounts/other/token', {'spec': {'boundObjectRef': ref}})).status == 403


async def test_a_node_gets_tokens_only_for_audiences_that_the_pod_requests_or_rbac_grants(nodes: Any, api: Any) -> None:
    one, _ = nodes
    driver = {'metadata': {'name': 'd.example.com'}, 'spec': {'tokenRequests': [{'audience': 'storage'}]}}
    assert (await api.post('/apis/storage.k8s.io/v1/csidrivers', driver)).status == 201
    volumes = [
        {'name': 'v', 'projected': {'sources': [{'serviceAccountToken': {'path': 't', 'audience': 'vault'}}]}},
        {'name': 'w', 'csi': {'driver': 'd.example.com'}},
    ]
    made = (await api.post(f'{CORE}/pods', pod('t', 'n1', volumes=volumes))).json
    ref = {'apiVersion': 'v1', 'kind': 'Pod', 'name': 't', 'uid': made['metadata']['uid']}

    async def ask(*audiences: str) -> Any:
        spec = {'boundObjectRef': ref, 'audiences': list(audiences)}
        return await one.post(f'{CORE}/serviceaccounts/app/token', {'spec': spec})

    assert [(await ask(*audiences)).status for audiences in (('vault',), ('storage',), ())] == [201, 201, 201]
    assert (await ask('vault', 'storage')).status == 403
    refused = await ask('cloud')
    assert refused.status == 403, refused.json
    assert 'audience "cloud" not found in pod spec volume' in refused.json['message']
    rbac = '/apis/rbac.authorization.k8s.io/v1'
    group = 'rbac.authorization.k8s.io'
    rule = {'verbs': ['request-serviceaccounts-token-audience'], 'apiGroups': [''], 'resources': ['cloud']}
    await api.post(f'{rbac}/clusterroles', {'metadata': {'name': 'cloud'}, 'rules': [rule]})
    subject = {'kind': 'Group', 'name': 'system:nodes', 'apiGroup': group}
    ref_role = {'kind': 'ClusterRole', 'name': 'cloud', 'apiGroup': group}
    await api.post(
        f'{rbac}/clusterrolebindings', {'metadata': {'name': 'c'}, 'roleRef': ref_role, 'subjects': [subject]}
    )
    await api.get(f'{rbac}/clusterrolebindings')
    assert (await ask('cloud')).status == 201


@pytest.mark.parametrize(
    ('patch', 'status'),
    [
        ({'metadata': {'labels': {'node-restriction.kubernetes.io/zone': 'secure'}}}, 403),
        ({'metadata': {'labels': {'node-role.kubernetes.io/control-plane': ''}}}, 403),
        ({'metadata': {'labels': {'topology.kubernetes.io/zone': 'a', 'mine': 'b'}}}, 200),
        ({'metadata': {'labels': {'node.kubernetes.io/x': 'a'}}}, 200),
        ({'spec': {'taints': [{'key': 'k', 'effect': 'NoSchedule'}]}}, 403),
        ({'metadata': {'annotations': {'a': 'b'}}}, 200),
    ],
)
async def test_an_agent_changes_only_the_permitted_parts_of_its_node(nodes: Any, patch: Any, status: int) -> None:
    one, two = nodes
    assert (await one.patch('/api/v1/nodes/n1', patch)).status == status
    assert (await two.patch('/api/v1/nodes/n1', patch)).status == 403


async def test_a_node_writes_only_its_own_lease(nodes: Any) -> None:
    one, _ = nodes
    leases = '/apis/coordination.k8s.io/v1/namespaces/{}/leases'
    assert (await one.post(leases.format('kube-node-lease'), {'metadata': {'name': 'n1'}, 'spec': {}})).status == 201
    assert (await one.post(leases.format('kube-node-lease'), {'metadata': {'name': 'n2'}, 'spec': {}})).status == 403
    assert (await one.post(leases.format('kube-system'), {'metadata': {'name': 'n1'}, 'spec': {}})).status == 403
    assert (await one.get(leases.format('kube-system') + '/kube-scheduler')).status == 403


@pytest.mark.parametrize(('change', 'why'), [
    ({}, ''),
    ({'owner': None}, 'with an owner reference set to itself'),
    ({'owner': {'name': 'n2'}}, 'with an owner reference set to itself'),
    ({'owner': {'kind': 'Pod'}}, 'with an owner reference set to itself'),
    ({'owner': {'controller': False}}, 'a controller owner reference'),
    ({'owner': {'blockOwnerDeletion': True}}, 'must not set blockOwnerDeletion'),
    ({'owner': {'uid': 'other'}}, 'UID mismatch'),
    ({'annotations': {}}, 'can only create mirror pods'),
    ({'spec': {'nodeName': 'n2'}}, 'with spec.nodeName set to itself'),
    ({'spec': {'volumes': uses('secret', 'sb')}}, 'secrets'),
    ({'spec': {'volumes': uses('configMap', 'ca')}}, 'configmaps'),
    ({'spec': {'volumes': [{'name': 'v', 'persistentVolumeClaim': {'claimName': 'c'}}]}}, 'persistentvolumeclaims'),
    ({'spec': {'imagePullSecrets': [{'name': 'sb'}]}}, 'secrets'),
    ({'spec': {'serviceAccountName': 'app'}}, 'service account'),
    ({'spec': {'volumes': [{'name': 'v', 'csi': {'driver': 'd'}}]}}, 'csidrivers'),
    ({'spec': {'volumes': [{'name': 'v', 'cephfs': {'monitors': ['m'], 'secretRef': {'name': 'sb'}}}]}}, 'secrets'),
    ({'spec': {'volumes': [{'name': 'v', 'azureFile': {'secretName': 'sb', 'shareName': 's'}}]}}, 'secrets'),
])  # fmt: skip
async def test_a_mirror_pod_must_belong_to_its_node_and_refer_to_nothing_else(
    nodes: Any, change: Any, why: str
) -> None:
    one, _ = nodes
    uid = (await one.get('/api/v1/nodes/n1')).json['metadata']['uid']
    owner = {'apiVersion': 'v1', 'kind': 'Node', 'name': 'n1', 'uid': uid, 'controller': True}
    given = change.get('owner', {})
    meta = {
        'name': 'm',
        'annotations': change.get('annotations', {'kubernetes.io/config.mirror': 'x'}),
        'ownerReferences': [] if given is None else [{**owner, **given}],
    }
    spec = {'nodeName': 'n1', 'containers': [{'name': 'c', 'image': 'i'}], **change.get('spec', {})}
    made = await one.post(f'{CORE}/pods', {'metadata': meta, 'spec': spec})
    assert made.status == (403 if why else 201), made.text
    assert why in made.text, made.text


async def test_a_node_reads_the_device_claims_of_its_pods_and_keeps_its_own_slices(nodes: Any, api: Any) -> None:
    one, two = nodes
    group = '/apis/resource.k8s.io/v1'
    wanted = [{'name': 'a', 'resourceClaimName': 'named'}, {'name': 'b', 'resourceClaimTemplateName': 't'}]
    await api.post(f'{CORE}/pods', pod('gpu', 'n1', resourceClaims=wanted))
    made = {'status': {'resourceClaimStatuses': [{'name': 'b', 'resourceClaimName': 'made'}]}}
    assert 'cannot update resource claim statues' in (await one.patch(f'{CORE}/pods/gpu/status', made)).text
    await api.patch(f'{CORE}/pods/gpu/status', made)
    claims = [f'{group}/namespaces/default/resourceclaims{name}' for name in ('/named', '/made', '/other', '')]
    assert [(await one.get(path)).status for path in claims] == [404, 404, 403, 403]
    assert (await two.get(claims[0])).status == 403
    slices = f'{group}/resourceslices'
    pool = {'name': 'p', 'generation': 1, 'resourceSliceCount': 1}
    body = {'metadata': {'name': 's'}, 'spec': {'driver': 'example.com', 'nodeName': 'n1', 'pool': pool}}
    for agent, expected in ((two, [403] * 4), (one, [201, 200, 403, 200])):
        answers = [await agent.post(slices, body), await agent.get(f'{slices}?fieldSelector=spec.nodeName%3Dn1')]
        answers += [await two.delete(f'{slices}/s'), await agent.delete(f'{slices}/s')]
        assert [answer.status for answer in answers] == expected


async def test_a_node_cannot_shed_its_taints_by_deleting_itself(nodes: Any) -> None:
    assert (await nodes[0].delete('/api/v1/nodes/n1')).status == 403


async def test_an_empty_request_for_a_pod_certificate_is_refused(nodes: Any) -> None:
    path = '/apis/certificates.k8s.io/v1/namespaces/default/podcertificaterequests'
    refused = await nodes[0].post(path, {'metadata': {'name': 'r'}})
    assert 'not the requesting node' in refused.text


async def test_without_the_default_bindings_only_components_read_the_version(nodes: Any, api: Any, world: Any) -> None:
    bindings = '/apis/rbac.authorization.k8s.io/v1/clusterrolebindings'
    for name in ('system:discovery', 'system:public-info-viewer'):
        await api.patch(f'{bindings}/{name}', {'subjects': []})
    await api.get(bindings)
    users = (nodes[0], await world.user('eve'), await world.user())
    assert [(await user.get('/version')).status for user in users] == [200, 403, 403]


@pytest.mark.parametrize(
    ('collection', 'status'),
    [
        ('/api/v1/nodes', 403),
        ('/apis/storage.k8s.io/v1/csinodes', 403),
        ('/apis/coordination.k8s.io/v1/namespaces/kube-node-lease/leases', 403),
        (f'{CORE}/pods', 200),
    ],
)
async def test_a_node_with_further_rights_deletes_its_own_objects_only_by_name(world, api, collection, status):
    agent = await world.user('system:node:n1', 'system:nodes', 'system:masters')
    own = pod('n1', 'n1', serviceAccountName='default') if collection.endswith('pods') else {'metadata': {'name': 'n1'}}
    assert (await api.post(collection, own)).status == 201
    assert (await agent.delete(collection, params={'fieldSelector': 'metadata.name=n1'})).status == status
    assert 'deletionTimestamp' not in (await api.get(f'{collection}/n1')).json['metadata']
    assert (await agent.delete(f'{collection}/n1')).status == 200


async def test_a_node_reads_cluster_info_and_no_other_public_configmap(world, api):
    public = '/api/v1/namespaces/kube-public/configmaps'
    agent = await world.user('system:node:n1', 'system:nodes')
    for name, status in (('cluster-info', 200), ('other', 403)):
        assert (await api.post(public, {'metadata': {'name': name}})).status == 201
        assert (await agent.get(f'{public}/{name}')).status == status
    assert (await agent.delete(f'{public}/cluster-info')).status == 403
