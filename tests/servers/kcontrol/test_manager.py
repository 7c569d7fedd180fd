"""Running managers: the election, the health port, and a Deployment's way to its pods."""

import asyncio
import re
from pathlib import Path

import aiohttp
import pytest

from kcontrol.config import ControlConfig
from kcontrol.manager import run
from kcore.meta.gvk import DEPLOYMENTS, LEASES, NAMESPACES, NODES, PODS, SERVICEACCOUNTS
from kcore.tasks import stop
from kubeling.testing.site import MANAGER, SCHEDULER

HOST = '127.255.0.9'
"""The manager's address on the simulated network."""


@pytest.fixture
def kubeconfig(plane, monkeypatch):
    """Names a user's kubeconfig. It is no file: the simulated network has no TLS, so a file's token would not count."""
    monkeypatch.setattr('kcontrol.manager.load', lambda path, _env: plane.client('unused', user=path.name).config)
    return Path


@pytest.fixture
def start(kubeconfig, plane):
    """Start a manager; returns when it competes."""

    async def start(identity: str, **changes) -> asyncio.Task:
        config = ControlConfig(kubeconfig=kubeconfig(MANAGER), identity=identity, **{'scheduler': False} | changes)
        ready = asyncio.Event()
        task = plane.start(run(config, plane.host(HOST).env, ready.set))
        await ready.wait()
        return task

    return start


async def test_of_two_managers_one_acts_and_the_other_takes_over(admin, start, until, exists):
    async def holder() -> str:
        lease = await exists(admin, LEASES, 'kube-controller-manager', 'kube-system')
        return lease['spec']['holderIdentity'] if lease else ''

    first = await start('one')
    await until(holder, lambda name: name == 'one')
    await start('two')
    await until(lambda: exists(admin, SERVICEACCOUNTS, 'default', 'default'))
    assert await holder() == 'one'
    await stop(first)
    await until(holder, lambda name: name == 'two')
    await admin.create(NAMESPACES, {'metadata': {'name': 'later'}})
    await until(lambda: exists(admin, SERVICEACCOUNTS, 'default', 'later'))


async def test_health_metrics_and_queues_are_served(admin, start, until, exists):
    address = f'{HOST}:10257'
    await start('one', http=address)
    await until(lambda: exists(admin, SERVICEACCOUNTS, 'default', 'default'))
    async with aiohttp.ClientSession(connector=admin.env.net.connector(1, 60)) as session:
        async with session.get(f'http://{address}/healthz') as response:
            assert await response.text() == 'ok'
        async with session.get(f'http://{address}/healthz?verbose') as response:
            verbose = await response.text()
        async with session.get(f'http://{address}/healthz/replicaset') as response:
            assert (response.status, await response.text()) == (200, 'ok')
        async with session.get(f'http://{address}/healthz/nobody') as response:
            assert response.status == 404
        async with session.get(f'http://{address}/metrics') as response:
            text = await response.text()
        async with session.get(f'http://{address}/debug/queues') as response:
            queues = await response.json()
    assert 'leader_election_master_status{name="kube-controller-manager"} 1.0' in text
    assert '[+]replicaset ok' in verbose
    assert 'workqueue_adds_total{name="serviceaccount"}' in text
    for name in ('queue_duration_seconds_count', 'work_duration_seconds_count', 'unfinished_work_seconds'):
        assert f'workqueue_{name}{{name="serviceaccount"}}' in text
    assert re.search(r'rest_client_requests_total\{code="201",host="127.255.0.1:\d+",method="POST"\} [1-9]', text)
    assert re.search(r'rest_client_request_duration_seconds_count\{host="127.255.0.1:\d+",verb="GET"\} [1-9]', text)
    assert 'process_resident_memory_bytes' in text
    assert 'node_collector_zone_size' in text
    assert 'workqueue_depth{name="garbage_collector_attempt_to_delete"}' in text
    assert 'running_managed_controllers{manager="kube-controller-manager",name="serviceaccount"} 1.0' in text
    assert queues['leading'] == {'kube-controller-manager': True}
    assert set(queues['queues']['replicaset']) >= {'queued', 'dirty', 'processing'}


async def test_a_deployment_becomes_scheduled_pods_with_the_real_api_and_scheduler(admin, start, kubeconfig, until):
    await admin.create(NODES, {'metadata': {'name': 'n1'}})
    room = {'cpu': '4', 'memory': '8Gi', 'pods': '110'}
    ready = {'type': 'Ready', 'status': 'True', 'lastHeartbeatTime': '2026-01-01T00:00:00Z'}
    status = {'capacity': room, 'allocatable': room, 'conditions': [ready]}
    await admin.patch(NODES, 'n1', {'status': status}, subresource='status')
    await start('one', scheduler=True, scheduler_kubeconfig=kubeconfig(SCHEDULER))
    template = {'metadata': {'labels': {'app': 'web'}}, 'spec': {'containers': [{'name': 'c', 'image': 'x'}]}}
    spec = {'replicas': 5, 'selector': {'matchLabels': {'app': 'web'}}, 'template': template}
    await admin.create(DEPLOYMENTS, {'metadata': {'name': 'web', 'namespace': 'default'}, 'spec': spec})

    async def scheduled() -> bool:
        pods = (await admin.list(PODS, 'default')).items
        return len(pods) == 5 and all(p['spec'].get('nodeName') == 'n1' for p in pods)

    await until(scheduled)
    assert (await admin.get(NODES, 'n1'))['spec']['podCIDR'] == '127.64.0.0/24'
