"""The scheduler as a running component: informers feed `Core`, its decisions become bindings, conditions and events.

One loop decides, a pool of workers writes. The answer to a binding can be lost with the connection; then the pod is
read back until its fate is certain, and stays assumed meanwhile.
"""

import asyncio
import contextlib
from collections.abc import Callable, Sequence
from functools import partial
from typing import Literal, NoReturn

import structlog

from kclient.api import Client
from kclient.catchup import answer_questions
from kclient.errors import ApiError, Conflict, Forbidden, NotFound, ServerFailed, Timeout, TooManyRequests, Unavailable
from kclient.events import EventRecorder, Pace
from kclient.informer import Informer, strip_managed_fields
from kclient.progress import Wakeup
from kcontrol.figures import (
    ALGORITHM_S,
    POD_SCHEDULING_S,
    PREEMPTION_ATTEMPTS,
    PREEMPTION_VICTIMS,
    SCHEDULE_ATTEMPTS,
    SCHEDULE_S,
)
from kcontrol.kinds import (
    CSISTORAGECAPACITIES,
    PODDISRUPTIONBUDGETS,
    REPLICATIONCONTROLLERS,
    STATEFULSETS,
    STORAGECLASSES,
)
from kcontrol.metrics import Metrics
from kcontrol.scheduler.core import Bind, BindVolumes, Core, Decision
from kcontrol.scheduler.devices import Use
from kcontrol.scheduler.failure import ERROR, Failure
from kcontrol.scheduler.framework import Policy
from kcontrol.scheduler.plugins import DEFAULT_POLICY
from kcontrol.scheduler.podinfo import PodInfo
from kcontrol.scheduler.queue import Place
from kcontrol.scheduler.reporter import Reporter
from kcontrol.scheduler.reserver import Refused, Reserver
from kcontrol.volumes import SELECTED_NODE, reservation_patch
from kcore.backoff import Backoff
from kcore.contracts import catchup
from kcore.crew import Crew
from kcore.env import Env
from kcore.meta.devices import DEVICECLASSES, DEVICETAINTRULES, RESOURCECLAIMS, RESOURCESLICES
from kcore.meta.gvk import (
    CSIDRIVERS,
    CSINODES,
    NAMESPACES,
    NODES,
    PERSISTENTVOLUMECLAIMS,
    PERSISTENTVOLUMES,
    PODS,
    REPLICASETS,
    SERVICES,
    VOLUMEATTACHMENTS,
    Resource,
)
from kcore.meta.objects import Obj, annotations_of, deleting, name_of, namespace_of, spec_of, uid_of
from kcore.tasks import start, start_essential, start_restarting

log = structlog.get_logger('kcontrol.scheduler')


OPTIONAL = frozenset(
    {STATEFULSETS, REPLICATIONCONTROLLERS, PODDISRUPTIONBUDGETS, STORAGECLASSES, CSIDRIVERS, CSISTORAGECAPACITIES}
    | {CSINODES, VOLUMEATTACHMENTS}
)
"""Kinds that a server need not have."""

CONCURRENT_WRITES_MAX = 64
"""The most bindings and failure reports that are written at once. The store commits concurrent writes together."""
HANGING_WRITES_MAX = 512
"""The same, while all of them hang, as at a webhook."""
EVENTS_WAITING_MAX = 20_000
"""The most Events that wait to be sent while bindings take precedence. Further ones are dropped."""
INSTANCE_MAX = 128
"""The length limit of an Event's `reportingInstance`."""
WRITES_WAITING_MAX = 256
"""The most decisions that wait to be written. At the limit, scheduling pauses until the API has caught up."""
QUIET_S = 1.0
"""After this long without a binding, the waiting events are sent at full speed."""
TURN_S = 0.005
"""After deciding for this long, the scheduler lets watch events and the controllers of its process run."""
READ_BACK_CAP_S = 5.0
"""Longest pause between attempts to learn what became of a binding."""

_UNCERTAIN = (Conflict, Unavailable, Timeout, ServerFailed, TooManyRequests)
_DEVICE_KINDS: dict[Resource, Literal['class', 'slice', 'rule']] = {
    DEVICECLASSES: 'class',
    RESOURCESLICES: 'slice',
    DEVICETAINTRULES: 'rule',
}
_QUEUES = {
    'active': Place.ACTIVE,
    'backoff': Place.BACKOFF,
    'unschedulable': Place.UNSCHEDULABLE,
    'gated': Place.GATED,
}
"""The scheduler's queues, under the names that upstream's `scheduler_pending_pods` gives them."""


async def run_scheduler(
    client: Client, env: Env, *, policy: Policy = DEFAULT_POLICY, metrics: Metrics | None = None, host: str = 'kubeling'
) -> NoReturn:
    """Schedule the pods whose `spec.schedulerName` names a profile, until cancelled. Only one at a time should act."""
    await Scheduler(client.of_component(catchup.SCHEDULER), env, policy, metrics, host).run()


class BindingsFirst(Pace):
    """Limits the rate of Events while pods are being bound, because an Event costs the API server as much as a binding.

    The limit is that of kube-scheduler's client. Source: pkg/scheduler/apis/config/v1/defaults.go.
    """

    def __init__(self) -> None:
        super().__init__(per_s=50, burst=100)
        self.bound_at = float('-inf')

    def take(self, now: float) -> float:
        return super().take(now) if now < self.bound_at + QUIET_S else 0.0


class Scheduler:
    def __init__(self, client: Client, env: Env, policy: Policy, metrics: Metrics | None, host: str) -> None:
        self._client = client
        self._env = env
        self._profiles = policy.profiles
        self.gates = client.release.gates
        """The cluster's gates. The scheduler restarts when they change."""
        self._metrics = metrics if metrics is not None else Metrics()
        self._work = Wakeup()
        self.core = Core(policy, env.rng, env.clock.monotonic, self._work.set, self.gates)
        self._reserver = Reserver(client, env, self.core)
        self._pace = BindingsFirst()
        self._recorders = {
            name: EventRecorder(
                client, env, name, f'{name}-{host}'[:INSTANCE_MAX], pace=self._pace, queue_max=EVENTS_WAITING_MAX
            )
            for name in policy.profiles
        }
        self._reporter = Reporter(client, env, self.core, self._recorders, self._reserver)
        self._writes: asyncio.Queue[Decision] = asyncio.Queue(WRITES_WAITING_MAX)
        self._unwritten = 0
        """The number of decisions that are queued or being written."""
        client.progress.track('decisions', self._work.has_work)
        client.progress.track('pods in back-off', self.core.queue.has_woken)
        client.progress.track('writes', lambda: self._unwritten > 0)

    async def run(self) -> NoReturn:
        self._metrics.watch_scheduler(self._waiting)
        async with asyncio.TaskGroup() as group:
            start_restarting(group, 'scheduler progress', partial(answer_questions, self._client), self._env)
            for name, recorder in self._recorders.items():
                start_restarting(group, f'{name} events', recorder.run, self._env)
            # Nodes, namespaces and placed pods must be known before the first decision.
            await self._follow(group, await self._informers())
            if self.gates.is_enabled('DynamicResourceAllocation'):
                needed = asyncio.Event()
                self.core.cache.devices.load = needed.set
                start(group, 'scheduler devices', self._follow_devices(group, needed))
            log.info('scheduler started', nodes=len(self.core.cache.nodes), waiting=len(self.core.queue))
            await self._decide_all(group)
        raise AssertionError('a task group with an endless body ended')

    async def _follow(self, group: asyncio.TaskGroup, informers: Sequence[Informer]) -> None:
        for informer in informers:
            start_restarting(group, f'scheduler {informer.resource.plural}', informer.run, self._env)
            await informer.synced()

    async def _follow_devices(self, group: asyncio.TaskGroup, needed: asyncio.Event) -> None:
        """Start the informers of devices when the first pod needs them. Most clusters have no such pod."""
        await needed.wait()
        informers = {RESOURCECLAIMS: self._reserver.informer}
        for resource, kind in _DEVICE_KINDS.items():
            informers[resource] = Informer(self._client, resource, transform=strip_managed_fields)
            informers[resource].on_change(partial(self.core.devices_changed, kind))
        with self._client.progress.working('devices'):
            await self._follow(group, [one for resource, one in informers.items() if await self._has(resource)])
            await self._reserver.void_earlier_writes()
        self.core.devices_loaded()

    def _waiting(self) -> dict[str, int]:
        counts = self.core.queue.counts()
        return {name: counts[place] for name, place in _QUEUES.items()}

    async def _informers(self) -> list[Informer]:
        """The scheduler's informers, without kinds that the server lacks.

        Pods come last: a decision needs everything else.
        """
        core = self.core
        wanted: list[tuple[Resource, Callable[[Obj | None, Obj | None], None]]] = [
            (NAMESPACES, core.namespace_changed),
            (NODES, core.node_changed),
            (SERVICES, partial(core.workload_changed, 'Service')),
            (REPLICASETS, partial(core.workload_changed, 'ReplicaSet')),
            (STATEFULSETS, partial(core.workload_changed, 'StatefulSet')),
            (REPLICATIONCONTROLLERS, partial(core.workload_changed, 'ReplicationController')),
            (PODDISRUPTIONBUDGETS, core.budget_changed),
            (STORAGECLASSES, partial(core.storage_changed, 'classes')),
            (CSIDRIVERS, partial(core.storage_changed, 'drivers')),
            (CSISTORAGECAPACITIES, partial(core.storage_changed, 'capacities')),
            (CSINODES, partial(core.storage_changed, 'csi_nodes')),
            (VOLUMEATTACHMENTS, partial(core.storage_changed, 'attachments')),
            (PERSISTENTVOLUMES, partial(core.storage_changed, 'volumes')),
            (PERSISTENTVOLUMECLAIMS, core.claim_changed),
            (PODS, core.pod_changed),
        ]
        informers: dict[Resource, Informer] = {}
        for resource, handler in wanted:
            if resource in OPTIONAL and not await self._has(resource):
                continue
            informers[resource] = Informer(self._client, resource, transform=strip_managed_fields)
            informers[resource].on_change(handler)
        for recorder in self._recorders.values():
            informers[PODS].on_change(recorder.forget_deleted)
        return [*informers.values()]

    async def _has(self, resource: Resource) -> bool:
        """Whether the server has the resource and lets us list it. This retries until the server answers."""
        pause = Backoff(0.1, READ_BACK_CAP_S, self._env.rng)
        while True:
            try:
                await self._client.list(resource, limit=1)
            except (NotFound, Forbidden) as e:
                log.info('a kind is left out', kind=resource.qualified, err=str(e))
                return False
            except ApiError as e:
                log.warning('asking for a kind failed', kind=resource.qualified, err=str(e))
                await asyncio.sleep(pause.next())
            else:
                return True

    async def _decide_all(self, group: asyncio.TaskGroup) -> NoReturn:
        now = self._env.clock.monotonic
        turn_ends = 0.0

        def start_writer(number: int) -> None:
            start_essential(group, f'scheduler writer {number + 1}', self._write_all(group, writers))

        writers = Crew(start_writer, HANGING_WRITES_MAX)
        while True:
            if now() >= turn_ends:
                await asyncio.sleep(0)
                turn_ends = now() + TURN_S
            self._work.clear()
            began = now()
            decision = self.core.next()
            if decision is None:
                await self._idle()
            else:
                self._count(decision, now() - began)
                self._unwritten += 1
                writers.grow_to(min(self._unwritten, CONCURRENT_WRITES_MAX))  # a small cluster never needs them all
                await self._writes.put(decision)

    def _count(self, decision: Decision, seconds: float) -> None:
        if isinstance(decision, BindVolumes):
            return  # half a decision: what becomes of it is counted
        if isinstance(decision, Bind):
            result = 'scheduled'
        elif decision.reason == ERROR:
            result = 'error'
        else:
            result = 'unschedulable'
        labels = result, decision.pod.scheduler
        figures = self._metrics.figures
        figures.count(SCHEDULE_ATTEMPTS, *labels)
        figures.observe(SCHEDULE_S, seconds, *labels)
        figures.observe(ALGORITHM_S, seconds)
        entry = self.core.queue.last_popped
        if isinstance(decision, Bind) and entry is not None and entry.pod.uid == decision.pod.uid:
            attempts = str(entry.attempts) if entry.attempts < 15 else '15+'  # upstream's bound on the label
            figures.observe(POD_SCHEDULING_S, self._env.clock.monotonic() - entry.first_tried_at, attempts)
        if isinstance(decision, Failure) and decision.victims:
            figures.count(PREEMPTION_ATTEMPTS)
            figures.observe(PREEMPTION_VICTIMS, len(decision.victims))

    async def _idle(self) -> None:
        with contextlib.suppress(TimeoutError):
            async with asyncio.timeout(self.core.idle_s()):
                await self._work.wait()

    async def _write_all(self, group: asyncio.TaskGroup, writers: Crew) -> NoReturn:
        while True:
            decision = await self._writes.get()
            with writers:
                match decision:
                    case Bind(pod=pod, uses=uses) if uses:  # this can take minutes, so it occupies no writer
                        self._unwritten += 1
                        start(group, 'scheduler claims', self._bind_with_devices(pod, uses))
                    case Bind(pod=pod):
                        await self._bind(pod)
                    case BindVolumes():
                        await self._bind_volumes(decision)
                    case Failure():
                        await self._reporter.report(decision)
            self._unwritten -= 1

    async def _bind_with_devices(self, pod: PodInfo, uses: Sequence[Use]) -> None:
        try:
            claims = await self._reserver.reserve(pod, uses, partial(self._reporter.expect, pod))
            if self._reserver.is_late(claims):
                text = f'waiting for binding conditions for device on node {pod.node}'
                recorder = self._recorders[pod.scheduler]
                recorder.event(pod.obj, 'Normal', 'BindingConditionsPending', text, action='Scheduling')
                self._unwritten -= 1  # it is the driver's turn
                try:
                    await self._reserver.wait_until_bound(pod, claims, self._profiles[pod.scheduler].devices_s)
                finally:
                    self._unwritten += 1
        except Refused as e:
            self.core.devices_refused(pod, str(e))
        else:
            await self._bind(pod, claims)
        self._unwritten -= 1

    async def _bind(self, pod: PodInfo, claims: Sequence[Obj] = ()) -> None:
        meta = {'namespace': pod.namespace, 'name': pod.name, 'uid': pod.uid}
        target = {'apiVersion': 'v1', 'kind': 'Node', 'name': pod.node}
        body = {'apiVersion': 'v1', 'kind': 'Binding', 'metadata': meta, 'target': target}
        try:
            await self._client.create(PODS, body, subresource='binding', name=pod.name)
        except NotFound:
            self.core.lost(pod)
            return
        except _UNCERTAIN as e:
            log.warning('binding uncertain', object=pod.key, node=pod.node, err=str(e))
            if not await self._read_back(pod, claims):
                return
        except ApiError as e:
            await self._reserver.unreserve(pod, claims)
            self.core.unbound(pod)
            self._reporter.failed(pod, f'running Bind plugin "DefaultBinder": {e}')
            return
        self.core.bound(pod)
        self._pace.bound_at = self._env.clock.monotonic()
        log.debug('pod bound', object=pod.key, node=pod.node)
        self._recorders[pod.scheduler].event(
            pod.obj, 'Normal', 'Scheduled', f'Successfully assigned {pod.key} to {pod.node}', action='Binding'
        )

    async def _bind_volumes(self, decision: BindVolumes) -> None:
        """Write the choices for a pod's claims, on the versions that the decision saw.

        The binder and provisioners do the rest.
        """
        pod, choice = decision
        try:
            for volume, claim in choice.bind:
                await self._change(PERSISTENTVOLUMES, volume, reservation_patch(volume, claim))
            for claim in choice.provision:
                if annotations_of(claim).get(SELECTED_NODE) != choice.node:
                    await self._select_node(claim, choice.node)
        except ApiError as e:
            self.core.volumes_refused(pod, str(e))
        else:
            await self._reporter.expect(pod)
            self.core.volumes_written(pod)

    async def _select_node(self, claim: Obj, node: str) -> None:
        """Annotate a claim with the node for its volume.

        A concurrent change of only the claim's status, which the pod itself causes from Kubernetes 1.37 on, is
        tolerated.
        """
        mark = {'metadata': {'annotations': {SELECTED_NODE: node}}}
        try:
            await self._change(PERSISTENTVOLUMECLAIMS, claim, mark)
        except Conflict:
            latest = await self._client.get(PERSISTENTVOLUMECLAIMS, name_of(claim), namespace_of(claim))
            if any(part(latest) != part(claim) for part in (uid_of, spec_of, annotations_of, deleting)):
                raise
            await self._change(PERSISTENTVOLUMECLAIMS, latest, mark)

    async def _change(self, resource: Resource, obj: Obj, change: Obj | None) -> None:
        if change is not None:
            pin = {k: obj['metadata'].get(k) for k in ('uid', 'resourceVersion')}
            body = {**change, 'metadata': {**(change.get('metadata') or {}), **pin}}
            await self._client.patch(resource, name_of(obj), body, namespace_of(obj) or None)

    async def _read_back(self, pod: PodInfo, claims: Sequence[Obj]) -> bool:
        """Read the pod to learn whether its binding happened, and tell the core if it did not."""
        pause = Backoff(0.1, READ_BACK_CAP_S, self._env.rng)
        while True:
            try:
                found = await self._client.get(PODS, pod.name, pod.namespace)
            except NotFound:
                self.core.lost(pod)
                return False
            except ApiError as e:
                log.warning('reading a pod back failed', object=pod.key, err=str(e))
                await asyncio.sleep(pause.next())
                continue
            if found['metadata'].get('uid') != pod.uid:
                self.core.lost(pod)
                return False
            node = spec_of(found).get('nodeName') or ''
            if node != pod.node:
                # If another client bound the pod, the informer will report it. An unbound pod is retried.
                await self._reserver.unreserve(pod, () if node else claims)
                self.core.unbound(pod)
            return node == pod.node
