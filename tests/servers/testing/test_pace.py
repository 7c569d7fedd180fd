"""`Cluster(pace='kubernetes')`, beside the times that `scripts/twin races` has recorded on a real cluster."""

import asyncio
from contextlib import suppress

import pytest

from kapi.backends import Backend, EndpointUnknown
from kclient.errors import Forbidden
from kcontrol.kinds import DAEMONSETS, RESOURCEQUOTAS
from kcore.contracts.pace import DELAYS
from kcore.meta.gvk import CONFIGMAPS, CRDS, ENDPOINTSLICES, PODS, SERVICES, Resource
from kcore.meta.objects import is_pod_ready
from kubeling.testing import Cluster, UsageError
from tests.twin.races import control_plane, node
from tests.twin.races.answers import RECORDED, Answers
from tests.twin.races.attempt import LIMIT_S, Attempt
from tests.twin.races.command import RACES

PACED = pytest.mark.kubeling(pace='kubernetes', nodes=1, seed=1)


async def attempt(cluster, name='race'):
    made = Attempt(cluster.client, name, 'app')
    await made.open()
    return made


def test_each_delay_has_a_race_and_a_recording():
    assert {race.name for race in RACES} == Answers.load(RECORDED).seconds.keys() == DELAYS.keys()


@pytest.mark.parametrize('pace', ['kubeling', 'kubernetes'])
async def test_scripts_that_forget_to_wait_fail_only_at_kubernetes_pace(pace):
    races = [race for race in RACES if not race.needs_programs]
    async with Cluster(pace=pace, nodes=1, seed=1) as cluster:
        attempts = await asyncio.gather(*(attempt(cluster, race.name) for race in races))
        results = await asyncio.gather(*(race.run(a) for race, a in zip(races, attempts, strict=True)))
    real = Answers.load(RECORDED).seconds
    for race, seconds in zip(races, results, strict=True):
        assert (seconds > race.patience_s) == (pace == 'kubernetes'), race.name
        assert min(seconds, LIMIT_S) <= 2 * max(real[race.name]), race.name


@PACED
@pytest.mark.parametrize(
    ('change', 'earliest_s', 'latest_s'),
    [
        ({}, 55, 95),
        ({'metadata': {'annotations': {'a': 'b'}}}, 0, 1),
        ({'spec': {'containers': [{'name': 'main', 'image': 'other'}]}}, 0, 3),
    ],
)
async def test_a_mounted_change_waits_for_the_next_sync_of_its_pod(cluster, change, earliest_s, latest_s):
    a = await attempt(cluster)
    await a.create(CONFIGMAPS, {'data': {'colour': 'red'}})
    volumes = [{'name': 'data', 'configMap': {'name': a.name}}]
    await a.create(PODS, {'spec': {'containers': [a.container() | node.MOUNT], 'volumes': volumes}})
    await a.require(a.shows(PODS, is_pod_ready))
    [volume] = cluster.kubeconfig.parent.glob('node-1/pods/*/volumes/data')
    await a.client.patch(CONFIGMAPS, a.name, {'data': {'colour': 'blue'}}, a.name)
    await a.client.patch(PODS, a.name, change, a.name, kind='strategic')

    async def has_arrived():
        return (volume / 'colour').read_text() == 'blue'

    assert earliest_s <= await a.time(has_arrived) <= latest_s


@PACED
async def test_the_api_server_learns_of_endpoints_once_a_second_and_caught_up_waits_for_that(cluster):
    def address():
        with suppress(EndpointUnknown):
            return cluster._parts.api.server.transport.url(Backend(namespace='race', service='race'), '')

    a = await attempt(cluster)
    await asyncio.sleep(5)
    await a.create(SERVICES, {'spec': {'ports': [{'port': 443}]}})
    await asyncio.sleep(0.1)
    ready = {'addressType': 'IPv4', 'ports': [{'port': 8443}], 'endpoints': [{'addresses': ['127.1.0.9']}]}
    await a.create(ENDPOINTSLICES, {'metadata': {'labels': {'kubernetes.io/service-name': a.name}}, **ready})
    await asyncio.sleep(0.1)
    assert address() is None
    await cluster.caught_up()
    assert address() == 'https://127.1.0.9:8443'


@PACED
async def test_a_fork_has_the_pace_and_the_policies_of_its_origin(cluster):
    await control_plane.policy(await attempt(cluster))
    async with cluster.fork() as fork:
        assert 'denied request' in await Attempt(fork.client, 'race', '').refusal()
        assert await control_plane.namespace(await attempt(fork, 'other')) > 3


@pytest.mark.parametrize(('argument', 'is_slow'), [(None, True), ('kubeling', False)])
async def test_the_variable_is_the_default_of_the_argument(monkeypatch, argument, is_slow):
    monkeypatch.setenv('KUBELING_PACE', 'kubernetes')
    async with Cluster(nodes=1, seed=1, pace=argument) as cluster:
        assert (await control_plane.namespace(await attempt(cluster)) > 3) == is_slow


@pytest.mark.parametrize(('pace', 'minutes'), [('kubeling', 0), ('kubernetes', 5)])
async def test_a_quota_refuses_the_objects_of_a_new_crd_until_it_has_their_usage(pace, minutes):
    version = {'name': 'v1', 'served': True, 'storage': True, 'schema': {'openAPIV3Schema': {'type': 'object'}}}
    spec = {'group': 'a.test', 'scope': 'Namespaced', 'names': {'kind': 'Toy', 'plural': 'toys'}, 'versions': [version]}
    toys = Resource('a.test', 'v1', 'toys', 'Toy')
    named = {'metadata': {'name': 'a', 'namespace': 'default'}}
    async with Cluster(pace=pace, nodes=0, seed=1) as cluster:
        await cluster.client.create(CRDS, {'metadata': {'name': 'toys.a.test'}, 'spec': spec})
        await asyncio.sleep(1)
        await cluster.client.create(RESOURCEQUOTAS, named | {'spec': {'hard': {'count/toys.a.test': '1'}}})
        await asyncio.sleep(1)
        for _ in range(minutes):
            with pytest.raises(Forbidden, match=r'status unknown for quota: a, resources: count/toys\.a\.test$'):
                await cluster.client.create(toys, named)
            await asyncio.sleep(60)
        await cluster.client.create(toys, named)


def test_an_unknown_pace_is_refused():
    with pytest.raises(UsageError, match='pace must be "kubeling" or "kubernetes"'):
        Cluster(pace='slow')


@PACED
async def test_a_resize_is_in_progress_until_the_next_relist(cluster):
    a = await attempt(cluster)
    resizing = asyncio.create_task(node.resize(a))
    await a.require(a.shows(PODS, lambda pod: 'PodResizeInProgress' in str(pod.get('status'))))
    assert await resizing <= 1.1
    assert 'PodResizeInProgress' not in str((await a.get(PODS))['status'])


@PACED
async def test_caught_up_waits_for_a_quota_and_for_its_new_limit(cluster):
    a = await attempt(cluster)
    await a.create(RESOURCEQUOTAS, {'spec': {'hard': {'secrets': '0'}}})
    await cluster.caught_up()
    assert 'exceeded quota' in await a.refusal()
    await a.client.patch(RESOURCEQUOTAS, a.name, {'spec': {'hard': {'secrets': '1'}}}, a.name)
    assert 'exceeded quota' in await a.refusal()
    await cluster.caught_up()
    assert await a.refusal() == ''


@PACED
async def test_a_daemonset_follows_a_node_to_which_a_pod_has_to_come_or_that_it_has_to_leave(cluster):
    a = await attempt(cluster)
    spec = a.workload(1, {'containers': [a.container()], 'nodeSelector': a.labels})['spec']
    del spec['replicas']
    await a.create(DAEMONSETS, {'spec': spec})
    for label, pods in ((a.name, 1), (None, 0)):
        await asyncio.sleep(10)
        await cluster.patch('node/node-1', {'metadata': {'labels': {'race': label}}})
        assert await a.time(a.has(DAEMONSETS, 'status.desiredNumberScheduled', pods)) < 1
