"""Conditions, taints and zones of nodes. Pure.

A node's heartbeats are its Lease and its Ready condition; after a silence longer than the grace its conditions are
Unknown. Conditions become NoSchedule taints at once. NoExecute taints, which evict, go through a limiter per zone: a
zone that lost most of its nodes more likely has a network problem than dead nodes.
Source: pkg/controller/nodelifecycle/node_lifecycle_controller.go.
"""

from collections.abc import Iterable, Mapping, Sequence
from dataclasses import dataclass, field
from datetime import datetime
from typing import Literal

from kcore.contracts.simulation import is_simulated
from kcore.meta.objects import Obj, get_condition, labels_of, spec_of, status_of
from kcore.meta.times import format_time, parse_time

NOT_READY = 'node.kubernetes.io/not-ready'
UNREACHABLE = 'node.kubernetes.io/unreachable'
UNSCHEDULABLE = 'node.kubernetes.io/unschedulable'
_PRESSURE = {
    'MemoryPressure': 'node.kubernetes.io/memory-pressure',
    'DiskPressure': 'node.kubernetes.io/disk-pressure',
    'PIDPressure': 'node.kubernetes.io/pid-pressure',
    'NetworkUnavailable': 'node.kubernetes.io/network-unavailable',
}
_OURS = frozenset({NOT_READY, UNREACHABLE, UNSCHEDULABLE, *_PRESSURE.values()})
_WATCHED = ('Ready', 'MemoryPressure', 'DiskPressure', 'PIDPressure')

EVICTIONS_PER_S = 0.1
"""How many nodes per second get their NoExecute taint in a zone that is not partially disrupted."""
SLOW_EVICTIONS_PER_S = 0.01
"""The eviction rate, in nodes per second, of a large zone that is partially disrupted. In a small one it is 0."""
UNHEALTHY_SHARE = 0.55
LARGE_ZONE_NODES = 50

Zone = Literal['Normal', 'PartialDisruption', 'FullDisruption']


@dataclass(slots=True)
class Heartbeat:
    """The time of a node's last heartbeat, by this process's monotonic clock."""

    beat: tuple[str, str] = ('', '')
    """The renewTime of the node's Lease and the heartbeat time of its Ready condition, as last seen."""
    since: float = 0.0
    lease_s: float = 0.0
    """The duration of a simulated node's lease, for which it may be silent."""

    def observe(self, node: Obj, lease: Obj | None, now: float) -> None:
        renewed = str(spec_of(lease or {}).get('renewTime') or '')
        beat = (renewed, str((get_condition(node, 'Ready') or {}).get('lastHeartbeatTime') or ''))
        if is_simulated(node):
            self.lease_s = spec_of(lease or {}).get('leaseDurationSeconds') or 0.0
        if beat != self.beat:
            self.beat = beat
            self.since = now


def silent_before_s(lease: Obj | None, now: datetime, most_s: float) -> float:
    """How long a node was silent before this controller first saw it. Bounded, because its clock may be behind."""
    renewed = spec_of(lease or {}).get('renewTime')
    return min(max((now - parse_time(renewed)).total_seconds(), 0.0), most_s) if renewed else 0.0


def silent(node: Obj, heart: Heartbeat, now: float, grace_s: float, startup_grace_s: float) -> bool:
    """Whether the node has sent no heartbeat for too long. A node that never posted a status gets longer."""
    posted = get_condition(node, 'Ready') is not None
    return now - heart.since > max(grace_s if posted else startup_grace_s, heart.lease_s)


def unknown_conditions(node: Obj, now: datetime) -> list[Obj]:
    """The node's conditions with the watched ones set to Unknown."""
    held = [dict(c) for c in status_of(node).get('conditions') or ()]
    by_type = {c.get('type'): c for c in held}
    for kind in _WATCHED:
        condition = by_type.get(kind)
        if condition is None:
            held.append(
                {
                    'type': kind,
                    'status': 'Unknown',
                    'reason': 'NodeStatusNeverUpdated',
                    'message': 'Kubelet never posted node status.',
                    'lastTransitionTime': format_time(now),
                    'lastHeartbeatTime': node['metadata'].get('creationTimestamp') or format_time(now),
                }
            )
        elif condition.get('status') != 'Unknown':
            condition |= {
                'status': 'Unknown',
                'reason': 'NodeStatusUnknown',
                'message': 'Kubelet stopped posting node status.',
                'lastTransitionTime': format_time(now),
            }
    return held


def readiness(node: Obj) -> str:
    """The status of the node's Ready condition: True, False or Unknown. A node without it is Unknown."""
    return str((get_condition(node, 'Ready') or {}).get('status') or 'Unknown')


Eviction = Literal['now', 'later', 'never']
"""Whether an unready node gets the NoExecute taint now, gets no new one yet, or loses the one that it has."""


def wanted_taints(node: Obj, eviction: Eviction, now: datetime) -> list[Obj] | None:
    """`spec.taints` as they should be; None when they are right.

    A NoExecute taint that is there already stays while its cause lasts; its `timeAdded` starts the pods' tolerations.
    A node that evicts and turns from not ready to unreachable, or back, evicts on: it has had its turn.
    """
    held = spec_of(node).get('taints') or []
    wanted = [t for t in held if t.get('key') not in _OURS]
    evicts = eviction == 'now' or _evicts(node)
    for key, effect in _causes(node):
        if effect == 'NoExecute' and eviction == 'never':
            continue
        old = next((t for t in held if t.get('key') == key and t.get('effect') == effect), None)
        if old is not None:
            wanted.append(old)
        elif effect == 'NoSchedule' or evicts:
            wanted.append({'key': key, 'effect': effect, 'timeAdded': format_time(now)})
    return None if _as_set(wanted) == _as_set(held) else wanted


def _causes(node: Obj) -> list[tuple[str, str]]:
    """The key and effect of each taint that the node's state calls for."""
    ready = readiness(node)
    causes: list[tuple[str, str]] = []
    if ready != 'True':
        key = NOT_READY if ready == 'False' else UNREACHABLE
        causes += [(key, 'NoSchedule'), (key, 'NoExecute')]
    causes += [
        (key, 'NoSchedule')
        for kind, key in _PRESSURE.items()
        if (get_condition(node, kind) or {}).get('status') == 'True'
    ]
    if spec_of(node).get('unschedulable'):
        causes.append((UNSCHEDULABLE, 'NoSchedule'))
    return causes


def _as_set(taints: Iterable[Obj]) -> set[tuple[str, str, str]]:
    return {(str(t.get('key')), str(t.get('effect')), str(t.get('value') or '')) for t in taints}


def lacks_eviction(node: Obj) -> bool:
    """Whether the node is not ready, and does not yet have the NoExecute taint for that."""
    return readiness(node) != 'True' and not _evicts(node)


def _evicts(node: Obj) -> bool:
    taints = spec_of(node).get('taints') or ()
    return any(t.get('key') in {NOT_READY, UNREACHABLE} and t.get('effect') == 'NoExecute' for t in taints)


def missing_beta_labels(node: Obj) -> dict[str, str]:
    """The deprecated OS and architecture labels that the node lacks. They repeat the current ones."""
    labels = labels_of(node)
    keys = (key for key in ('kubernetes.io/os', 'kubernetes.io/arch') if key in labels and not is_simulated(node))
    return {f'beta.{key}': labels[key] for key in keys if labels.get(f'beta.{key}') != labels[key]}


def zone_of(node: Obj) -> str:
    labels = labels_of(node)
    region = labels.get('topology.kubernetes.io/region', '')
    zone = labels.get('topology.kubernetes.io/zone', '')
    return f'{region}:{zone}' if region or zone else ''


def zone_state(nodes: Iterable[Obj]) -> Zone:
    """A zone's disruption by the share of its nodes that are not ready."""
    ready = bad = 0
    for node in nodes:
        if readiness(node) == 'True':
            ready += 1
        else:
            bad += 1
    if bad and not ready:
        return 'FullDisruption'
    if bad > 2 and bad / (ready + bad) >= UNHEALTHY_SHARE:
        return 'PartialDisruption'
    return 'Normal'


def all_down(nodes: Sequence[Obj]) -> bool:
    """Whether no node of any zone is ready.

    This manager is then more likely cut off than that all nodes died at once.
    """
    return bool(nodes) and all(readiness(node) != 'True' for node in nodes)


def eviction_rates(nodes: Sequence[Obj]) -> dict[str, float]:
    """How many nodes per second may get a NoExecute taint, by zone. When all nodes are down, none may."""
    zones: dict[str, list[Obj]] = {}
    for node in nodes:
        zones.setdefault(zone_of(node), []).append(node)
    if all_down(nodes):
        return dict.fromkeys(zones, 0.0)
    return {name: _rate(zone_state(members), len(members)) for name, members in zones.items()}


def _rate(state: Zone, size: int) -> float:
    if state == 'PartialDisruption':
        return SLOW_EVICTIONS_PER_S if size > LARGE_ZONE_NODES else 0.0
    return EVICTIONS_PER_S


@dataclass(slots=True)
class Limiter:
    """A rate limiter of evictions. Each zone holds at most one token, refilled at the zone's rate."""

    _free_at: dict[str, float] = field(default_factory=dict)

    def take(self, zone: str, rates: Mapping[str, float], now: float) -> bool:
        rate = rates.get(zone, 0.0)
        if rate <= 0 or now < self._free_at.get(zone, float('-inf')):
            return False
        self._free_at[zone] = now + 1 / rate
        return True


def eviction_of(node: Obj, down: bool, limiter: Limiter, rates: Mapping[str, float], now: float) -> Eviction:
    """Whether to evict the node's pods now, later or never.

    `down` means that no node of any zone is ready, and `rates` come from `eviction_rates`.
    """
    if lacks_eviction(node) and limiter.take(zone_of(node), rates, now):
        return 'now'
    return 'never' if down else 'later'


def not_ready_pod_status(pod: Obj, now: datetime) -> Obj | None:
    """The pod's status with Ready set to False, for pods of a node that fell silent; None when it is so already."""
    conditions = [dict(c) for c in status_of(pod).get('conditions') or ()]
    ready = next((c for c in conditions if c.get('type') == 'Ready'), None)
    if ready is None or ready.get('status') != 'True':
        return None
    ready |= {'status': 'False', 'lastTransitionTime': format_time(now)}
    return {**status_of(pod), 'conditions': conditions}
