"""A container's start and stop: postStart hook, preStop hook, signal and grace period.

Both take time and neither holds up the pod's worker: a pod whose hook hangs can still be deleted. A container whose
postStart hook is under way is neither started nor ready, so that what waits for it goes on waiting. Of a pod that ends
all containers share one grace: the hooks of all run at once, and sidecars, which go last, have what the others left.
Source: kuberuntime_container.go, kuberuntime_termination_order.go.
"""

import asyncio
import contextlib
from collections.abc import Callable

import structlog

from kcore.meta.objects import Obj
from kcore.tasks import start
from knode.node.errors import ShimError
from knode.pods.hooks import HookFailed, Which, run_hook
from knode.pods.host import NodeServices
from knode.pods.model import (
    MINIMUM_GRACE_S,
    SIGNAL_GRACE_S,
    SPEC_FIELD_OF_KIND,
    ContainerKind,
    PodView,
    ProbeResults,
    Start,
    Stop,
    containers_of,
)
from knode.pods.state import PodState
from knode.runtime.driver import ContainerRecord

log = structlog.get_logger('knode.lifecycle')

NOT_YET = ProbeResults(started=False, ready=False)


class Lifecycle:
    """Runs the hooks of one pod's containers, and stops the containers."""

    def __init__(self, host: NodeServices, state: PodState, wake: Callable[[], None]) -> None:
        self._host = host
        self._state = state
        self._wake = wake
        self.group: asyncio.TaskGroup | None = None
        self._starting: dict[str, asyncio.Task[None]] = {}
        """Running postStart hooks by container id."""
        self._held: dict[str, asyncio.Task[None] | None] = {}
        """The preStop hooks of containers that wait for their turn to stop, by container id; None for no hook."""
        self._stops: dict[str, float] = {}
        """When a container is killed (wall seconds), by its id."""
        self._ending_at: float | None = None
        self._by_name: tuple[Obj, dict[str, tuple[Obj, ContainerKind]]] = {}, {}
        """A cache of the containers by name, with the pod spec that it was built from."""

    def in_post_start(self) -> frozenset[str]:
        """Ids of containers whose postStart hook is under way."""
        return frozenset(self._starting)

    def probe_results(self) -> dict[str, ProbeResults]:
        return dict.fromkeys(self._starting, NOT_YET)

    def adjust(self, view: PodView) -> None:
        """Forget containers that have no record any more."""
        known = {r.id for attempts in view.records.values() for r in attempts}
        for forgotten in (self._stops.keys() | self._held.keys()) - known:
            self._stops.pop(forgotten, None)
            self._held.pop(forgotten, None)

    def close(self) -> None:
        for task in self._starting.values():
            task.cancel()

    # --- start

    def started(self, action: Start, record: ContainerRecord) -> None:
        if (action.container.get('lifecycle') or {}).get('postStart'):
            assert self.group is not None
            hook = self._post_start(action, record)
            self._starting[record.id] = start(self.group, f'postStart {record.name}', hook)

    async def _hook(self, container: Obj, record: ContainerRecord, which: Which) -> None:
        host = self._host
        await run_hook(host.env, self._state, container, record, which, gates=host.gates, node=host.node_network)

    async def _post_start(self, action: Start, record: ContainerRecord) -> None:
        try:
            await self._hook(action.container, record, 'postStart')
        except HookFailed as e:
            log.info('hook failed', container=record.name, err=str(e))
            with contextlib.suppress(ShimError):  # it has just ended by itself
                await self._state.annotate(record, {'post_start_error': str(e)})
            self._emit('Warning', 'FailedPostStartHook', 'PostStartHook failed', record.name, action.kind)
        finally:
            del self._starting[record.id]
            self._wake()

    def _emit(self, level: str, reason: str, message: str, name: str, kind: ContainerKind) -> None:
        self._host.emit(self._state.pod, level, reason, message, container=name, where=SPEC_FIELD_OF_KIND[kind])

    # --- end

    def _now(self) -> float:
        return self._host.env.clock.wall().timestamp()

    def _deadline(self, action: Stop) -> float:
        now = self._now()
        if not self._state.ending:
            return now + action.grace_s
        if self._ending_at is None:
            self._ending_at = now
        return max(self._ending_at + action.grace_s, now + MINIMUM_GRACE_S)

    def stop(self, action: Stop) -> None:
        """Stop a container. A repeated call has an effect only if it shortens the grace period."""
        record = action.record
        deadline = self._deadline(action)
        if action.held:
            self._hold(action, deadline)
            return
        before = self._stops.get(record.id)
        if before is not None and deadline >= before - 0.5:
            return
        self._stops[record.id] = deadline
        # A hook that has run, or is running, is not run again: only the deadline moves.
        found = self._announced(action) if before is None and record.id not in self._held else None
        assert self.group is not None
        start(self.group, f'stop {record.name}', self._stop_gracefully(action, found, deadline))

    def _announced(self, action: Stop) -> tuple[Obj, ContainerKind] | None:
        """Emit the event that the container is being stopped, and return its spec."""
        spec = self._state.pod['spec']
        if self._by_name[0] is not spec:
            self._by_name = spec, {c['name']: (c, kind) for c, kind in containers_of(spec)}
        found = self._by_name[1].get(action.record.name)
        self._emit('Normal', 'Killing', action.message, action.record.name, found[1] if found else 'main')
        return found

    def _hold(self, action: Stop, deadline: float) -> None:
        record = action.record
        if record.id in self._held or record.id in self._stops:
            return
        found = self._announced(action)
        self._held[record.id] = None
        if found is not None and (found[0].get('lifecycle') or {}).get('preStop'):
            assert self.group is not None
            hook = start(self.group, f'preStop {record.name}', self._pre_stop(found, record, deadline))
            self._held[record.id] = hook

    async def _stop_gracefully(self, action: Stop, found: tuple[Obj, ContainerKind] | None, deadline: float) -> None:
        record = action.record
        handle = self._state.handle
        if handle is None:
            return
        try:
            hook = self._held.get(record.id)
            if hook is not None:
                await asyncio.wait({hook}, timeout=max(0.0, deadline - self._now()))
            elif found is not None and action.prestop and (found[0].get('lifecycle') or {}).get('preStop'):
                await self._pre_stop(found, record, deadline)
            # Upstream leaves the signal at least this long, even when the hook used up all the grace.
            left = max(self._stops.get(record.id, deadline) - self._now(), SIGNAL_GRACE_S)
            with self._host.metrics.operation('stop_container', self._host.env.clock):
                await self._state.driver.stop(handle, record.id, grace_s=left)
        except ShimError as e:
            log.info('container was gone before it could be stopped', container=record.name, err=str(e))
            self._wake()

    async def _pre_stop(self, found: tuple[Obj, ContainerKind], record: ContainerRecord, deadline: float) -> None:
        container, kind = found
        try:
            async with asyncio.timeout(max(0.0, deadline - self._now())):
                await self._hook(container, record, 'preStop')
        except TimeoutError:
            log.info('preStop hook ran out of grace', container=record.name)
            if 'exec' in container['lifecycle']['preStop']:  # upstream, its command dies with the container
                self._emit('Warning', 'FailedPreStopHook', 'PreStopHook failed', record.name, kind)
        except HookFailed as e:
            log.info('hook failed', container=record.name, err=str(e))
            self._emit('Warning', 'FailedPreStopHook', 'PreStopHook failed', record.name, kind)
