"""What the workload controllers do from a release on, beside the release before it."""

import asyncio
from contextlib import aclosing, asynccontextmanager

import pytest

from kcontrol.controllers.horizontalpodautoscaler import metrics
from kcontrol.kinds import HORIZONTALPODAUTOSCALERS, JOBS, STATEFULSETS
from kcore.meta.gvk import DEPLOYMENTS, EVENTS, NODES, PERSISTENTVOLUMECLAIMS, PODS, REPLICASETS
from kcore.meta.objects import deleting, get_condition, get_path, name_of
from tests.support.conformance.controllers.workloads import bare_pod, template, workload
from tests.support.plane import Agent, Plane, bare_cluster

pytestmark = pytest.mark.kubeling
HOLD = {'finalizers': ['example.com/hold']}


@asynccontextmanager
async def running(release: str, *controllers: str):
    """The administrator's client of a cluster with these controllers and one pretended node."""
    async with (
        bare_cluster(kubernetes=release) as cluster,
        aclosing(Plane(cluster, asyncio.get_running_loop())) as plane,
    ):
        plane.start(Agent(plane.admin, 'node-1').run())
        await plane.controllers(*controllers)
        yield plane.admin


async def changed(admin, resource, change: dict, name: str = 'web', **options) -> dict:
    """Patch an object, and return it once the controllers have answered."""
    await admin.patch(resource, name, change, 'default', **options)
    await asyncio.sleep(2)
    return await admin.get(resource, name, 'default')


@pytest.mark.parametrize(('release', 'counts'), [('1.34', [None, None]), ('1.35', [0, 2])])
async def test_deployments_and_replica_sets_count_their_terminating_pods(release, counts):
    async with running(release, 'deployment', 'replicaset') as admin:
        held = template() | {'metadata': template()['metadata'] | HOLD}
        await admin.create(DEPLOYMENTS, workload(replicas=3, template=held))
        for replicas, count in zip((3, 1), counts, strict=True):
            deployment = await changed(admin, DEPLOYMENTS, {'spec': {'replicas': replicas}})
            owners = deployment, *(await admin.list(REPLICASETS, 'default')).items
            assert [one['status'].get('terminatingReplicas') for one in owners] == [count, count]


@pytest.mark.parametrize(('release', 'lengths'), [('1.33', []), ('1.34', [253])])
async def test_a_deployment_with_the_longest_name_gets_a_replica_set(release, lengths):
    async with running(release, 'deployment') as admin:
        await admin.create(DEPLOYMENTS, workload('a' * 253))
        await asyncio.sleep(1)
        assert [len(name_of(one)) for one in await admin.list(REPLICASETS, 'default')] == lengths


@pytest.mark.parametrize(('release', 'going'), [('1.36', ['web-4']), ('1.37', ['web-3', 'web-4'])])
async def test_a_stateful_set_replaces_as_many_pods_at_once_as_max_unavailable_allows(release, going):
    async with running(release, 'statefulset') as admin:
        held = template() | {'metadata': template()['metadata'] | HOLD}
        strategy = {'rollingUpdate': {'maxUnavailable': '50%'}}
        await admin.create(STATEFULSETS, workload(replicas=5, template=held, updateStrategy=strategy))
        await asyncio.sleep(2)
        await changed(admin, STATEFULSETS, {'spec': {'template': template('two')}})
        assert [name_of(pod) for pod in await admin.list(PODS, 'default') if deleting(pod)] == going


@pytest.mark.parametrize(('release', 'completes', 'verb'), [('1.34', False, 'create'), ('1.37', True, 'Create')])
async def test_a_stateful_set_completes_an_update_on_delete_once_all_pods_are_new(release, completes, verb):
    async with running(release, 'statefulset') as admin:
        await admin.create(STATEFULSETS, workload(updateStrategy={'type': 'OnDelete'}))
        await asyncio.sleep(1)
        before = (await changed(admin, STATEFULSETS, {'spec': {'template': template('two')}}))['status']
        assert before['currentRevision'] != before['updateRevision']
        await admin.delete(PODS, 'web-0', 'default')
        after = (await changed(admin, STATEFULSETS, {}))['status']
        assert after['currentRevision'] == before['updateRevision' if completes else 'currentRevision']
        messages = {event['message'] for event in await admin.list(EVENTS, 'default')}
        assert f'{verb} Pod web-0 in StatefulSet web successful' in messages


@pytest.mark.parametrize('release', ['1.35', '1.36'])
async def test_a_suspended_job_forgets_its_start_and_resumes_with_new_resources(release):
    async with running(release, 'job') as admin:
        meta = {'name': 'web', 'namespace': 'default'}
        await admin.create(JOBS, {'metadata': meta, 'spec': {'template': template(restartPolicy='Never')}})
        assert (await changed(admin, JOBS, {}))['status']['startTime']
        suspended = await changed(admin, JOBS, {'spec': {'suspend': True}})
        assert ('startTime' in suspended['status']) == (release == '1.35')
        if release == '1.36':
            containers = [{'name': 'c', 'resources': {'requests': {'cpu': '2'}}}]
            await changed(admin, JOBS, {'spec': {'template': {'spec': {'containers': containers}}}}, kind='strategic')
            assert (await changed(admin, JOBS, {'spec': {'suspend': False}}))['status']['startTime']
            [pod] = await admin.list(PODS, 'default')
            assert pod['spec']['containers'][0]['resources'] == {'requests': {'cpu': '2'}}


@pytest.mark.parametrize(('release', 'generation'), [('1.33', None), ('1.34', 1)])
async def test_the_condition_of_a_disrupted_pod_has_its_generation(release, generation):
    async with running(release, 'tainteviction') as admin:
        pod = bare_pod('web')
        await admin.create(PODS, pod | {'metadata': pod['metadata'] | HOLD})
        await asyncio.sleep(1)
        await admin.patch(NODES, 'node-1', {'spec': {'taints': [{'key': 'a', 'effect': 'NoExecute'}]}})
        condition = get_condition(await changed(admin, PODS, {}), 'DisruptionTarget')
        assert (condition['reason'], condition.get('observedGeneration')) == ('DeletionByTaintManager', generation)


@pytest.mark.parametrize(('release', 'states'), [('1.36', [None] * 3), ('1.37', ['True', 'False', 'True'])])
async def test_a_claim_is_unused_before_its_pod_exists_and_after_it_has_ended(release, states):
    async def unused() -> str | None:
        return (get_condition(await changed(admin, PERSISTENTVOLUMECLAIMS, {}), 'Unused') or {}).get('status')

    async with running(release, 'pvcprotection') as admin:
        spec = {'accessModes': ['ReadWriteOnce'], 'resources': {'requests': {'storage': '1Gi'}}}
        await admin.create(PERSISTENTVOLUMECLAIMS, {'metadata': {'name': 'web', 'namespace': 'default'}, 'spec': spec})
        seen = [await unused()]
        pod = bare_pod('web')
        pod['spec']['volumes'] = [{'name': 'v', 'persistentVolumeClaim': {'claimName': 'web'}}]
        await admin.create(PODS, pod)
        seen.append(await unused())
        await changed(admin, PODS, {'status': {'phase': 'Succeeded'}}, subresource='status')
        assert [*seen, await unused()] == states


async def test_an_autoscaler_scales_to_zero_and_back_but_leaves_a_target_that_a_person_has_stopped(monkeypatch):
    queue = {'value': '0'}

    async def external(*_):
        return {'items': [queue]}

    async def after(seconds: int) -> tuple[int, str]:
        await asyncio.sleep(seconds)
        hpa = await admin.get(HORIZONTALPODAUTOSCALERS, 'web', 'default')
        assert hpa['status']['observedGeneration'] == hpa['metadata']['generation']
        replicas = get_path(await admin.get(DEPLOYMENTS, 'web', 'default'), 'spec.replicas')
        return replicas, get_condition(hpa, 'ScaledToZero')['status']

    monkeypatch.setattr(metrics, '_get', external)
    async with running('1.37', 'deployment', 'replicaset', 'horizontalpodautoscaler') as admin:
        await admin.create(DEPLOYMENTS, workload(replicas=2))
        source = {'metric': {'name': 'queue'}, 'target': {'type': 'AverageValue', 'averageValue': '10'}}
        spec = {
            'scaleTargetRef': {'apiVersion': 'apps/v1', 'kind': 'Deployment', 'name': 'web'},
            'minReplicas': 0,
            'maxReplicas': 5,
            'metrics': [{'type': 'External', 'external': source}],
            'behavior': {'scaleDown': {'stabilizationWindowSeconds': 0}},
        }
        await admin.create(
            HORIZONTALPODAUTOSCALERS, {'metadata': {'name': 'web', 'namespace': 'default'}, 'spec': spec}
        )
        assert await after(20) == (0, 'True')
        queue['value'] = '25'
        assert await after(20) == (3, 'False')
        queue['value'] = '0'
        assert await after(23) == (0, 'True')
        await admin.patch(HORIZONTALPODAUTOSCALERS, 'web', {'spec': {'minReplicas': 2}}, 'default')
        assert await after(1) == (2, 'False'), 'a changed autoscaler does not wait for its next period'
        queue['value'] = '25'
        await admin.patch(DEPLOYMENTS, 'web', {'spec': {'replicas': 0}}, 'default')
        assert await after(20) == (0, 'False')
