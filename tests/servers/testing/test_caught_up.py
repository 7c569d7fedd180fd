"""`caught_up()` in virtual time. Delayed watches and requests make sure that a result is missing without the wait."""

import asyncio

import pytest

from kapi.catchup.messages import CATCH_UP_LEASE
from kapi.catchup.wait import NO_ANSWER, SILENT_S
from kclient.api import expect_success
from kclient.catchup import answer_questions
from kcore import tasks
from kcore.contracts import catchup
from kubeling.client import CONFIGMAPS, LEASES, BadRequest, Forbidden, Informer, caught_up
from kubeling.testing import UsageError
from tests.support.testing.objects import SITES, deployment, obj, pod, pod_spec

SERVICE = obj('Service', 'web', spec={'selector': {'app': 'web'}, 'ports': [{'port': 80}]})


async def obstacles(cluster, within='3s') -> list[str]:
    """The lines in which a timeout names what lags."""
    with pytest.raises(AssertionError, match=f'has not caught up within {within}') as failure:
        await cluster.caught_up(within=within)
    return str(failure.value).split('\n  ')[1:]


async def bound(cluster) -> int:
    return sum('nodeName' in found['spec'] for found in await cluster.list('pods'))


@pytest.mark.parametrize(
    'fault',
    [
        {'watch': 'delay', 'delay': '2s'},
        {'verb': 'create', 'resource': 'replicasets', 'delay': '2s'},
        {'verb': 'create', 'resource': 'pods/binding', 'delay': '2s'},
    ],
    ids=['watches', 'controller', 'scheduler'],
)
async def test_it_waits_for_the_whole_cascade(cluster, fault):
    cluster.faults.add(**fault)
    await cluster.apply(deployment(start_delay='1h'), SERVICE)
    await cluster.clock.advance('1s')
    assert await bound(cluster) == 0
    await cluster.caught_up()
    assert await bound(cluster) == 2
    assert (await cluster.get('deployment/web'))['status']['replicas'] == 2


async def test_it_waits_for_the_first_retries_but_not_for_a_lasting_failure(cluster):
    with cluster.faults.add(verb='create', resource='endpoints', status=500, count=6):
        await cluster.apply(SERVICE)
        await cluster.caught_up()
        assert await cluster.get('endpoints/web')
    lasting = cluster.faults.add(verb='create', resource='replicasets', status=500)
    await cluster.apply(deployment())
    await cluster.caught_up(within='5s')
    assert lasting.injected >= 9


async def test_it_waits_for_a_pod_that_has_become_schedulable(cluster):
    await cluster.apply(pod('p', pod_spec(nodeSelector={'disk': 'fast'})))
    await cluster.caught_up()
    await cluster.patch('node/node-2', {'metadata': {'labels': {'disk': 'fast'}}})
    await cluster.caught_up()
    assert await bound(cluster) == 1


async def test_it_waits_for_the_garbage_of_a_new_kind(cluster):
    await cluster.caught_up()
    cluster.faults.add(watch='delay', delay='2s', resource='customresourcedefinitions')
    gone = {'apiVersion': 'v1', 'kind': 'ConfigMap', 'name': 'gone', 'uid': 'gone'}
    await cluster.apply(SITES, obj('Site', 'a', 'example.com/v1', metadata={'ownerReferences': [gone]}))
    assert await cluster.list('sites')
    await cluster.caught_up()
    assert await cluster.list('sites') == []


async def test_a_timeout_names_the_watches_and_controllers_that_lag(cluster):
    await cluster.caught_up()
    cluster.faults.add(watch='delay', delay='1h', resource='services', user='system:node:node-2')
    cluster.faults.add(verb='create', resource='endpoints', delay='20s')
    await cluster.apply(SERVICE)
    assert await obstacles(cluster) == ['controllers: endpoints controller', 'node/node-2: watch of services']


async def test_a_timeout_names_the_resources_that_keep_changing(cluster):
    async def write() -> None:
        for number in range(1_000):
            await cluster.apply(obj('ConfigMap', 'hot', data={'n': str(number)}))
            await asyncio.sleep(0.004)

    await cluster.caught_up()
    async with cluster.run(write):
        assert await obstacles(cluster, '0.03s') == ['objects keep changing: configmaps']


async def test_a_dead_node_counts_until_it_is_not_ready(cluster):
    cluster.nodes['node-1'].hang()
    assert await obstacles(cluster) == [f'node/node-1: {NO_ANSWER}']
    await cluster.eventually('node/node-1', 'Ready=Unknown', within='2m')
    await cluster.caught_up(within='1s')


async def test_a_dead_manager_is_named_and_a_new_one_awaited(cluster):
    cluster.manager.crash()
    await cluster.apply(deployment())
    assert await obstacles(cluster) == [f'controllers: {NO_ANSWER}', f'scheduler: {NO_ANSWER}']
    cluster.faults.add(verb='watch', resource='replicasets', delay='2s')
    cluster.manager.restart()
    await cluster.caught_up()
    assert await bound(cluster) == 2


async def test_a_dead_store_is_named(cluster):
    await cluster.caught_up()
    cluster.stores['store-1'].crash()
    [line] = await obstacles(cluster)
    assert line.startswith('the store: ')
    cluster.stores['store-1'].restart()
    await cluster.caught_up()


@pytest.mark.kubeling(controllers=[], nodes=0)
async def test_a_connected_component_counts_with_its_dependencies_until_it_falls_silent(cluster):
    client = cluster.client.of_component('manager/standby')
    client.progress.dependencies = lambda: ['ingress/standby-1']
    informer = Informer(client, CONFIGMAPS)
    async with cluster.run(informer.run()):
        await informer.synced()
        answering = tasks.start_detached('answers', answer_questions(client))
        assert await obstacles(cluster) == [f'ingress/standby-1: {NO_ANSWER}']
        await tasks.stop(answering)
        assert await obstacles(cluster) == [f'manager/standby: {NO_ANSWER}']
        await cluster.caught_up(within=SILENT_S + 1)


@pytest.mark.kubeling(settings={'api': {'addons': False}})
async def test_kinds_that_the_server_lacks_delay_nothing(cluster):
    await cluster.clock.advance('1h')
    await cluster.caught_up(within='0.1s')


async def test_waits_run_together_on_a_frozen_clock_and_leave_no_trace(cluster):
    await cluster.caught_up()
    await cluster.clock.advance('2m')
    assert await cluster.list('leases', namespace='kube-system') == []
    before = cluster.writes
    async with cluster.no_leaks(within='1s'):
        with cluster.clock.freeze():
            await asyncio.gather(*(cluster.caught_up(within='0.1s') for _ in range(3)))
    assert cluster.writes == before


async def test_an_edit_of_the_lease_does_no_harm(cluster):
    await cluster.caught_up()
    for text in ('nonsense', '{"question": 999999999}'):
        await cluster.client.patch(
            LEASES, CATCH_UP_LEASE, {'metadata': {'annotations': {catchup.CATCH_UP_ANNOTATION: text}}}, 'kube-system'
        )
        await cluster.caught_up(within='0.1s')


async def test_only_administrators_wait_and_components_answer_only_for_themselves(cluster):
    async def send(method, path, user, group, component='', **fields):
        headers = {'Impersonate-User': user, 'Impersonate-Group': group, catchup.HEADER: component}
        body = {'revision': 1, 'lags': [], 'dependencies': [], **fields} if method == 'POST' else None
        await expect_success(await cluster.client.request(method, path, headers=headers, body=body))

    answer = 'POST', catchup.ANSWER_PATH
    node = 'system:node:node-1', 'system:nodes'
    await send(*answer, *node, 'node/node-1')
    assert await cluster.list('leases', namespace='kube-system') == [], 'an answer without a question is dropped'
    with pytest.raises(BadRequest, match='invalid answer'):
        await send(*answer, *node, 'node/node-1', lags=['x'] * 100)
    for refused in (
        ('GET', catchup.CAUGHT_UP_PATH, 'tenant', 'tenants'),
        ('GET', catchup.CAUGHT_UP_PATH, *node),
        (*answer, 'tenant', 'tenants', 'scheduler'),
        (*answer, *node, 'node/node-2'),
        (*answer, 'system:kube-scheduler', 'none', 'controllers'),
    ):
        with pytest.raises(Forbidden):
            await send(*refused)


async def test_a_bad_timeout_is_refused(cluster):
    with pytest.raises(UsageError, match='must be positive'):
        await cluster.caught_up(within=0)
    with pytest.raises(ValueError, match='must be positive'):
        await caught_up(cluster.client, timeout_s=-1)
    for text in ('soon', '0s', '9' * 30 + 'h'):
        with pytest.raises(BadRequest, match='timeout'):
            await expect_success(await cluster.client.request('GET', catchup.CAUGHT_UP_PATH, params={'timeout': text}))


def test_the_blocking_form_waits_too(cluster):
    cluster.caught_up()
    cluster.faults.add(watch='delay', delay='5s', resource='deployments', count=2)
    cluster.apply(deployment())
    cluster.caught_up()
    assert len(cluster.list('pods')) == 2
