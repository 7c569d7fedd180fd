"""One pod on a simulated node. The agent's pure functions decide and compute the status; timers replace its tasks."""

import asyncio
import math
from collections.abc import Collection, Mapping
from dataclasses import dataclass, replace
from functools import partial
from typing import Any

from kcore.contracts.clusterdns import CLUSTER_DOMAIN
from kcore.contracts.gap_recorder import GapRecorder
from kcore.contracts.gaps import Gap
from kcore.env import Env
from kcore.features.gates import DEFAULT, Gates
from kcore.meta.objects import Obj, annotations_of, is_pod_finished, status_of, uid_of
from kcore.meta.times import format_time, parse_time
from knode.fleet.container import SANDBOX, Container
from knode.fleet.references import Need, References, of_variables, of_volumes
from knode.node.addresses import AddressPool
from knode.pods import impossible, sizes
from knode.pods.deadline import DEADLINE_EXCEEDED
from knode.pods.model import (
    CONTAINER_CREATING,
    Action,
    CloseSandbox,
    OpenSandbox,
    PodFailure,
    PodView,
    Resize,
    Start,
    Stop,
    WaitingReason,
    containers_of,
    deletion_grace_s,
)
from knode.pods.plan import decide_actions
from knode.pods.restarts import with_restart_round
from knode.pods.status import TERMINAL_PHASES, PodPlacement, pod_status
from knode.pods.statuses import StatusQueue

RECHECK_S = 10.0
"""How often a pod looks again for a missing ConfigMap or Secret."""
_VOLUMES = ''
"""The name of the check of a pod's volumes. Other checks have the name of their container."""


@dataclass(frozen=True, slots=True)
class Site:
    """The state and services that all pods of one simulated node share."""

    env: Env
    statuses: StatusQueue
    host_ips: tuple[str, ...]
    addresses: AddressPool
    gaps: GapRecorder
    references: References
    gates: Gates = DEFAULT
    """The cluster's gates. The simulator restarts when they change."""


class Life:
    """The lifecycle of one pod on a simulated node."""

    def __init__(self, site: Site, pod: Obj) -> None:
        """Begin to simulate a pod, from the state that its status reports."""
        self.pod = pod
        self._site = site
        known = status_of(pod)
        self._address: str = known.get('podIP', '')
        self._sandbox = SANDBOX if self._address else ''
        self._start_time: str = known.get('startTime') or format_time(site.env.clock.wall())
        self._failure: PodFailure | None = None
        self._ending_at: float | None = None
        self._reported: Mapping[str, Any] | None = None
        self._done = False
        self._timer: asyncio.Handle | None = None
        self._containers: dict[str, Container] = {}
        self._waits: dict[str, WaitingReason] = {}
        """Why containers cannot be started, by name."""
        self._checks: dict[str, str | None] = {}
        """The problem that each check of ConfigMaps and Secrets has found, until it is used; None while it runs."""
        site.addresses.adopt(uid_of(pod), self._address)
        self._follow_spec()

    @property
    def holds_resources(self) -> bool:
        return not self._ended and (self._failure is None or bool(self._sandbox))

    @property
    def _ended(self) -> bool:
        return self._reported is not None and self._reported['phase'] in TERMINAL_PHASES

    def refuse(self, failure: PodFailure) -> None:
        self._failure = replace(failure, refused=True)

    def update(self, pod: Obj) -> None:
        before = self.pod
        self.pod = pod
        if is_pod_finished(pod) and not self._ended:
            self._failure = PodFailure(pod['status'].get('reason', ''), pod['status'].get('message', ''))
        elif _inputs(before) == _inputs(pod):
            return
        self._follow_spec()

    def close(self) -> None:
        self._done = True
        self._wake()
        while self._containers:
            self._containers.popitem()[1].close()
        self._site.addresses.release(uid_of(self.pod))
        self._site.statuses.observe(self.pod, None)

    def _follow_spec(self) -> None:
        for spec, kind in containers_of(self.pod['spec']):
            container = self._containers.get(spec['name'])
            if container:
                container.update(spec, annotations_of(self.pod))
            else:
                self._containers[spec['name']] = Container(self.pod, spec, kind, self._site.env, self._wake)
        self._wake()

    def _wake(self, after_s: float = 0.0) -> None:
        if self._timer is not None:
            self._timer.cancel()
        self._timer = None if self._done else asyncio.get_running_loop().call_later(after_s, self._turn)

    def _turn(self) -> None:
        """Carry out all actions that are due for the pod, report its status, and schedule the next wake-up."""
        self._timer = None
        now = self._site.env.clock.wall().timestamp()
        deadline = self._deadline()
        if deadline is not None and deadline <= now:
            self._failure = DEADLINE_EXCEEDED
        while True:
            view = self._view(now)
            decision = decide_actions(view)
            if decision.restarts_a_container and self._reported != pod_status(view, self._place()):
                self._report(view, done=False)
                self._wake(0.001)  # the sender takes this status before the next one replaces it
                return
            if not sum(self._perform(action, view) for action in decision.actions):
                break
        self._report(view, done=decision.done)
        self._enforce_memory_limits(view)
        times = (decision.wake_at, deadline, *(at for c in self._containers.values() for at in c.times()))
        if self._timer is None and (due := [at for at in times if at is not None and now < at < math.inf]):
            self._wake(min(due) - now + 0.001)

    def _enforce_memory_limits(self, view: PodView) -> None:
        running = {r.name: r for r in view.running()}
        used = {r.id: self._containers[name].memory_bytes for name, r in running.items()}
        for record, _ in sizes.suspects(view.spec, running, used) if any(used.values()) else ():
            self._containers[record.name].kill_for_memory()

    def _deadline(self) -> float | None:
        limit = self.pod['spec'].get('activeDeadlineSeconds')
        if limit is None or self._failure is not None or self._ended:
            return None
        return parse_time(self._start_time).timestamp() + float(limit)

    def _view(self, now: float) -> PodView:
        records = {name: container.records() for name, container in self._containers.items()}
        running = {rs[-1].id: self._containers[name] for name, rs in records.items() if rs and rs[-1].running}
        view = PodView(
            self.pod,
            records,
            now,
            self._sandbox,
            deletion_grace_s(self.pod),
            self._failure,
            waits=self._waits,
            probe_results={key: container.probe_results(now) for key, container in running.items()},
            awaiting_post_start=frozenset(key for key, container in running.items() if container.in_post_start(now)),
        )
        if sizes.is_resizing(view):
            used = {r.name: self._containers[r.name].memory_bytes for r in view.running()}
            view = replace(view, resize_error=sizes.below_usage(sizes.lowered_limits(view.spec, view.running()), used))
        return with_restart_round(view)

    def _perform(self, action: Action, view: PodView) -> bool:
        """Carry out an action. Returns whether the view is now outdated."""
        site = self._site
        match action:
            case OpenSandbox():
                self._open_sandbox(view.now)
            case CloseSandbox():
                site.addresses.release(uid_of(self.pod))
                self._sandbox = ''
            case Start():
                return self._start(action, view)
            case Resize():
                if view.resize_error:
                    return False
                self._containers[action.record.name].resize(view.spec)
            case Stop():
                if self._ending_at is None and (view.grace_s is not None or view.failure is not None):
                    self._ending_at = view.now  # the containers of an ending pod share one grace period
                self._containers[action.record.name].stop(action, self._ending_at or view.now, view.now)
                return False
        return True

    def _open_sandbox(self, now: float) -> None:
        site = self._site
        spec = self.pod['spec']
        why = impossible.volume_error(spec) or impossible.sandbox_error(self.pod, CLUSTER_DOMAIN)
        if why:  # these nodes emit no events, so the status tells the cause
            self._waits = dict.fromkeys(self._containers, WaitingReason(CONTAINER_CREATING, why, retry_at=math.inf))
            return
        if not self._has(_VOLUMES, [*of_volumes(self.pod)], CONTAINER_CREATING, now):
            return
        self._address = site.host_ips[0] if spec.get('hostNetwork') else site.addresses.take(uid_of(self.pod))
        self._sandbox = SANDBOX

    def _start(self, action: Start, view: PodView) -> bool:
        """Start a container, or note why it waits. Returns whether the view is now outdated."""
        name = action.container['name']
        why = impossible.config_error(self.pod, action.container)
        if why:
            self._waits[name] = WaitingReason('CreateContainerConfigError', why, retry_at=math.inf)
            return True
        if not self._has(name, [*of_variables(self.pod, action.container)], 'CreateContainerConfigError', view.now):
            return True
        self._site.gaps.record(Gap.SIMULATED_PODS, self.pod)
        return self._containers[name].start(action, view.spec, view.now)

    def _has(self, check: str, needs: Collection[Need], reason: str, now: float) -> bool:
        """Whether a check has just found the needed objects. If not, its containers wait, for it or for the objects."""
        if not needs:
            return True
        if check not in self._checks:
            self._checks[check] = None
            self._site.references.check(needs, partial(self._checked, check))
        why = self._checks[check]
        if why is not None:
            del self._checks[check]
        for name in self._held_by(check):
            before = self._waits.pop(name, WaitingReason(CONTAINER_CREATING, ''))
            if why is None:
                self._waits[name] = replace(before, retry_at=math.inf)
            elif why:
                self._waits[name] = WaitingReason(reason, why, retry_at=now + RECHECK_S)
        return why == ''

    def _checked(self, check: str, problem: str) -> None:
        self._checks[check] = problem
        for name in self._waits.keys() & self._held_by(check):
            self._waits[name] = replace(self._waits[name], retry_at=0.0)
        self._wake()

    def _held_by(self, check: str) -> Collection[str]:
        return self._containers.keys() if check == _VOLUMES else (check,)

    def _place(self) -> PodPlacement:
        addresses = self._site.addresses.addresses_of(self._address)
        return PodPlacement(addresses, self._site.host_ips, self._start_time, {}, self._reported, self._site.gates)

    def _report(self, view: PodView, *, done: bool) -> None:
        now = pod_status(view, self._place())
        if self._reported is None and not done:
            self._site.statuses.resume(self.pod, now)
        elif now != self._reported or done:
            self._site.statuses.push(self.pod, now, finished=done)
        self._reported = now
        self._done = done


def _inputs(pod: Obj) -> tuple[object, ...]:
    """The parts of a pod that its life depends on."""
    gates = status_of(pod).get('conditions') if pod['spec'].get('readinessGates') else None
    return pod['spec'], annotations_of(pod), deletion_grace_s(pod), gates
