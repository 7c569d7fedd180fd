"""Which members get an object, and how many replicas each. Pure."""

import math
from collections.abc import Callable, Iterable, Mapping, Sequence
from datetime import datetime

from kcontrol.federation.model import kind_of, pod_spec_of
from kcontrol.federation.policies import admits
from kcore.contracts.federation import GROUP
from kcore.meta.objects import Obj, deleting, get_condition, get_path, name_of
from kcore.meta.times import parse_time
from kcore.meta.tolerations import tolerates

NOT_READY = f'{GROUP}/not-ready'
TOLERATION_S = 20
"""How long a member's NOT_READY taint is tolerated for a stateless object whose policy names no toleration."""
_STATEFUL_KINDS = frozenset({'StatefulSet.apps', 'Job.batch', 'CronJob.batch', 'PersistentVolumeClaim'})

Shares = dict[str, int | None]
"""Replicas by member; None for a kind without replicas."""


class Unschedulable(Exception):
    """The policy's placement cannot be satisfied; the text is for the policy's author."""


def _is_stateful(template: Obj) -> bool:
    """Whether an object has data or must not run twice. A lost member may still run it, and keeps its volumes."""
    volumes = pod_spec_of(template).get('volumes') or ()
    return kind_of(template) in _STATEFUL_KINDS or any('persistentVolumeClaim' in volume for volume in volumes)


def tolerated_s(template: Obj, placement: Obj, member: Obj, now: datetime, *, placed: bool) -> float:
    """How much longer the member's taints are tolerated for the object.

    `placed` says whether the member holds it now.
    """
    tolerations = placement.get('clusterTolerations', ())
    ready = get_condition(member, 'Ready')
    if ready is None or deleting(member):
        return 0
    for taint in member['spec'].get('taints', ()):
        if (taint['effect'] == 'NoExecute' or not placed) and not any(tolerates(t, taint) for t in tolerations):
            return 0
    if ready['status'] == 'True':
        return math.inf
    lost = {'key': NOT_READY, 'effect': 'NoExecute'}
    limits: list[float] = [t.get('tolerationSeconds', math.inf) for t in tolerations if tolerates(t, lost)]
    passed = (now - parse_time(ready['lastTransitionTime'])).total_seconds()
    usual_s = math.inf if _is_stateful(template) else TOLERATION_S
    return max(0, min(limits, default=usual_s) - passed) if placed else 0


def candidates(placement: Obj, members: Iterable[Obj]) -> dict[str, int]:
    """The members that may get an object, with their static weights.

    They come from the first affinity group that has enough of `members`. Raises Unschedulable.
    """
    weighted = [(member, _weight(placement, member)) for member in members]
    least = _spread(placement).get('minGroups') or 1
    most_found = 0
    for affinity in placement.get('clusterAffinities') or [placement.get('clusterAffinity', {})]:
        found = {name_of(member): weight for member, weight in weighted if weight and admits(affinity, member)}
        if len(found) >= least:
            return found
        most_found = max(most_found, len(found))
    raise Unschedulable(f'{most_found} of {len(weighted)} available members fit the placement, which needs {least}')


def _weight(placement: Obj, member: Obj) -> int:
    rules = get_path(placement, 'replicaScheduling.weightPreference.staticWeightList')
    if not rules or _division(placement) != 'static':
        return 1
    return max((int(rule['weight']) for rule in rules if admits(rule['targetCluster'], member)), default=0)


def _spread(placement: Obj) -> Obj:
    return next(iter(placement.get('spreadConstraints', ())), {})


def _division(placement: Obj) -> str:
    scheduling = placement.get('replicaScheduling')
    if scheduling is None or scheduling.get('replicaSchedulingType') == 'Duplicated':
        return 'none'
    if scheduling.get('replicaDivisionPreference') == 'Aggregated':
        return 'packed'
    return 'capacity' if get_path(scheduling, 'weightPreference.dynamicWeight') else 'static'


def assign(placement: Obj, weights: Mapping[str, int], replicas: int | None, room: Callable[[str], int]) -> Shares:
    """Distribute replicas over the members.

    `room` says how many each can run, its present ones included. Raises Unschedulable.
    """
    division = _division(placement)
    measured = bool(replicas) and division in {'capacity', 'packed'}
    if measured:
        weights = {name: room(name) for name in weights}
    chosen = sorted(weights, key=lambda name: (-weights[name], name))[: _spread(placement).get('maxGroups')]
    if replicas is None or division == 'none':
        return dict.fromkeys(sorted(chosen), replicas)
    sizes = [weights[name] for name in chosen]
    if not any(sizes):
        raise Unschedulable('no member has room for a replica')
    if division == 'packed' and sum(sizes) >= replicas:
        counts = [max(0, min(size, replicas - sum(sizes[:i]))) for i, size in enumerate(sizes)]
    else:
        counts = divide(replicas, sizes)
    return dict(sorted(zip(chosen, counts, strict=True)))


def divide(total: int, weights: Sequence[int]) -> list[int]:
    """Divide `total` by weights with the D'Hondt method.

    With it no share shrinks when the total grows or another member is lost.
    """
    counts = [total * weight // sum(weights) for weight in weights]
    for _ in range(total - sum(counts)):
        counts[max(range(len(weights)), key=lambda i: weights[i] / (counts[i] + 1))] += 1
    return counts
