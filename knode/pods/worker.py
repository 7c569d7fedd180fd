"""One pod's worker, like a kubelet's pod worker: a loop that observes, decides, acts, reports the status and waits.

It is level-triggered: every wake-up (an API change, an event of the sandbox's shim, a probe result, a timer) leads to
the same sync, for which `knode.pods.plan` decides. What must survive a restart of the agent is in the containers'
records (`knode.runtime`) or in the pod's checkpoint; the rest of the state may be lost. The loop of a pod that was
adopted from the previous agent begins when the API server has listed the node's pods.

A pod is *ending* while its containers have to stop, and has *ended* when its reported phase is Succeeded or Failed.

Irreversible: an adopted pod starts a container only once its uid is listed; static pods and `restart-without-api` need
only the checkpoint. A pod's directory, emptyDirs, logs, control groups and address are removed once the API has
forgotten the uid or the manifest is gone, and the sandbox is closed.
"""

import asyncio
import contextlib
import errno
from collections.abc import Callable, Sequence
from dataclasses import replace

import structlog

from kclient.errors import ClientError
from kcore import installation
from kcore.backoff import Backoff
from kcore.contracts.pace import RESIZE
from kcore.meta.objects import Obj, deleting, is_pod_finished
from kcore.tasks import start
from knode.node.errors import NodeError
from knode.pods import leftovers
from knode.pods.checkpoint import Checkpoint
from knode.pods.confinement import Confinement
from knode.pods.deadline import DEADLINE_EXCEEDED, active_deadline, is_past_active_deadline
from knode.pods.host import NodeServices
from knode.pods.lifecycle import Lifecycle
from knode.pods.logs import collect_log, finish_logs, remove_logs
from knode.pods.model import (
    Action,
    CloseSandbox,
    Decision,
    OpenSandbox,
    PodFailure,
    PodView,
    ProbeResults,
    Resize,
    Start,
    Stop,
)
from knode.pods.noticing import until_relist_s
from knode.pods.paths import PodPaths
from knode.pods.phase import phase
from knode.pods.plan import SANDBOX_LOST, decide_actions, would_repeat_init
from knode.pods.probes.manager import Prober
from knode.pods.pulls import Pulls
from knode.pods.reporter import Reporter
from knode.pods.resize import Resizer
from knode.pods.restarts import is_finished, with_restart_round
from knode.pods.sandbox import Sandboxes
from knode.pods.start import Starter
from knode.pods.state import PodState
from knode.pods.static.manifest import is_static, marked_deleted
from knode.pods.status import TERMINAL_PHASES
from knode.pods.volumes.manager import Volumes
from knode.pods.volumes.overfull import record_overfull

log = structlog.get_logger('knode.worker')


class PodWorker:
    """Runs one pod, from its admission until nothing of it is left on the node."""

    def __init__(
        self, host: NodeServices, checkpoint: Checkpoint, on_ended: Callable[[], None], *, adopted: bool
    ) -> None:
        """Make the worker. It does nothing until `run`.

        host: the services and settings that the node's workers share.
        on_ended: is called when the pod has ended, so that its resources can be given to another.
        adopted: the pod is from the previous agent.
        """
        self._host = host
        self._env = host.env
        driver = host.drivers.get(checkpoint.handle.driver) if checkpoint.handle else None
        self.state = state = PodState(
            checkpoint,
            PodPaths(host.checkpoints.directory(checkpoint.uid)),
            driver or host.default_driver,
            desired=checkpoint.pod,
            unlisted=adopted and not is_static(checkpoint.pod) and not host.restart_without_api,
            manifest_removed=is_static(checkpoint.pod) and deleting(checkpoint.pod),
        )
        self._is_resuming = adopted
        self._wake = asyncio.Event()
        self._backoff = Backoff(0.2, 10.0, self._env.rng)
        self._first_seen_at = self._env.clock.monotonic()
        self._confinement = Confinement(host, state)
        self._pulls = Pulls(host, state, self._on_image_pulled, self._confinement)
        self._volumes = Volumes(host, state, self.wake)
        self._sandboxes = Sandboxes(host, state, self._volumes, self._pulls, self.wake)
        self._starter = Starter(host, state, self._pulls, self._confinement)
        self._lifecycle = Lifecycle(host, state, self.wake)
        self._prober = Prober(host, state, self.wake)
        self.resizer = Resizer(host, state, self.wake)
        self.reporter = Reporter(host, state, on_ended)
        self.is_cleaned_up = False
        """Whether nothing of the pod is left on this node."""
        self.sync_listeners: set[asyncio.Event] = set()
        """Events that are set after each sync, and after the clean-up."""

    # --- inputs

    def wake(self) -> None:
        """Request a sync. Requests that arrive before it begins are merged."""
        self._wake.set()

    def after_clock_step(self) -> None:
        """Recheck all that waits for a wall time: tokens, deadlines, and the retries of starts and pulls."""
        self._volumes.stale.set()
        self._pulls.end_back_offs()
        for name, wait in self.state.waits.items():
            self.state.waits[name] = replace(wait, retry_at=0.0)
        self.wake()

    def update(self, pod: Obj) -> None:
        """Take a new version of the pod from the API server."""
        if any(pod['metadata'].get(k) != self.state.pod['metadata'].get(k) for k in ('labels', 'annotations')):
            self._volumes.stale.set()
            self.state.driver.reannotate(self.state.uid, pod['metadata'].get('annotations') or {})
        self.reporter.record_startup_latency(pod, self._pulls.seconds)
        self.resizer.update(pod)
        if not self._is_resuming:  # until then it is not known whether the pod has ended by itself
            self._follow_terminal_phase()

    def _follow_terminal_phase(self) -> None:
        """End a pod that another writer has marked as Failed or Succeeded."""
        pod = self.state.pod
        if is_pod_finished(pod) and not self.state.ended:
            status = pod['status']
            self.end(PodFailure(status.get('reason') or '', status.get('message') or ''))

    def on_removed_from_api(self) -> None:
        """Handle a pod that is gone from the API: it was deleted by force, or while the agent was away."""
        self.state.removed = True
        self.wake()

    def on_manifest_removed(self) -> None:
        """End a static pod whose manifest is gone, as if it were deleted with its own grace period."""
        if not self.state.manifest_removed:
            self.state.manifest_removed = self.state.unsaved = True
            self.update(marked_deleted(self.state.pod, self._env.clock.wall()))

    def end(self, failure: PodFailure) -> None:
        """Stop the pod and make it Failed. The failure is checkpointed, so that no later agent starts it again."""
        self.state.end(failure)
        self.wake()

    def end_with_event(self, failure: PodFailure, level: str = 'Warning') -> None:
        """Emit an Event with the failure's reason and message, then call `end`."""
        self._host.emit(self.state.pod, level, failure.reason, failure.message)
        self.end(failure)

    def refuse(self, failure: PodFailure) -> None:
        """Fail a pod that was never admitted. The node keeps nothing of it; only the API records the refusal."""
        self.state.checkpoint = replace(self.state.checkpoint, failure=replace(failure, refused=True))
        self.wake()

    async def until_ended(self) -> None:
        """Wait until the pod's end has been reported, or the API does not know the pod any more."""
        synced = asyncio.Event()
        self.sync_listeners.add(synced)
        try:
            while not (self.state.ended or self.state.removed or self.is_cleaned_up):
                await synced.wait()
                synced.clear()
        finally:
            self.sync_listeners.discard(synced)

    async def discard_files(self) -> None:
        """Free the disk space and the memory that the pod's files take, if the pod has ended."""
        state = self.state
        if not state.ended or state.driver.capabilities.simulated:
            return
        try:
            await self._env.disk.offload(leftovers.discard, state.pod, state.paths)
        except OSError as e:
            log.error('files of an ended pod not removed', object=state.key, err=str(e))
        self._host.memory.remove(state.uid)
        if state.unsaved:  # there may be room for its checkpoint now
            self.wake()

    async def check_tmpfs_limits(self) -> None:
        """Record a gap if the pod has more files in memory than Kubernetes would take."""
        await record_overfull(self._host, self.state)

    def image_ids(self) -> set[str]:
        """Ids of the images given to this pod, including those of containers that have not started yet."""
        return set(self._pulls.resolved.values())

    def _on_image_pulled(self, container: str) -> None:
        self.state.waits.pop(container, None)
        self.wake()

    # --- the loop

    async def run(self) -> None:
        """Run until the pod is gone from this node, then release its processes, address and directory."""
        state = self.state
        with structlog.contextvars.bound_contextvars(object=state.key, uid=state.uid):
            async with asyncio.TaskGroup() as group:
                self._lifecycle.group = group
                self._host.metrics.worker_began(self._env.clock.monotonic() - self._first_seen_at)
                if self._is_resuming:
                    await self._recover_sandbox()
                    await self._resume()
                refresher = start(group, 'refresh volumes', self._volumes.keep_fresh())
                with contextlib.closing(self._prober):
                    while not await self._sync_once():
                        pass
                self._lifecycle.close()
                refresher.cancel()
            await self._clean_up()
            self.is_cleaned_up = True
            self._notify_listeners()

    async def _recover_sandbox(self) -> None:
        """Take over the pod's sandbox, address, logs and volumes from the previous agent."""
        state = self.state
        if state.handle is None:
            return
        self._host.addresses.adopt(state.uid, state.address)
        alive = await state.driver.recover(state.handle, self.wake)
        log.info('pod taken up again', alive=alive)
        records = state.driver.observe(state.handle)
        for record in records:
            collect_log(self._host, state, record.log)
        if alive:
            self._volumes.resume()
        else:
            state.exempt_from_backoff = frozenset(record.id for record in records)
        if not state.checkpoint.level:  # a stored checkpoint may lack it
            await self._confinement.read_pod_security_level()

    async def _resume(self) -> None:
        """Wait until the API server has listed the node's pods, and report the status of this adopted one.

        Until then nothing of the pod is started, probed, stopped or reported, since it may have been deleted or
        changed. A pod with a failure does not wait: that is the node's own decision, as at a shutdown.
        """
        state = self.state
        while state.unlisted and state.checkpoint.failure is None:
            await self._wake.wait()
            self._wake.clear()
        self._is_resuming = False
        if phase(self.view()) not in TERMINAL_PHASES:
            self._follow_terminal_phase()
        # Reported before anything is started again: the status in the API may be from before a power cut.
        self._prober.adjust(self.view())
        self.reporter.report(self.view(), done=False)

    async def _sync_once(self) -> bool:
        """Sync the pod, report its status, and wait for the next wake-up. Returns True when the loop is to end."""
        if self._host.is_paced:  # with `--pace`, a start or an exit is seen only at a kubelet's next PLEG relist
            await asyncio.sleep(until_relist_s(self.view()))
        self._wake.clear()
        began = self._env.clock.monotonic()
        sync_type = 'sync' if self.state.handle else 'create'
        if self.state.ending:
            sync_type = 'kill'
        try:
            decision = await self._sync_pod()
            self._backoff.reset()
        except (NodeError, ClientError, OSError) as e:
            log.warning('pod sync failed', err=f'{type(e).__name__}: {e}')
            decision = Decision(wake_at=self._now() + (self._volumes.back_off_s() or self._backoff.next()))
        except Exception:  # a bug must not cost the node its other pods
            log.exception('pod sync crashed')
            if installation.is_broken():
                self._host.emit(self.state.pod, 'Warning', 'FailedSync', installation.NOTICE)
            decision = Decision(wake_at=self._now() + self._backoff.next())
        self._host.metrics.synced(sync_type, self._env.clock.monotonic() - began)
        if self._host.is_paced:
            await asyncio.sleep(until_relist_s(self.view()))
            await self.reporter.delay_end(self.view())
        view = self.view()
        self._prober.adjust(view)
        # A container whose probes have just begun has passed none.
        view = replace(view, probe_results=self._probe_results())
        self.reporter.report(view, done=decision.done)
        self._lifecycle.adjust(view)
        self.resizer.announce_if_complete(view)
        self._notify_listeners()
        if decision.done:
            await finish_logs(self._host, self.state.paths.root)
            return await self._wait_for_deletion()
        await self._wait_for_wake_up(decision.wake_at)
        return False

    async def _sync_pod(self) -> Decision:
        """Bring the pod closer to its desired state. Returns the last decision that was carried out."""
        if is_past_active_deadline(self.state, self._now()):
            self.end_with_event(DEADLINE_EXCEEDED, 'Normal')
        if self.state.unsaved:
            await self._save_checkpoint()
        await self._reconnect_sandbox()
        view = self.view()
        if not self.state.ending and would_repeat_init(view):
            self.end_with_event(SANDBOX_LOST)
            return await self._sync_pod()
        decision = decide_actions(view)
        # With `--pace`, the report after a start comes too late to show ContainerCreating.
        must_show_creating = view.is_paced and self.state.reported is None and OpenSandbox() in decision.actions
        if decision.restarts_a_container or must_show_creating:
            self.reporter.report(view, done=False)
        if not view.sandbox and (self.state.ending or is_finished(view)):
            await self._host.claims.unprepare(self.state)
            await self._volumes.unpublish()
        starting = any(isinstance(a, OpenSandbox | Start) for a in decision.actions)
        if starting:
            await self._confinement.read_pod_security_level()
        async with self._host.start_slots.slot() if starting else contextlib.nullcontext():
            await self._perform(decision.actions)
            if OpenSandbox() in decision.actions:  # its first containers follow at once
                view = self.view()
                if would_repeat_init(view):  # only the new shim has read the record of a start whose response was lost
                    return decision
                decision = decide_actions(view)
                await self._perform(decision.actions)
        return decision

    async def _save_checkpoint(self) -> None:
        """Save the pod's checkpoint. A full disk does not keep a pod from ending, since that pod may have filled it."""
        try:
            await self._host.checkpoints.save(self.state.checkpoint)
        except OSError as e:
            if not (self.state.ending and e.errno in {errno.ENOSPC, errno.EDQUOT}):
                raise
            log.warning('pod checkpoint not saved', err=str(e))
        else:
            self.state.unsaved = False

    async def _reconnect_sandbox(self) -> None:
        """Reconnect to a sandbox that has stopped responding. If it is dead, its containers are recorded as dead."""
        state = self.state
        if state.handle is None or state.driver.alive(state.handle):
            return
        if any(r.running for r in state.driver.observe(state.handle)):
            alive = await state.driver.recover(state.handle, self.wake)
            log.warning('pod sandbox fell silent', alive=alive)

    async def _perform(self, actions: Sequence[Action]) -> None:
        """Carry out a decision's actions, resizes first. A stop is only begun here, and goes on in the background."""
        self.resizer.retry_at = None
        resizes = [action for action in actions if isinstance(action, Resize)]
        if resizes:
            await self._resize(resizes)
        for action in actions:
            match action:
                case OpenSandbox():
                    await self._sandboxes.open()
                    self.wake()
                case CloseSandbox():
                    await self._sandboxes.close()
                    self.wake()
                case Start():
                    if action.kind == 'ephemeral' and action.container.keys() & {'volumeMounts', 'volumeDevices'}:
                        await self._volumes.refresh(self.state.pod)  # they lack its mount points
                    await self._volumes.sync()
                    record = await self._starter.start(action)
                    if record is not None and record.started_ns:
                        self._lifecycle.started(action, record)
                    self.wake()
                case Stop():
                    facts = action.facts
                    if facts:
                        await self.state.annotate(action.record, facts)
                    self._lifecycle.stop(action)

    async def _resize(self, resizes: Sequence[Resize]) -> None:
        """Apply granted resources. With `--pace`, the status shows the resize as in progress until a PLEG relist."""
        if self._host.is_paced:
            self.reporter.report(self.view(), done=False)
        await self.resizer.apply(resizes)
        if self.resizer.retry_at is None:
            self._volumes.stale.set()  # downward API volumes show resources
            if self._host.is_paced:
                await asyncio.sleep(RESIZE.until_tick(self._now()))

    async def _wait_for_wake_up(self, wake_at: float | None) -> None:
        """Wait for `wake`, or until `wake_at`, the pod's active deadline or the retry of a resize."""
        due = [t for t in (wake_at, active_deadline(self.state), self.resizer.retry_at) if t is not None]
        with contextlib.suppress(TimeoutError):
            async with asyncio.timeout(max(0.0, min(due) - self._now()) + 0.001 if due else None):
                await self._wake.wait()

    async def _wait_for_deletion(self) -> bool:
        """Wait until a pod that has ended here is gone from the API, or a static pod's manifest is. Returns True."""
        while not self.state.removed and not self.state.manifest_removed:
            await self._wake.wait()
            self._wake.clear()
        return True

    async def _clean_up(self) -> None:
        """Remove the pod's volumes, directory and logs, and release its address."""
        state = self.state
        if state.handle is not None:
            state.driver.forget(state.handle)
        await self._volumes.remove()
        await self._host.checkpoints.remove(state.uid)
        await remove_logs(self._host, {state.uid})
        self._host.addresses.release(state.uid)
        log.info('pod removed')

    def release(self) -> None:
        """Release the worker's pulls and volume watches, however it ended."""
        self.reporter.begun.set()
        self._pulls.release()
        self._volumes.release()

    def _notify_listeners(self) -> None:
        for listener in self.sync_listeners:
            listener.set()

    # --- observation

    def _now(self) -> float:
        return self._env.clock.wall().timestamp()

    def _probe_results(self) -> dict[str, ProbeResults]:
        return self._prober.probe_results() | self._lifecycle.probe_results()

    def view(self) -> PodView:
        """A snapshot of the pod and its containers, from which the plan and the status are computed."""
        state = self.state
        records = state.records()
        awaiting_post_start = set(self._lifecycle.in_post_start())
        for name, attempts in records.items():
            if attempts[-1].running:
                state.waits.pop(name, None)
                if attempts[-1].facts.post_start_error:
                    awaiting_post_start.add(attempts[-1].id)
        view = PodView(
            pod=state.pod,
            records=records,
            now=self._now(),
            sandbox=state.sandbox,
            is_broken=bool(state.sandbox) and state.sandbox == state.broken_sandbox,
            grace_s=state.grace_s,
            failure=state.checkpoint.failure,
            waits=dict(state.waits),
            probe_results=self._probe_results(),
            awaiting_post_start=frozenset(awaiting_post_start),
            pending=self.resizer.pending,
            resize_error=self.resizer.error,
            resize_generation=self.resizer.generation,
            backoff_cap_s=self._host.backoff_cap_s,
            is_paced=self._host.is_paced,
        )
        return with_restart_round(view)
