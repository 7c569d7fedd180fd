"""The cluster in three terminals: close any one and the other two carry on."""

from __future__ import annotations

import asyncio
import base64
import contextlib
import json
import sys
import time
from collections.abc import Callable, Iterator
from dataclasses import replace

import psutil
import pytest

from kclient.api import Client
from kclient.errors import AlreadyExists, Conflict, Forbidden, ServerFailed, Timeout, Unavailable
from kclient.kubeconfig import load
from kcontrol.kinds import RESOURCEQUOTAS
from kcore.env import Env
from kcore.meta.gvk import SECRETS
from kcore.meta.objects import is_pod_ready
from kctl.local import pods
from kctl.local.processes import survivors
from tests.e2e.conftest import ROOT, LocalCluster
from tests.hush import hushed, leaks
from tests.support.terminals import Window
from tests.support.waiting import WITHIN_S, until_sync

pytestmark = [pytest.mark.e2e, pytest.mark.needs('minutes')]


class Machines:
    """Three terminals that each run `kctl cluster server` on one data directory."""

    def __init__(self, cluster: LocalCluster) -> None:
        self.cluster = cluster
        self.windows: dict[int, Window] = {}

    def start(self, *numbers: int) -> None:
        where = ('--data-dir', str(self.cluster.data), '--port-base', str(self.cluster.port_base))
        for n in numbers:
            self.windows[n] = Window(self.cluster.environment)
            self.windows[n].run([sys.executable, '-m', 'kctl', 'cluster', 'server', str(n), *where])
        for n in numbers:
            self.windows[n].shows(f'api-{n} ready', f'node-{n} ready', f'manager-{n} ready', 'leads the store')

    def ready_pods(self) -> list[str]:
        """The nodes of the pods that are Ready."""
        found = json.loads(self.cluster.kubectl('get', 'pods', '-o', 'json').stdout)['items']
        return [pod['spec']['nodeName'] for pod in found if is_pod_ready(pod)]

    def shims(self) -> list[psutil.Process]:
        return list(pods.running(self.cluster.data, ('node-1', 'node-2', 'node-3'), Env.real()))


@pytest.fixture
def machines(new_cluster: Callable[[], LocalCluster]) -> Iterator[Machines]:
    three = Machines(new_cluster())
    try:
        three.start(1, 2, 3)
        yield three
    finally:
        for window in three.windows.values():
            window.close()


@pytest.mark.parametrize('closed', [1, 2, 3])
def test_any_terminal_can_be_closed_and_nothing_is_left_after_the_last(machines: Machines, closed: int) -> None:
    cluster = machines.cluster
    others = [n for n in (1, 2, 3) if n != closed]
    cluster.kubectl('wait', 'nodes', '--all', '--for=condition=Ready', '--timeout=60s')
    cluster.kubectl('apply', '-f', str(ROOT / 'examples' / 'hello.yaml'))
    cluster.kubectl('scale', 'deployment', 'hello', '--replicas=6')
    before = until_sync(machines.ready_pods, lambda nodes: len(nodes) == 6, every_s=0.25)
    assert f'node-{closed}' in before

    began = time.monotonic()
    machines.windows[closed].close()
    until_sync(machines.ready_pods, lambda nodes: len(nodes) == 6 and f'node-{closed}' not in nodes, every_s=0.25)
    print(f'The pods of terminal {closed} were Ready elsewhere after {time.monotonic() - began:.1f} s.')
    for n in others:
        machines.windows[n].shows(
            f'store-{closed} is lost; the store has 2 of 3 members',
            f'node-{closed} is not Ready',
            f'of hello moved from node-{closed} to node-',
        )
    for attempt in range(3):
        cluster.kubectl('create', 'configmap', f'written-{attempt}')
    assert cluster.kctl('exec', 'deploy/hello', '--', 'echo', 'failed over').stdout == 'failed over\n'
    assert 'refused' in cluster.kubectl('--context', f'kubeling-{closed}', 'get', 'nodes', check=False).stderr

    machines.start(closed)
    machines.windows[others[0]].shows(f'store-{closed} is back; the store has 3 of 3 members')
    for n in (1, 2, 3):
        cluster.kubectl('--context', f'kubeling-{n}', 'get', 'configmap', 'written-2')

    started = [*cluster.processes(), *(p for shim in machines.shims() for p in (shim, *shim.children(recursive=True)))]
    for n in others:
        machines.windows[n].close()
    machines.windows[closed].shows('the majority is lost')
    machines.windows[closed].close()
    assert survivors(started, WITHIN_S) == []
    assert cluster.processes() == []


def test_the_same_machine_cannot_run_twice(machines: Machines) -> None:
    second = machines.cluster.kctl('cluster', 'server', '2', '--data-dir', str(machines.cluster.data), check=False)
    assert second.returncode == 1
    assert 'server-2' in second.stderr
    assert 'already runs' in second.stderr


async def test_a_quota_is_exact_while_the_stores_leader_dies_and_no_secret_is_stored_in_clear(
    machines: Machines,
) -> None:
    cluster, env = machines.cluster, Env.real()
    cluster.kctl('create', 'namespace', 'narrow')
    base = load(cluster.data / 'kubeconfig', env)
    assert len(base.servers) == 3
    limit = {'metadata': {'name': 'q', 'namespace': 'narrow'}, 'spec': {'hard': {'secrets': '10'}}}
    async with contextlib.AsyncExitStack() as stack:
        clients = [
            await stack.enter_async_context(Client(replace(base, servers=(s,), origin=None), env, user_agent='test'))
            for s in base.servers
        ]
        await clients[0].create(RESOURCEQUOTAS, limit)
        for client in clients:
            await client.get(RESOURCEQUOTAS, 'q', 'narrow')

        async def create(n: int) -> bool:
            """Whether the Secret exists; unclear answers are asked again."""
            meta = {'name': f's{n}', 'namespace': 'narrow'}
            while True:
                try:
                    await clients[n % 3].create(SECRETS, {'metadata': meta, 'stringData': {'password': hushed('10')}})
                except AlreadyExists:
                    return True
                except Forbidden:
                    return False
                except (Unavailable, Timeout, ServerFailed, Conflict):
                    await asyncio.sleep(0.05)
                else:
                    return True

        async with asyncio.TaskGroup() as group:
            creating = [group.create_task(create(n)) for n in range(50)]
            await asyncio.wait(creating, return_when=asyncio.FIRST_COMPLETED)
            killing = group.create_task(asyncio.to_thread(cluster.kill, 'store-leader'))
        assert 'store' in killing.result()
        assert sorted(t.result() for t in creating) == [False] * 40 + [True] * 10
        held = [s for s in (await clients[1].list(SECRETS, 'narrow')).items if s['metadata']['name'].startswith('s')]
        assert {base64.b64decode(s['data']['password']).decode() for s in held} == {hushed('10')}
        assert len(held) == 10
    assert leaks(cluster.data) == []
