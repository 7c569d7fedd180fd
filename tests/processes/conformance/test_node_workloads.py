"""Upstream's conformance tests of workloads, accounts and logs that need real processes behind the pods."""
# ruff: noqa: E501 — names of upstream's tests are kept whole, so that they can be searched for

import sys
from collections.abc import Callable
from typing import Any

import pytest

from kcontrol.kinds import JOBS, REPLICATIONCONTROLLERS
from kcore.meta.gvk import CONFIGMAPS, PODS, REPLICASETS, Resource
from kcore.meta.objects import Obj, get_condition
from tests.lab.waiting import until
from tests.support.clusters import LocalCluster
from tests.support.conformance.pods import PATIENTLY, World, condition, first, open_world, says
from tests.support.conformance.scenarios import Ends, Scenario, Scenarios

scenarios = Scenarios()
scenario = scenarios.add


def template(name: str, *command: str, policy: str = 'Never', **container: Any) -> Obj:
    c = {'name': 'c', 'image': 'busybox', **({'command': list(command)} if command else {}), **container}
    spec = {'restartPolicy': policy, 'terminationGracePeriodSeconds': 1, 'containers': [c]}
    return {'metadata': {'labels': {'app': name}}, 'spec': spec}


async def job_until(world: World, name: str, holds: Callable[[Obj], Any]) -> Obj:
    return await until(lambda: world.client.get(JOBS, name, world.namespace), holds, **PATIENTLY)


async def pods_of(world: World, name: str, count: int, holds: Callable[[Obj], Any]) -> list[Obj]:
    """The workload's pods, once there are so many for which `holds`."""

    async def matching() -> list[Obj]:
        listed = await world.client.list(PODS, world.namespace, label_selector=f'app={name}')
        return [p for p in listed.items if holds(p)]

    return await until(matching, lambda found: len(found) >= count, **PATIENTLY)


# --- Jobs


@scenario('Job should run a job to completion when tasks sometimes fail and are locally restarted', needs=('userns',))
async def tasks_are_restarted(world: World, name: str) -> None:
    script = 'if [ -e /d/once ]; then exit 0; else touch /d/once; exit 1; fi'
    pod = template(name, 'sh', '-c', script, policy='OnFailure', volumeMounts=[{'name': 'd', 'mountPath': '/d'}])
    pod['spec']['volumes'] = [{'name': 'd', 'emptyDir': {}}]
    await world.make(JOBS, name, spec={'completions': 4, 'parallelism': 2, 'template': pod})
    job = await job_until(world, name, lambda j: condition(j, 'Complete') == 'True')
    assert (job['status']['succeeded'], get_condition(job, 'Complete')['reason']) == (4, 'CompletionsReached')
    restarts = [
        first(p)['restartCount'] for p in await pods_of(world, name, 4, lambda p: p['status']['phase'] == 'Succeeded')
    ]
    assert restarts == [1, 1, 1, 1]


@scenario('Job should create pods for an Indexed job with completion indexes and specified hostname', needs=('userns',))
async def an_indexed_job(world: World, name: str) -> None:
    pod = template(name, 'sh', '-c', 'echo "$JOB_COMPLETION_INDEX $(hostname)"')
    await world.make(
        JOBS, name, spec={'completions': 4, 'parallelism': 2, 'completionMode': 'Indexed', 'template': pod}
    )
    job = await job_until(world, name, lambda j: condition(j, 'Complete') == 'True')
    assert job['status']['completedIndexes'] == '0-3'
    pods = await pods_of(world, name, 4, lambda p: p['status']['phase'] == 'Succeeded')
    told = sorted([await world.logs(p['metadata']['name']) for p in pods])
    assert told == [f'{n} {name}-{n}\n' for n in range(4)]


@scenario('Job should allow to use the pod failure policy on exit code to fail the job early')
async def an_exit_code_fails_the_job(world: World, name: str) -> None:
    policy = {'rules': [{'action': 'FailJob', 'onExitCodes': {'containerName': 'c', 'operator': 'In', 'values': [17]}}]}
    spec = {'completions': 4, 'parallelism': 2, 'backoffLimit': 1000, 'podFailurePolicy': policy}
    await world.make(JOBS, name, spec={**spec, 'template': template(name, 'sh', '-c', 'exit 17')})
    job = await job_until(world, name, lambda j: condition(j, 'Failed') == 'True')
    assert next(c for c in job['status']['conditions'] if c['type'] == 'Failed')['reason'] == 'PodFailurePolicy'


@scenario('Job should allow to use a pod failure policy to ignore failure matching on DisruptionTarget condition')
async def a_disruption_is_ignored(world: World, name: str) -> None:
    policy = {'rules': [{'action': 'Ignore', 'onPodConditions': [{'type': 'DisruptionTarget', 'status': 'True'}]}]}
    script = '[ -n "$DONE" ] || sleep 1000'
    env = [{'configMapRef': {'name': name, 'optional': True}}]
    spec = {'completions': 1, 'parallelism': 1, 'backoffLimit': 0, 'podFailurePolicy': policy}
    await world.make(JOBS, name, spec={**spec, 'template': template(name, 'sh', '-c', script, envFrom=env)})
    (pod,) = await pods_of(world, name, 1, lambda p: 'running' in (first(p).get('state') or {}))
    await world.make(CONFIGMAPS, name, data={'DONE': 'yes'})
    victim = pod['metadata']['name']
    eviction = {
        'apiVersion': 'policy/v1',
        'kind': 'Eviction',
        'metadata': {'name': victim, 'namespace': world.namespace},
    }
    await world.client.create(PODS, eviction, subresource='eviction', name=victim)
    job = await job_until(world, name, lambda j: condition(j, 'Complete') == 'True')
    assert job['status']['succeeded'] == 1
    assert not job['status'].get('failed')


# --- replicas


def serving(resource: Resource) -> Scenario:
    async def run(world: World, name: str) -> None:
        pod = template(
            name,
            policy='Always',
            image='agnhost',
            args=['serve-hostname'],
            readinessProbe={'tcpSocket': {'port': 9376}, 'periodSeconds': 1},
        )
        selector = {'app': name} if resource is REPLICATIONCONTROLLERS else {'matchLabels': {'app': name}}
        await world.make(resource, name, spec={'replicas': 2, 'selector': selector, 'template': pod})
        for found in await pods_of(world, name, 2, lambda p: condition(p, 'Ready') == 'True'):
            who = found['metadata']['name']
            path = f'/api/v1/namespaces/{world.namespace}/pods/{who}:9376/proxy/'
            assert await (await world.client.request('GET', path)).text() == who

    return run


scenario('ReplicaSet should serve a basic image on each replica with a public image', needs=('userns',))(
    serving(REPLICASETS)
)
scenario('ReplicationController should serve a basic image on each replica with a public image', needs=('userns',))(
    serving(REPLICATIONCONTROLLERS)
)


# --- accounts


DISCOVER = """
import json, os, ssl, urllib.request, jwt
folder = '/var/run/secrets/kubernetes.io/serviceaccount/'
token = open('/t/token').read()
tls = ssl.create_default_context(cafile=folder + 'ca.crt')
server = 'https://{KUBERNETES_SERVICE_HOST}:{KUBERNETES_SERVICE_PORT}'.format(**os.environ)
def read(path):
    request = urllib.request.Request(server + path, headers={'Authorization': 'Bearer ' + open(folder + 'token').read()})
    return json.load(urllib.request.urlopen(request, context=tls))
about = read('/.well-known/openid-configuration')
keys = jwt.PyJWKSet.from_dict(read('/openid/v1/jwks'))
key = next(k for k in keys.keys if k.key_id == jwt.get_unverified_header(token)['kid'])
claims = jwt.decode(token, key, algorithms=[key.algorithm_name], audience='ticket-office', issuer=about['issuer'])
print('verified', claims['sub'])
"""


@scenario(
    'ServiceAccounts ServiceAccountIssuerDiscovery should support OIDC discovery of service account issuer',
    needs=('userns',),
)
async def the_issuer_is_discovered(world: World, name: str) -> None:
    token = {'serviceAccountToken': {'path': 'token', 'audience': 'ticket-office'}}
    volumes = [{'name': 't', 'projected': {'sources': [token]}}]
    mounts = {'volumeMounts': [{'name': 't', 'mountPath': '/t'}]}
    await world.create(name, sys.executable, '-c', DISCOVER, image='python', container=mounts, volumes=volumes)
    await says(world, name, f'verified system:serviceaccount:{world.namespace}:default')


IN_CLUSTER = """
from kubernetes import client, config
config.load_incluster_config()
print('server', client.VersionApi().get_code().git_version)
try:
    client.CoreV1Api().list_namespaced_pod('default')
except client.ApiException as e:
    print(e.status, e.body)
"""


@pytest.mark.needs('userns')
async def test_an_official_client_configures_itself_in_a_pod(cluster: LocalCluster) -> None:
    async with open_world(cluster) as world:
        await world.create('p', sys.executable, '-c', IN_CLUSTER)
        text = await says(world, 'p', f'system:serviceaccount:{world.namespace}:default')
        assert text.startswith('server v1.')
        assert '403' in text


@pytest.fixture(scope='module')
def ends(request: pytest.FixtureRequest, cluster: LocalCluster) -> Ends:
    return scenarios.run(request, cluster)


@pytest.mark.parametrize('name', scenarios.rows())
def test_a_node_scenario_passes(ends: Ends, name: str) -> None:
    scenarios.judge(ends, name)


@pytest.mark.conformance('Kubectl logs logs should be able to retrieve and filter logs')
def test_logs_are_filtered(cluster: LocalCluster) -> None:
    cluster.kubectl('create', 'namespace', 'filtered')
    logs = ('logs', '-n', 'filtered', 'generator')
    try:
        cluster.kubectl(
            'run',
            *('-n', 'filtered'),
            'generator',
            '--image=agnhost',
            '--restart=Never',
            '--',
            'logs-generator',
            *('--log-lines-total', '100'),
            *('--run-duration', '0s'),
        )
        cluster.kubectl(
            'wait', '-n', 'filtered', 'pod/generator', '--for=jsonpath={.status.phase}=Succeeded', '--timeout=60s'
        )
        text = cluster.kubectl(*logs).stdout
        assert len(text.splitlines()) == 100
        assert cluster.kubectl(*logs, '--tail=1').stdout == text.splitlines()[-1] + '\n'
        assert cluster.kubectl(*logs, '--limit-bytes=1').stdout == text[0]
        stamped = cluster.kubectl(*logs, '--tail=1', '--timestamps').stdout
        assert stamped.split(' ', 1)[1] == text.splitlines()[-1] + '\n'
        assert stamped[:2] == '20'
        assert len(cluster.kubectl(*logs, '--since=24h').stdout.splitlines()) == 100
        assert cluster.kubectl(*logs, '--since-time=2100-01-01T00:00:00Z').stdout == ''
    finally:
        cluster.kubectl('delete', 'namespace', 'filtered', '--wait=false')
