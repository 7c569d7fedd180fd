"""Every way to start a cluster, and that its end leaves nothing behind."""

import asyncio
import gc

import pytest

from kubeling.testing import Cluster, UsageError
from tests.support.testing.leftovers import nothing_remains
from tests.support.testing.objects import pod, pod_spec

__all__ = ['nothing_remains']


def test_on_a_plain_event_loop_time_is_real():
    async def main():
        with pytest.raises(UsageError, match=r'kubeling\.testing\.run'):
            await Cluster(time='virtual').__aenter__()
        async with Cluster(nodes=1) as cluster:
            await cluster.apply(pod('p', pod_spec(container={'readinessProbe': {'tcpSocket': {'port': 1}}})))
            await cluster.eventually('pod/p', 'Ready')
            assert not cluster.clock.virtual
        assert asyncio.all_tasks() == {asyncio.current_task()}

    asyncio.run(main())


def test_synchronous_code_needs_no_await():
    from kubernetes import client, config

    def operator(stop):
        core.create_namespaced_pod('default', pod('p', ready_after='1h'))
        stop.wait()

    with Cluster() as cluster, config.new_client_from_config() as api:
        core = client.CoreV1Api(api)
        with cluster.run(operator):
            cluster.eventually(lambda: cluster.list('pods') and core.list_namespaced_pod('default').items)
            cluster.clock.advance('61m')
        cluster.eventually('pod/p', 'Ready', within=0)
        with cluster.faults.add(status=500, user_agent='OpenAPI'), pytest.raises(client.ApiException):
            core.list_node()
        with cluster.fork() as other:
            other.nodes['node-1'].crash()
            other.eventually('node/node-1', 'Ready=Unknown', within='2m')
        api.rest_client.pool_manager.clear()
    gc.collect()  # older releases of the client leave a connection in a reference cycle


@pytest.mark.parametrize(
    ('options', 'message'),
    [
        ({'nodes': 201}, 'from 0 to 200'),
        ({'pods': 'process', 'time': 'virtual'}, 'needs real time'),
        ({'controllers': ['deploy']}, "no controller 'deploy'"),
        ({'settings': {'node': {'cpus': '2'}}}, 'settings of node: --cpus'),
    ],
)
def test_invalid_cluster_options_are_named_in_the_error(options, message):
    with pytest.raises(UsageError, match=message), Cluster(**options):
        pass
