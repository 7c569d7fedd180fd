"""100 pods of one image beside 100 `host:` pods: CPU time of the whole cluster, memory and disk space."""

import asyncio
import contextlib
import json
from collections.abc import AsyncIterator, Sequence
from pathlib import Path

import psutil

from bench.common import now
from bench.figures import Figures, emit
from bench.images.lab import Lab, processes_cpu_s
from bench.images.start import SLEEP
from kclient.api import Client
from kclient.kubeconfig import load
from kcore.env import Env
from kcore.meta.gvk import PODS
from kcore.tasks import start
from knode.node.naming import pod_networks_name
from knode.runtime.disk import disk_usage
from tests.support.registry.recipes import busybox

COUNT = 100
SETTLE_S = 5.0
"""Time for the agent to send its queued events and statuses, which are part of the cost."""
TIMEOUT_S = 90.0
KERNEL_MEMORY = ('SUnreclaim', 'KernelStack', 'PageTables', 'Percpu')


class Pods:
    """Creates pods on the first node, and knows which have run."""

    def __init__(self, client: Client) -> None:
        self.client = client
        self._running: set[str] = set()
        self._changed = asyncio.Event()

    async def watch(self) -> None:
        version = (await self.client.list(PODS, 'default')).resource_version
        while True:
            async for event in self.client.watch(PODS, 'default', resource_version=version):
                version = event.object['metadata']['resourceVersion']
                if event.object.get('status', {}).get('phase') == 'Running':
                    self._running.add(event.object['metadata']['name'])
                    self._changed.set()

    async def run(self, names: Sequence[str], image: str, command: Sequence[str] = SLEEP) -> None:
        container = {'name': 'c', 'image': image, 'imagePullPolicy': 'IfNotPresent', 'command': list(command)}
        spec = {
            'nodeName': 'node-1',
            'terminationGracePeriodSeconds': 1,
            'containers': [container],
            'restartPolicy': 'Never',
        }
        for name in names:
            metadata = {'name': name, 'namespace': 'default', 'labels': {'bench': 'pods', 'name': name}}
            await self.client.create(PODS, {'metadata': metadata, 'spec': spec})
        async with asyncio.timeout(TIMEOUT_S):
            while not self._running.issuperset(names):
                self._changed.clear()
                await self._changed.wait()


@contextlib.asynccontextmanager
async def connected(data: Path) -> AsyncIterator[Pods]:
    env = Env.real()
    async with Client(load(data / 'kubeconfig', env), env, user_agent='bench') as client, asyncio.TaskGroup() as group:
        pods = Pods(client)
        watching = start(group, 'watch', pods.watch())
        yield pods
        watching.cancel()


async def measure(lab: Lab, data: Path) -> None:
    """Measure both sets of pods. Both stay until the end: on some file systems, deleted files slow down new ones."""
    count = lab.count(COUNT)
    settle_s = 0 if lab.settings.smoke else SETTLE_S
    images = {'process': f'host:{SLEEP[0]}', 'image': lab.image(busybox)}
    figures = dict[str, Figures]()
    async with connected(data) as pods:
        for kind, image in images.items():
            await pods.run([f'{kind}-warm'], image)
        for kind, image in images.items():
            before = footprint_kib(data)
            cpu = processes_cpu_s(processes(data))
            began = now()
            await pods.run([f'{kind}-{n}' for n in range(count)], image)
            figures[kind] = Figures({'wall_s': [now() - began]})
            await asyncio.sleep(settle_s)
            figures[kind].add(cpu_s=processes_cpu_s(processes(data)) - cpu)
            figures[kind].add(**{f'{k}_kib_per_pod': (v - before[k]) / count for k, v in footprint_kib(data).items()})
    ours = figures['image']
    plain = figures['process']
    ours.add(added_cpu_s=ours.median('cpu_s') - plain.median('cpu_s'))
    emit('images', f'{count} pods', ours, ('process pods', plain))


def processes(data: Path, role: str = '*') -> set[psutil.Process]:
    """The components of a role, the detached holder of the pod networks, and their descendants."""
    roots = [psutil.Process(json.loads(file.read_text())['pid']) for file in (data / 'run').glob(f'{role}-*.pid')]
    network = pod_networks_name(load(data / 'kubeconfig', Env.real()).servers)
    roots += [p for p in psutil.process_iter(['cmdline']) if network in ' '.join(p.info['cmdline'] or ())]
    return {process for root in roots for process in (root, *root.children(recursive=True))}


def _pss_bytes(process: psutil.Process) -> int:
    try:
        return int(process.memory_full_info().pss)
    except psutil.NoSuchProcess:  # it has ended since it was listed, as a command of `exec` does
        return 0


def footprint_kib(data: Path) -> dict[str, float]:
    """The cluster's memory and disk usage. Kernel memory is that of the whole machine, which must be quiet."""
    meminfo = dict(line.split(':') for line in Path('/proc/meminfo').read_text().splitlines())
    return {
        'pss': sum(map(_pss_bytes, processes(data))) / 1024,
        'kernel': sum(int(meminfo[name].split()[0]) for name in KERNEL_MEMORY),
        'disk': disk_usage(data / 'node-1')[0] / 1024,
    }
