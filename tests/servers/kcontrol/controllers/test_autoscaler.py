"""The autoscaler scales a Deployment through the real API."""

from datetime import timedelta

from kcontrol.controllers.horizontalpodautoscaler import metrics
from kcontrol.controllers.horizontalpodautoscaler import replicas as calc
from kcontrol.kinds import HORIZONTALPODAUTOSCALERS
from kcore.meta.gvk import DEPLOYMENTS, PODS
from kcore.meta.objects import condition_is, name_of
from kcore.meta.times import format_time

OLD = '2026-01-02T10:00:00Z'


async def test_load_scales_a_deployment_up(admin, agent, controllers, until, monkeypatch):
    async def usage(client, path, selector, metric=None):
        assert selector == 'app=web'
        found = (await admin.list(PODS, 'default', label_selector=selector)).items
        stamp = format_time(admin.env.clock.wall() + timedelta(seconds=60))
        item = {'timestamp': stamp, 'window': '30s', 'containers': [{'name': 'c', 'usage': {'cpu': '150m'}}]}
        return {'items': [{'metadata': {'name': name_of(p)}, **item} for p in found]}

    monkeypatch.setattr(metrics, '_get', usage)
    monkeypatch.setattr(calc, 'CPU_INITIALIZATION_S', 0.0)
    container = {'name': 'c', 'image': 'x', 'resources': {'requests': {'cpu': '100m'}}}
    template = {'metadata': {'labels': {'app': 'web'}}, 'spec': {'containers': [container]}}
    spec = {'replicas': 1, 'selector': {'matchLabels': {'app': 'web'}}, 'template': template}
    await controllers('deployment', 'replicaset')
    await admin.create(DEPLOYMENTS, {'metadata': {'name': 'web', 'namespace': 'default'}, 'spec': spec})

    async def one_ready() -> bool:
        d = await admin.get(DEPLOYMENTS, 'web', 'default')
        return (d.get('status') or {}).get('readyReplicas') == 1

    await until(one_ready)
    for p in (await admin.list(PODS, 'default')).items:
        await admin.patch(PODS, name_of(p), {'status': {'startTime': OLD}}, 'default', subresource='status')
    target = {'apiVersion': 'apps/v1', 'kind': 'Deployment', 'name': 'web'}
    await admin.create(
        HORIZONTALPODAUTOSCALERS,
        {
            'metadata': {'name': 'web', 'namespace': 'default'},
            'spec': {'scaleTargetRef': target, 'maxReplicas': 3},
        },
    )
    await controllers('horizontalpodautoscaler')

    async def scaled() -> bool:
        d = await admin.get(DEPLOYMENTS, 'web', 'default')
        h = await admin.get(HORIZONTALPODAUTOSCALERS, 'web', 'default')
        return d['spec']['replicas'] == 2 and condition_is(h, 'ScalingActive') and h['status']['desiredReplicas'] == 2

    await until(scaled)
    h = await admin.get(HORIZONTALPODAUTOSCALERS, 'web', 'default')
    assert h['status']['currentMetrics'][0]['resource']['current'] == {
        'averageUtilization': 150,
        'averageValue': '150m',
    }
