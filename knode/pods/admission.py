"""Whether this node takes a pod that was bound to it: a pure function of the pod and of what is here already.

A scheduler's cache may be stale, so the node checks again. A refused pod is Failed at once, with the
reasons that upstream's kubelet gives. A critical pod is not refused for what other pods hold: they are preempted.
Source: pkg/kubelet/lifecycle/predicate.go, pkg/kubelet/preemption/preemption.go, noderesources.Fits, NodePorts.
"""

import platform
from collections.abc import Collection, Iterable, Mapping
from dataclasses import dataclass

from kcore.features.gates import DEFAULT, Gates
from kcore.meta.objects import Obj, spec_of, status_of
from kcore.meta.selectors import selects_node
from kcore.meta.tolerations import tolerated
from knode.node.status import is_extended
from knode.pods.isolation import forbidden_sysctl
from knode.pods.model import PodFailure, containers_of
from knode.pods.resources import amount, is_critical, qos_class, requests
from knode.pods.static.manifest import is_static

PREFIX = 'Pod was rejected: '
OS_LABEL = 'kubernetes.io/os'
PODS = 'pods'
PREEMPTED = PodFailure(
    'Preempting',
    'Preempted in order to admit critical pod',
    None,
    'TerminationByKubelet',
    'Pod was preempted by Kubelet to accommodate a critical pod.',
)


@dataclass(frozen=True, slots=True)
class Shortage:
    """A resource that the node lacks. CPU is counted in thousandths, everything else in units."""

    name: str
    requested: int
    used: int
    capacity: int

    @property
    def missing(self) -> int:
        return self.requested + self.used - self.capacity

    @property
    def text(self) -> str:
        return (
            f"Node didn't have enough resource: {self.name}, requested: {self.requested}, used: {self.used}, "
            f'capacity: {self.capacity}'
        )

    @property
    def refusal(self) -> PodFailure:
        return PodFailure(f'OutOf{self.name}', PREFIX + self.text)


@dataclass(frozen=True, slots=True)
class Judgement:
    """The result of admission. A pod with neither a refusal nor shortages is admitted."""

    refusal: PodFailure | None = None
    shortages: tuple[Shortage, ...] = ()
    """The resources that a critical pod lacks until other pods have been preempted."""


def judge_admission(
    pod: Obj, others: Iterable[Obj], allocatable: Mapping[str, str], node: Obj | None, gates: Gates = DEFAULT
) -> Judgement:
    """Decide whether the node admits a pod. others: the pods that hold resources here. node: None if not known yet."""
    others = list(others)
    hopeless = forbidden_sysctl(pod, gates) or _system(pod) or _groups(pod, node)
    if hopeless is not None:
        return Judgement(hopeless)
    advertised = status_of(node or {}).get('allocatable') or {}
    shortages = tuple(_shortages(pod, others, {**advertised, **allocatable}))
    unfit = _selected(pod, node) or _ports(pod, others) or _tainted(pod, node)
    if is_critical(pod):
        return Judgement(unfit, () if unfit else shortages)
    return Judgement(shortages[0].refusal if shortages else unfit)


def _system(pod: Obj) -> PodFailure | None:
    here = platform.system().lower()
    if (pod['metadata'].get('labels') or {}).get(OS_LABEL, here) != here:
        text = f"Failed to admit pod as the `{OS_LABEL}` label doesn't match node label"
        return PodFailure('PodOSSelectorNodeLabelDoesNotMatch', PREFIX + text)
    if (pod['spec'].get('os') or {}).get('name', here) != here:
        return PodFailure('PodOSNotSupported', f"{PREFIX}Failed to admit pod as the OS field doesn't match node OS")
    return None


def _groups(pod: Obj, node: Obj | None) -> PodFailure | None:
    wanted = (pod['spec'].get('securityContext') or {}).get('supplementalGroupsPolicy')
    can = node is None or (status_of(node).get('features') or {}).get('supplementalGroupsPolicy')
    if wanted == 'Strict' and not can:
        text = 'SupplementalGroupsPolicy=Strict is not supported in this node'
        return PodFailure('SupplementalGroupsPolicyNotSupported', PREFIX + text)
    return None


def _predicate(name: str, why: str) -> PodFailure:
    return PodFailure(name, f'{PREFIX}Predicate {name} failed: {why}')


def _selected(pod: Obj, node: Obj | None) -> PodFailure | None:
    if node is None:
        return None
    labels = node['metadata'].get('labels') or {}
    wanted = pod['spec'].get('nodeSelector') or {}
    if all(labels.get(k) == v for k, v in wanted.items()) and _has_affinity(pod, labels, node['metadata']['name']):
        return None
    return _predicate('NodeAffinity', "node(s) didn't match Pod's node affinity/selector")


def _has_affinity(pod: Obj, labels: Mapping[str, str], name: str) -> bool:
    """Whether the node matches one of the pod's required affinity terms."""
    affinity = (pod['spec'].get('affinity') or {}).get('nodeAffinity') or {}
    required = affinity.get('requiredDuringSchedulingIgnoredDuringExecution')
    return required is None or selects_node(required, name, labels)


def _ports(pod: Obj, others: Iterable[Obj]) -> PodFailure | None:
    mine: dict[tuple[str, int], set[str]] = {}
    for ip, protocol, number in _host_ports(pod):
        mine.setdefault((protocol, number), set()).add(ip)
    for other in others if mine else ():
        for ip, protocol, number in _host_ports(other):
            ips = mine.get((protocol, number))
            if ips and (ip in ips or '0.0.0.0' in ips or ip == '0.0.0.0'):  # noqa: S104 — a value of a spec, no bind
                return _predicate('NodePorts', "node(s) didn't have free ports for the requested pod ports")
    return None


def _host_ports(pod: Obj) -> set[tuple[str, str, int]]:
    return {
        (p.get('hostIP') or '0.0.0.0', p.get('protocol') or 'TCP', int(p['hostPort']))  # noqa: S104
        for c, kind in containers_of(pod['spec'])
        if kind in {'main', 'sidecar'}
        for p in c.get('ports') or ()
        if p.get('hostPort')
    }


def _tainted(pod: Obj, node: Obj | None) -> PodFailure | None:
    """Refuse a pod for a NoExecute taint that it does not tolerate. Other taints are the scheduler's concern."""
    for taint in (spec_of(node or {}).get('taints') or ()) if not is_static(pod) else ():
        if taint.get('effect') == 'NoExecute' and not tolerated(pod, taint):
            return _predicate('TaintToleration', "node(s) had taints that the pod didn't tolerate")
    return None


def _shortages(pod: Obj, others: Collection[Obj], allocatable: Mapping[str, str]) -> Iterable[Shortage]:
    most = int(allocatable.get(PODS, '110'))
    if len(others) + 1 > most:
        yield Shortage(PODS, 1, len(others), most)
    mine = {n: wanted for n, wanted in _unclaimed(pod).items() if wanted and (n in allocatable or not is_extended(n))}
    used: dict[str, int] = {}
    for other in others if mine else ():
        for name, wanted in _unclaimed(other).items():
            used[name] = used.get(name, 0) + wanted
    for name, wanted in sorted(mine.items()):
        capacity = amount(name, allocatable.get(name, '0'))
        if used.get(name, 0) + wanted > capacity:
            yield Shortage(name, wanted, used.get(name, 0), capacity)


def _unclaimed(pod: Obj) -> Mapping[str, int]:
    """A pod's requests without the extended resources that a ResourceClaim serves."""
    claim = status_of(pod).get('extendedResourceClaimStatus')
    if claim is None:
        return requests(pod)
    served = {mapping['resourceName'] for mapping in claim.get('requestMappings') or ()}
    return {name: wanted for name, wanted in requests(pod).items() if name not in served}


# --- preemption


def victims(pod: Obj, others: Iterable[Obj], shortages: Iterable[Shortage]) -> list[Obj] | None:
    """The pods to preempt for a critical pod; None if even all of them would not be enough.

    It chooses as few and as small pods as possible, and none of a higher QoS class than necessary.
    """
    classes: dict[str, list[Obj]] = {'BestEffort': [], 'Burstable': [], 'Guaranteed': []}
    for other in others:
        if _may_preempt(pod, other):
            classes[qos_class(other['spec'])].append(other)
    best_effort, burstable, guaranteed = classes.values()
    needs = {s.name: s.missing for s in shortages}
    if _less(needs, [*best_effort, *burstable, *guaranteed]):
        return None
    last = _nearest(guaranteed, _less(needs, [*best_effort, *burstable]))
    middle = _nearest(burstable, _less(needs, [*best_effort, *last]))
    first = _nearest(best_effort, _less(needs, [*middle, *last]))
    return [*first, *middle, *last]


def _may_preempt(pod: Obj, other: Obj) -> bool:
    if is_critical(pod) and not is_critical(other):
        return True
    mine = pod['spec'].get('priority')
    theirs = other['spec'].get('priority')
    return mine is not None and theirs is not None and mine > theirs


def _held(pod: Obj) -> dict[str, int]:
    return {**requests(pod), PODS: 1}


def _less(needs: Mapping[str, int], pods: Iterable[Obj]) -> dict[str, int]:
    """The resources that are still lacking once these pods are gone."""
    held = [_held(p) for p in pods]
    rest = {name: missing - sum(h.get(name, 0) for h in held) for name, missing in needs.items()}
    return {name: missing for name, missing in rest.items() if missing > 0}


def _nearest(pods: Iterable[Obj], needs: Mapping[str, int]) -> list[Obj]:
    """Choose victims greedily: next is the pod that leaves the least lacking, and the smallest of equal ones."""
    left = list(pods)
    chosen = []

    def key(index: int) -> tuple[float, int, int]:
        held = _held(left[index])
        rest = ((missing - held.get(name, 0)) / missing for name, missing in needs.items())
        return sum(max(part, 0.0) ** 2 for part in rest), held.get('memory', 0), held.get('cpu', 0)

    while needs:
        chosen.append(left.pop(min(range(len(left)), key=key)))
        needs = _less(needs, chosen[-1:])
    return chosen


def cannot_preempt(shortages: Iterable[Shortage]) -> PodFailure:
    """The refusal of a critical pod for which preemption cannot free enough resources."""
    needs = ''.join(f'(res: {s.name}, q: {s.missing}), ' for s in shortages)
    text = (
        'Unexpected error while attempting to recover from admission failure: preemption: error finding a set of pods '
        f'to preempt: no set of running pods found to reclaim resources: [{needs}]'
    )
    return PodFailure('UnexpectedAdmissionError', PREFIX + text)
