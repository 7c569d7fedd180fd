"""Controllers whose caches lag behind their own writes."""

import asyncio

import pytest

from kcore.meta.gvk import NODES, PODS
from kcore.meta.objects import condition_is
from kcore.meta.times import format_time
from kubeling.testing import Cluster
from tests.support.plane import Nodes, run_virtually


@pytest.mark.kubeling
async def test_no_pod_is_listed_twice_while_the_cache_lacks_a_patched_slice():
    async with Cluster(nodes=1) as cluster:
        spec = {'selector': {'app': 'a'}, 'ports': [{'port': 80, 'targetPort': 'http'}]}
        await cluster.apply({'apiVersion': 'v1', 'kind': 'Service', 'metadata': {'name': 'a'}, 'spec': spec})
        await cluster.clock.advance(1)
        cluster.faults.add(watch='delay', delay=60, resource='endpointslices')
        for port in (3000, 3001):
            container = {'name': 'c', 'image': 'x', 'ports': [{'name': 'http', 'containerPort': port}]}
            metadata = {'name': f'p{port}', 'labels': {'app': 'a'}}
            await cluster.apply(
                {'apiVersion': 'v1', 'kind': 'Pod', 'metadata': metadata, 'spec': {'containers': [container]}}
            )
            await cluster.clock.advance(5)

        async def listed():
            slices = await cluster.list('endpointslices', selector='kubernetes.io/service-name=a')
            return sorted(one['targetRef']['name'] for piece in slices for one in piece['endpoints'] or ())

        assert await listed() == ['p3000']
        await cluster.clock.advance('5m')
        assert await listed() == ['p3000', 'p3001']


@pytest.mark.parametrize(('release', 'ready'), [('1.36', 'Unknown'), ('1.37', 'True')])
def test_a_node_does_not_count_as_silent_while_only_the_cache_lacks_its_heartbeats(release, ready):
    async def scenario(plane):
        await Nodes(plane).start('a')
        await plane.controllers('nodelifecycle')
        await asyncio.sleep(1)
        plane.cluster.faults.add(watch='delay', delay=300, resource='leases')
        await asyncio.sleep(90)
        assert condition_is(await plane.admin.get(NODES, 'a'), 'Ready', ready)

    run_virtually(scenario, kubernetes=release)


def test_a_controller_forgets_its_last_write_to_a_deleted_object_that_it_never_reconciles_again():
    async def scenario(plane):
        ((_, c),) = (await plane.controllers('stalepoddisruption'))._running
        await plane.controllers('serviceaccount')
        await asyncio.sleep(1)
        spec = {'containers': [{'name': 'c', 'image': 'x'}]}
        await plane.admin.create(PODS, {'metadata': {'name': 'p', 'namespace': 'default'}, 'spec': spec})
        since = format_time(plane.env.clock.wall())
        marked = {
            'status': {'conditions': [{'type': 'DisruptionTarget', 'status': 'True', 'lastTransitionTime': since}]}
        }
        await plane.admin.patch(PODS, 'p', marked, 'default', subresource='status')
        await asyncio.sleep(180)
        assert c.expectations._written
        await plane.admin.delete(PODS, 'p', 'default')
        await asyncio.sleep(1)
        assert not c.expectations._written

    run_virtually(scenario)


def test_a_disruption_without_a_time_is_stale_at_once():
    async def scenario(plane):
        await plane.controllers('stalepoddisruption', 'serviceaccount')
        await asyncio.sleep(1)
        spec = {'containers': [{'name': 'c', 'image': 'x'}]}
        await plane.admin.create(PODS, {'metadata': {'name': 'p', 'namespace': 'default'}, 'spec': spec})
        marked = {'status': {'conditions': [{'type': 'DisruptionTarget', 'status': 'True'}]}}
        await plane.admin.patch(PODS, 'p', marked, 'default', subresource='status')
        await asyncio.sleep(1)
        assert condition_is(await plane.admin.get(PODS, 'p', 'default'), 'DisruptionTarget', 'False')

    run_virtually(scenario)
