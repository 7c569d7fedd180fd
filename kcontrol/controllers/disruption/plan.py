"""The status of a PodDisruptionBudget. Pure.

A healthy pod is ready, not going away, and not one whose eviction was granted a moment ago but does not show yet.
Source: pkg/controller/disruption/disruption.go (getExpectedPodCount, updatePdbStatus).
"""

from collections.abc import Mapping, Sequence
from dataclasses import dataclass
from datetime import datetime

from kcontrol.numbers import resolve_percentage
from kcore.meta.objects import (
    Obj,
    controller_of,
    deleting,
    get_condition,
    is_pod_finished,
    is_pod_ready,
    name_of,
    set_condition,
    spec_of,
    status_of,
)
from kcore.meta.selectors import go_selector
from kcore.meta.times import parse_time, time_of

GRANT_S = 120.0
"""How long a granted eviction counts against the budget while its pod is not seen terminating."""


STALE_S = 120.0
"""A pod that is marked as disrupted and not terminating after this counts as not disrupted."""


@dataclass(frozen=True, slots=True)
class Count:
    """How many pods a budget expects in total, and how many of them must be healthy."""

    expected: int
    desired: int


def needs_scale(budget: Obj) -> bool:
    """Whether the total must come from the scale of the pods' owners, as for a percentage or `maxUnavailable`."""
    spec = spec_of(budget)
    return spec.get('maxUnavailable') is not None or isinstance(spec.get('minAvailable'), str)


def count(budget: Obj, pods: Sequence[Obj], scales: Mapping[str, int]) -> Count:
    """Count the expected and the required pods.

    `scales` maps each owner's uid to its replicas. Raises ValueError on an unreadable percentage.
    """
    spec = spec_of(budget)
    if not needs_scale(budget):
        # A budget without a bound expects no pods, and so allows no eviction.
        return Count(0, 0) if spec.get('minAvailable') is None else Count(len(pods), int(spec['minAvailable']))
    expected = sum(scales.values())
    if spec.get('maxUnavailable') is not None:
        return Count(expected, max(0, expected - resolve_percentage(spec['maxUnavailable'], expected, up=True)))
    return Count(expected, resolve_percentage(spec['minAvailable'], expected, up=True))


def granted(budget: Obj, pods: Sequence[Obj], now: datetime) -> tuple[dict[str, str], float | None]:
    """The granted evictions that the pods do not show yet, and the seconds until the first of them expires."""
    held: dict[str, str] = status_of(budget).get('disruptedPods') or {}
    living = {name_of(p) for p in pods if not deleting(p)}
    left = {n: GRANT_S - (now - parse_time(at)).total_seconds() for n, at in held.items() if n in living}
    kept = {name: held[name] for name, seconds in left.items() if seconds > 0}
    return kept, min((left[n] for n in kept), default=None)


def unmanaged(budget: Obj, pods: Sequence[Obj]) -> str:
    """The error if a budget needs the total scale of pods that have no controller; empty otherwise."""
    if not needs_scale(budget) or all(controller_of(p) is not None for p in pods):
        return ''
    selector = go_selector(spec_of(budget).get('selector'))
    return (
        f'Pods selected by this PodDisruptionBudget (selector: {selector}) were found to be unmanaged. '
        'As a result, the status of the PDB cannot be calculated correctly, which may result in undefined behavior. '
        'To account for these pods please set ".spec.minAvailable" field of the PDB to an integer value.'
    )


def stale_in_s(pod: Obj, now: datetime) -> float | None:
    """The seconds until the pod's DisruptionTarget condition is reset; None when it is not to be."""
    condition = get_condition(pod, 'DisruptionTarget')
    if condition is None or condition.get('status') != 'True' or deleting(pod) or is_pod_finished(pod):
        return None
    if condition.get('reason') == 'TerminationByKubelet':
        return None  # its node may take any time
    return STALE_S - (now - time_of(condition, 'lastTransitionTime')).total_seconds()


def plan_status(budget: Obj, pods: Sequence[Obj], counted: Count, now: datetime) -> Obj:
    """The budget's complete new status. `pods` are those that it covers."""
    pending, _ = granted(budget, pods, now)
    healthy = sum(
        is_pod_ready(p) and not deleting(p) and not is_pod_finished(p) and name_of(p) not in pending for p in pods
    )
    allowed = max(0, healthy - counted.desired) if counted.expected > 0 else 0
    status: Obj = {
        'disruptionsAllowed': allowed,
        'currentHealthy': healthy,
        'desiredHealthy': counted.desired,
        'expectedPods': counted.expected,
        'observedGeneration': budget['metadata'].get('generation', 0),
        'conditions': [dict(c) for c in status_of(budget).get('conditions') or ()],
    }
    if pending:
        status['disruptedPods'] = pending
    return _with_condition(budget, status, allowed, now)


def _with_condition(budget: Obj, status: Obj, allowed: int, now: datetime) -> Obj:
    holder: Obj = {'status': status}
    value, reason = ('True', 'SufficientPods') if allowed > 0 else ('False', 'InsufficientPods')
    set_condition(holder, 'DisruptionAllowed', value, now, reason=reason)
    for condition in status['conditions']:
        if condition['type'] == 'DisruptionAllowed':
            condition.setdefault('message', '')
            condition['observedGeneration'] = budget['metadata'].get('generation', 0)
    return status


def failed_status(budget: Obj, why: str, now: datetime) -> Obj:
    """The status of a budget whose pods cannot be counted, which allows no eviction and observes no generation."""
    holder: Obj = {'status': {**status_of(budget), 'disruptionsAllowed': 0}}
    holder['status']['conditions'] = [dict(c) for c in holder['status'].get('conditions') or ()]
    set_condition(holder, 'DisruptionAllowed', 'False', now, reason='SyncFailed', message=why)
    for field in ('currentHealthy', 'desiredHealthy', 'expectedPods'):
        holder['status'].setdefault(field, 0)
    return dict(holder['status'])
