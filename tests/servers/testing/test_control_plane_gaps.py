"""What a run reports of the API server's permissions, and of built-in features."""

import pytest

from kcore.contracts.gaps import Gap
from kcore.contracts.ingress import INGRESSES
from kcore.env import RealDisk
from kcore.meta.gvk import CRDS
from kubeling.gaps import GapPolicy, GapReport
from tests.lab.localcluster import workload

STRICT = GapPolicy(is_strict=True, accepted=frozenset({Gap.SIMULATED_PODS}))
RBAC = 'rbac.authorization.k8s.io'


def report_of(cluster):
    report = GapReport()
    report.add_cluster(RealDisk(), cluster.kubeconfig.parent)
    return report


def assert_reported(cluster, gap, subject):
    """Assert the only subject of a gap, for which a strict run fails. Without a subject, the run must pass."""
    report = report_of(cluster)
    assert [*report.cases.get(gap, {}).values()] == ([subject] if subject else [])
    assert STRICT.fails(report) == bool(subject)


def features_of(cluster):
    return sorted(report_of(cluster).cases.get('built-in-features', {}).values())


def manifest(api_version, kind, name, **body):
    return {'apiVersion': api_version, 'kind': kind, 'metadata': {'name': name}, **body}


def claim(**spec):
    spec |= {'accessModes': ['ReadWriteOnce'], 'resources': {'requests': {'storage': '1Mi'}}}
    return manifest('v1', 'PersistentVolumeClaim', 'data', spec=spec)


def pod_with_claim(**spec):
    volumes = [{'name': 'data', 'persistentVolumeClaim': {'claimName': 'data'}}]
    return manifest('v1', 'Pod', 'db', spec={'containers': [{'name': 'c', 'image': 'db'}], 'volumes': volumes, **spec})


async def status_of_get(cluster, path, headers):
    async with await cluster.client.request('GET', path, headers=headers) as response:
        return response.status


@pytest.mark.parametrize(
    ('path', 'resource'),
    [
        ('/api/v1/nodes', 'nodes'),
        ('/api/v1/nodes/node-2', 'nodes'),
        ('/api/v1/namespaces/default', 'namespaces'),
        ('/apis/discovery.k8s.io/v1/endpointslices', 'endpointslices'),
        ('/api/v1/namespaces/kube-system/configmaps/coredns', 'configmaps'),
        ('/api/v1/nodes/node-1', None),
        ('/api/v1/nodes?fieldSelector=metadata.name%3Dnode-1', None),
        ('/api/v1/services', None),
        ('/apis/networking.k8s.io/v1/networkpolicies', None),
    ],
)
async def test_a_read_as_a_node_that_no_kubelet_and_no_role_may_make_is_a_gap(cluster, path, resource):
    rule = {'apiGroups': ['networking.k8s.io'], 'resources': ['networkpolicies'], 'verbs': ['list']}
    role = {'apiGroup': RBAC, 'kind': 'ClusterRole', 'name': 'policies'}
    nodes = [{'kind': 'Group', 'name': 'system:nodes'}]
    await cluster.apply(
        manifest(f'{RBAC}/v1', 'ClusterRole', 'policies', rules=[rule]),
        manifest(f'{RBAC}/v1', 'ClusterRoleBinding', 'policies', roleRef=role, subjects=nodes),
    )
    as_node = {'Impersonate-User': 'system:node:node-1', 'Impersonate-Group': 'system:nodes'}
    assert await status_of_get(cluster, path, as_node) == 200
    assert_reported(cluster, 'api-requests', resource and f'{resource} as system:node:node-1')


async def test_built_in_features_are_named_once_they_are_used_and_fail_no_run(cluster):
    await cluster.apply(
        manifest('apps/v1', 'Deployment', 'web') | workload('web'),
        manifest('v1', 'Service', 'web', spec={'ports': [{'port': 80}]}),
    )
    assert await status_of_get(cluster, '/apis/metrics.k8s.io/v1beta1', {}) == 200
    backend = {'defaultBackend': {'service': {'name': 'web', 'port': {'number': 80}}}}
    other = manifest('networking.k8s.io/v1', 'Ingress', 'other', spec={'ingressClassName': 'nginx', **backend})
    await cluster.apply(other)
    dashboard = {'Sec-Fetch-Site': 'same-origin'}
    assert await status_of_get(cluster, '/apis/metrics.k8s.io/v1beta1/pods', dashboard) == 200
    async with cluster.no_leaks(), cluster.isolated():
        await cluster.clock.advance('2m')
    assert features_of(cluster) == []

    target = {'apiVersion': 'apps/v1', 'kind': 'Deployment', 'name': 'web'}
    scaled = {'scaleTargetRef': target, 'maxReplicas': 2}
    await cluster.apply(manifest('autoscaling/v2', 'HorizontalPodAutoscaler', 'web', spec=scaled))
    await cluster.patch('service/web', {'spec': {'type': 'LoadBalancer'}})
    await cluster.client.create(INGRESSES, {'metadata': {'name': 'web', 'namespace': 'default'}, 'spec': backend})
    route = manifest('gateway.networking.k8s.io/v1', 'HTTPRoute', 'web', spec={})
    source = {'source': {'persistentVolumeClaimName': 'data'}}
    snapshot = manifest('snapshot.storage.k8s.io/v1', 'VolumeSnapshot', 'data', spec=source)
    await cluster.apply(claim(), pod_with_claim(), route, snapshot)
    await cluster.clock.advance('1m')
    assert features_of(cluster) == [
        'HTTPRoute default/web',
        'Ingress default/web',
        'PersistentVolumeClaim default/data',
        'PodMetrics in default',
        'Service default/web',
        'VolumeSnapshot default/data',
    ]
    assert not STRICT.fails(report_of(cluster))


async def test_a_crd_of_the_user_is_no_built_in_feature(cluster):
    built_in = await cluster.get('crd/httproutes.gateway.networking.k8s.io')
    own = manifest(built_in['apiVersion'], built_in['kind'], built_in['metadata']['name'], spec=built_in['spec'])
    own['metadata']['annotations'] = built_in['metadata']['annotations']
    await cluster.client.create(CRDS, own)
    await cluster.apply(manifest('gateway.networking.k8s.io/v1', 'HTTPRoute', 'web', spec={}))
    assert features_of(cluster) == []
