"""Services on real processes: a rollout with `preStop` fails no request, and a killed agent only those in flight."""

import asyncio
import json
from collections import Counter
from collections.abc import Callable
from typing import Any

import psutil
import pytest

from kcore.contracts.balancer import entries_of
from kcore.contracts.private import machine_address
from tests.support.clusters import LocalCluster

WITHIN_S = 60.0
CLIENTS = 6


def web(replicas: int = 3) -> str:
    container = {
        'name': 'c',
        'image': 'agnhost',
        'args': ['netexec', '--http-port=8080', '--udp-port=8081'],
        'readinessProbe': {'httpGet': {'path': '/healthz', 'port': 8080}, 'periodSeconds': 1},
        'lifecycle': {'preStop': {'exec': {'command': ['sleep', '1']}}},
    }
    deployment = {
        'apiVersion': 'apps/v1',
        'kind': 'Deployment',
        'metadata': {'name': 'web'},
        'spec': {
            'replicas': replicas,
            'selector': {'matchLabels': {'app': 'web'}},
            'template': {
                'metadata': {'labels': {'app': 'web'}},
                'spec': {'terminationGracePeriodSeconds': 5, 'containers': [container]},
            },
        },
    }
    service = {
        'apiVersion': 'v1',
        'kind': 'Service',
        'metadata': {'name': 'web'},
        'spec': {
            'type': 'LoadBalancer',
            'selector': {'app': 'web'},
            'ports': [
                {'name': 'http', 'port': 8000, 'targetPort': 8080},
                {'name': 'udp', 'port': 8000, 'protocol': 'UDP', 'targetPort': 8081},
            ],
        },
    }
    return json.dumps({'apiVersion': 'v1', 'kind': 'List', 'items': [deployment, service]})


async def ask(ip: str, port: int) -> str:
    """The name of the pod that answers. Raises OSError when none does."""
    reader, writer = await asyncio.open_connection(ip, port)
    writer.write(b'GET /hostname HTTP/1.1\r\nHost: x\r\n\r\n')
    async with asyncio.timeout(WITHIN_S):
        answer = await reader.read()
    writer.close()
    if b'200' not in answer[:20]:
        raise ConnectionError(f'half an answer: {answer!r}')
    return answer.rpartition(b'\r\n')[2].decode()


class Load:
    """Clients that send one request after another until they are stopped."""

    def __init__(self, ip: str, port: int) -> None:
        self.answers: Counter[str] = Counter()
        self.errors: list[str] = []
        self.late: list[str] = []
        """The failures that cannot be explained by a request in flight during the disturbance."""
        self._where = ip, port
        self._done = asyncio.Event()

    async def _client(self) -> None:
        while not self._done.is_set():
            try:
                self.answers[await ask(*self._where)] += 1
            except OSError as e:
                self.errors.append(f'{type(e).__name__}: {e}')

    async def during(self, act: Callable[[], Any]) -> None:
        """Run `act` under load. All clients get an answer before it and after it."""
        async with asyncio.TaskGroup() as group:
            for _ in range(CLIENTS):
                group.create_task(self._client())
            await self.more()
            await asyncio.to_thread(act)
            await self.more()
            on_the_way = len(self.errors)
            await self.more()
            self.late = self.errors[on_the_way:]
            self._done.set()

    async def more(self) -> None:
        enough = self.answers.total() + 20 * CLIENTS
        async with asyncio.timeout(WITHIN_S):
            while self.answers.total() < enough:
                await asyncio.sleep(0.01)


@pytest.fixture
def served(cluster: LocalCluster, namespace: str) -> dict[str, Any]:
    """The Service, once all of its pods are behind it on every node. The agents learn of them after the rollout."""
    cluster.kubectl('-n', namespace, 'apply', '-f', '-', stdin=web())
    cluster.kubectl('-n', namespace, 'rollout', 'status', 'deployment/web', '--timeout=60s')
    cluster.kctl('caught-up')
    service = cluster.get('service', 'web', '-n', namespace)
    return service['spec'] | entries_of(service)[0]


def node_addresses(cluster: LocalCluster) -> list[str]:
    return [*map(machine_address, cluster.get('nodes')['items'])]


async def three_pods_at(ip: str, port: int) -> set[str]:
    """Ask until three pods have answered. Each connection picks one at random."""
    pods = set()
    async with asyncio.timeout(WITHIN_S):
        while len(pods) < 3:
            pods.add(await ask(ip, port))
    return pods


async def test_all_pods_answer_at_the_load_balancer_and_at_the_node_port_of_each_node(cluster, served):
    pods = await three_pods_at(served['ip'], 8000)
    for address in node_addresses(cluster):
        assert await three_pods_at(address, served['ports'][0]['nodePort']) == pods


async def test_a_rolling_restart_under_load_fails_no_request(cluster, namespace, served):
    load = Load(served['ip'], 8000)

    def restart() -> None:
        cluster.kubectl('-n', namespace, 'rollout', 'restart', 'deployment/web')
        cluster.kubectl('-n', namespace, 'rollout', 'status', 'deployment/web', '--timeout=60s')

    await load.during(restart)
    assert load.errors == []
    assert len(load.answers) >= 6  # the three before, and the three after


async def test_when_an_agent_is_killed_the_others_serve_new_connections_at_once(cluster, served):
    """Only requests that were in flight through the killed agent, or reached it while it died, are lost."""
    for node, address in zip(('node-1', 'node-2'), node_addresses(cluster), strict=True):
        load = Load(served['ip'], 8000)
        before = int(json.loads((cluster.data / 'run' / f'{node}.pid').read_text())['pid'])
        await load.during(psutil.Process(before).kill)
        assert load.late == []
        for _ in range(20):
            await ask(served['ip'], 8000)
        cluster.kctl('caught-up')
        await ask(address, served['ports'][0]['nodePort'])  # the new agent listens there
