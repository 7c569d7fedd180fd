"""One test runs unchanged with simulated and with real pods."""

import asyncio

import pytest

from kubeling.testing import Cluster, run
from tests.lab.localcluster import OFFLINE_NODE
from tests.support.testing.leftovers import nothing_remains
from tests.support.testing.objects import deployment, pod_spec

__all__ = ['nothing_remains']


async def the_example(cluster):
    async def my_operator():
        await asyncio.Event().wait()

    await cluster.apply(
        deployment(2, pod_spec('busybox', {'command': ['sh', '-c', 'echo hi; exec sleep 999']}), logs='hi')
    )
    async with cluster.run(my_operator):
        await cluster.eventually('deployment/web', 'Available', within='60s')
        await cluster.clock.advance('24h')
        [first, _] = await cluster.eventually('pods', 'Ready')
        assert await cluster.eventually(lambda: cluster.logs(first['metadata']['name'])) == 'hi\n'
        cluster.nodes['node-1'].crash()
        cluster.faults.add(verb='update', resource='deployments', status=409, probability=0.2)
        async with cluster.fork() as other:
            await other.patch('deployment/web', {'spec': {'replicas': 3}})
            await other.eventually('deployment/web', '{.status.readyReplicas}=3')


@pytest.mark.parametrize('pods', ['simulated', 'process'])
def test_the_same_test_runs_with_simulated_and_with_real_pods(pods):
    async def main():
        async with Cluster(pods=pods, settings={'node': OFFLINE_NODE}) as cluster:
            await the_example(cluster)
            cluster.nodes['node-2'].hang()
        assert asyncio.all_tasks() == {asyncio.current_task()}

    run(main())
