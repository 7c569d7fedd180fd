"""Preemption: which pods of lower priority must go, and where, so that a pod fits.

Per node: take all lower-priority pods away; if the pod then fits, give back as many as possible, the most important
first and those whose disruption budget is exhausted before the others. Among nodes: fewest budget violations, lowest
highest-victim priority, lowest sum of priorities, fewest victims, latest start of the most important victims.
Source: Kubernetes documentation, "Pod Priority and Preemption"; kube-scheduler's default preemption plugin.
"""

import random
from collections.abc import Callable, Iterable, Sequence
from dataclasses import dataclass
from typing import NamedTuple

from kcontrol.scheduler.attempt import Attempt, Refusal
from kcontrol.scheduler.framework import Rejection
from kcontrol.scheduler.nodeinfo import NodeInfo
from kcontrol.scheduler.nodeset import members
from kcontrol.scheduler.podinfo import PodInfo
from kcontrol.scheduler.terms import Labels, pod_selector
from kcore.meta.objects import Obj, spec_of, status_of

NOT_HELPFUL = Rejection(('Preemption is not helpful for scheduling',))
NO_VICTIMS = Rejection(('No preemption victims found for incoming pod',))


@dataclass(frozen=True, slots=True)
class Budget:
    """A PodDisruptionBudget: how many more of the pods it selects may be disrupted."""

    namespace: str
    matches: Callable[[Labels], bool]
    allowed: int
    disrupted: frozenset[str]
    """Names of pods already counted as disrupted."""


def parse_budget(obj: Obj) -> Budget:
    spec = spec_of(obj)
    status = status_of(obj)
    given = spec.get('selector') or {}
    # For evictions an empty selector means all pods. For upstream's preemption it means none.
    selector = pod_selector(given if any(given.values()) else None, ())
    return Budget(
        obj['metadata'].get('namespace', ''),
        selector.matches_labels,
        int(status.get('disruptionsAllowed') or 0),
        frozenset(status.get('disruptedPods') or ()),
    )


class Candidate(NamedTuple):
    node: str
    victims: tuple[PodInfo, ...]
    violations: int
    """How many victims are protected by an exhausted budget."""

    def cost(self) -> tuple[int, int, int, int]:
        priorities = [v.priority for v in self.victims]
        # Offset so that many pods of negative priority weigh more than few.
        return self.violations, max(priorities), sum(p + 2**31 for p in priorities), len(priorities)

    def youngest_start(self) -> str:
        """The earliest start time among the candidate's most important victims."""
        top = max(v.priority for v in self.victims)
        return min(v.started for v in self.victims if v.priority == top)


def ineligible(attempt: Attempt, refusals: Iterable[Refusal]) -> str:
    """Why the pod may not preempt now; empty if it may."""
    pod = attempt.pod
    if not pod.preempts:
        return 'not eligible due to preemptionPolicy=Never.'
    node = attempt.cache.nodes.get(pod.nominated)
    if node is None or any(r.rejection.helpless and r.nodes >> node.slot & 1 for r in refusals):
        return ''
    leaving = any(p.deleting and p.priority < pod.priority for p in node.pods.values())
    return 'not eligible due to a terminating pod on the nominated node.' if leaving else ''


def preempt(
    attempt: Attempt, refusals: Iterable[Refusal], budgets: Sequence[Budget], rng: random.Random
) -> Candidate | list[Refusal]:
    """Find the node and the victims that make room for the pod, or else why preemption helps on no node.

    The search begins at a random node.
    """
    table = attempt.table
    profile = attempt.profile
    hopeful = sum(refusal.nodes for refusal in refusals if not refusal.rejection.helpless)
    occupied = hopeful & table.with_pods_below(attempt.pod.priority)
    failed = [Refusal('', NOT_HELPFUL, table.all ^ hopeful), Refusal('', NO_VICTIMS, hopeful ^ occupied)]
    if not occupied:
        return failed
    enough = max(profile.candidates_min, hopeful.bit_count() * profile.candidates_percent // 100)
    nodes = [*members(occupied, table.by_slot)]
    start = rng.randrange(len(nodes))
    found: list[Candidate] = []
    within_budgets = False
    for node in nodes[start:] + nodes[:start]:
        result = _make_room(attempt, node, budgets)
        if isinstance(result, Refusal):
            failed.append(result)
            continue
        found.append(result)
        within_budgets = within_budgets or not result.violations
        if within_budgets and len(found) >= enough:
            break
    return cheapest(found) if found else failed


def cheapest(candidates: Sequence[Candidate]) -> Candidate:
    """The preemption candidate whose evictions disturb the least."""
    costs = [candidate.cost() for candidate in candidates]
    least = min(costs)
    return max((c for c, cost in zip(candidates, costs, strict=True) if cost == least), key=Candidate.youngest_start)


def _make_room(attempt: Attempt, node: NodeInfo, budgets: Sequence[Budget]) -> Candidate | Refusal:
    """The pods that have to leave `node`, on which the pod does not fit now."""
    priority = attempt.pod.priority
    trial = node.running([p for p in node.pods.values() if p.priority >= priority])
    refusal = attempt.check(trial)
    if refusal is not None:
        return refusal
    lower = sorted(
        [p for p in node.pods.values() if p.priority < priority], key=lambda p: (-p.priority, p.started, p.uid)
    )
    protected, others = split_by_budget(lower, budgets)
    victims: list[PodInfo] = []
    violations = 0
    for i, pod in enumerate(protected + others):
        trial.add(pod)
        if attempt.check(trial) is not None:
            trial.remove(pod)
            victims.append(pod)
            violations += i < len(protected)
    return Candidate(node.name, tuple(victims), violations)


def split_by_budget(pods: Sequence[PodInfo], budgets: Sequence[Budget]) -> tuple[list[PodInfo], list[PodInfo]]:
    """Split pods into those whose eviction would break a disruption budget and the others, keeping their order."""
    if not budgets:
        return [], list(pods)
    left = [b.allowed for b in budgets]
    protected: list[PodInfo] = []
    others: list[PodInfo] = []
    for pod in pods:
        broken = False
        for i, budget in enumerate(budgets):
            if budget.namespace != pod.namespace or not pod.labels or not budget.matches(pod.labels):
                continue
            if pod.name in budget.disrupted:
                continue
            left[i] -= 1
            broken = broken or left[i] < 0
        (protected if broken else others).append(pod)
    return protected, others
