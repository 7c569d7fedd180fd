"""Faults of nodes, of the store and of the API."""

import asyncio
from datetime import timedelta

import pytest

from kclient.errors import ApiError, Conflict
from kcore.meta.gvk import CONFIGMAPS
from kubeling.testing import UsageError
from tests.support.testing.objects import obj, pod, pod_spec

ON_ONE = pod_spec(nodeName='node-1')


@pytest.mark.parametrize(('fault', 'restarts'), [('crash', 1), ('hang', 0), ('partition', 0), ('slow', 0)])
async def test_a_failed_node_is_noticed_and_comes_back(shared_cluster, fault, restarts):
    cluster = shared_cluster
    node = shared_cluster.nodes['node-1']
    await cluster.apply(pod('p', ON_ONE))
    await asyncio.sleep(3600)
    node.slow('2m') if fault == 'slow' else getattr(node, fault)()
    await cluster.never('node/node-1', 'Ready=Unknown', within='20s')
    await cluster.eventually('node/node-1', 'Ready=Unknown', within='40s')
    await cluster.eventually('pod/p', 'Ready=False')
    node.heal()
    found = await cluster.eventually('pod/p', 'Ready', within='5m')
    assert found['status']['containerStatuses'][0]['restartCount'] == restarts


async def test_a_full_disk_evicts_pods(cluster):
    await cluster.apply(pod('p', ON_ONE))
    await cluster.eventually('pod/p', 'Ready')
    cluster.nodes['node-1'].fill_disk()
    await cluster.eventually('pod/p', '{.status.reason}=Evicted')
    cluster.nodes['node-1'].heal()
    await cluster.eventually('node/node-1', 'DiskPressure=False', within='6m')


@pytest.mark.parametrize('fault', ['crash', 'hang', 'partition', 'fill_disk'])
async def test_writes_fail_while_the_only_store_is_down(shared_cluster, fault):
    getattr(shared_cluster.stores['store-1'], fault)()
    with pytest.raises(ApiError):
        await shared_cluster.apply(obj('ConfigMap', 'a'))
    shared_cluster.stores['store-1'].heal()
    await shared_cluster.apply(obj('ConfigMap', 'a'))


@pytest.mark.kubeling(stores=3, nodes=0, controllers=[])
async def test_three_stores_survive_the_loss_of_one_but_not_of_two(cluster):
    leader, second, _ = sorted(cluster.stores.values(), key=lambda store: not store.is_leader)
    leader.crash()
    await cluster.eventually(lambda: any(store.is_leader for store in cluster.stores.values()))
    await cluster.apply(obj('ConfigMap', 'a'))
    second.partition()
    with pytest.raises(ApiError):
        await cluster.apply(obj('ConfigMap', 'b'))
    leader.restart()
    await cluster.clock.advance('30s')
    assert await cluster.get('cm/a')


async def codes(client, namespace: str, times: int) -> list[int]:
    found = []
    for _ in range(times):
        async with await client.request('GET', CONFIGMAPS.path(namespace)) as response:
            found.append(response.status)
    return found


@pytest.mark.parametrize(
    ('rule', 'expected'),
    [
        (
            {'verb': 'list', 'resource': 'configmaps', 'user': 'kubernetes-admin', 'skip': 1, 'count': 2},
            [200, 500, 500, 200],
        ),
        ({'user_agent': 'kcli', 'namespace': 'test-*', 'user': 'kubernetes-admin'}, [500]),
        *(({key: 'other'}, [200]) for key in ('user_agent', 'resource', 'namespace', 'user', 'name')),
        ({'verb': 'deletecollection'}, [200]),
    ],
)
async def test_a_fault_rule_affects_the_requests_that_it_matches(shared_cluster, rule, expected):
    with shared_cluster.faults.add(status=500, **rule):
        assert await shared_cluster.list('configmaps'), 'helpers are exempt'
        assert await codes(shared_cluster.client, shared_cluster.namespace, len(expected)) == expected
    assert await codes(shared_cluster.client, shared_cluster.namespace, 1) == [200]


async def test_fault_rules_support_a_probability_a_delay_and_a_lost_answer(shared_cluster):
    cluster = shared_cluster
    began = shared_cluster.clock.now()
    with cluster.faults.add(user_agent='kclient', status=500, delay='1s', probability=0.5) as fault:
        assert 5 < (await codes(cluster.client, cluster.namespace, 60)).count(500) == fault.injected < 55
    assert abs(cluster.clock.now() - began - timedelta(seconds=fault.injected)) < timedelta(seconds=0.1)
    await cluster.apply(obj('ConfigMap', 'a'))
    cluster.faults.add(name='a', status=409, applied=True)
    with pytest.raises(Conflict):
        await cluster.client.patch(CONFIGMAPS, 'a', {'data': {'k': 'v'}}, cluster.namespace)
    assert (await cluster.get('cm/a'))['data'] == {'k': 'v'}


@pytest.mark.parametrize(
    ('rule', 'expected'),
    [
        ({'watch': 'drop', 'name': 'a'}, [('b', 0)]),
        ({'watch': 'duplicate', 'count': 1}, [('a', 0), ('a', 0), ('b', 0)]),
        ({'watch': 'delay', 'delay': '3s', 'name': 'b'}, [('a', 0), ('b', 3)]),
        ({'verb': 'watch', 'status': 410, 'count': 1}, [(410, 0)]),
        ({'watch': 'close'}, []),
    ],
)
async def test_watch_faults_reach_an_open_watch(shared_cluster, rule, expected):
    cluster = shared_cluster
    began = shared_cluster.clock.monotonic()
    events = cluster.client.watch(CONFIGMAPS, cluster.namespace, timeout_s=5, bookmarks=False)
    await anext(events)
    cluster.faults.add(user_agent='kclient', **rule)
    await cluster.apply(obj('ConfigMap', 'a'), obj('ConfigMap', 'b'))
    names = (e.object.get('code') or e.object['metadata']['name'] async for e in events)
    assert [(name, round(cluster.clock.monotonic() - began)) async for name in names] == expected


def test_a_fault_rule_that_would_never_match_is_refused(shared_cluster):
    for rule, message in (
        ({'verb': 'get'}, 'needs a status'),
        ({'status': 200}, '400 to 599'),
        ({'status': 500, 'verb': 'PUT'}, 'unknown verb'),
        ({'status': 500, 'resource': 'Deployment'}, "'deployments', not"),
        ({'status': 500, 'probability': 20}, '0 to 1'),
        ({'status': 500, 'kind': 'x'}, "unknown argument 'kind'"),
        ({'watch': 'drop', 'verb': 'get'}, 'no other verb'),
    ):
        with pytest.raises(UsageError, match=message):
            shared_cluster.faults.add(**rule)
