"""How many replicas one metric asks for. Pure. All amounts in thousandths of the metric's unit.

Theory: replicas × (measured ÷ target), but only when the ratio is outside the tolerance. Pods that cannot be judged
(no metric, not ready yet) are assumed to speak against the change, and no change may flip its direction through them.
Source: pkg/controller/podautoscaler/replica_calculator.go, metrics/utilization.go.
"""

import math
from collections.abc import Callable, Iterable, Mapping
from dataclasses import dataclass
from datetime import datetime, timedelta

from kcore.features import ungated
from kcore.features.gates import DEFAULT, Gates
from kcore.meta import quantity
from kcore.meta.objects import Obj, deleting, get_condition, get_path, is_pod_ready, name_of, spec_of, status_of
from kcore.meta.podresources import exactly, long_running, pod_total
from kcore.meta.times import parse_time, time_of

CPU_INITIALIZATION_S = 300.0
READINESS_DELAY_S = 30.0
TOLERANCE = 0.1


class NoMetric(Exception):
    """A metric that cannot be computed; the text says why."""


@dataclass(frozen=True, slots=True)
class Sample:
    """A pod's measurement."""

    value: int
    at: datetime
    window_s: float


@dataclass(frozen=True, slots=True)
class PodGroups:
    ready: int
    unready: frozenset[str]
    missing: frozenset[str]
    ignored: frozenset[str]


@dataclass(frozen=True, slots=True)
class Tolerances:
    """How far the ratio of a metric to its target may differ from 1 without causing a rescale."""

    up: float = TOLERANCE
    down: float = TOLERANCE

    def hold(self, ratio: float) -> bool:
        return 1.0 - self.down <= ratio <= 1.0 + self.up


@dataclass(frozen=True, slots=True)
class Proposal:
    """The replica count that one metric proposes, and its values for the status."""

    replicas: int
    average: int
    utilization: int | None = None


def group(pods: Iterable[Obj], samples: Mapping[str, Sample], *, cpu: bool, now: datetime) -> PodGroups:
    ready = 0
    unready: set[str] = set()
    missing: set[str] = set()
    ignored: set[str] = set()
    for pod in pods:
        name = name_of(pod)
        phase = status_of(pod).get('phase')
        if deleting(pod) or phase == 'Failed':
            ignored.add(name)
        elif phase == 'Pending':
            unready.add(name)
        elif name not in samples:
            missing.add(name)
        elif cpu and _warming_up(pod, samples[name], now):
            unready.add(name)
        else:
            ready += 1
    return PodGroups(ready, frozenset(unready), frozenset(missing), frozenset(ignored))


def _warming_up(pod: Obj, sample: Sample, now: datetime) -> bool:
    """Whether the pod is still starting up, when its cpu use says nothing about the load."""
    condition = get_condition(pod, 'Ready')
    started = status_of(pod).get('startTime')
    if condition is None or not started:
        return True
    start = parse_time(started)
    changed = time_of(condition, 'lastTransitionTime')
    if start + timedelta(seconds=CPU_INITIALIZATION_S) > now:
        return condition.get('status') == 'False' or sample.at < changed + timedelta(seconds=sample.window_s)
    return condition.get('status') == 'False' and start + timedelta(seconds=READINESS_DELAY_S) > changed


def requests_of(pod: Obj, resource: str, container: str = '', gates: Gates = DEFAULT) -> int:
    """The amount of a resource that the pod, or one container, requests.

    Raises NoMetric if a container requests none.
    """
    own = not container and get_path(pod, 'spec.resources.requests')
    if own and gates.is_enabled(ungated.AUTOSCALER_POD_REQUESTS):
        whole = pod_total(spec_of(pod), 'requests', exactly).get(resource)
        if whole is None:
            raise NoMetric(f'missing pod-level request for {resource} in Pod {name_of(pod)}')
        return math.ceil(whole * 1000)
    counted = [c for c in long_running(spec_of(pod)) if container in ('', c.get('name'))]
    if container and not counted and gates.is_enabled(ungated.AUTOSCALER_MISSING_CONTAINER):
        raise NoMetric(f'container {container} not found in Pod {name_of(pod)}')
    total = 0
    for c in counted:
        amount = ((c.get('resources') or {}).get('requests') or {}).get(resource)
        if amount is None:
            raise NoMetric(f'missing request for {resource} in container {c.get("name")} of Pod {name_of(pod)}')
        total += quantity.milli(amount)
    return total


Measure = Callable[[Mapping[str, int]], tuple[float, Proposal]]
"""A function from the values by pod to their ratio to the target, and the figures for the status."""


def by_utilization(requests: Mapping[str, int], target: int) -> Measure:
    """The measure for a utilization target, which is a percentage of the requests."""

    def measure(values: Mapping[str, int]) -> tuple[float, Proposal]:
        total = sum(values.values())
        asked = sum(requests[name] for name in values if name in requests)
        if not asked:
            raise NoMetric('no metrics returned matched known pods')
        utilization = total * 100 // asked
        return utilization / target, Proposal(0, total // len(values), utilization)

    return measure


def by_average(target: int) -> Measure:
    def measure(values: Mapping[str, int]) -> tuple[float, Proposal]:
        average = sum(values.values()) // len(values)
        return average / target, Proposal(0, average)

    return measure


def propose(
    current: int,
    groups: PodGroups,
    samples: Mapping[str, Sample],
    measure: Measure,
    *,
    assumed: Mapping[str, int],
    tolerances: Tolerances,
) -> Proposal:
    """Propose a replica count from the pods' samples.

    `assumed` is the usage taken for a pod without a metric when the others suggest scaling down. Raises NoMetric.
    """
    values = {n: s.value for n, s in samples.items() if n not in groups.ignored | groups.unready}
    if not values:
        raise NoMetric('did not receive metrics for targeted pods (pods might be unready)')
    ratio, figures = measure(values)
    counts_unready = bool(groups.unready) and ratio > 1.0
    if not counts_unready and not groups.missing:
        replicas = current if tolerances.hold(ratio) else math.ceil(ratio * groups.ready)
        return Proposal(replicas, figures.average, figures.utilization)
    if ratio < 1.0:
        values |= {n: assumed.get(n, 0) for n in groups.missing}
    elif ratio > 1.0:
        values |= dict.fromkeys(groups.missing, 0)
    if counts_unready:
        values |= dict.fromkeys(groups.unready, 0)
    again, _ = measure(values)
    replicas = math.ceil(again * len(values))
    flipped = (ratio < 1.0 < again) or (again < 1.0 < ratio)
    backwards = (again < 1.0 and replicas > current) or (again > 1.0 and replicas < current)
    if tolerances.hold(again) or flipped or backwards:
        replicas = current
    return Proposal(replicas, figures.average, figures.utilization)


def by_total(current: int, pods: Iterable[Obj], usage: int, target: int, tolerances: Tolerances) -> Proposal:
    """The proposal of an object or external metric with a `value` target: the ready pods times the ratio."""
    ratio = usage / target
    if current == 0:
        return Proposal(math.ceil(ratio), usage)
    if tolerances.hold(ratio):
        return Proposal(current, usage)
    ready = sum(is_pod_ready(p) and status_of(p).get('phase') == 'Running' for p in pods)
    return Proposal(math.ceil(ratio * ready), usage)


def by_share(current: int, status_replicas: int, usage: int, target: int, tolerances: Tolerances) -> Proposal:
    """The proposal of an object or external metric with an `averageValue` target: the total divided by the target."""
    ratio = usage / (target * status_replicas) if status_replicas else math.inf
    replicas = current if tolerances.hold(ratio) else math.ceil(usage / target)
    return Proposal(replicas, usage // status_replicas if status_replicas else usage)
