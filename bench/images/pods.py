"""100 pods of one image beside 100 `host:` pods: CPU time of the whole cluster, memory and disk space."""

import asyncio
import contextlib
import json
from collections.abc import AsyncIterator, Sequence
from dataclasses import dataclass
from pathlib import Path

import psutil

from bench.common import now
from bench.figures import Figures, emit
from bench.images.lab import Lab, processes_cpu_s
from bench.images.start import SLEEP
from bench.pods import Watcher, make_pod
from kclient.api import Client
from kclient.kubeconfig import load
from kcore.env import Env
from kcore.meta.gvk import PODS
from kcore.tasks import start
from knode.node.machine import short_hash
from knode.runtime.disk import disk_usage
from tests.support.registry.recipes import busybox

COUNT = 100
SETTLE_S = 5.0
"""Time for the agent to send its queued events and statuses, which are part of the cost."""
TIMEOUT_S = 90.0
KERNEL_MEMORY = ('SUnreclaim', 'KernelStack', 'PageTables', 'Percpu')


@dataclass
class Pods:
    client: Client
    watcher: Watcher

    async def run(self, names: Sequence[str], image: str, command: Sequence[str] = SLEEP) -> None:
        for name in names:
            pod = make_pod(name, 'node-1', command)
            pod['metadata']['labels']['name'] = name
            pod['spec']['containers'][0] |= {'image': image, 'imagePullPolicy': 'IfNotPresent'}
            await self.client.create(PODS, pod)
        await asyncio.wait_for(self.watcher.until_running(set(names)), TIMEOUT_S)


@contextlib.asynccontextmanager
async def connected(data: Path) -> AsyncIterator[Pods]:
    env = Env.real()
    async with Client(load(data / 'kubeconfig', env), env, user_agent='bench') as client, asyncio.TaskGroup() as group:
        pods = Pods(client, Watcher(client))
        watching = start(group, 'watch', pods.watcher.run())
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
    network = short_hash(min(load(data / 'kubeconfig', Env.real()).servers))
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
