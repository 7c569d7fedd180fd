"""Simulated pods: scripts, functions, volumes."""

import asyncio
import socket
import sys

import pytest

from kubeling.testing import Cluster, UsageError
from tests.support.testing.claims import check_claims_and_load_balancers
from tests.support.testing.objects import deployment, obj, pod, pod_spec, script

FIRST = '.status.containerStatuses[0]'
PROBE = {'httpGet': {'port': 80}}
HARDENED = {'readinessProbe': PROBE, 'securityContext': {'runAsNonRoot': True, 'readOnlyRootFilesystem': True}}


@pytest.mark.parametrize(
    ('manifest', 'condition', 'not_before_s'),
    [
        (pod('p', pod_spec(container=HARDENED, initContainers=[{'name': 'i', 'image': 'i'}])), 'Ready', 0),
        (pod('p', pod_spec(container={'readinessProbe': PROBE}), ready_after='1m'), 'Ready', 60),
        (pod('p', start_delay=30), 'Running', 30),
        (pod('p', run_for='1m', exit_code=3), f'{{{FIRST}.lastState.terminated.exitCode}}=3', 60),
        (pod('p', run_for='soon'), f'{{{FIRST}.lastState.terminated.reason}}=StartError', 0),
        (pod('p', pod_spec(container={'livenessProbe': PROBE}), live=False), f'{{{FIRST}.restartCount}}=1', 20),
        (pod('p', pod_spec('missing:1')), f'{{{FIRST}.state.waiting.reason}}=ImagePullBackOff', 0),
        (
            pod('p', pod_spec(container={'resources': {'limits': {'memory': '8Mi'}}}), memory='9Mi'),
            f'{{{FIRST}.lastState.terminated.reason}}=OOMKilled',
            0,
        ),
    ],
)
async def test_a_pod_follows_its_script(shared_cluster, manifest, condition, not_before_s):
    began = shared_cluster.clock.monotonic()
    shared_cluster.image('missing', pull_error='not found')
    await shared_cluster.apply(manifest)
    await shared_cluster.eventually('pod/p', condition, within=not_before_s + 20)
    assert shared_cluster.clock.monotonic() - began >= not_before_s


async def test_a_running_pod_follows_new_annotations(shared_cluster):
    await shared_cluster.apply(pod('p'))
    for ready in (True, False, True):
        await shared_cluster.patch('pod/p', {'metadata': script(ready=ready)})
        await shared_cluster.eventually('pod/p', f'Ready={ready}', within=1)


async def test_a_container_function_is_signalled_to_stop_and_its_error_goes_to_its_log(shared_cluster):
    ended = []

    async def serve(container):
        try:
            await asyncio.Event().wait()
        finally:
            await asyncio.sleep(5)
            ended.append(container.pod)

    shared_cluster.image('server', serve)
    shared_cluster.image('broken', lambda container: 1 / 0)
    await shared_cluster.apply(pod('a', pod_spec('server')), pod('b', pod_spec('broken', restartPolicy='Never')))
    await shared_cluster.eventually('pod/b', 'Failed')
    assert 'ZeroDivisionError' in await shared_cluster.logs('b')
    await shared_cluster.eventually('pod/a', 'Ready')
    await shared_cluster.delete('pod/a')
    await shared_cluster.eventually('pod/a', 'deleted', within='6s')
    assert ended == ['a']


async def test_claims_and_load_balancers_work_and_a_fork_has_its_own_files(cluster, tmp_path):
    await check_claims_and_load_balancers(cluster, tmp_path)


async def test_a_stateful_set_gets_its_claims(shared_cluster):
    claim = {'accessModes': ['ReadWriteOnce'], 'resources': {'requests': {'storage': '1Gi'}}}
    spec = deployment(3)['spec'] | {'volumeClaimTemplates': [{'metadata': {'name': 'data'}, 'spec': claim}]}
    await shared_cluster.apply(obj('StatefulSet', 'db', 'apps/v1', spec=spec))
    await shared_cluster.eventually('sts/db', '{.status.readyReplicas}=3')
    assert len(await shared_cluster.eventually('pvc', 'Bound')) == 3


@pytest.mark.kubeling(pod_network='private')
async def test_a_private_cluster_gives_simulated_pods_and_services_private_addresses(cluster):
    await cluster.apply(pod('p'), obj('Service', 'web', spec={'ports': [{'port': 80}]}))
    await cluster.eventually('pod/p', 'Ready')
    assert (await cluster.get('pod/p'))['status']['podIP'].startswith('10.244.')
    assert (await cluster.get('service/web'))['spec']['clusterIP'].startswith('10.96.')


async def test_a_function_gets_variables_from_a_file_and_an_image_volume_as_an_empty_directory(shared_cluster):
    seen = []
    shared_cluster.image('writer', lambda c: c.path('/env/file').write_text("K='v'") and 0)
    shared_cluster.image('reader', lambda c: seen.append((c.env['X'], [*c.path('/model').iterdir()])))
    env = [{'name': 'X', 'valueFrom': {'fileKeyRef': {'volumeName': 'env', 'path': 'file', 'key': 'K'}}}]
    spec = pod_spec(
        'reader',
        container={'env': env, 'volumeMounts': [{'name': 'model', 'mountPath': '/model', 'subPath': 'a'}]},
        initContainers=[{'name': 'i', 'image': 'writer', 'volumeMounts': [{'name': 'env', 'mountPath': '/env'}]}],
        volumes=[{'name': 'env', 'emptyDir': {}}, {'name': 'model', 'image': {'reference': 'model:1'}}],
        restartPolicy='Never',
    )
    await shared_cluster.apply(pod('p', spec))
    await shared_cluster.eventually('pod/p', 'Succeeded')
    assert seen == [('v', [])]


@pytest.mark.parametrize(('network', 'prefix'), [(None, '238.'), ('loopback', '127.')])
async def test_a_simulated_cluster_shares_its_addresses_with_the_machine_only_on_request(network, prefix):
    async with Cluster(pod_network=network, nodes=1) as cluster:
        await cluster.apply(pod('p'), obj('Service', 'web', spec={'type': 'LoadBalancer', 'ports': [{'port': 5432}]}))
        status = (await cluster.eventually('pod/p', 'Ready'))['status']
        service = await cluster.eventually('service/web', lambda one: one['status']['loadBalancer']['ingress'])
        api = await cluster.eventually('endpoints/kubernetes')
        addresses = (
            *(status['podIP'], status['hostIP']),
            *(service['spec']['clusterIP'], service['status']['loadBalancer']['ingress'][0]['ip']),
            api['subsets'][0]['addresses'][0]['ip'],
        )
        assert [address[:4] for address in addresses] == [prefix] * 5
        await cluster.caught_up()
        settings = obj('ConfigMap', 'load-balancer', data={'addresses': 'nodes'})
        await cluster.apply(settings, namespace='kube-system')
        await cluster.eventually('service/web', f'{{.status.loadBalancer.ingress[0].ip}}={status["hostIP"]}')


async def test_a_range_that_is_none_is_refused():
    with pytest.raises(UsageError, match='settings of api'):
        await Cluster(
            settings={'api': {'service_cidr': 'none'}, 'manager': {'cluster_cidr': '10.1.0.0/16'}}
        ).__aenter__()


async def test_the_refusal_at_a_simulated_address_says_that_nothing_serves_there(shared_cluster):
    with socket.socket() as client, pytest.raises(ConnectionRefusedError, match='pods are simulated'):
        sys.audit('socket.connect', client, ('238.96.0.9', 5432))
