"""What clients see of a pod's life, where the agent could be quicker or kinder than a kubelet."""

import asyncio
import contextlib

import pytest

from kcore.contracts.gaps import Gap
from kubeling.gaps import TEST_CLUSTERS, GapPolicy, GapReport
from kubeling.testing import Cluster
from tests.support.testing import objects

HELD = {'metadata': {'finalizers': ['example.com/held']}}
STRICT = GapPolicy(is_strict=True, accepted=frozenset({Gap.SIMULATED_PODS}))


@pytest.fixture
def report(monkeypatch):
    """The gaps of the clusters that have ended in this test."""
    monkeypatch.setattr(TEST_CLUSTERS, 'report', GapReport())
    return TEST_CLUSTERS.report


async def test_a_job_replaces_a_pod_that_is_deleted_before_it_runs(cluster):
    cluster.image('missing', pull_error='not found')
    template = {'spec': objects.pod_spec('missing', restartPolicy='Never')}
    spec = {'podReplacementPolicy': 'Failed', 'template': template}
    await cluster.apply(objects.obj('Job', 'j', 'batch/v1', spec=spec))
    await cluster.clock.advance(5)
    [first] = await cluster.list('pods')
    await cluster.delete(f'pod/{first["metadata"]["name"]}')
    await cluster.clock.advance(30)
    [second] = await cluster.list('pods')
    assert second['metadata']['uid'] != first['metadata']['uid']


@pytest.mark.parametrize(
    ('init_images', 'reasons'),
    [
        ([], ['ContainerStatusUnknown']),
        (['fine'], ['Completed', 'ContainerStatusUnknown']),
        (['missing', 'fine'], ['ContainerStatusUnknown', 'PodInitializing', 'PodInitializing']),
        (['fine', 'missing'], ['Completed', 'PodInitializing', 'PodInitializing']),
    ],
)
async def test_a_pending_pod_fails_when_it_is_deleted(cluster, init_images, reasons):
    cluster.image('missing', pull_error='not found')
    inits = [{'name': image, 'image': image} for image in init_images]
    await cluster.apply(objects.obj('Pod', 'p', spec=objects.pod_spec('missing', initContainers=inits), **HELD))
    await cluster.clock.advance(5)
    await cluster.delete('pod/p')
    status = (await cluster.eventually('pod/p', 'Failed'))['status']
    shown = [*status.get('initContainerStatuses', ()), *status['containerStatuses']]
    assert [state['reason'] for c in shown for state in c['state'].values()] == reasons


async def test_a_pod_that_is_deleted_before_its_node_sees_it_fails(cluster):
    node = cluster.nodes['node-1']
    node.crash()
    await cluster.apply(objects.obj('Pod', 'p', spec=objects.pod_spec(nodeName='node-1'), **HELD))
    await cluster.delete('pod/p')
    node.restart()
    await cluster.eventually('pod/p', 'Failed')


async def test_a_program_that_exits_at_once_is_never_ready(cluster):
    await cluster.apply(objects.pod('p', start_delay=1, run_for=0.2, exit_code=1))
    await cluster.never('pod/p', 'Ready', within='1m')
    assert (await cluster.get('pod/p'))['status']['containerStatuses'][0]['restartCount'] == 3


async def test_the_previous_log_during_a_back_off_is_that_of_the_last_run(cluster):
    async def crash(container):
        container.log(f'run {container.restarts}')
        return 1

    cluster.image('crash', crash)
    await cluster.apply(objects.pod('p', objects.pod_spec('crash')))
    await cluster.clock.advance(5)
    assert await cluster.logs('p', previous=True) == 'run 1\n'


async def test_conditions_have_the_kubelets_order_and_a_refused_pod_has_none(cluster):
    await cluster.apply(objects.pod('p'))
    conditions = (await cluster.eventually('pod/p', 'Ready'))['status']['conditions']
    kinds = [condition['type'] for condition in conditions]
    assert kinds == ['PodReadyToStartContainers', 'Initialized', 'Ready', 'ContainersReady', 'PodScheduled']
    unsafe = {'sysctls': [{'name': 'kernel.msgmax', 'value': '1'}]}
    await cluster.apply(objects.pod('q', objects.pod_spec(securityContext=unsafe)))
    status = (await cluster.eventually('pod/q', 'Failed'))['status']
    assert status.keys() - {'observedGeneration'} == {'phase', 'reason', 'message', 'startTime', 'qosClass'}


async def test_container_statuses_are_sorted_by_name(cluster):
    await cluster.apply(objects.pod('p', {'containers': [{'name': name, 'image': 'i'} for name in ('web', 'agent')]}))
    shown = (await cluster.eventually('pod/p', 'Ready'))['status']['containerStatuses']
    assert [c['name'] for c in shown] == ['agent', 'web']


async def test_a_container_that_fails_its_probe_is_restarted_even_after_a_clean_exit(cluster):
    async def polite(container):
        container.set(live=container.restarts > 0)
        with contextlib.suppress(asyncio.CancelledError):
            await asyncio.Event().wait()
        return 0

    cluster.image('polite', polite)
    spec = objects.pod_spec('polite', {'livenessProbe': {'tcpSocket': {'port': 80}}}, restartPolicy='OnFailure')
    await cluster.apply(objects.pod('p', spec))
    await cluster.clock.advance('1m')
    [shown] = (await cluster.get('pod/p'))['status']['containerStatuses']
    assert shown['restartCount'] == 1
    assert shown['lastState']['terminated']['exitCode'] == 0


async def test_a_sidecar_is_shown_as_running_before_the_next_container_is_shown_as_stuck(cluster):
    async def serve(container):
        await asyncio.Event().wait()

    cluster.image('side', serve)
    sidecar = {'name': 'side', 'image': 'side', 'restartPolicy': 'Always'}
    spec = objects.pod_spec('main', {'envFrom': [{'configMapRef': {'name': 'missing'}}]}, initContainers=[sidecar])
    await cluster.apply(objects.pod('p', spec))
    pod = await cluster.eventually('pod/p', lambda pod: 'CreateContainerConfigError' in str(pod['status']))
    assert 'running' in pod['status']['initContainerStatuses'][0]['state']


@pytest.mark.kubeling
@pytest.mark.parametrize(('release', 'mounted', 'warnings'), [('1.34', 'ab', 1), ('1.34', 'a', 0), ('1.35', 'ab', 0)])
async def test_two_volumes_of_one_claim_get_a_warning_where_a_kubelet_would_wait(report, release, mounted, warnings):
    claim = {'accessModes': ['ReadWriteOnce'], 'resources': {'requests': {'storage': '1Mi'}}}
    spec = objects.pod_spec('app', volumes=[{'name': n, 'persistentVolumeClaim': {'claimName': 'data'}} for n in 'ab'])
    spec['containers'][0]['volumeMounts'] = [{'name': n, 'mountPath': f'/{n}'} for n in mounted]
    async with Cluster(nodes=1, kubernetes=release) as cluster:
        await cluster.apply(objects.obj('PersistentVolumeClaim', 'data', spec=claim))
        await cluster.apply(objects.obj('Pod', 'p', spec=spec))
        await cluster.eventually('pod/p', 'Ready')
        await cluster.clock.advance(1)
        assert [event['reason'] for event in await cluster.list('events')].count('ClaimRepeated') == warnings
    assert STRICT.fails(report) == bool(warnings)


@pytest.mark.kubeling
@pytest.mark.parametrize(('mode', 'is_named'), [('ReadWriteMany', True), ('ReadWriteOnce', False)])
async def test_a_shared_claim_of_the_built_in_class_is_named_and_fails_no_strict_run(report, mode, is_named):
    claim = {'accessModes': [mode], 'resources': {'requests': {'storage': '1Mi'}}}
    volumes = [{'name': 'v', 'persistentVolumeClaim': {'claimName': 'data'}}]
    spec = objects.pod_spec('app', {'volumeMounts': [{'name': 'v', 'mountPath': '/v'}]}, volumes=volumes)
    async with Cluster(nodes=1) as cluster:
        await cluster.apply(objects.obj('PersistentVolumeClaim', 'data', spec=claim), objects.pod('p', spec))
        await cluster.eventually('pod/p', 'Ready')
    assert ('Pod default/p: It has a ReadWriteMany claim' in str(report.feature_lines())) == is_named
    assert not STRICT.fails(report)


@pytest.mark.kubeling(nodes=1)
async def test_an_evicted_pod_has_no_log(cluster):
    await cluster.apply(objects.pod('p'))
    await cluster.eventually('pod/p', 'Ready')
    assert await cluster.logs('p') == ''
    cluster.nodes['node-1'].fill_disk()
    pod = await cluster.eventually('pod/p', '{.status.reason}=Evicted')
    container_id = pod['status']['containerStatuses'][0]['containerID']
    assert await cluster.logs('p') == f'unable to retrieve container logs for {container_id}'


async def test_the_events_of_a_pod_are_listed_in_the_order_in_which_they_happened(cluster):
    await cluster.apply(*(objects.pod(f'p{n}') for n in range(12)))
    await cluster.clock.advance(5)
    events = await cluster.list('events')
    for n in range(12):
        reasons = [event['reason'] for event in events if event['involvedObject']['name'] == f'p{n}']
        assert [reason for reason in reasons if reason != 'Pulling'] == ['Scheduled', 'Pulled', 'Created', 'Started']


async def test_a_volume_is_mounted_only_on_a_node_that_its_affinity_selects(cluster):
    term = {'matchExpressions': [{'key': 'disk', 'operator': 'Exists'}]}
    common = {'accessModes': ['ReadWriteOnce'], 'storageClassName': ''}
    local = {'local': {'path': '/disk'}, 'nodeAffinity': {'required': {'nodeSelectorTerms': [term]}}}
    spec = objects.pod_spec(nodeName='node-1', volumes=[{'name': 'v', 'persistentVolumeClaim': {'claimName': 'c'}}])
    spec['containers'][0]['volumeMounts'] = [{'name': 'v', 'mountPath': '/v'}]
    await cluster.apply(
        objects.obj('PersistentVolume', 'disk', spec=common | local | {'capacity': {'storage': '1Gi'}}),
        objects.obj('PersistentVolumeClaim', 'c', spec=common | {'resources': {'requests': {'storage': '1Gi'}}}),
        objects.pod('p', spec),
    )
    await cluster.never('pod/p', 'Ready', within='1m')
    messages = [event['message'] for event in await cluster.list('events') if event['reason'] == 'FailedMount']
    assert 'MountVolume.NodeAffinity check failed for volume "disk" : no matching NodeSelectorTerms' in messages
    await cluster.patch('node/node-1', {'metadata': {'labels': {'disk': 'yes'}}})
    await cluster.eventually('pod/p', 'Ready')


@pytest.mark.parametrize(
    ('release', 'warned', 'explanation'),
    [
        ('1.36', ['fine', 'missing'], (None, None)),
        ('1.37', ['missing'], ('PodSandboxNotReady', 'no pod sandbox exists')),
    ],
)
async def test_missing_secrets_are_reported_as_the_kubelet_of_the_release_does(release, warned, explanation):
    async with Cluster(kubernetes=release) as cluster:
        cluster.image('missing', pull_error='not found')
        for image in ('fine', 'missing'):
            await cluster.apply(objects.pod(image, objects.pod_spec(image, imagePullSecrets=[{'name': 'gone'}])))
        spec = objects.pod_spec(volumes=[{'name': 'v', 'secret': {'secretName': 'gone'}}])
        spec['containers'][0]['volumeMounts'] = [{'name': 'v', 'mountPath': '/v'}]
        await cluster.apply(objects.pod('waiting', spec))
        await cluster.clock.advance(5)
        events = [e for e in await cluster.list('events') if e['reason'] == 'FailedToRetrieveImagePullSecret']
        assert [event['involvedObject']['name'] for event in events] == warned
        assert events[0]['message'].startswith('Unable to retrieve some image pull secrets (gone);')
        condition = (await cluster.get('pod/waiting'))['status']['conditions'][0]
        assert (condition.get('reason'), condition.get('message')) == explanation


@pytest.mark.parametrize(('release', 'field'), [('1.36', 'name'), ('1.37', 'uid')])
async def test_the_events_of_a_node_refer_to_it_as_the_kubelet_of_the_release_does(release, field):
    async with Cluster(kubernetes=release, nodes=1) as cluster:
        await cluster.clock.advance(5)
        [node] = await cluster.list('nodes')
        [event] = [e for e in await cluster.list('events') if e['reason'] == 'NodeReady']
        assert event['involvedObject']['uid'] == node['metadata'][field]
