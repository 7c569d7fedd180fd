"""Every way to start a cluster, and that its end leaves nothing behind."""

from __future__ import annotations

import asyncio
import gc
import os
import tempfile
import threading

import psutil
import pytest

from kctl.testing import Cluster, UsageError, run
from tests.testing.objects import deployment, pod, pod_spec


def processes_below(folder) -> list[psutil.Process]:
    """The processes that inherited the directory as TMPDIR, or that work in it."""
    return [
        p
        for p in psutil.process_iter(['environ', 'cwd', 'cmdline'])
        if str(folder) in f'{(p.info["environ"] or {}).get("TMPDIR")}{p.info["cwd"]}{p.info["cmdline"]}'
        and p.pid != os.getpid()
    ]


@pytest.fixture(autouse=True)
def nothing_remains(tmp_path, monkeypatch):
    def held():
        return {*threading.enumerate(), *(c.laddr for c in psutil.Process().net_connections()), os.getenv('KUBECONFIG')}

    monkeypatch.setattr(tempfile, 'tempdir', str(tmp_path))
    monkeypatch.setenv('TMPDIR', str(tmp_path))
    before = held()
    yield
    assert held() <= before
    assert not list(tmp_path.glob('kubeling-*'))
    assert not [p.cmdline() for p in processes_below(tmp_path)]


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


@pytest.mark.parametrize('pods', ['simulated', pytest.param('process', marks=pytest.mark.e2e)])
def test_the_same_test_runs_with_simulated_and_with_real_pods(pods):
    async def main():
        async with Cluster(pods=pods) as cluster:
            await the_example(cluster)
            cluster.nodes['node-2'].hang()
        assert asyncio.all_tasks() == {asyncio.current_task()}

    run(main())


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
