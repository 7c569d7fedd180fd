"""Both values of `--pod-network` side by side: a pod's start, traffic between pods, and the cost of a further node.

The ratios are to the loopback mode, or with `--against` to another checkout. The clusters are measured in turn, so that
a drift of the machine hits all.
"""

import asyncio
import contextlib
import statistics
import time
from collections.abc import Iterator, Mapping
from functools import partial
from pathlib import Path
from typing import NamedTuple

from bench.common import now
from bench.figures import Figures, emit
from bench.images import traffic
from bench.images.lab import Lab, processes_cpu_s
from bench.images.pods import connected, footprint_kib, processes
from kubeling.testing import LocalCluster
from tests.lab.localcluster import directory, up
from tests.support.paths import ROOT
from tests.support.registry.recipes import busybox

FLAGS = ('--stores=1', '--image-sources=registry')
PODS_PER_ROUND = 10
NODES = 8
SETTLE_S = 0.5
"""Time for an agent to send its queued events and statuses, which are part of the cost."""


class Side(NamedTuple):
    name: str
    checkout: Path
    flags: tuple[str, ...] = ()

    @contextlib.contextmanager
    def cluster(self, nodes: int) -> Iterator[tuple[Path, float]]:
        """Yield the data directory of a new cluster, and the seconds that its start took."""
        with directory(self.checkout) as data:
            began = now()
            up(data, *FLAGS, *self.flags, f'--nodes={nodes}', checkout=self.checkout, KNODE_PODS='250')
            yield data, now() - began


def _sides(lab: Lab) -> list[Side]:
    own = [Side(mode, ROOT, (f'--pod-network={mode}',)) for mode in ('loopback', 'private')]
    return [Side('checkout', lab.settings.against), *own] if lab.settings.against else own


def _turns(lab: Lab, per_run: int = 1) -> Iterator[tuple[int, Side]]:
    """Yield each round's number with each side. The rounds begin with different sides."""
    sides = _sides(lab)
    for n in range(lab.settings.runs * lab.count(per_run)):
        yield from ((n, sides[(n + i) % len(sides)]) for i in range(len(sides)))


def _report(case: str, figures: Mapping[str, Figures]) -> None:
    base = next(iter(figures))
    for name, measured in figures.items():
        emit('images', f'{name}: {case}', measured, None if name == base else (base, figures[base]))


def running(lab: Lab) -> None:
    with contextlib.ExitStack() as stack:
        clusters = {side.name: stack.enter_context(side.cluster(1))[0] for side in _sides(lab)}
        _traffic(lab, clusters)
        _starts(lab, clusters)


def _traffic(lab: Lab, clusters: Mapping[str, Path]) -> None:
    servers = {name: asyncio.run(traffic.deploy(lab, data)) for name, data in clusters.items()}
    for mode in list(traffic.MODES)[: lab.count(len(traffic.MODES))]:
        for at, path in enumerate(('pod to pod', 'pod to Service')):
            figures = {name: Figures() for name in clusters}
            for _, side in _turns(lab):
                in_pod = partial(LocalCluster(clusters[side.name]).kctl, 'exec', 'client', '--')
                figures[side.name].add(**traffic.load(lab, mode, in_pod, servers[side.name][at], traffic.PORT))
            _report(f'{path}, {mode}', figures)


def _starts(lab: Lab, clusters: Mapping[str, Path]) -> None:
    """Measure the time from a pod's creation until it is reported as running.

    CPU time is that of the agent and its helpers.
    """
    image = lab.image(busybox)
    figures = {name: Figures() for name in clusters}

    async def start(data: Path, names: list[str]) -> list[float]:
        times = []
        async with connected(data) as pods:
            for name in names:
                began = now()
                await pods.run([name], image)
                times.append(now() - began)
        await asyncio.sleep(SETTLE_S)
        return times

    for data in clusters.values():
        asyncio.run(start(data, ['warm']))
    for n, side in _turns(lab, 2):
        data = clusters[side.name]
        names = [f'pod-{n}-{i}' for i in range(lab.count(PODS_PER_ROUND))]
        before = processes_cpu_s(processes(data, 'node'))
        times = asyncio.run(start(data, names))
        cpu_s = processes_cpu_s(processes(data, 'node')) - before
        figures[side.name].add(wall_ms=1000 * statistics.median(times), cpu_ms=1000 * cpu_s / len(names))
    _report('start of a pod', figures)


def further_node(lab: Lab) -> None:
    """Measure the cost of one more node, by comparing a cluster of one node with one that has NODES more."""
    figures = {side.name: Figures() for side in _sides(lab)}
    more = lab.count(NODES)
    for _, side in _turns(lab):
        small = _new_cluster(side, 1)
        large = _new_cluster(side, 1 + more)
        figures[side.name].add(**{name: (large[name] - small[name]) / more for name in small})
    _report('a further node', figures)


def _new_cluster(side: Side, nodes: int) -> dict[str, float]:
    with side.cluster(nodes) as (data, wall_s):
        time.sleep(SETTLE_S)
        cpu_s = processes_cpu_s(processes(data))
        pss_mb = footprint_kib(data)['pss'] * 1024 / 1e6
    return {'wall_ms': 1000 * wall_s, 'cpu_ms': 1000 * cpu_s, 'pss_mb': pss_mb}
