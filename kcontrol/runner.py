"""Run controllers for one term of leadership: wire informers to queues, queues to workers.

Nothing outlives the term: caches are built anew by the next leader, so a deposed one holds no stale state.
"""

import asyncio
from collections import defaultdict
from collections.abc import Iterable
from functools import partial
from itertools import count
from typing import NoReturn

from structlog.contextvars import bound_contextvars

from kclient.api import Client
from kclient.catchup import answer_questions
from kclient.causes import caused_by
from kclient.discovery import Discovery
from kclient.errors import ApiError, Conflict, Deposed, Forbidden, NotFound
from kclient.events import EventRecorder
from kclient.informer import InformerSet, strip_managed_fields
from kclient.queue import RETRY_CAP_S, WorkQueue
from kcontrol.config import ControlConfig
from kcontrol.controller import (
    PACED_CATCH_UP_S,
    Controller,
    Ctx,
    Keys,
    Loop,
    Result,
    Terminal,
    controller_keys,
    no_keys,
)
from kcontrol.figures import RUNNING
from kcontrol.metrics import Metrics
from kcontrol.templates import FEDERATION_CONTROLLER, WORKLOAD_CONTROLLERS, Templates
from kcontrol.throttle import Throttle
from kcontrol.triggers import Triggers, trigger_of
from kcore.contracts.causes import Cause, object_reference
from kcore.contracts.gap_recorder import GapRecorder
from kcore.contracts.gaps import outer_collection
from kcore.contracts.pace import AGGREGATED_ROLE, AUTOSCALER, JOB, KUBERNETES_PACE, QUOTA, RETRY
from kcore.crew import Crew
from kcore.env import Env
from kcore.loggers import LibraryLogger
from kcore.meta.gvk import PERSISTENTVOLUMECLAIMS, PERSISTENTVOLUMES, PODS, Resource
from kcore.meta.objects import Obj, key_of, spec_of, status_of
from kcore.pacing import Pacer, SharedPacer, run_in_slices
from kcore.steps import Steps
from kcore.tasks import start, start_essential, start_restarting

log = LibraryLogger('kcontrol')

MANAGER = 'kube-controller-manager'
REQUESTS_AT_ONCE = 64
"""The most concurrent requests of each controller, so that a burst of pods delays no other controller."""
WORKERS_MAX = 128
"""A controller with several workers gets up to this many while all of them hang, except at Kubernetes' pace."""
CONNECTIONS_MAX = 1_000
"""The most connections of all controllers. Only requests that hang take more than REQUESTS_AT_ONCE of a controller."""
_VOLUMES = PERSISTENTVOLUMES, PERSISTENTVOLUMECLAIMS
RECHECK_MIN_S = 0.05
"""The shortest delay before a reconcile is repeated at its own request, so that it cannot starve the event loop."""
BACKLOG = 16
"""Workers pause now and then while more keys than this wait. A reconcile that has nothing to write never pauses."""
RECONCILE_ROWS = 256
"""The cost of such a reconcile, in the unit of `kcore.steps`. It is set high, since many controllers work at once."""

BEHIND_S = 5.0
"""A fallback delay until a key is tried again.

The event that shows the controller its own write usually comes earlier.
"""

AWAITED_DELAY_S = 0.5
"""`caught_up` waits for a shorter delay of Kubernetes' pace, which stands for a controller's work, not a timer."""

IN_WORK_MAX_S = 600.0
"""A reconcile that takes longer than this is reported as stuck by /healthz. Its requests have deadlines of 30 s."""


class Runner:
    """Runs all controllers for one term of leadership."""

    def __init__(
        self,
        client: Client,
        env: Env,
        config: ControlConfig,
        controllers: Iterable[Controller | Loop],
        *,
        metrics: Metrics | None = None,
        adds_workers: bool = True,
    ) -> None:
        """adds_workers: whether a controller may get more workers than it declares, up to WORKERS_MAX."""
        self._adds_workers = adds_workers and config.pace != KUBERNETES_PACE
        self._env = env
        self.metrics = metrics if metrics is not None else Metrics()
        self._informers = InformerSet(client, transform=_slim)
        self._client = client
        self._reconciles = count(1)
        self._recorders: list[EventRecorder] = []
        self._running: list[tuple[Controller | Loop, Ctx]] = []
        self._triggers: dict[str, Triggers] = defaultdict(Triggers)
        templates = Templates()
        pacer = SharedPacer()
        gaps = GapRecorder(env, config.gap_dir, collection=outer_collection())
        retry_cap_s = RETRY.seconds if config.pace == KUBERNETES_PACE else RETRY_CAP_S
        for declared in controllers:
            recorder = EventRecorder(client, env, component_of(declared.name))
            queue: WorkQueue[str] = WorkQueue(env, cap_s=retry_cap_s)
            client.progress.track(f'{declared.name} controller', queue.has_work)
            limit = Throttle(declared.name, REQUESTS_AT_ONCE) if config.pace == KUBERNETES_PACE else REQUESTS_AT_ONCE
            ctx = Ctx(
                client.lane('controllers', limit, connections=CONNECTIONS_MAX),
                env,
                self._informers,
                recorder,
                config,
                queue,
                declared.name,
                figures=self.metrics.figures,
                gates=client.release.gates,
                only=declared.only,
                pacer=pacer,
                gaps=gaps,
            )
            ctx.templates = templates
            if declared.name == FEDERATION_CONTROLLER:
                templates.known.clear()
            ctx.primary = declared.primary if isinstance(declared, Controller) else None
            self._recorders.append(recorder)
            self._running.append((declared, ctx))
            if isinstance(declared, Controller):
                _declare_caches(ctx, declared)

    @property
    def idle(self) -> bool:
        """Whether no controller has anything to do now, apart from delayed work."""
        return all(not c.queue.busy for _, c in self._running)

    def stuck(self) -> dict[str, bool]:
        """For each controller, whether a reconcile has been running for longer than IN_WORK_MAX_S."""
        return {d.name: any(s > IN_WORK_MAX_S for s in c.queue.in_work_s()) for d, c in self._running}

    def debug(self) -> dict[str, object]:
        return {d.name: c.queue.snapshot() for d, c in self._running}

    def _volumes(self) -> tuple[list[Obj], list[Obj]]:
        """The cached PersistentVolumes and claims, if a running controller watches them."""
        volumes, claims = ([i.store for i in self._informers if i.resource == r] for r in _VOLUMES)
        return [v for s in volumes for v in s.list()], [x for s in claims for x in s.list()]

    async def run(self) -> None:
        """Run all controllers until cancelled, or until an essential task dies."""
        self.metrics.watch_queues({d.name: c.queue for d, c in self._running})
        try:
            async with asyncio.TaskGroup() as group:
                self._informers.start(group)
                for recorder in self._recorders:
                    start_restarting(group, 'event recorder', recorder.run, self._env)
                start_restarting(group, 'progress', partial(answer_questions, self._client), self._env)
                with self._client.progress.working('start'):
                    await self._informers.synced()
                    await run_in_slices(self._feed_all())
                self.metrics.watch_volumes(self._volumes)
                log.info('caches synced', kinds=len(list(self._informers)))
                for declared, ctx in self._running:
                    self._start(group, declared, ctx)
                    self.metrics.figures.observe(RUNNING, 1, declared.name, MANAGER)
        finally:
            for declared, ctx in self._running:
                ctx.queue.close()
                self.metrics.figures.observe(RUNNING, 0, declared.name, MANAGER)

    def _feed_all(self) -> Steps[None]:
        for declared, ctx in self._running:
            if isinstance(declared, Controller):
                yield from _feed(ctx, declared, self._triggers[declared.name])

    def _start(self, group: asyncio.TaskGroup, declared: Controller | Loop, ctx: Ctx) -> None:
        ctx.has_started = True
        if isinstance(declared, Loop):
            with caused_by(Cause(controller=declared.name)):
                start_restarting(group, declared.name, lambda: _loop(declared, ctx), self._env)
            return
        triggers = self._triggers[declared.name]
        start(group, f'{declared.name} workers', self._start_workers(group, declared, ctx, triggers))

    async def _start_workers(
        self, group: asyncio.TaskGroup, declared: Controller, ctx: Ctx, triggers: Triggers
    ) -> None:
        """Start a controller's workers at its first key. In a test's cluster, most controllers never get one."""
        await _optional_synced(declared, ctx)
        await ctx.queue.filled()

        def start_worker(number: int) -> None:
            start_essential(group, f'{declared.name} worker {number}', self._work(declared, ctx, triggers, crew))

        is_fixed = declared.workers == 1 or not self._adds_workers  # a single worker may need no locks
        crew = Crew(start_worker, declared.workers if is_fixed else WORKERS_MAX)
        crew.grow_to(declared.workers)

    async def _work(self, declared: Controller, ctx: Ctx, triggers: Triggers, crew: Crew) -> NoReturn:
        pacer = Pacer()
        while True:
            key = await ctx.queue.get()
            await ctx.pacer.turn()
            began = self._env.clock.monotonic()
            trigger = triggers.take(key)
            cause = Cause(
                controller=declared.name,
                reconcile=str(next(self._reconciles)),
                object=object_reference(declared.primary, key),
                trigger=trigger.version if trigger else '',
            )
            try:
                with crew, bound_contextvars(controller=declared.name, object=key), caused_by(cause):
                    outcome = await work_once(declared, ctx, key)
                if trigger and outcome in {'behind', 'conflict', 'error'}:
                    triggers.put_back(key, trigger)
                elif trigger and outcome == 'requeue_after':  # it caused the timer, but any new change replaces it
                    triggers.put_back(key, trigger._replace(weight=0))
            finally:
                _release(ctx, key)
            del trigger, cause  # an idle worker keeps nothing of its last object
            self.metrics.reconciled(declared.name, outcome, self._env.clock.monotonic() - began)
            if len(ctx.queue) > BACKLOG:
                await pacer.spend(RECONCILE_ROWS * crew.size)


def _declare_caches(ctx: Ctx, declared: Controller) -> None:
    """Create a controller's informers with their indexes, which then grow with the first list."""
    for resource in declared.resources:
        ctx.informer(resource)
    for watching in declared.watches:
        for name, index in watching.indexers.items():
            ctx.informer(watching.resource).store.add_indexer(name, index)


def _slim(obj: Obj) -> None:
    """The informers' transform, which drops the fields that no controller reads.

    Metadata-only objects also lose their annotations, because `last-applied-configuration` includes a Secret's data.
    """
    strip_managed_fields(obj)
    if obj.get('kind') == 'PartialObjectMetadata':
        obj['metadata'].pop('annotations', None)


def _release(ctx: Ctx, key: str) -> None:
    """End the work on a key. A paced key stays in work until its interval is over, so the queue merges its changes."""
    if key in ctx.not_before:
        asyncio.get_running_loop().call_later(ctx.not_before.pop(key) - ctx.env.clock.monotonic(), ctx.queue.done, key)
    else:
        ctx.queue.done(key)


async def _optional_synced(declared: Controller | Loop, ctx: Ctx) -> None:
    """Wait until a controller's optional resources have synced.

    Each waits by itself, so a broken CRD stops no other.
    """
    for informer in [ctx.informer(r) for r in declared.resources if r.optional]:
        await informer.synced()


async def _loop(declared: Loop, ctx: Ctx) -> None:
    await _optional_synced(declared, ctx)
    await declared.run(ctx)


def served_only(declared: Iterable[Controller | Loop], found: Discovery) -> list[Controller | Loop]:
    """The controllers whose kinds the server has. An informer of an unknown kind would never sync."""
    kept: list[Controller | Loop] = []
    for one in declared:
        missing = [r for r in one.resources if not r.optional and not found.serves(r)]
        if missing:
            log.info('controller left out', controller=one.name, missing=str(missing[0]))
        else:
            kept.append(one)
    return kept


async def _reconcile(declared: Controller, ctx: Ctx, key: str) -> Result | None:
    """Call the controller's reconcile, unless the object is the template of a federation."""
    if declared.name not in WORKLOAD_CONTROLLERS:
        return await declared.reconcile(ctx, key)
    templates = ctx.templates
    await templates.known.wait()
    obj = ctx.get(declared.primary, key)
    if obj and templates.has(obj):
        return None
    templates.in_work.add((declared.primary, key))
    try:
        return await declared.reconcile(ctx, key)
    finally:
        templates.in_work.discard((declared.primary, key))


async def work_once(declared: Controller, ctx: Ctx, key: str) -> str:
    """Reconcile one key, and queue it again if its result or its error calls for that.

    Returns: success, requeue_after, behind, terminal, conflict or error.
    """
    if not ctx.sees_itself(key):
        # It would decide from what it has itself changed since, and meet a conflict. The event of its write is coming.
        ctx.queue.postpone(key, PACED_CATCH_UP_S if ctx.config.pace == KUBERNETES_PACE else BEHIND_S)
        return 'behind'
    if key in ctx.expectations and ctx.get(declared.primary, key) is None:
        ctx.expectations.forget(key)
    try:
        result = await _reconcile(declared, ctx, key)
    except Terminal as e:
        log.warning('reconcile gave up', err=str(e))
        ctx.queue.forget(key)
        return 'terminal'
    except (Conflict, NotFound) as e:
        log.debug('reconcile met a newer object', err=str(e))
        ctx.queue.add_rate_limited(key, shared=False)
        return 'conflict'
    except (ApiError, Deposed) as e:
        # A terminating namespace refuses new objects. Their owner is about to be deleted too.
        is_expected = isinstance(e, Forbidden) and e.has_cause('NamespaceTerminating')
        report = log.debug if is_expected else log.warning
        report('reconcile failed', err=f'{type(e).__name__}: {e}')
        ctx.queue.add_rate_limited(key)
        return 'error'
    except Exception as e:
        log.error('reconcile crashed', err=f'{type(e).__name__}: {e}', exc_info=e)
        ctx.queue.add_rate_limited(key)
        return 'error'
    ctx.queue.forget(key)
    if result is None:
        return 'success'
    if result.settle_s is None and result.after_s <= 0:
        ctx.queue.postpone(key, RECHECK_MIN_S)
    elif result.settle_s is None:
        ctx.queue.add_after(key, max(result.after_s, RECHECK_MIN_S))
    else:
        ctx.queue.add_routine(key, result.after_s, result.settle_s)
    return 'requeue_after'


_COMPONENTS = {
    'replicationcontroller': 'replication-controller',
    'horizontalpodautoscaler': 'horizontal-pod-autoscaler',
    'nodelifecycle': 'node-controller',
    'loadbalancer': 'service-controller',
    'gc': 'garbage-collector-controller',
    'nodeipam': 'cidrAllocator',
    'tainteviction': 'taint-eviction-controller',
    'disruption': 'controllermanager',
    'endpoints': 'endpoint-controller',
    'endpointslice': 'endpoint-slice-controller',
    'endpointslicemirroring': 'endpoint-slice-mirroring-controller',
    'persistentvolumebinder': 'persistentvolume-controller',
    'persistentvolumeclaimbinder': 'persistentvolume-controller',
    'persistentvolumeexpander': 'volume_expand',
    'ephemeralvolume': 'ephemeral_volume',
    'resourceclaim': 'resource_claim',
    'devicetainteviction': 'device-taint-eviction-controller',
    'devicetaintrule': 'device-taint-eviction-controller',
}


def component_of(name: str) -> str:
    """The source component of a controller's events, as upstream names it."""
    return _COMPONENTS.get(name, f'{name}-controller')


def _upstream_delay_s(controller: str, resource: Resource, old: Obj | None, new: Obj | None) -> float:
    """How long upstream's controller lets a change wait before it reconciles."""
    if controller == 'horizontalpodautoscaler' and new is not None:
        return AUTOSCALER.seconds
    # The Job controller's own writes to pods do not wait: ours takes several passes where upstream's takes one.
    if controller == 'job' and resource == PODS and old and new and status_of(old) != status_of(new):
        return JOB.seconds
    # Upstream's two controllers have no timer, but the client's next request is faster than their write.
    if controller == 'resourcequota' and resource != PODS and spec_of(old or {}) != spec_of(new or {}):
        return QUOTA.seconds
    if controller == 'clusterrole-aggregation':
        return AGGREGATED_ROLE.seconds
    return 0.0


def _feed(ctx: Ctx, declared: Controller, triggers: Triggers) -> Steps[None]:
    """Register the informer handlers that turn changes of the watched resources into keys in the controller's queue."""
    is_paced = ctx.config.pace == KUBERNETES_PACE

    def follow(resource: Resource, keys: Keys) -> Steps[None]:
        primary = resource == declared.primary

        def changed(old: Obj | None, new: Obj | None) -> None:
            found = keys(ctx, old, new)
            if found:
                delay_s = _upstream_delay_s(declared.name, resource, old, new) if is_paced else 0.0
                for key in sorted(found):  # a set has another order in each process
                    triggers.add(key, trigger_of(resource, old, new, primary=primary))
                    if 0 < delay_s < AWAITED_DELAY_S:
                        ctx.queue.postpone(key, delay_s)
                    else:
                        ctx.queue.add_after(key, delay_s)

        if keys is not no_keys:
            yield from ctx.informer(resource).subscribing(changed)

    def forget_deleted(old: Obj | None, new: Obj | None) -> None:
        if old is not None and new is None:  # its key may never be reconciled again
            ctx.recorder.forget_deleted(old, new)
            ctx.expectations.forget_write(key_of(old))

    yield from follow(declared.primary, declared.concerns)
    ctx.informer(declared.primary).on_later_change(forget_deleted)
    for resource in declared.owns:
        yield from follow(resource, controller_keys(declared.primary))
    for watching in declared.watches:
        yield from follow(watching.resource, watching.keys)
