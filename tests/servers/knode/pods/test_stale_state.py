"""The agent neither starts nor refuses a pod on the word of a checkpoint or of a cache that lags."""

import asyncio

import pytest

from kcore.meta.gvk import PODS
from kubeling.testing import Cluster
from tests.support.testing import objects

AGENT = 'system:node:node-1'
COUNTED = objects.pod_spec('counted', automountServiceAccountToken=False)
"""A pod that needs nothing of the API to start. A deleted pod would get no token."""
BOUND = COUNTED | {'nodeName': 'node-1'}


def count_runs(cluster):
    """A list that gets an entry whenever a container of the image `counted` starts."""
    runs = []

    async def program(container):
        runs.append(container)
        await asyncio.Event().wait()

    cluster.image('counted', program)
    return runs


async def delete_by_force(cluster, name):
    async with cluster.connect('test') as client:
        await client.delete(PODS, name, 'default', grace_period_s=0)


async def test_a_node_that_boots_does_not_run_the_pod_that_a_statefulset_has_replaced():
    async with Cluster(nodes=2) as cluster:
        runs = count_runs(cluster)
        template = {'metadata': {'labels': {'app': 'db'}}, 'spec': COUNTED}
        spec = {'selector': {'matchLabels': {'app': 'db'}}, 'template': template}
        await cluster.apply(objects.obj('StatefulSet', 'db', 'apps/v1', spec=spec))
        name = (await cluster.eventually('pod/db-0', 'Running'))['spec']['nodeName']
        cluster.nodes[name].crash()
        await cluster.patch(f'node/{name}', {'spec': {'unschedulable': True}})
        await delete_by_force(cluster, 'db-0')
        await cluster.clock.advance(5)
        assert len(runs) == 2

        with cluster.faults.add(resource='pods', user=f'system:node:{name}', status=503):
            cluster.nodes[name].restart()
            await cluster.clock.advance(30)
        await cluster.clock.advance(30)
        assert len(runs) == 2


async def test_an_agent_that_loses_the_api_restarts_its_containers_until_it_hears_of_their_deletion(cluster):
    runs = []

    async def program(container):
        runs.append(container)
        await asyncio.sleep(5)

    cluster.image('counted', program)
    await cluster.apply(objects.pod('p', BOUND))
    await cluster.eventually('pod/p', 'Running')
    with cluster.faults.add(user=AGENT, status=503), cluster.faults.add(user=AGENT, watch='close'):
        await delete_by_force(cluster, 'p')
        await cluster.clock.advance(25)
        assert len(runs) == 3  # the first restart comes at once, and the second after 10 s
    await cluster.clock.advance(60)
    assert len(runs) == 3


async def test_a_node_that_boots_takes_its_pods_from_no_lagging_cache(cluster):
    runs = count_runs(cluster)
    await cluster.apply(objects.pod('deleted', BOUND))
    await cluster.eventually('pod/deleted', 'Running')
    past = cluster.faults.revision
    await cluster.apply(objects.pod('live', BOUND))
    await cluster.eventually('pod/live', 'Running')
    cluster.nodes['node-1'].crash()
    await delete_by_force(cluster, 'deleted')

    cluster.faults.add(resource='pods', user=AGENT, revision=past)
    cluster.nodes['node-1'].restart()
    await cluster.eventually('pod/live', '{.status.containerStatuses[0].restartCount}=1')
    await cluster.clock.advance(30)
    assert len(runs) == 3


@pytest.mark.parametrize(('zone', 'phase'), [('a', 'Running'), ('b', 'Failed')])
async def test_a_pod_is_refused_only_for_labels_that_its_node_has_in_the_api(cluster, zone, phase):
    cluster.faults.add(resource='nodes', user=AGENT, watch='hold')
    await cluster.patch('node/node-1', {'metadata': {'labels': {'zone': 'a'}}})
    with cluster.faults.add(verb='get', resource='nodes', user=AGENT, status=503):
        await cluster.apply(objects.pod('p', BOUND | {'nodeSelector': {'zone': zone}}))
        await cluster.clock.advance(5)
        assert (await cluster.get('pod/p'))['status']['phase'] == 'Pending'
    await cluster.eventually('pod/p', phase)
