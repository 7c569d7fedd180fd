"""The CPU and memory of nodes and pods over the last minutes, which the dashboard shows when a graph is opened.

`?history=true` on a list of metrics.k8s.io returns the sums over the selected pods or nodes, deleted ones included. It
needs the same right as the list. Simulated nodes have no history.
"""

from array import array
from collections.abc import Callable, Iterable, Mapping, Sequence
from dataclasses import dataclass, field
from typing import NamedTuple, NoReturn

from kapi.storage.cache import Cache
from kapi.usage.figures import NodeUsageCache
from kcore import routine
from kcore.contracts.simulation import SIMULATED
from kcore.env import Clock
from kcore.meta.objects import Obj, condition_is, labels_of, name_of, uid_of

PERIOD_S = 15.0
"""The interval between two samples of usage."""
SAMPLES = 60
"""How many samples are kept. They are only in memory, so a restart begins anew."""
NODES_MAX = 100
"""A cluster with more real nodes than this has no usage history."""
SERIES_MAX = 5_000
"""The most pods and nodes whose usage is recorded. Further ones are left out."""
LABEL_CHARS_MAX = 4_096
"""The usage of a pod whose labels are longer than this in total is not recorded."""
_NODES = '/registry/nodes/'
_LEASES = '/registry/coordination.k8s.io/leases/kube-node-lease/'


class UsageSubject(NamedTuple):
    """The pod whose usage is recorded, or the node if there is no namespace."""

    namespace: str
    name: str
    node: str = ''
    tenant: str = ''
    """The uid of the namespace. A later namespace of the same name does not see these figures."""


def _ring() -> array[float]:
    return array('f', bytes(4 * SAMPLES))


@dataclass(slots=True)
class _Series:
    labels: Mapping[str, str] = field(default_factory=dict)
    cores: array[float] = field(default_factory=_ring)
    memory: array[float] = field(default_factory=_ring)
    """The memory samples in bytes; 0 where there is no sample."""


class UsageTrends:
    def __init__(self, figures: NodeUsageCache, cache: Cache, clock: Clock) -> None:
        self._figures = figures
        self._cache = cache
        self._clock = clock
        self._series: dict[UsageSubject, _Series] = {}
        self._times = [(0, 0.0)] * SAMPLES
        """The number and the monotonic time of each sampling round. A round has the same index in all ring buffers."""
        self._rounds = 0

    async def run(self) -> NoReturn:
        while True:
            await routine.sleep(PERIOD_S)
            await self.sample()

    async def sample(self) -> None:
        nodes = self._live_nodes()
        summaries = await self._figures.of(nodes)
        slot = self._rounds % SAMPLES
        self._rounds = self._rounds + 1
        self._times[slot] = self._rounds, self._clock.monotonic()
        for subject, series in list(self._series.items()):
            series.cores[slot] = series.memory[slot] = 0
            if not any(series.memory):
                del self._series[subject]
        for node in nodes:
            name = name_of(node)
            summary = summaries.get(name)
            if summary:
                self._record(UsageSubject('', name), labels_of(node), [summary['node']], slot)
                for stats in summary['pods']:
                    namespace = stats['podRef']['namespace']
                    pod = stats['podRef']['name']
                    entry = self._cache.peek(f'/registry/pods/{namespace}/{pod}')
                    if entry and f'"nodeName":"{name}"'.encode() in entry.value:
                        subject = UsageSubject(namespace, pod, name, self._tenant(namespace))
                        self._record(subject, entry.labels, stats['containers'], slot)

    def _live_nodes(self) -> list[Obj]:
        """The ready nodes that have an agent, which a Lease shows. None in a cluster with more than NODES_MAX."""
        real = [e for e in self._cache.resource(_NODES).select(_NODES) if SIMULATED not in e.labels]
        nodes = [entry.obj for entry in real] if len(real) <= NODES_MAX else []
        return [node for node in nodes if condition_is(node, 'Ready') and self._cache.peek(_LEASES + name_of(node))]

    def _tenant(self, namespace: str) -> str:
        entry = self._cache.peek(f'/registry/namespaces/{namespace}') if namespace else None
        return uid_of(entry.obj) if entry else ''

    def _record(self, subject: UsageSubject, labels: Mapping[str, str], parts: Sequence[Obj], slot: int) -> None:
        """Record a sample of a pod or node as the sum of its `parts`, such as containers.

        As in the metrics API, there is no sample until each part has a CPU rate.
        """
        rates = [(part.get('cpu') or {}).get('usageNanoCores') for part in parts]
        is_full = subject not in self._series and len(self._series) >= SERIES_MAX
        if None in rates or is_full or sum(len(k) + len(v) for k, v in labels.items()) > LABEL_CHARS_MAX:
            return
        series = self._series.get(subject) or self._series.setdefault(subject, _Series())
        series.labels = labels
        series.cores[slot] = sum(filter(None, rates)) / 1e9
        series.memory[slot] = sum((part.get('memory') or {}).get('workingSetBytes') or 0 for part in parts)

    def total(self, wanted: Callable[[UsageSubject, Mapping[str, str]], bool]) -> list[Obj]:
        """The summed usage of the wanted pods or nodes at each sample, oldest first. Deleted ones count too."""
        chosen = [
            series
            for subject, series in self._series.items()
            if wanted(subject, series.labels) and subject.tenant == self._tenant(subject.namespace)
        ]
        now = self._clock.monotonic()
        cores = _sums(s.cores for s in chosen)
        memory = _sums(s.memory for s in chosen)
        return [
            {'round': number, 'ageSeconds': round(now - at, 1), 'cpu': round(cpu, 6), 'memory': int(used)}
            for (number, at), cpu, used in sorted(zip(self._times, cores, memory, strict=False))
            if used
        ]


def _sums(rings: Iterable[array[float]]) -> list[float]:
    return list(map(sum, zip(*rings, strict=True)))
