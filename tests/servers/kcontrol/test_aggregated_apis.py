"""The controllers as clients of aggregated servers, whose versions and verbs they take from discovery."""

import asyncio
from contextlib import asynccontextmanager

import pytest
from aiohttp import web

from kcontrol.kinds import HORIZONTALPODAUTOSCALERS, RESOURCEQUOTAS
from kcore.meta.gvk import CONFIGMAPS, DEPLOYMENTS, ENDPOINTS, NAMESPACES, PODS, SERVICES, Resource
from kcore.meta.objects import get_condition, get_path, name_of
from kcore.network.serving import serving_app

APISERVICES = Resource('apiregistration.k8s.io', 'v1', 'apiservices', 'APIService', namespaced=False)
HOST = '127.255.0.99'
"""An address of the simulated network."""
CUSTOM = 'custom.metrics.k8s.io'
EXTERNAL = 'external.metrics.k8s.io'
WEB = {'name': 'web', 'namespace': 'default'}


@asynccontextmanager
async def aggregated(plane, group: str, versions: dict[str, int], resources: list[dict], respond):
    """Register a server for a group. `versions` gives their priorities. Yields the requests apart from discovery."""
    requests = []

    async def handle(request: web.Request) -> web.Response:
        version, _, below = request.path.removeprefix(f'/apis/{group}/').partition('/')
        if version not in versions:
            return web.Response(status=404)
        if not below:
            return web.json_response({'kind': 'APIResourceList', 'resources': resources})
        requests.append((request.method, f'{version}/{below}', dict(request.query)))
        return web.json_response(await respond(request, version, below))

    app = web.Application()
    app.router.add_route('*', '/{path:.*}', handle)
    async with serving_app(plane.host(HOST).env.net, app, f'{HOST}:443'):
        named = {'name': 'adapter', 'namespace': 'default'}
        ports = [{'port': 443}]
        await plane.admin.create(SERVICES, {'metadata': named, 'spec': {'ports': ports}})
        subsets = [{'addresses': [{'ip': HOST}], 'ports': ports}]
        await plane.admin.create(ENDPOINTS, {'metadata': named, 'subsets': subsets})
        for version, priority in versions.items():
            spec = {'group': group, 'version': version, 'groupPriorityMinimum': 100, 'versionPriority': priority}
            spec |= {'service': named, 'insecureSkipTLSVerify': True}
            await plane.admin.create(APISERVICES, {'metadata': {'name': f'{version}.{group}'}, 'spec': spec})
        await plane.cluster.clock.advance(10)
        for version in versions:
            available = get_condition(await plane.admin.get(APISERVICES, f'{version}.{group}'), 'Available')
            assert available['status'] == 'True', available['message']
        yield requests


def prometheus_adapter(plane, versions: dict[str, int], group: str = CUSTOM):
    """A server that responds as prometheus-adapter does. Each metric is 30."""

    async def respond(request: web.Request, version: str, below: str) -> dict:
        *_, name, metric = below.split('/')
        names = [name_of(pod) for pod in (await plane.admin.list(PODS, 'default')).items] if name == '*' else [name]
        named = {'metricName': metric, 'selector': None} if version == 'v1beta1' else {'metric': {'name': metric}}
        value = {**named, 'timestamp': '2026-01-02T03:04:05Z', 'value': '30'}
        return {'items': [{'describedObject': {'name': one}, **value} for one in names]}

    resource = {'name': 'pods/hits', 'namespaced': True, 'kind': 'MetricValueList', 'verbs': ['get']}
    return aggregated(plane, group, versions, [resource], respond)


async def autoscale(plane, metric: dict, target: dict | None = None) -> dict:
    """Give a Deployment with one replica an autoscaler, and return that after its first pass."""
    template = {'metadata': {'labels': {'app': 'web'}}, 'spec': {'containers': [{'name': 'c', 'image': 'x'}]}}
    await plane.controllers('deployment', 'replicaset', 'horizontalpodautoscaler')
    spec = {'replicas': 1, 'selector': {'matchLabels': {'app': 'web'}}, 'template': template}
    await plane.admin.create(DEPLOYMENTS, {'metadata': WEB, 'spec': spec})
    await asyncio.sleep(5)
    target = target or {'apiVersion': 'apps/v1', 'kind': 'Deployment', 'name': 'web'}
    spec = {'scaleTargetRef': target, 'maxReplicas': 9, 'metrics': [metric]}
    await plane.admin.create(HORIZONTALPODAUTOSCALERS, {'metadata': WEB, 'spec': spec})
    await asyncio.sleep(5)
    return await plane.admin.get(HORIZONTALPODAUTOSCALERS, 'web', 'default')


def metric_of(kind: str, name: str = 'hits', **more) -> dict:
    """A metric whose value of 30 asks for three replicas."""
    metric = {'name': name, 'selector': {'matchLabels': {'verb': 'GET'}}}
    source = {'metric': metric, 'target': {'type': 'AverageValue', 'averageValue': '10'}, **more}
    return {'type': kind, kind.lower(): source}


def of_object(api_version: str, kind: str) -> dict:
    return metric_of('Object', describedObject={'apiVersion': api_version, 'kind': kind, 'name': 'other'})


BY_VERB = {'metricLabelSelector': 'verb=GET'}


@pytest.mark.parametrize(
    ('metric', 'path', 'query'),
    [
        (of_object('v1', 'Service'), 'services/other/hits', BY_VERB),
        (of_object('networking.k8s.io/v1', 'Ingress'), 'ingresses.networking.k8s.io/other/hits', BY_VERB),
        (of_object('v1', 'Namespace'), 'metrics/hits', BY_VERB),
        (of_object('v1', 'Node'), 'nodes/other/hits', BY_VERB),
        (metric_of('Pods', 'Hits'), 'pods/*/Hits', {'labelSelector': 'app=web', **BY_VERB}),
        (metric_of('External', 'Queue'), 'queue', {'labelSelector': 'verb=GET'}),
    ],
)
async def test_an_adapter_with_only_v1beta1_gets_upstreams_requests_and_scales(plane, agent, metric, path, query):
    group = EXTERNAL if metric['type'] == 'External' else CUSTOM
    async with prometheus_adapter(plane, {'v1beta1': 100}, group) as requests:
        await autoscale(plane, metric)
    assert requests == [('GET', f'v1beta1/namespaces/default/{path}', query)]
    assert get_path(await plane.admin.get(DEPLOYMENTS, 'web', 'default'), 'spec.replicas') == 3


@pytest.mark.parametrize(
    ('versions', 'used'),
    [
        ({'v1beta1': 200, 'v1beta2': 100}, 'v1beta1'),
        ({'v1beta1': 100, 'v1beta2': 100}, 'v1beta2'),
        ({'v9': 200, 'v1beta1': 100}, 'v1beta1'),
    ],
)
async def test_an_autoscaler_uses_the_most_preferred_version_that_it_knows(plane, agent, versions, used):
    async with prometheus_adapter(plane, versions) as requests:
        await autoscale(plane, metric_of('Pods'))
    assert [path for _, path, _ in requests] == [f'{used}/namespaces/default/pods/*/hits']


async def test_an_autoscaler_says_that_it_knows_no_version_of_an_adapter(plane, agent):
    async with prometheus_adapter(plane, {'v9': 100}):
        autoscaler = await autoscale(plane, metric_of('Pods'))
    assert get_condition(autoscaler, 'ScalingActive')['message'].endswith('no known available metric versions found')


@pytest.mark.parametrize('selector', [{'selector': {'app': 'web'}}, {'targetSelector': 'app=web'}])
async def test_an_autoscaler_reads_the_selector_in_the_older_scale_of_an_aggregated_server(plane, agent, selector):
    async def respond(*_) -> dict:
        scale = {'metadata': WEB, 'spec': {'replicas': 1}, 'status': {'replicas': 1, **selector}}
        return {'apiVersion': 'extensions/v1beta1', 'kind': 'Scale', **scale}

    fleets = {'name': 'fleets', 'namespaced': True, 'kind': 'Fleet', 'verbs': ['get']}
    async with aggregated(plane, 'a.test', {'v1': 100}, [fleets], respond):
        target = {'apiVersion': 'a.test/v1', 'kind': 'Fleet', 'name': 'web'}
        autoscaler = await autoscale(plane, metric_of('Pods'), target)
    assert get_condition(autoscaler, 'ScalingActive')['reason'] == 'FailedGetPodsMetric', 'the step after the selector'


async def respond_with_nothing(*_) -> dict:
    return {'metadata': {'resourceVersion': '1'}, 'items': []}


async def test_a_namespace_deletes_a_collection_that_cannot_be_listed(plane):
    notes = {'name': 'notes', 'namespaced': True, 'kind': 'Note', 'verbs': ['delete', 'deletecollection']}
    async with aggregated(plane, 'a.test', {'v1': 100}, [notes], respond_with_nothing) as requests:
        await plane.controllers('namespace')
        await plane.admin.create(NAMESPACES, {'metadata': {'name': 'team'}})
        await plane.admin.delete(NAMESPACES, 'team')
        await asyncio.sleep(30)
    assert [(method, path) for method, path, _ in requests] == [('DELETE', 'v1/namespaces/team/notes')]
    assert 'team' not in map(name_of, (await plane.admin.list(NAMESPACES)).items)


async def test_a_quota_counts_only_what_can_be_created_and_deleted_in_a_namespace(plane):
    views = {'name': 'views', 'namespaced': True, 'kind': 'View', 'verbs': ['list', 'watch']}
    async with aggregated(plane, 'a.test', {'v1': 100}, [views], respond_with_nothing) as requests:
        await plane.controllers('resourcequota')
        hard = dict.fromkeys(('count/views.a.test', 'count/nodes', 'count/configmaps'), '5')
        await plane.admin.create(RESOURCEQUOTAS, {'metadata': WEB, 'spec': {'hard': hard}})
        await asyncio.sleep(5)
        await plane.admin.create(CONFIGMAPS, {'metadata': WEB})
        quota = await plane.admin.get(RESOURCEQUOTAS, 'web', 'default')
    assert quota['status']['used'] == {'count/configmaps': '1'}
    assert requests == []
