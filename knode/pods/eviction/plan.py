"""The decisions of eviction, as pure functions of thresholds, measured levels and the pods' usage.

Theory: `step` is the kubelet's synchronize loop without I/O. A threshold is met below its value and left only
when the signal is above it by the minimum reclaim; a condition lasts as long as one of its thresholds was met within
the transition period; a soft threshold counts once it has been met for its grace. Pods that use more than they asked
for go first, then the less important ones, then those furthest over. Source: pkg/kubelet/eviction/
eviction_manager.go, helpers.go.
"""

from collections.abc import Iterable, Mapping, Sequence
from dataclasses import dataclass, field

from kcore.meta import quantity
from kcore.meta.objects import Obj, get_path, name_of
from kcore.meta.podresources import in_integers, pod_total
from kcore.meta.tolerations import tolerated
from knode.node.thresholds import CONDITION_OF_SIGNAL, RESOURCE_OF_SIGNAL, SignalLevel, Threshold
from knode.pods.model import containers_of
from knode.pods.resources import is_critical, limit, qos_class, requests

TRANSITION_S = 300.0
MEMORY_PRESSURE_TAINT = {'key': 'node.kubernetes.io/memory-pressure', 'effect': 'NoSchedule'}


@dataclass(frozen=True, slots=True)
class EvictionState:
    """The state that one eviction check passes to the next."""

    met: frozenset[Threshold] = frozenset()
    """The thresholds that are met and past their grace period."""
    since: Mapping[Threshold, float] = field(default_factory=dict)
    """When each threshold that is met now was first met, in monotonic seconds."""
    seen: Mapping[str, float] = field(default_factory=dict)
    """When each condition was last observed."""


@dataclass(frozen=True, slots=True)
class EvictionStep:
    """The result of one eviction check."""

    state: EvictionState
    conditions: frozenset[str]
    due: Threshold | None
    """The threshold for which pods have to be evicted, if any."""


def step(
    state: EvictionState,
    thresholds: Iterable[Threshold],
    levels: Mapping[str, SignalLevel],
    now: float,
    transition_s: float = TRANSITION_S,
) -> EvictionStep:
    met = {t for t in thresholds if _is_met(t, levels, with_reclaim=t in state.met)}
    since = {t: state.since.get(t, now) for t in met}
    seen = {**state.seen, **{CONDITION_OF_SIGNAL[t.signal]: now for t in met}}
    conditions = frozenset(c for c, at in seen.items() if now == at or now - at < transition_s)
    past = frozenset(t for t in met if now - since[t] >= t.grace_s)
    # Memory first: without it nothing else can be done.
    order = sorted(past, key=lambda t: (not t.signal.startswith('memory'), t.signal, t.grace_s))
    return EvictionStep(EvictionState(past, since, seen), conditions, order[0] if order else None)


def _is_met(t: Threshold, levels: Mapping[str, SignalLevel], *, with_reclaim: bool) -> bool:
    level = levels.get(t.signal)
    if level is None or not level.capacity:
        return False
    least = t.least.of(level.capacity) + (t.reclaim.of(level.capacity) if with_reclaim else 0)
    return level.available < least


@dataclass(frozen=True, slots=True)
class Used:
    """The resources that one pod uses, in total and by container name."""

    pod: Obj
    memory: Mapping[str, int] = field(default_factory=dict)
    disk: Mapping[str, int] = field(default_factory=dict)
    """Bytes of logs and of the writable layer, by container."""
    volumes: Mapping[str, int] = field(default_factory=dict)
    """Bytes in each emptyDir; 0 for a tmpfs of the pod, whose size the kernel limits."""
    inodes: int = 0
    processes: int = 0

    def total(self, resource: str) -> int:
        match resource:
            case 'memory':
                return sum(self.memory.values())
            case 'ephemeral-storage':
                volumes = self.pod['spec'].get('volumes') or ()
                in_memory = {v['name'] for v in volumes if (v.get('emptyDir') or {}).get('medium')}
                on_disk = (size for name, size in self.volumes.items() if name not in in_memory)
                return sum(self.disk.values()) + sum(on_disk)
            case 'inodes':
                return self.inodes
        return self.processes


def ranked(pods: Iterable[Used], signal: str) -> list[Used]:
    """The pods in the order of eviction. Critical pods are never evicted."""
    resource = RESOURCE_OF_SIGNAL[signal]

    def key(used: Used) -> tuple[bool, int, int]:
        asked = requests(used.pod).get(resource, 0)
        over = used.total(resource) - asked
        exceeds = over > 0 if resource in {'memory', 'ephemeral-storage'} else True
        return not exceeds, int(used.pod['spec'].get('priority') or 0), -over

    return sorted((u for u in pods if not is_critical(u.pod)), key=key)


def message(used: Used, threshold: Threshold, levels: Mapping[str, SignalLevel]) -> str:
    resource = RESOURCE_OF_SIGNAL[threshold.signal]
    level = levels[threshold.signal]
    least, available = (_shown(n, resource) for n in (threshold.least.of(level.capacity), level.available))
    text = f'The node was low on resource: {resource}. Threshold quantity: {least}, available: {available}. '
    by_container = {'memory': used.memory, 'ephemeral-storage': used.disk}.get(resource, {})
    whole = get_path(used.pod, 'spec.resources.requests.memory') if resource == 'memory' else None
    if whole:
        text += (
            f'Pod {name_of(used.pod)} was using {_shown(used.total(resource), resource)}, request is {whole}, '
            f'has larger consumption of {resource}. '
        )
    for c, _ in containers_of(used.pod['spec']):
        asked = ((c.get('resources') or {}).get('requests') or {}).get(resource, '0')
        amount = by_container.get(c['name'], 0)
        if amount > quantity.value(asked):
            text += (
                f'Container {c["name"]} was using {_shown(amount, resource)}, request is {asked}, '
                f'has larger consumption of {resource}. '
            )
    return text


def _shown(amount: int, resource: str) -> str:
    return quantity.format(amount, 'BinarySI') if resource in {'memory', 'ephemeral-storage'} else str(amount)


def over_own_limit(used: Used) -> tuple[str, str]:
    """The signal and message for a pod that exceeds its own storage limits; both are empty if it does not."""
    spec = used.pod['spec']
    for v in spec.get('volumes') or ():
        source = v.get('emptyDir') or {}
        size = source.get('sizeLimit')
        if size and used.volumes.get(v['name'], 0) > quantity.value(size) > 0:
            return 'emptydirfs.limit', f'Usage of EmptyDir volume "{v["name"]}" exceeds the limit "{size}". '
    containers = [*(spec.get('containers') or ()), *(spec.get('initContainers') or ())]
    limits = {c['name']: limit(c, 'ephemeral-storage') for c in containers}
    whole = pod_total(spec, 'limits', in_integers).get('ephemeral-storage', 0)
    if whole and used.total('ephemeral-storage') > whole:
        most = quantity.format(whole, 'BinarySI')
        text = f'Pod ephemeral local storage usage exceeds the total limit of containers {most}. '
        return 'ephemeralpodfs.limit', text
    for name, most_bytes in limits.items():
        if most_bytes and used.disk.get(name, 0) > most_bytes:
            shown = quantity.format(most_bytes, 'BinarySI')
            text = f'Container {name} exceeded its local ephemeral storage limit "{shown}". '
            return 'ephemeralcontainerfs.limit', text
    return '', ''


def refusal(pod: Obj, conditions: Sequence[str]) -> str:
    """Why a node with these conditions refuses the pod; empty if it admits it."""
    if not conditions or is_critical(pod):
        return ''
    if list(conditions) == ['MemoryPressure'] and (
        qos_class(pod['spec']) != 'BestEffort' or tolerated(pod, MEMORY_PRESSURE_TAINT)
    ):
        return ''
    return f'The node had condition: [{" ".join(conditions)}]. '
