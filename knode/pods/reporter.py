"""Reports of a pod's worker: the status whenever it has changed, and the event that a container waits in back-off."""

import asyncio
from collections.abc import Callable, Iterator, Mapping
from typing import Any, cast

from kcore import installation
from kcore.contracts.pace import TERMINAL_PHASE
from kcore.meta.objects import Obj, status_of
from kcore.meta.times import format_time, parse_time
from knode.pods.host import NodeServices
from knode.pods.messages import termination_message
from knode.pods.model import SPEC_FIELD_OF_KIND, ContainerKind, PodView, containers_of
from knode.pods.state import PodState
from knode.pods.static.manifest import is_static
from knode.pods.status import TERMINAL_PHASES, PodPlacement, before_the_end, pod_status
from knode.runtime.facts import AttemptFacts
from knode.runtime.tracer.filesystem.layers import UNKNOWN_OWNER


class Reporter:
    """Reports the status of one pod, and the events that follow from its containers' records."""

    def __init__(self, host: NodeServices, state: PodState, on_ended: Callable[[], None]) -> None:
        """on_ended:  called when the pod has ended."""
        self._host = host
        self._env = host.env
        self._state = state
        self._on_ended = on_ended
        self.begun = asyncio.Event()
        """Set when this worker's first status has been queued for the API."""
        self._seen_at = None if state.handle else self._env.clock.monotonic()
        """When the pod was first seen; None once it runs, or if it ran before this agent started."""
        self._observed = self._seen_at is None or is_static(state.pod)
        """Whether the pod's start time has been measured, or is not to be measured."""
        self._messages: dict[str, str] = {}
        """Termination messages by container id."""
        self._backoffs: set[tuple[str, int]] = set()
        """Names and restart counts of containers whose back-off has been announced."""
        self._announced: set[tuple[str, str, str]] = set()
        """The warnings of `_shortfalls` that were emitted, each with its container id."""

    def report(self, view: PodView, *, done: bool) -> None:
        """Compute the pod's status and report it. done: the pod had to end, and nothing of it runs any more."""
        state = self._state
        now = pod_status(view, self._place(view))
        if self._seen_at is not None and now['phase'] != 'Pending':
            self._host.metrics.pod_runs(self._env.clock.monotonic() - self._seen_at)
            self._seen_at = None
        gates = self._host.gates
        if state.checkpoint.claims and gates.is_enabled('ResourceHealthStatus'):
            self._host.claims.add_health(state, now, messages=gates.is_enabled('ResourceHealthStatusMessage'))
        self._announce_backoff(now)
        self._announce_shortfalls(view)
        finished = done and not state.removed
        if now != state.reported or finished:
            has_just_ended = now['phase'] in TERMINAL_PHASES and not state.ended
            state.reported = now
            self._host.statuses.push(state.pod, now, finished=finished)
            if has_just_ended:
                self._on_ended()
        self.begun.set()

    async def delay_end(self, view: PodView) -> None:
        """If the pod has just ended by itself, report only its last exit, and wait as a kubelet does."""
        state = self._state
        if state.ending or state.ended or state.reported is None:
            return
        final = pod_status(view, self._place(view))
        if final['phase'] in TERMINAL_PHASES:
            state.reported = before_the_end(state.reported, final)
            self._host.statuses.push(state.pod, state.reported, finished=False)
            await asyncio.sleep(TERMINAL_PHASE.seconds)

    def record_startup_latency(self, pod: Obj, pulls_s: float) -> None:
        """Measure how long the pod took until the API shows that all of it runs.

        pulls_s:  seconds that its images took so far.
        """
        if self._observed:
            return
        shown = status_of(pod).get('containerStatuses') or ()
        if not shown or not all('running' in (c.get('state') or {}) for c in shown):
            return
        self._observed = True
        created = parse_time(pod['metadata']['creationTimestamp'])
        self._host.metrics.pod_observed((self._env.clock.wall() - created).total_seconds(), pulls_s)

    def _place(self, view: PodView) -> PodPlacement:
        self._collect_messages(view)
        start_time = self._state.checkpoint.start_time or format_time(self._env.clock.wall())
        host = self._host
        state = self._state
        return PodPlacement(
            host.pod_ips(state.address), host.host_ips, start_time, self._messages, state.reported, host.gates
        )

    def _collect_messages(self, view: PodView) -> None:
        containers = {c['name']: c for c, _ in containers_of(view.spec)}
        known = {r.id: r for attempts in view.records.values() for r in attempts}
        for forgotten in self._messages.keys() - known.keys():
            del self._messages[forgotten]
        for r in known.values():
            if r.finished_ns and r.id not in self._messages:
                container = containers.get(r.name) or {}
                self._messages[r.id] = termination_message(self._state.paths, container, r, len(containers))
                if r.exit_code and installation.is_broken():  # a stand-in runs from its files
                    self._host.emit(self._state.pod, 'Warning', 'Failed', f'Container {r.name} has failed')

    def _announce_shortfalls(self, view: PodView) -> None:
        """Emit each warning about what the sandbox could not give a container, once for each attempt."""
        records = (r for attempts in view.records.values() for r in attempts)
        found = {(r.id, reason, text): r for r in records for reason, text in _shortfalls(r.facts)}
        for (container_id, reason, text), r in found.items():
            if (container_id, reason, text) not in self._announced:
                where = SPEC_FIELD_OF_KIND[cast('ContainerKind', r.facts.kind)]
                self._host.emit(self._state.pod, 'Warning', reason, text, container=r.name, where=where)
        self._announced = set(found)

    def _announce_backoff(self, now: Mapping[str, Any]) -> None:
        meta = self._state.pod['metadata']
        listed = {where: now.get(f'{where[:-1]}Statuses', ()) for where in ('containers', 'initContainers')}
        for where, s in ((where, s) for where, statuses in listed.items() for s in statuses):
            if (s['state'].get('waiting') or {}).get('reason') != 'CrashLoopBackOff':
                continue
            mark = (s['name'], s['restartCount'])
            if mark not in self._backoffs:
                self._backoffs = {m for m in self._backoffs if m[0] != s['name']} | {mark}
                pod_name = f'{meta["name"]}_{meta["namespace"]}({meta["uid"]})'
                text = f'Back-off restarting failed container {s["name"]} in pod {pod_name}'
                self._host.emit(self._state.pod, 'Warning', 'BackOff', text, container=s['name'], where=where)


def _shortfalls(facts: AttemptFacts) -> Iterator[tuple[str, str]]:
    """The reason and the text of a warning for each thing that the sandbox could not give a container."""
    one_id = 'This node has one user id for each container; with the package uidmap it has a range'
    if facts.permissions_error:
        lack = "The container's file permissions are not checked, and its groups have no effect"
        yield 'SingleUser', f'{lack}: {facts.permissions_error}. {one_id} (see `kctl cluster status`)'
    if facts.switch_error:
        yield 'UserNotSwitched', f'{facts.switch_error}. {one_id} (see `kctl cluster status`)'
    for call in facts.refused_calls:
        if call == UNKNOWN_OWNER:
            cause = 'The container has used files as their owner, although their owner is unknown'
            yield 'FilesWithoutOwner', f'{cause}. A chown in a container gives them one; see `kctl help containers`'
            continue
        remedy = '`kctl cluster status` shows how to get namespaces'
        yield 'SystemCallRefused', f'A traced container cannot use the system call {call}. {remedy}'
