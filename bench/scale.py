"""A whole cluster with simulated nodes: the time, CPU and memory for its nodes and for two pods on each.

The cluster has three store members, one API server and two managers. The time for the nodes is that of `kctl cluster
up`. The pods come from Deployments of 100 replicas. Meanwhile an ordinary user reads and writes at a fixed rate.
Figures per node are the increase over a cluster with one node.
"""

import asyncio
import contextlib
import itertools
from collections import Counter
from dataclasses import dataclass
from functools import partial
from pathlib import Path

import uvloop

from bench.common import Settings, now, percentile, split
from bench.figures import Figures, emit, reporting
from kclient.api import Client
from kclient.errors import ClientError
from kclient.kubeconfig import load
from kcore.env import Env
from kcore.meta.gvk import CONFIGMAPS, DEPLOYMENTS, NODES, PODS, Resource
from kcore.meta.objects import condition_is, status_of
from tests.lab import localcluster, progress
from tests.lab.usage import cpu_s

SIZES = (100, 1_000, 5_000)
PODS_PER_NODE = 2
REPLICAS = 100
PROBE_S = 0.05
POLL_S_PER_POD = 0.0001
TIMEOUT_S = 900.0
BINDINGS = Resource('rbac.authorization.k8s.io', 'v1', 'rolebindings', 'RoleBinding')


@dataclass(frozen=True)
class Usage:
    cpu_s: Counter[str]
    """The CPU seconds by role."""
    pss_kb: float

    @staticmethod
    def of(data: Path, env: Env) -> Usage:
        processes = localcluster.components(data, env)
        cpu = Counter[str]()
        for name, process in processes.items():
            cpu[name.partition('-')[0]] += cpu_s(process.pid)
        return Usage(cpu, sum(process.memory_full_info().pss for process in processes.values()) / 1024)

    def since(self, before: Usage, what: str, count: int) -> dict[str, float]:
        return {
            f'memory_per_{what}_kb': (self.pss_kb - before.pss_kb) / count,
            f'cpu_per_{what}_ms': (self.cpu_s.total() - before.cpu_s.total()) / count * 1000,
        }


def run(settings: Settings) -> None:
    sizes = [n for n in ((5,) if settings.smoke else SIZES) if settings.wants('scale', f'{n}-nodes')]
    if not sizes:
        return
    progress.plan(1, 10)
    for nodes in sizes:
        settings.plan(1, 8 + nodes / 80)
    progress.step('an empty cluster')
    empty = Usage(Counter(), 0) if settings.smoke else uvloop.run(_baseline())
    for nodes in sizes:
        figures = Figures()
        with reporting(partial(emit, 'scale', f'{nodes}-nodes', figures)):
            for _ in settings.runs_of(f'{nodes} nodes'):
                figures.add(**uvloop.run(asyncio.wait_for(_measure(nodes, empty), TIMEOUT_S)))


def _flags(nodes: int) -> tuple[str, ...]:
    return '--nodes', '0', '--simulated-nodes', str(nodes)


async def _baseline() -> Usage:
    env = Env.real()
    with localcluster.cluster(*_flags(1)) as data:
        async with await _connect(data, env) as client:
            await _run_pods(client, 1)
        return Usage.of(data, env)


async def _measure(nodes: int, empty: Usage) -> dict[str, float]:
    env = Env.real()
    pods = nodes * PODS_PER_NODE
    latencies = list[float]()
    with localcluster.directory() as data:
        async with asyncio.TaskGroup() as group:
            over = asyncio.Event()
            began = now()
            group.create_task(_probe(data, env, latencies, over))
            await asyncio.to_thread(localcluster.up, data, *_flags(nodes))
            nodes_s = now() - began
            async with await _connect(data, env) as client:
                await _run_pods(client, 1)  # as in the baseline: the scheduler and the controllers have their caches
                with_nodes = await asyncio.to_thread(Usage.of, data, env)
                began = now()
                await _run_pods(client, pods)
                pods_s = now() - began
            over.set()
        with_pods = Usage.of(data, env)
        await _verify(data, env, nodes, pods + 1)
    latencies.sort()
    return {
        'nodes_ready_s': nodes_s,
        'pods_running_s': pods_s,
        'api_p50_ms': percentile(latencies, 0.5) * 1000,
        'api_p99_ms': percentile(latencies, 0.99) * 1000,
        'memory_mb': with_pods.pss_kb / 1024,
        **with_nodes.since(empty, 'node', nodes - 1),
        **with_pods.since(with_nodes, 'pod', pods),
        **{f'{role}_cpu_s': seconds for role, seconds in with_pods.cpu_s.items()},
    }


async def _connect(data: Path, env: Env) -> Client:
    """Connect to a starting cluster as soon as its API server is ready."""
    while True:
        if env.disk.exists(data / 'cluster.json'):
            client = Client(load(data / 'kubeconfig', env), env, user_agent='bench')
            with contextlib.suppress(ClientError):
                async with await client.request('GET', '/readyz') as answer:
                    if answer.ok:
                        return client
            await client.close()
        await asyncio.sleep(PROBE_S)


async def _run_pods(client: Client, pods: int) -> None:
    for n, replicas in enumerate(split(pods, -(-pods // REPLICAS))):
        await client.create(DEPLOYMENTS, localcluster.workload(f'load-{pods}-{n}', replicas=replicas))
    while True:
        found = (await client.list(DEPLOYMENTS, 'default')).items
        if all(status_of(d).get('readyReplicas') == d['spec']['replicas'] for d in found):
            return
        await asyncio.sleep(max(PROBE_S, pods * POLL_S_PER_POD))


async def _probe(data: Path, env: Env, latencies: list[float], over: asyncio.Event) -> None:
    """Send an ordinary user's requests at a fixed rate, so that a stall counts in full.

    An administrator would bypass flow control.
    """
    meta = {'name': 'probe', 'namespace': 'default'}
    headers = {'Impersonate-User': 'probe', 'Content-Type': 'application/merge-patch+json'}

    async def ask(n: int) -> None:
        method, body = ('PATCH', {'data': {'n': str(n)}}) if n % 2 else ('GET', None)
        began = now()
        async with await client.request(method, CONFIGMAPS.path('default', 'probe'), body=body, headers=headers) as got:
            await got.read()
            got.raise_for_status()
        latencies.append(now() - began)

    async with await _connect(data, env) as client, asyncio.TaskGroup() as group:
        role = {'kind': 'ClusterRole', 'name': 'cluster-admin'}
        user = {'kind': 'User', 'name': 'probe'}
        await client.create(BINDINGS, {'metadata': meta, 'roleRef': role, 'subjects': [user]})
        await client.create(CONFIGMAPS, {'metadata': meta})
        for n in itertools.takewhile(lambda _: not over.is_set(), itertools.count()):
            group.create_task(ask(n))
            await asyncio.sleep(PROBE_S)


async def _verify(data: Path, env: Env, nodes: int, pods: int) -> None:
    async with await _connect(data, env) as client:
        ready = sum(condition_is(node, 'Ready') for node in (await client.list(NODES)).items)
        addresses = {p['status']['podIP'] for p in (await client.list(PODS)).items if p['status']['phase'] == 'Running'}
    if (ready, len(addresses)) != (nodes, pods):
        raise RuntimeError(f'{ready} of {nodes} nodes are Ready, and {len(addresses)} of {pods} pods run')
