"""The scheduler without I/O: informer events in, decisions out. `cycle.py` carries the decisions to the API.

Safety rests on two facts: a pod is decided only when it is pending and not assumed, and it stays assumed on its node
until the API's answer is certain. So room is never given twice and a pod is never bound twice.
"""

import heapq
import random
from collections import deque
from collections.abc import Callable, Iterator, Mapping, Sequence
from typing import Literal, NamedTuple

from kclient.store import Store
from kcontrol.scheduler.attempt import Attempt, Refusal
from kcontrol.scheduler.cache import Cache
from kcontrol.scheduler.devices import Use
from kcontrol.scheduler.failure import ERROR, Failure, failure_of
from kcontrol.scheduler.framework import ClusterEvent, Hint, Policy, Profile, always
from kcontrol.scheduler.nodeinfo import NodeInfo, parse_node
from kcontrol.scheduler.nodeset import nth
from kcontrol.scheduler.plugins import devices, volumes
from kcontrol.scheduler.podinfo import DEFAULT_SCHEDULER, PodInfo, parse_pod
from kcontrol.scheduler.preemption import Budget, parse_budget
from kcontrol.scheduler.queue import SchedulingQueue
from kcontrol.scheduler.verdicts import verdicts
from kcontrol.scheduler.volumes import Choice, is_bound
from kcontrol.volumes import SELECTED_NODE
from kcore.features.gates import DEFAULT, Gates
from kcore.meta.objects import (
    Obj,
    annotations_of,
    deleting,
    is_pod_finished,
    key_of,
    labels_of,
    name_of,
    namespace_of,
    spec_of,
    status_of,
)

ASSUMPTION_S = 30.0
"""How long the informer may take to show a binding that the API has accepted."""
VERDICTS_S = 3600.0
"""Unchanged verdicts are reported again after this time, because the history forgets them."""


def _left_nominated_node(pod: PodInfo, other: PodInfo, cache: Cache) -> bool:
    """Whether `other` has left the pod's nominated node.

    A victim that has only begun to terminate still takes its room.
    """
    present = cache.pods.get(other.uid)
    return other.node == pod.nominated and not (present and present.deleting and not other.deleting)


_NOMINEE_HINTS: dict[ClusterEvent, Hint] = {
    ClusterEvent.POD_DELETE: _left_nominated_node,
    **dict.fromkeys(
        (ClusterEvent.NODE_DELETE, ClusterEvent.NODE_TAINTS, ClusterEvent.NODE_LABELS, ClusterEvent.NODE_ALLOCATABLE),
        lambda pod, node, _cache: node.name == pod.nominated,
    ),
}
"""The changes that wake a nominated pod. It may have to preempt again, on its node or elsewhere."""


class Bind(NamedTuple):
    """The decision to bind `pod` to `pod.node`. The caller reports the result with `bound`, `unbound` or `lost`."""

    pod: PodInfo
    uses: tuple[Use, ...] = ()
    """The pod's ResourceClaims. The caller writes them first, and then calls `devices_settled` in any case."""


class BindVolumes(NamedTuple):
    """The decision to write `choice` for the claims of `pod`.

    The caller reports the result with `volumes_written` or `volumes_refused`.

    `Bind` follows when the claims are bound.
    """

    pod: PodInfo
    choice: Choice


Decision = Bind | BindVolumes | Failure


class Core:
    """The scheduler's state and decisions.

    `now` gives monotonic seconds, and `wake` is called when there may be new work.
    """

    def __init__(
        self,
        policy: Policy,
        rng: random.Random,
        now: Callable[[], float],
        wake: Callable[[], None] = lambda: None,
        gates: Gates = DEFAULT,
    ) -> None:
        self._profiles = policy.profiles
        self._rng = rng
        self._now = now
        self._wake = wake
        self.cache = Cache(gates)
        self.queue = SchedulingQueue(self.cache, now, policy.backoff_s)
        self._next_slot = 0
        self._pending: dict[str, PodInfo] = {}
        self._reported = _ReportedVerdicts(now)
        self._budgets: dict[str, Budget] = {}
        self._unsettled = _Unsettled()
        self._settled: deque[Bind | Failure] = deque()

    def next(self) -> Decision | None:
        """Decide about one pod; None when no pod is ready."""
        now = self._now()
        while (expiry := self.cache.next_expiry()) and expiry[1] <= now:
            self.unbound(self.cache.pods[expiry[0]])
        while (deadline := self._unsettled.first_due()) and deadline[1] <= now:
            self.volumes_refused(deadline[0], 'context deadline exceeded')
        if self._settled:
            return self._settled.popleft()
        while (pod := self.queue.pop()) is not None:
            waits = pod.wants_devices and devices.NAME in self._profiles[pod.scheduler].filters
            hints = devices.waits_for(pod, self.cache) if waits else None
            if hints is None:
                return self._decide(pod)
            self.queue.hold(pod.uid, hints)
        return None

    def attempt(self, pod: PodInfo) -> Attempt:
        return Attempt(pod, self._profiles[pod.scheduler], self.cache)

    def _decide(self, pod: PodInfo) -> Decision:
        attempt = self.attempt(pod)
        feasible, self._next_slot = attempt.feasible(self._next_slot)
        if not feasible or attempt.error:
            return self._fail(attempt)
        best = attempt.best(feasible)
        chosen = pod.at(attempt.table.by_slot[nth(best, self._rng.randrange(best.bit_count()))].name)
        self.queue.remove(pod.uid)
        self.cache.assume(chosen)
        if pod.nominated:
            self._pending[pod.uid] = pod.with_room_on('')
            self._reserve(pod.uid, None)
        self._happened(ClusterEvent.POD_ADD, chosen)
        if devices.NAME in attempt.filters:
            self.cache.devices.choose(chosen, self._rng)
        return self._bind_volumes(chosen) if volumes.NAME in attempt.filters else self._bind(chosen)

    def _bind(self, pod: PodInfo) -> Bind:
        return Bind(pod, self.cache.devices.chosen.pop(pod.uid, ()))

    def _fail(self, attempt: Attempt) -> Failure:
        pod = attempt.pod
        failure, refusals = failure_of(attempt, [*self._budgets.values()], self._rng)
        if failure.nominated != pod.nominated:
            self._enqueue(pod.with_room_on(failure.nominated))
        for other in failure.outranked:
            self._pending[other.uid] = other.with_room_on('')
            self.retry(other)
        self.queue.unfit(pod.uid, _hints(attempt.profile, failure, refusals))
        if attempt.error or any(refusal.rejection.transient for refusal in refusals):
            self.retry(pod)
        return failure

    def _bind_volumes(self, pod: PodInfo) -> Bind | BindVolumes:
        choice = self.cache.volumes.needs(pod).on(self.cache.nodes[pod.node])
        assert not isinstance(choice, str), f'{pod.key} was placed on {pod.node}, where {choice}'
        if not choice:
            return self._bind(pod)
        self.cache.volumes.choose(pod, choice)
        self._unsettled.pods[pod.uid] = pod, float('inf')
        return BindVolumes(pod, choice)

    def _reserve(self, uid: str, pod: PodInfo | None) -> None:
        old = self.cache.nominate(uid, pod)
        if old and (not pod or (old.nominated, old.labels, old.requests) != (pod.nominated, pod.labels, pod.requests)):
            self._happened(ClusterEvent.POD_DELETE, old.at(old.nominated))

    def new_verdicts(self, pod: PodInfo) -> str:
        """What every filter says about a pending pod on every node. Empty if that was reported lately."""
        if pod.uid not in self._pending:
            return ''
        text = verdicts(self.attempt(pod))
        return text if self._reported.admit(pod.uid, text) else ''

    def verdicts_lost(self, pod: PodInfo) -> None:
        self._reported.forget(pod.uid)

    def idle_s(self) -> float | None:
        """Seconds until `next` may have work by the passing of time alone; None: only an event brings work."""
        if self._settled:
            return 0.0
        ends = self.cache.next_expiry(), self._unsettled.first_due()
        due = [found[1] for found in ends if found]
        queued = self.queue.next_due()
        if queued is not None:
            due.append(queued)
        return max(0.0, min(due) - self._now()) if due else None

    def bound(self, pod: PodInfo) -> None:
        """Record that the API has accepted the pod's binding."""
        self.cache.confirm_soon(pod.uid, self._now() + ASSUMPTION_S)

    def volumes_written(self, pod: PodInfo) -> None:
        """Record that the API has accepted the choices for the pod's claims, and wait for the binder to act on them."""
        if pod.uid in self._unsettled.pods:
            until = self._now() + self._profiles[pod.scheduler].volumes_s
            self._unsettled.set_deadline(pod, until)
            self._bind_if_settled(pod.uid)

    def volumes_refused(self, pod: PodInfo, why: str) -> None:
        """Give up the pod's placement, because the choices for its claims have failed."""
        if pod.uid in self._unsettled.pods:
            self.unbound(pod)
            self._settled.append(Failure(pod.at(''), f'binding volumes: {why}', was_placed=True))
            self._wake()

    def devices_settled(self, uses: Sequence[Use]) -> None:
        """Stop counting a decision's device allocations as pending. The informer now shows those that were written."""
        if self.cache.devices.hold(uses, -1):
            self._happened(ClusterEvent.DEVICES)
        for use in uses:
            if use.is_new and not use.mappings:
                self._happened(ClusterEvent.DEVICE_CLAIM, use.claim)

    def devices_refused(self, pod: PodInfo, why: str) -> None:
        """Give up the pod's placement, because its ResourceClaims cannot be used."""
        if pod.uid in self.cache.assumed:
            self.unbound(pod)
            message = f'running PreBind plugin "{devices.NAME}": {why}'
            self._settled.append(Failure(pod.at(''), message, reason=ERROR, was_placed=True))

    def unbound(self, pod: PodInfo) -> None:
        """Queue the pod again if it still needs a node, because its binding certainly did not happen."""
        self._forget_volumes(pod.uid)
        if pod.uid in self.cache.assumed:
            self._happened(ClusterEvent.POD_DELETE, self.cache.remove(pod.uid))
        self.retry(pod)

    def retry(self, pod: PodInfo) -> None:
        """Try the pod again after its back-off, if it still waits."""
        latest = self._pending.get(pod.uid)
        if latest is not None and pod.uid not in self.cache.assumed:
            self._reserve(pod.uid, latest)
            self.queue.retry(latest)
            self._wake()

    def lost(self, pod: PodInfo) -> None:
        """Forget a pod that does not exist any more."""
        self._pod_gone(pod.uid)

    def pod_changed(self, old: Obj | None, new: Obj | None) -> None:
        if new is None or is_pod_finished(new):
            gone = new or old
            if gone is not None:
                self._pod_gone(gone['metadata'].get('uid', ''))
        elif spec_of(new).get('nodeName'):
            self._pod_placed(new)
        elif deleting(new) or (new['spec'].get('schedulerName') or DEFAULT_SCHEDULER) not in self._profiles:
            self._pod_gone(new['metadata'].get('uid', ''))
        else:
            pod = parse_pod(new)
            known = self._pending.get(pod.uid)
            # The status may lag behind our own nomination, so only a change of it counts. Others may nominate too.
            is_changed = old is not None and (status_of(old).get('nominatedNodeName') or '') != pod.nominated
            self._enqueue(pod.with_room_on(known.nominated) if known and not is_changed else pod)

    def _enqueue(self, pod: PodInfo) -> None:
        self._pending[pod.uid] = pod
        if pod.uid not in self.cache.assumed:
            self._reserve(pod.uid, pod)
            self.queue.put(pod)
            self._wake()

    def _dequeue(self, uid: str) -> None:
        if self._pending.pop(uid, None) is not None:
            self._reported.forget(uid)
            self.queue.remove(uid)
            self._forget_volumes(uid)
            self._reserve(uid, None)

    def _pod_gone(self, uid: str) -> None:
        self._dequeue(uid)
        placed = self.cache.remove(uid)
        if placed is not None:
            self._happened(ClusterEvent.POD_DELETE, placed)

    def _pod_placed(self, obj: Obj) -> None:
        uid = obj['metadata'].get('uid', '')
        self._dequeue(uid)
        before = self.cache.pods.get(uid)
        same = before.unchanged_in(obj) if before else None
        if same:
            self.cache.confirm(same)
            return
        self.cache.remove(uid)
        pod = parse_pod(obj)
        self.cache.add(pod)
        if before:
            self._happened(ClusterEvent.POD_DELETE, before)
        self._happened(ClusterEvent.POD_ADD, pod)

    def node_changed(self, old: Obj | None, new: Obj | None) -> None:
        before = self.cache.nodes.get(name_of(new or old or {}))
        node = None if new is None else parse_node(new)
        if node is not None and node != before:
            self.cache.set_node(node)
            for what in _node_changes(before, node):
                self._happened(what, node)
        elif new is None and before is not None:
            self.cache.remove_node(before)
            self._happened(ClusterEvent.NODE_DELETE, before)

    def namespace_changed(self, old: Obj | None, new: Obj | None) -> None:
        name = name_of(new or old or {})
        labels = labels_of(new or {})
        if labels != self.cache.namespaces.get(name, {}):
            self.cache.set_namespace(name, labels)
            self._happened(ClusterEvent.NAMESPACE, name)

    def workload_changed(self, kind: str, old: Obj | None, new: Obj | None) -> None:
        """Take in a change of a Service, ReplicationController, ReplicaSet or StatefulSet."""
        obj = new or old or {}
        selector = spec_of(new or {}).get('selector')
        if selector != spec_of(old or {}).get('selector'):
            self.cache.workloads.put(kind, namespace_of(obj), name_of(obj), selector)
            self._happened(ClusterEvent.WORKLOAD, namespace_of(obj))

    def claim_changed(self, old: Obj | None, new: Obj | None) -> None:
        _store(self.cache.volumes.claims, old, new)
        self._happened(ClusterEvent.CLAIM, key_of(new or old or {}))
        if new is None:
            return
        # A provisioner gives a node back by removing this annotation.
        returned = annotations_of(old or {}).get(SELECTED_NODE) and not annotations_of(new).get(SELECTED_NODE)
        for uid, choice in self.cache.volumes.choices_with(new).items():
            if is_bound(new):
                self._bind_if_settled(uid)
            elif returned and choice.provisions(new):
                self.volumes_refused(self._unsettled.pods[uid][0], f'provisioning failed for PVC "{name_of(new)}"')

    def storage_changed(self, kind: str, old: Obj | None, new: Obj | None) -> None:
        """Take in a change of a storage object. `kind` names a collection of `Volumes` other than the claims."""
        _store(getattr(self.cache.volumes, kind), old, new)
        self._happened(ClusterEvent.STORAGE)

    def device_claim_changed(self, old: Obj | None, new: Obj | None) -> None:
        if self.cache.devices.claim_changed(old, new):
            self._happened(ClusterEvent.DEVICES)
        if old is None or new is None or status_of(old) != status_of(new):
            self._happened(ClusterEvent.DEVICE_CLAIM, new or old)

    def devices_changed(self, kind: Literal['class', 'slice', 'rule'], old: Obj | None, new: Obj | None) -> None:
        """Take in a change of a DeviceClass, a ResourceSlice or a DeviceTaintRule."""
        if old is None or new is None or spec_of(old) != spec_of(new):
            getattr(self.cache.devices, f'{kind}_changed')(old, new)
            self._happened(ClusterEvent.DEVICE_CLASS if kind == 'class' else ClusterEvent.DEVICES)

    def devices_loaded(self) -> None:
        """Record that the device informers have synced, and wake the pods that have waited for that."""
        self.cache.devices.load = None
        self._happened(ClusterEvent.DEVICE_CLASS)

    def _bind_if_settled(self, uid: str) -> None:
        pod, until = self._unsettled.pods[uid]
        if until != float('inf') and self.cache.volumes.bound(pod):
            self._settled.append(self._bind(pod))
            self._forget_volumes(uid)
            self._wake()

    def _forget_volumes(self, uid: str) -> None:
        waiting = self._unsettled.pods.pop(uid, None)
        if waiting:
            self.cache.volumes.forget(waiting[0])
            self._happened(ClusterEvent.STORAGE)
            self.devices_settled(self.cache.devices.chosen.pop(uid, ()))

    def budget_changed(self, old: Obj | None, new: Obj | None) -> None:
        if new is not None:
            self._budgets[key_of(new)] = parse_budget(new)
        elif old is not None:
            self._budgets.pop(key_of(old), None)

    def _happened(self, what: ClusterEvent, subject: object = None) -> None:
        if self.queue.happened(what, subject):
            self._wake()


class _Unsettled:
    """The placed pods whose claims are being bound."""

    def __init__(self) -> None:
        self.pods: dict[str, tuple[PodInfo, float]] = {}
        """Each pod with its deadline, by uid. The deadline is infinite while the claims are being written."""
        self._deadlines: list[tuple[float, str]] = []
        """A heap of the deadlines, with the pods' uids. It may hold outdated entries."""

    def set_deadline(self, pod: PodInfo, until: float) -> None:
        self.pods[pod.uid] = pod, until
        heapq.heappush(self._deadlines, (until, pod.uid))

    def first_due(self) -> tuple[PodInfo, float] | None:
        """The pod with the earliest deadline, and that deadline. Outdated entries before it leave the heap."""
        while self._deadlines:
            until, uid = self._deadlines[0]
            waiting = self.pods.get(uid)
            if waiting and waiting[1] == until:
                return waiting
            heapq.heappop(self._deadlines)
        return None


class _ReportedVerdicts:
    """Remembers the filter verdicts last reported for each pending pod, so that equal ones are not repeated."""

    def __init__(self, now: Callable[[], float]) -> None:
        self._now = now
        self._last: dict[str, tuple[int, float]] = {}
        """The hash of each pod's verdicts and the time at which they are due again, by uid."""

    def admit(self, uid: str, text: str) -> bool:
        """Return whether a pod's verdicts are new or due again. If so, they count as reported now."""
        known, due = self._last.get(uid, (0, 0.0))
        if known == hash(text) and self._now() < due:
            return False
        self._last[uid] = hash(text), self._now() + VERDICTS_S
        return True

    def forget(self, uid: str) -> None:
        self._last.pop(uid, None)


def _hints(profile: Profile, failure: Failure, refusals: Sequence[Refusal]) -> list[Mapping[ClusterEvent, Hint]]:
    """The queueing hints that decide which changes wake a pod that fits no node."""
    plugins = {refusal.plugin for refusal in refusals}
    hints = [profile.filters[name].hints for name in plugins if name]
    if failure.nominated:
        hints.append(_NOMINEE_HINTS)
    return hints or [{ClusterEvent.NODE_ADD: always}]


def _store(known: Store, old: Obj | None, new: Obj | None) -> None:
    if new is not None:
        known.put(new)
    elif old is not None:
        known.remove(key_of(old))


def _node_changes(old: NodeInfo | None, new: NodeInfo) -> Iterator[ClusterEvent]:
    if old is None:
        yield ClusterEvent.NODE_ADD
        return
    if old.labels != new.labels:
        yield ClusterEvent.NODE_LABELS
    if (old.taints, old.unschedulable) != (new.taints, new.unschedulable):
        yield ClusterEvent.NODE_TAINTS
    if old.allocatable != new.allocatable:
        yield ClusterEvent.NODE_ALLOCATABLE
    if old.features != new.features:
        yield ClusterEvent.NODE_FEATURES
