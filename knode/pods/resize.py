"""In-place resizes: the spec has the desired resources, and the node enforces the allocated ones.

What would not fit even on the empty node is Infeasible; what does not fit beside the other pods is Deferred, and
judged again whenever one of them leaves or shrinks. Source: pkg/kubelet/allocation/allocation_manager.go,
pkg/kubelet/events/resize.go, KEP-1287.

Waiting resizes get resources by priority, then by QoS class, then by age. A memory limit is lowered only while the
usage is below it. Until then PodResizeInProgress has the reason Error.
"""

from collections.abc import Callable, Iterable, Mapping, Sequence

import orjson
import structlog

from kcore.features import ungated
from kcore.meta.objects import Obj
from knode.node.errors import ShimError
from knode.pods import sizes
from knode.pods.admission import PREFIX, judge_admission
from knode.pods.gaps import gaps_of
from knode.pods.host import NodeServices
from knode.pods.model import Pending, PodView, Resize, containers_of
from knode.pods.resources import COMPUTE, amount, limits_of, pod_limits, priority, qos_class, requests
from knode.pods.state import PodState
from knode.pods.static.manifest import is_mirror, is_static
from knode.runtime.driver import ContainerRecord, Handle

log = structlog.get_logger('knode.resize')

RETRY_S = 5.0
"""Pause before a memory limit below the usage is tried again."""


class Resizer:
    """Handles the in-place resizes of one pod."""

    def __init__(self, host: NodeServices, state: PodState, wake: Callable[[], None]) -> None:
        self._host = host
        self._state = state
        self._wake = wake
        self.pending: Pending | None = None
        """Why the latest resize has not been granted."""
        self.error = ''
        """Why a granted resize could not be carried out."""
        self.generation = 0
        """The generation of the pod whose resize was granted last."""
        self.retry_at: float | None = None
        self._pending_since = 0.0
        self._announced = ('', 0)
        """The reason and generation of the last event about a pending resize."""
        self._under_way = False

    @property
    def is_asked(self) -> bool:
        """Whether the pod keeps running and wants other resources than it was granted."""
        state = self._state
        return is_resized(state.desired, state.pod) and state.holds_resources and not state.ending

    @property
    def rank(self) -> tuple[bool, int, bool, float]:
        """The order of waiting resizes: those that request no more, then by priority, QoS class and waiting time."""
        pod = self._state.pod
        asked = requests(self._state.desired)
        grows = any(asked.get(name, 0) > requests(pod).get(name, 0) for name in COMPUTE)
        return grows, -priority(pod), qos_class(pod['spec']) != 'Guaranteed', self._pending_since

    def update(self, pod: Obj) -> None:
        """Take the API's new version of the pod, except for its resources."""
        self._state.desired = pod
        self._state.take(held(pod, self._state.pod))
        if not self.is_asked:
            self.pending = None
        self._wake()

    def grant(self) -> None:
        self.pending = None
        self.error = ''
        self._under_way = True
        self._state.take(self._state.desired)
        self.generation = generation_of(self._state.pod)
        self._emit('Normal', 'Started', self._state.pod, self.generation)
        self._wake()

    def defer(self, pending: Pending) -> None:
        """Record why the resize is not granted. The pod keeps its resources."""
        wanted = self._state.desired
        if self.pending is None:
            self._pending_since = self._host.env.clock.monotonic()
        mark = (pending.reason, generation_of(wanted))
        if self._announced != mark:
            self._announced = mark
            self._emit('Warning', pending.reason, wanted, mark[1], pending.message)
        if pending != self.pending:
            self.pending = pending
            log.info('resize not granted', object=self._state.key, reason=pending.reason, why=pending.message)
            self._wake()

    async def apply(self, actions: Sequence[Resize]) -> None:
        """Apply the granted limits to running containers, unless they use more memory. Raises ShimError, OSError."""
        state = self._state
        pod = self._state.pod
        handle = state.handle
        if handle is None:
            return
        running = [r for r in state.driver.observe(handle) if r.running]
        lowered = sizes.lowered_limits(pod['spec'], running)
        if lowered:
            used = await self._host.env.disk.offload(self._usage, handle, running)
            problem = sizes.below_usage(lowered, used)
            if problem:
                self._fail(problem)
                self.retry_at = self._host.env.clock.wall().timestamp() + RETRY_S
                return
        totals = pod_limits(pod, self._host.pod_pids)
        for action in actions:
            c = action.container
            limits = limits_of(pod, c, totals)
            for gap in gaps_of(action.record.facts, limits, state.driver.capabilities):
                self._host.record_gap(gap, pod)
            try:
                await state.driver.resize(handle, action.record.id, limits)
            except (ShimError, OSError) as e:
                self._fail(str(e))
                raise
            await state.annotate(action.record, sizes.size_facts(pod['spec'], c))
        self.error = ''

    def announce_if_complete(self, view: PodView) -> None:
        """Announce the end of a granted resize."""
        if self._under_way and not sizes.is_resizing(view):
            self._under_way = False
            self._emit('Normal', 'Completed', view.pod, self.generation)

    def _usage(self, handle: Handle, running: Iterable[ContainerRecord]) -> dict[str, int]:
        """Bytes by container name, counted as by the kernel or the watchdog that enforces the limit. Blocks."""
        driver = self._state.driver
        by_kernel = driver.stats(handle) if 'memory' in driver.capabilities.controllers else {}
        return {
            r.name: by_kernel[r.id].rss_bytes
            if r.facts.cgroups and r.id in by_kernel
            else driver.memory_bytes(handle, r.id)
            for r in running
        }

    def _fail(self, problem: str) -> None:
        if not self.error:
            self._emit('Warning', 'Error', self._state.pod, self.generation, problem)
        self.error = problem

    def _emit(self, level: str, step: str, pod: Obj, generation: int, error: str = '') -> None:
        every_step = self._host.gates.is_enabled(ungated.RESIZE_STEP_EVENTS)
        if not every_step and not (step == 'Completed' and self._host.gates.is_enabled(ungated.RESIZE_COMPLETED_EVENT)):
            return
        summary: dict[str, object] = {
            key: [{'name': c['name'], 'resources': c.get('resources') or {}} for c in pod['spec'][key]]
            for key in sizes.LISTS
            if pod['spec'].get(key)
        }
        summary |= ({'generation': generation} if every_step else {}) | ({'error': error} if error else {})
        word = step if step in {'Deferred', 'Infeasible'} else step.lower()
        self._host.emit(pod, level, f'Resize{step}', f'Pod resize {word}: {orjson.dumps(summary).decode()}')


def generation_of(pod: Obj) -> int:
    return int(pod['metadata'].get('generation', 0))


def is_resized(wanted: Obj, granted: Obj) -> bool:
    """Whether the pod or any container wants other resources than it was granted."""
    given = _by_container(granted)
    return any(given.get(name, resources) != resources for name, resources in _by_container(wanted).items())


def held(wanted: Obj, granted: Obj) -> Obj:
    """The pod as it is wanted, with the resources that were granted."""
    if not is_resized(wanted, granted):
        return wanted
    given = _by_container(granted)
    spec = {key: value for key, value in wanted['spec'].items() if key != 'resources'}
    if given['']:
        spec['resources'] = given['']
    for part in sizes.LISTS:
        if part in spec:
            spec[part] = [{**c, 'resources': given.get(c['name'], c.get('resources') or {})} for c in spec[part]]
    return {**wanted, 'spec': spec}


def _by_container(pod: Obj) -> dict[str, Obj]:
    """The resources of each container by name, and of the pod under the empty name. Ephemeral containers have none."""
    found = {c['name']: c.get('resources') or {} for c, kind in containers_of(pod['spec']) if kind != 'ephemeral'}
    return found | {'': pod['spec'].get('resources') or {}}


def objection(wanted: Obj, others: Iterable[Obj], allocatable: Mapping[str, str], node: Obj | None) -> Pending | None:
    """Why the node does not grant a resize; None if it does. others: the other pods that hold resources."""
    if is_static(wanted) or is_mirror(wanted):
        return Pending('Infeasible', 'In-place resize of static-pods is not supported')
    asked = requests(wanted)
    for name in ('memory', 'cpu'):
        most = amount(name, allocatable.get(name, '0'))
        if asked.get(name, 0) > most:
            text = f"Node didn't have enough capacity: {name}, requested: {asked[name]}, capacity: {most}"
            return Pending('Infeasible', text)
    found = judge_admission(wanted, others, allocatable, node)
    if found.shortages:
        return Pending('Deferred', found.shortages[0].text)
    return Pending('Deferred', found.refusal.message.removeprefix(PREFIX)) if found.refusal is not None else None
