"""Which daemon pods to create and delete in one pass, and the status. Pure.

Nodes first get what they lack and lose what does not belong there; then the rollout replaces old pods, within
`maxUnavailable` (delete old, create new) or `maxSurge` (create new beside the old, delete the old once the new is
available). Source: pkg/controller/daemon/daemon_controller.go (podsShouldBeOnNode), update.go (rollingUpdate).
"""

from collections.abc import Callable, Collection, Iterable, Sequence
from dataclasses import dataclass, field
from datetime import datetime
from functools import partial

from kcontrol.controllers.daemonset.placement import GENERATION_ANNOTATION, GENERATION_LABEL, fits, node_of
from kcontrol.controllers.replicaset.plan import available_in_s, next_available_s
from kcontrol.numbers import resolve_percentage
from kcontrol.revisions import HASH_LABEL
from kcore.meta.objects import (
    Obj,
    annotations_of,
    deleting,
    is_pod_finished,
    is_pod_ready,
    labels_of,
    name_of,
    spec_of,
    status_of,
)

BURST_MAX = 250
"""The most pods that one pass creates or deletes. The rest follows once the cache shows these writes."""


@dataclass(frozen=True, slots=True)
class DaemonSetPlan:
    """The writes of one pass over a DaemonSet. Failed pods are deleted too, at a pace that the caller keeps by node."""

    create: tuple[str, ...]
    """The names of the nodes that get a new pod."""
    delete: tuple[Obj, ...]
    failed: tuple[Obj, ...]
    """Failed pods, which are deleted with back-off."""
    recheck_s: float | None


@dataclass(slots=True)
class _Nodes:
    """The creations and deletions that a pass collects while it visits the nodes."""

    create: dict[str, None] = field(default_factory=dict)
    delete: list[Obj] = field(default_factory=list)
    failed: list[Obj] = field(default_factory=list)


def by_age(pods: Iterable[Obj]) -> list[Obj]:
    """Sort pods: scheduled ones first, then the oldest, then ready ones."""
    return sorted(
        pods,
        key=lambda p: (
            not spec_of(p).get('nodeName'),
            p['metadata'].get('creationTimestamp') or '',
            not is_pod_ready(p),
            name_of(p),
        ),
    )


def group(pods: Iterable[Obj]) -> dict[str, list[Obj]]:
    """Group daemon pods by the name of their node. Those that have ended and are being deleted count as gone."""
    found: dict[str, list[Obj]] = {}
    for pod in pods:
        if not (deleting(pod) and is_pod_finished(pod)):
            found.setdefault(node_of(pod), []).append(pod)
    return found


def bounds(ds: Obj, desired: int) -> tuple[int, int]:
    """The DaemonSet's maxSurge and maxUnavailable as counts. Both are 0 only if no node is desired."""
    rolling = (ds['spec'].get('updateStrategy') or {}).get('rollingUpdate') or {}
    surge = resolve_percentage(rolling.get('maxSurge', 0), desired, up=True)
    unavailable = resolve_percentage(rolling.get('maxUnavailable', 1), desired, up=True)
    if desired and not surge and not unavailable:
        return 0, 1
    return surge, unavailable


def is_updated(ds: Obj, revision_hash: str, pod: Obj) -> bool:
    """Whether a pod counts as made from the present template: by its hash, or by the template's generation.

    So a DaemonSet that is created anew keeps the orphans of generation 1, even if they have another template.
    Source: `IsPodUpdated` in pkg/controller/daemon/util/daemonset_util.go.
    """
    labels = labels_of(pod)
    if labels.get(HASH_LABEL) == revision_hash:
        return True
    generation = annotations_of(ds).get(GENERATION_ANNOTATION)
    if generation is None or labels.get(GENERATION_LABEL) != generation:
        return False
    # Only an adopted pod is judged so. The label of an own pod may hold another count, which the generation may reach.
    return bool(pod['metadata']['creationTimestamp'] <= ds['metadata']['creationTimestamp'])


def plan(ds: Obj, nodes: Sequence[Obj], pods: Sequence[Obj], revision_hash: str, now: datetime) -> DaemonSetPlan:
    """Plan one pass over a DaemonSet. `pods` are those it has claimed, and `revision_hash` is that of its template."""
    placed = group(pods)
    work = _Nodes()
    wanted = {name_of(n): fits(ds, n) for n in nodes}
    desired = {name for name, (should, _) in wanted.items() if should}
    is_rolling = (ds['spec'].get('updateStrategy') or {}).get('type') != 'OnDelete'
    # A percentage of no nodes is 0, but a surge that has begun must still end as one.
    may_surge = is_rolling and bounds(ds, 1)[0] > 0
    surging = partial(is_updated, ds, revision_hash) if may_surge else None
    for name, (should, may_stay) in wanted.items():
        _tend(work, name, placed.get(name, []), should=should, may_stay=may_stay, surging=surging)
    for name, lost in placed.items():
        if name not in wanted:  # bound pods of a vanished node are the pod collector's
            work.delete += [p for p in lost if not deleting(p) and not spec_of(p).get('nodeName')]
    if is_rolling:
        # A node that should have no pod takes part while it has one, so that a stuck rollout stays stuck.
        homes = {name: placed.get(name, []) for name in wanted if name in desired or name in placed}
        rollout = _Rollout(ds, revision_hash, now, homes, work)
        surge, unavailable = bounds(ds, len(desired))
        rollout.surge(surge, desired) if may_surge else rollout.replace(unavailable)
    return DaemonSetPlan(
        tuple(work.create)[:BURST_MAX],
        tuple(work.delete)[:BURST_MAX],
        tuple(work.failed)[:BURST_MAX],
        next_available_s(ds, [p for p in pods if not deleting(p)], now),
    )


def _tend(
    work: _Nodes, name: str, pods: list[Obj], *, should: bool, may_stay: bool, surging: Callable[[Obj], bool] | None
) -> None:
    """Plan the pods of one node, apart from the rollout.

    `surging` tells updated pods from old ones, if the strategy allows a surge.
    """
    living = [p for p in pods if not deleting(p)]
    if not may_stay:
        work.delete += living
        return
    if should and not pods:
        work.create[name] = None
        return
    running = [p for p in living if not is_pod_finished(p)]
    for pod in living:
        if is_pod_finished(pod):
            failed = status_of(pod).get('phase') == 'Failed'
            (work.failed if failed else work.delete).append(pod)
    if not surging:
        work.delete += by_age(running)[1:]
        return
    if should and not running:
        work.create[name] = None
    for current in (True, False):  # one pod of the present template may run beside one of an older template
        work.delete += by_age(p for p in running if surging(p) == current)[1:]


class _Rollout:
    """Replace pods of older templates."""

    def __init__(self, ds: Obj, revision_hash: str, now: datetime, homes: dict[str, list[Obj]], work: _Nodes) -> None:
        self._is_updated = partial(is_updated, ds, revision_hash)
        self._now = now
        self._homes = homes
        self._work = work
        self._min_ready_s = int(ds['spec'].get('minReadySeconds') or 0)
        self._going = {id(p) for p in [*work.delete, *work.failed]}

    def _available(self, pod: Obj) -> bool:
        return available_in_s(pod, self._min_ready_s, self._now) == 0

    def _pair(self, pods: list[Obj]) -> tuple[Obj | None, Obj | None]:
        """The old and the new pod of a node, apart from those that are being deleted."""
        old = new = None
        for pod in pods:
            if deleting(pod) or id(pod) in self._going:
                continue
            if self._is_updated(pod):
                new = pod
            else:
                old = pod
        return old, new

    def replace(self, most: int) -> None:
        """Delete old pods; unavailable ones at once, others as long as at most `most` are missing."""
        missing = 0
        candidates = []
        for pods in self._homes.values():
            old, new = self._pair(pods)  # without a surge, `_tend` has left at most one
            if old is None:
                missing += new is None or not self._available(new)
            elif self._available(old):
                candidates.append(old)
            else:
                missing += 1
                self._work.delete.append(old)
        self._work.delete += candidates[: max(0, most - missing)]

    def surge(self, most: int, desired: Collection[str]) -> None:
        """Create new pods beside old ones, at most `most` at a time.

        An old pod goes when the new one is available, or when it is unready itself. Outside the `desired` nodes it gets
        no successor. If it is available there, it goes only while more nodes have an available pod than are desired.
        """
        surging = serving = 0
        candidates = []
        misplaced: list[Obj] = []
        for name, pods in self._homes.items():
            old, new = self._pair(pods)
            first = old or new
            serving += first is not None and self._available(first)
            if old is None:
                continue
            if new is not None:
                if self._available(new) or not is_pod_ready(old):
                    self._work.delete.append(old)
                else:
                    surging += 1
            elif name not in desired:
                (misplaced if self._available(old) else self._work.delete).append(old)
            elif self._available(old):
                candidates.append(name)
            else:
                self._work.create[name] = None
        if most == 0:  # no node is desired, and upstream then keeps the available pods
            return
        self._work.delete += misplaced[: max(0, serving - len(desired))]
        self._work.create.update(dict.fromkeys(candidates[: max(0, most - surging)]))


def plan_status(ds: Obj, nodes: Iterable[Obj], pods: Iterable[Obj], revision_hash: str, now: datetime) -> Obj:
    """The DaemonSet's complete new status."""
    placed = group(pods)
    min_ready_s = int(ds['spec'].get('minReadySeconds') or 0)
    desired = current = misplaced = ready = updated = available = 0
    for node in nodes:
        should, _ = fits(ds, node)
        there = by_age(placed.get(name_of(node), ()))
        if not should:
            misplaced += bool(there)
            continue
        desired += 1
        current += bool(there)
        for pod in there[:1]:
            ready += is_pod_ready(pod)
            available += available_in_s(pod, min_ready_s, now) == 0
            updated += is_updated(ds, revision_hash, pod)
    counts = {
        'currentNumberScheduled': current,
        'numberMisscheduled': misplaced,
        'desiredNumberScheduled': desired,
        'numberReady': ready,
    }
    optional = {
        'updatedNumberScheduled': updated,
        'numberAvailable': available,
        'numberUnavailable': desired - available,
    }
    old = {k: v for k, v in status_of(ds).items() if k not in optional}
    status = old | counts | {k: v for k, v in optional.items() if v}
    return status | {'observedGeneration': ds['metadata'].get('generation', 0)}
