"""Virtual time, seeds and copies of a cluster."""

import asyncio
import os
import time
from datetime import UTC, datetime, timedelta

import pytest

from kclient.errors import NotFound
from kcore.meta.gvk import CONFIGMAPS, CRDS, Resource
from kcore.meta.times import parse_time
from kubeling.seeds import SEEDS
from kubeling.testing import Cluster, UsageError
from tests.support.kapi.crd.fixtures import definition
from tests.support.testing.objects import AUTOSCALER, REQUESTS, deployment, obj, pod, set_load


async def test_seeds_decide_names_and_uids():
    found = []
    for seed in (1, 2, 1):
        async with Cluster(seed=seed) as cluster:
            await cluster.apply(deployment(1))
            [made] = await cluster.eventually('pods')
            found.append({made['metadata']['name'], (await cluster.get('ns/kube-system'))['metadata']['uid']})
    assert found[0] == found[2]
    assert found[0].isdisjoint(found[1])


async def test_a_custom_resource_is_served_only_once_its_definition_is_established(cluster):
    crontabs = Resource('stable.example.com', 'v1', 'crontabs', 'CronTab')
    assert (await cluster.client.create(CRDS, definition()))['status']['conditions'] is None
    await cluster.clock.advance(0.01)
    with pytest.raises(NotFound):
        await cluster.client.list(crontabs)
    await cluster.eventually(f'crd/{crontabs.qualified}', 'Established')
    assert (await cluster.client.list(crontabs)).items == []


async def test_an_idle_month_costs_few_timers_and_leaves_nodes_ready(cluster, monkeypatch):
    await cluster.apply(deployment(2, REQUESTS, cpu='200m'), AUTOSCALER)
    await cluster.clock.advance('2h')
    loop = asyncio.get_running_loop()
    armed = []
    monkeypatch.setattr(loop, 'call_at', lambda *a, arm=loop.call_at, **k: armed.append(a) or arm(*a, **k))
    await asyncio.sleep(300)
    armed.clear()
    await asyncio.sleep(6 * 3600)
    assert len(armed) < 50, 'a periodic pass does not use kcore.routine'
    await cluster.clock.advance('30d')
    lease = await cluster.get('lease/node-1', namespace='kube-node-lease')
    assert cluster.clock.now() - parse_time(lease['spec']['renewTime']) <= timedelta(seconds=10)
    assert sum(w.verb == 'create' and w.resource == 'pods' for w in cluster.writes) == 4
    assert not await cluster.list('events')

    await set_load(cluster, '1m')
    await cluster.never('deploy/web', lambda d: d['spec']['replicas'] < 4, within='280s')
    await cluster.eventually('deploy/web', '{.spec.replicas}=1', within='90s')


async def test_the_window_of_an_autoscaler_outlasts_its_skipped_passes(cluster):
    async def shrink(container):
        await asyncio.sleep(7200)
        container.set(memory='1Mi')
        await asyncio.Event().wait()

    cluster.image('example.com/app', shrink, memory='100Mi')
    memory = {'name': 'memory', 'target': {'type': 'AverageValue', 'averageValue': '100Mi'}}
    spec = AUTOSCALER['spec'] | {'metrics': [{'type': 'Resource', 'resource': memory}]}
    await cluster.apply(deployment(2), AUTOSCALER | {'spec': spec})
    await cluster.eventually('deploy/web', '{.spec.replicas}=1', within='3h')
    assert 7480 <= cluster.clock.monotonic() <= 7530


async def test_with_patch_time_the_system_clock_follows_the_cluster_from_the_present(monkeypatch):
    monkeypatch.setattr(SEEDS, 'start', None)
    began = datetime.now(UTC)
    zone = os.getenv('TZ')
    async with Cluster(patch_time=True, nodes=0) as cluster:
        assert began - timedelta(seconds=1) <= SEEDS.start == cluster.clock.now() == datetime.now(UTC)
        [made] = await cluster.apply(obj('ConfigMap', 'a'))
        await asyncio.sleep(30 * 86_400)
        assert datetime.now(UTC) - parse_time(made['metadata']['creationTimestamp']) == timedelta(days=30)
        async with cluster.fork() as other:
            other.clock.set(datetime(2040, 1, 1, tzinfo=UTC))
            assert await asyncio.to_thread(time.time) == pytest.approx(other.clock.now().timestamp(), abs=60)
        assert (datetime.now(UTC), os.getenv('TZ')) == (cluster.clock.now(), zone)
    assert datetime.now(UTC) < began + timedelta(days=1)


async def test_with_patch_time_in_real_time_the_system_clock_runs_and_leaps():
    async with Cluster(patch_time=True, time='real', nodes=0, controllers=()) as cluster:
        before = time.time()
        await cluster.clock.advance('1h')
        after = time.time()
        assert before + 3599 < after < before + 7200
        assert any(time.time() > after for _ in range(100_000))


async def test_a_frozen_clock_moves_only_on_request(cluster):
    with cluster.clock.freeze():
        await cluster.apply(pod('p', ready_after='10s'))
        with pytest.raises(AssertionError, match='pod/p: Ready was not met'):
            await cluster.eventually('pod/p', 'Ready')
        assert cluster.clock.now() == datetime(2026, 1, 1, tzinfo=UTC)
        await cluster.clock.run_until('2026-01-01T00:00:11Z')
        await cluster.eventually('pod/p', 'Ready')
        assert cluster.clock.monotonic() == 11
    with pytest.raises(UsageError, match='invalid duration'):
        await cluster.clock.advance('soon')


@pytest.mark.parametrize('cluster', [{'stores': 1}, {'stores': 3}], indirect=True)
async def test_a_fork_shares_the_past_and_diverges_and_restore_goes_back(cluster):
    [first, _] = await cluster.apply(obj('ConfigMap', 'a'), pod('p', logs='hello', run_for='30s'))
    second = await cluster.patch('cm/a', {'data': {'k': '1'}})
    running = await cluster.eventually('pod/p', 'Ready')
    saved = cluster.snapshot()
    async with cluster.fork() as other:
        assert await other.logs('p') == 'hello\n'
        await other.delete('cm/a')
        since = first['metadata']['resourceVersion']
        events = [e async for e in other.client.watch(CONFIGMAPS, 'default', resource_version=since, timeout_s=1)]
        assert [e.type for e in events[:2]] == ['MODIFIED', 'DELETED']
        assert await other.get('pod/p') == running
        await other.eventually('pod/p', '{.status.containerStatuses[0].restartCount}=1')
    assert await cluster.get('cm/a') == second
    await cluster.apply(obj('ConfigMap', 'later'))
    cluster.nodes['node-1'].crash()
    await cluster.restore(saved)
    assert cluster.clock.now() - saved.time < timedelta(seconds=15)
    await cluster.never('pod/p', lambda p: p != running, within='5s')
    with pytest.raises(NotFound):
        await cluster.get('cm/later')


@pytest.mark.kubeling
async def test_the_start_can_be_a_text():
    async with Cluster(nodes=0, start='2026-03-01T01:00:00+01:00') as cluster:
        assert cluster.clock.now().timestamp() == 1_772_323_200
    with pytest.raises(UsageError, match='March'):
        Cluster(start='March')
