"""A scheduler process binds waiting pods through an API server (TLS, RBAC, default limits) and three store members.

The rate counts from the first binding to the last. Most `Scheduled` events follow afterwards:
`with_events_per_s` counts until the last of them, and `events_cpu_us` is that phase's CPU time in all processes.
"""

import asyncio
import subprocess
import sys
import tempfile
from pathlib import Path

import orjson
import uvloop

from bench.api.harness import PODS, create_all
from bench.common import Target, kstore, now
from bench.schedule.alone import check_placements
from bench.schedule.workloads import node, pod
from kcore.env import Env
from kubeling.cluster.pki.certificates import Authority
from kubeling.cluster.pki.credentials import kubeconfig
from kubeling.cluster.plan import MANAGER, SCHEDULER
from tests.lab.apiserver import Server, connected, request, serving
from tests.lab.usage import cpu_s

PATIENCE_S = 120.0
EVENTS = '/api/v1/namespaces/default/events'


def measure(nodes: int, pods: int) -> dict[str, float]:
    with kstore() as store, tempfile.TemporaryDirectory(prefix='bench-') as directory:
        storage = 'kstore://' + ','.join(f'{host}:{port}' for host, port in store.endpoints)
        with serving(storage, Path(directory), flags=()) as (server, _):
            return uvloop.run(_measure(store, server, _command(server, Path(directory)), nodes, pods))


def _command(server: Server, directory: Path) -> list[str]:
    authority = Authority(directory / 'pki', Env.real())
    argv = [sys.executable, '-m', 'kcontrol', '--identity', 'bench', '--controllers', '']
    for flag, leaf in (('kubeconfig', MANAGER), ('scheduler-kubeconfig', SCHEDULER)):
        ca, certificate, key = (path.read_bytes() for path in (authority.file, *authority.ensure(leaf)))
        (directory / flag).write_bytes(
            kubeconfig([f'https://127.0.0.1:{server.port}'], ca, certificate, key, leaf.user)
        )
        argv += [f'--{flag}', str(directory / flag)]
    return argv


async def _measure(store: Target, server: Server, argv: list[str], nodes: int, pods: int) -> dict[str, float]:
    machines = [node(i, zones=3) for i in range(nodes)]
    unready = [{'key': 'node.kubernetes.io/not-ready', 'operator': 'Exists'}]  # no controller removes the taint
    await create_all(server, '/api/v1/nodes', map(orjson.dumps, machines))
    await create_all(server, PODS, (orjson.dumps(pod(i, tolerations=unready)) for i in range(pods)))
    async with connected(server, 3) as (one, two, three), asyncio.timeout(PATIENCE_S):
        bindings = _Watch(await one.stream(request('GET', f'{PODS}?watch=1&fieldSelector=spec.nodeName!%3D')))
        events = _Watch(await two.stream(request('GET', f'{EVENTS}?watch=1&fieldSelector=reason%3DScheduled')))
        scheduler = await asyncio.create_subprocess_exec(*argv, stderr=subprocess.DEVNULL)
        try:
            roles = {'scheduler': [scheduler.pid], 'api': [server.pid], 'store': store.pids}
            began = await bindings.reaches(1)
            idle = _cpu(roles)
            bound = await bindings.reaches(pods)
            busy = _cpu(roles)
            reported = await events.reaches(pods)
            done = _cpu(roles)
        finally:
            assert scheduler.returncode is None, f'the scheduler exited with {scheduler.returncode}'
            scheduler.kill()
            await scheduler.wait()
        check_placements(machines, orjson.loads((await three.call(request('GET', PODS)))[1])['items'])
    seconds = {role: busy[role] - idle[role] for role in roles} | {'events': sum(done.values()) - sum(busy.values())}
    rates = {'pods_per_s': pods / (bound - began), 'with_events_per_s': pods / (reported - began)}
    return rates | {f'{role}_cpu_us': spent / pods * 1e6 for role, spent in seconds.items()}


def _cpu(roles: dict[str, list[int]]) -> dict[str, float]:
    return {role: sum(map(cpu_s, pids)) for role, pids in roles.items()}


class _Watch:
    """Counts the lines of a chunked response."""

    def __init__(self, reader: asyncio.StreamReader) -> None:
        self._reader = reader
        self._seen = 0

    async def reaches(self, count: int) -> float:
        """The time at which `count` events have arrived."""
        while self._seen < count:
            size = int(await self._reader.readline(), 16)
            self._seen += (await self._reader.readexactly(size + 2)).count(b'\n') - 1
        return now()
