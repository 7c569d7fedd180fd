"""One pass over a StatefulSet: what to create, what to delete, and the status. Pure.

Ordered: the lowest ordinal that is not there, or not available, stops everything above it; scaling down goes from the
highest ordinal, and not while anything else is unhealthy. Parallel: all at once. Updates go from the highest ordinal
down to the partition, as many pods at a time as `maxUnavailable` allows.
Source: pkg/controller/statefulset/stateful_set_control.go (updateStatefulSet).
"""

from collections.abc import Sequence
from dataclasses import dataclass
from datetime import datetime

from kcontrol.controllers.replicaset.plan import available_in_s, next_available_s
from kcontrol.controllers.statefulset.identity import ordinal_of, revision_of, start_of, wanted
from kcontrol.numbers import resolve_percentage
from kcore.features import ungated
from kcore.features.gates import DEFAULT, Gates
from kcore.meta.objects import Obj, deleting, get_path, is_pod_finished, is_pod_ready, status_of

CREATE_MAX = 500
"""The most pods that one pass creates."""


@dataclass(frozen=True, slots=True)
class Create:
    ordinal: int
    current: bool
    """Whether the pod is made from the set's current revision rather than from its update revision."""


@dataclass(frozen=True, slots=True)
class StatefulSetPlan:
    create: tuple[Create, ...] = ()
    delete: tuple[Obj, ...] = ()


@dataclass(frozen=True, slots=True)
class StatefulSetView:
    """The input of one pass: the StatefulSet, the names of its two revisions, its pods by ordinal, and the time."""

    owner: Obj
    current: str
    update: str
    pods: dict[int, Obj]
    now: datetime
    gates: Gates = DEFAULT

    @property
    def ordered(self) -> bool:
        return str(self.owner['spec'].get('podManagementPolicy')) != 'Parallel'

    @property
    def rolling(self) -> bool:
        return get_path(self.owner, 'spec.updateStrategy.type') in (None, 'RollingUpdate')

    @property
    def condemned(self) -> list[int]:
        """Ordinals to scale away, the highest first."""
        keep = wanted(self.owner)
        return sorted((o for o in self.pods if o not in keep), reverse=True)

    def healthy(self, pod: Obj) -> bool:
        return is_pod_ready(pod) and not deleting(pod) and not is_pod_finished(pod)

    def available(self, pod: Obj) -> bool:
        return self.serves(pod) and not deleting(pod)

    def serves(self, pod: Obj) -> bool:
        """Whether the pod has been ready for minReadySeconds, even if it is terminating."""
        min_ready_s = int(self.owner['spec'].get('minReadySeconds') or 0)
        return not is_pod_finished(pod) and available_in_s(pod, min_ready_s, self.now) == 0


def view_of(
    owner: Obj, current: str, update: str, pods: Sequence[Obj], now: datetime, *, gates: Gates = DEFAULT
) -> StatefulSetView:
    """Build the view of a StatefulSet. Pods whose names are not the set's are left out."""
    by_ordinal = {o: pod for pod in pods if (o := ordinal_of(owner, pod)) is not None}
    return StatefulSetView(owner, current, update, by_ordinal, now, gates)


def first_updated(owner: Obj) -> int:
    """The lowest ordinal that a rolling update reaches: `partition` counts from the set's first."""
    rolling = (owner['spec'].get('updateStrategy') or {}).get('rollingUpdate') or {}
    return start_of(owner) + int(rolling.get('partition') or 0)


def plan(view: StatefulSetView) -> StatefulSetPlan:
    if deleting(view.owner):
        return StatefulSetPlan()
    create: list[Create] = []
    delete: list[Obj] = []
    for ordinal in wanted(view.owner):
        pod = view.pods.get(ordinal)
        if len(create) == CREATE_MAX:
            break
        if pod is None:
            create.append(Create(ordinal, _from_current(view, ordinal)))
        elif is_pod_finished(pod) and not deleting(pod):
            delete.append(pod)
        elif view.available(pod):
            continue
        if view.ordered:
            return StatefulSetPlan(tuple(create), tuple(delete))
    if view.condemned:
        delete += _scale_down(view)
        if view.ordered:
            return StatefulSetPlan(tuple(create), tuple(delete))
    if not create and not delete and view.rolling:
        delete += _update_several(view) if view.gates.is_enabled('MaxUnavailableStatefulSet') else _update_one(view)
    return StatefulSetPlan(tuple(create), tuple(delete))


def reached(view: StatefulSetView) -> set[int]:
    """The ordinals whose claims a pass gives the owners of the retention policy.

    An ordered pass ends at the first pod that is not available, and includes that one only while it is pending.
    """
    found: set[int] = set()
    for ordinal in wanted(view.owner) if view.ordered else ():
        pod = view.pods.get(ordinal)
        if pod is None or not view.available(pod):
            return found | {ordinal} if pod and status_of(pod).get('phase') == 'Pending' else found
        found.add(ordinal)
    return set(view.pods)


def _from_current(view: StatefulSetView, ordinal: int) -> bool:
    if not view.rolling:
        return False
    if get_path(view.owner, 'spec.updateStrategy.rollingUpdate') is None:
        replicas = int(status_of(view.owner).get('currentReplicas') or 0)
        return ordinal < start_of(view.owner) + replicas
    return ordinal < first_updated(view.owner)


def _scale_down(view: StatefulSetView) -> list[Obj]:
    """The pods to delete now, of a set that has some to scale away."""
    condemned = view.condemned
    if not view.ordered:
        return [view.pods[o] for o in condemned if not deleting(view.pods[o])]
    highest = view.pods[condemned[0]]
    fine = view.available if view.gates.is_enabled(ungated.SCALE_DOWN_WAITS_FOR_AVAILABLE) else view.healthy
    unhealthy = [o for o in sorted(view.pods) if not fine(view.pods[o])]
    # The one that holds everything up may itself be the one to go.
    if deleting(highest) or (not view.available(highest) and unhealthy[:1] != condemned[:1]):
        return []
    return [highest]


def _update_one(view: StatefulSetView) -> list[Obj]:
    """The old pod to delete for a rolling update, once every ordinal has a pod.

    It is at most one, and all above it must be new and available.
    """
    for ordinal in reversed(wanted(view.owner)):
        pod = view.pods[ordinal]
        if ordinal < first_updated(view.owner):
            return []
        if revision_of(pod) != view.update and not deleting(pod):
            return [pod]
        if not view.available(pod):
            return []
    return []


def _update_several(view: StatefulSetView) -> list[Obj]:
    """The old pods to delete for a rolling update, once every ordinal has a pod.

    Those that are unavailable anyway go at once. Of the others, the highest go as far as `maxUnavailable` allows.
    """
    ordinals = wanted(view.owner)
    first = first_updated(view.owner)
    most = get_path(view.owner, 'spec.updateStrategy.rollingUpdate.maxUnavailable')
    spare = max(1, resolve_percentage(most, len(ordinals), up=False)) - sum(
        not view.available(view.pods[o]) for o in ordinals
    )
    updated = (view.pods[o] for o in reversed(ordinals) if o >= first)
    old = [pod for pod in updated if revision_of(pod) != view.update and not deleting(pod)]
    serving = [pod for pod in old if view.available(pod)]
    return [pod for pod in old if not view.available(pod)] + serving[: max(0, spare)]


def recheck_s(view: StatefulSetView) -> float | None:
    """When the next pod becomes available by `minReadySeconds`."""
    return next_available_s(view.owner, view.pods.values(), view.now)


def plan_status(view: StatefulSetView) -> Obj:
    """The whole status; a completed rollout makes the newest revision the current one."""
    pods = [*view.pods.values()]
    living = [p for p in pods if not deleting(p)]
    counts = {
        'replicas': len(pods),
        'readyReplicas': sum(is_pod_ready(p) and not is_pod_finished(p) for p in pods),
        'availableReplicas': sum(view.serves(p) for p in pods),
        'currentReplicas': sum(revision_of(p) == view.current for p in living),
        'updatedReplicas': sum(revision_of(p) == view.update for p in living),
    }
    current = view.current
    complete = counts['updatedReplicas'] == counts['replicas'] == counts['readyReplicas'] == len(wanted(view.owner))
    if complete and (view.rolling or view.gates.is_enabled(ungated.ON_DELETE_COMPLETES_UPDATE)):
        current = view.update
        counts['currentReplicas'] = counts['updatedReplicas']
    old = {k: v for k, v in status_of(view.owner).items() if k not in counts}
    old.setdefault('collisionCount', 0)
    return (
        old
        | {k: v for k, v in counts.items() if v or k in ('replicas', 'availableReplicas')}
        | {
            'currentRevision': current,
            'updateRevision': view.update,
            'observedGeneration': view.owner['metadata'].get('generation', 0),
        }
    )


def live_revisions(view: StatefulSetView) -> set[str]:
    """Names of revisions that must not be forgotten."""
    return {view.current, view.update} | {revision_of(p) for p in view.pods.values()}
