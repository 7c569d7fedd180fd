"""One pod's worker: a loop that observes, decides, acts, reports and waits.

Level-triggered: every wake-up (API change, shim event, probe verdict, due time) leads to the same loop body. What a
worker must remember over an agent restart is in the records (`knode.runtime`) or the checkpoint; the rest of a pod's
state may be lost with the agent. The loop of an adopted pod begins when the API has listed the node's pods.
"""

from __future__ import annotations

import asyncio
import contextlib
import errno
from collections.abc import Callable, Sequence
from dataclasses import replace

import structlog

from kclient.errors import ClientError
from kcore.backoff import Backoff
from kcore.meta.objects import Obj, deleting, is_pod_finished
from kcore.tasks import start
from knode.node.errors import NodeError
from knode.pods import leftovers
from knode.pods.checkpoint import Checkpoint
from knode.pods.confinement import Confinement
from knode.pods.deadline import EXCEEDED, deadline, is_overdue
from knode.pods.host import Host
from knode.pods.lifecycle import Lifecycle
from knode.pods.logs import collect_log, finish_logs, remove_logs
from knode.pods.model import Action, Checks, CloseSandbox, Decision, OpenSandbox, Resize, Start, Stop, Verdict, View
from knode.pods.noticing import until_relist_s
from knode.pods.paths import Paths
from knode.pods.phase import phase
from knode.pods.plan import SANDBOX_LOST, decide, would_repeat_init
from knode.pods.probes.manager import Prober
from knode.pods.pulls import Pulls
from knode.pods.reporter import Reporter
from knode.pods.resize import Resizer
from knode.pods.restarts import finished, with_round
from knode.pods.sandbox import Sandboxes
from knode.pods.start import Starter
from knode.pods.state import PodState
from knode.pods.static.manifest import is_static, retired
from knode.pods.status import TERMINAL
from knode.pods.volumes.manager import Volumes

log = structlog.get_logger('knode.worker')


class PodWorker:
    """Runs one pod, from its admission until nothing of it is left on the node."""

    def __init__(self, host: Host, checkpoint: Checkpoint, freed: Callable[[], None], *, adopted: bool) -> None:
        """freed:  called when the pod has ended, so that what it held can be given to another.

        adopted: the pod is from the previous agent.
        """
        self._host = host
        self._env = host.env
        driver = host.drivers.get(checkpoint.handle.driver) if checkpoint.handle else None
        self.state = state = PodState(
            checkpoint,
            Paths(host.checkpoints.directory(checkpoint.uid)),
            driver or host.default_driver,
            wanted=checkpoint.pod,
            unlisted=adopted and not is_static(checkpoint.pod) and not host.restart_without_api,
            retired=is_static(checkpoint.pod) and deleting(checkpoint.pod),
        )
        self._is_resuming = adopted
        self._wake = asyncio.Event()
        self._backoff = Backoff(0.2, 10.0, self._env.rng)
        self._seen_at = self._env.clock.monotonic()
        self._confinement = Confinement(host, state)
        self._pulls = Pulls(host, state, self._pulled, self._confinement)
        self._volumes = Volumes(host, state, self.wake)
        self._sandboxes = Sandboxes(host, state, self._volumes, self._pulls, self.wake)
        self._starter = Starter(host, state, self._pulls, self._confinement)
        self._lifecycle = Lifecycle(host, state, self.wake)
        self._prober = Prober(host, state, self.wake)
        self.resizer = Resizer(host, state, self.wake)
        self.reporter = Reporter(host, state, freed)
        self.gone = False
        """Whether nothing of the pod is left on this node."""
        self.listeners: set[asyncio.Event] = set()
        """Events that are set after each turn of the worker."""

    # --- inputs

    def wake(self) -> None:
        self._wake.set()

    def after_clock_step(self) -> None:
        """Look again at all that waits for a date: tokens, deadlines, and the retries of starts and pulls."""
        self._volumes.stale.set()
        self._pulls.end_back_offs()
        for name, wait in self.state.waits.items():
            self.state.waits[name] = replace(wait, retry_at=0.0)
        self.wake()

    def update(self, pod: Obj) -> None:
        """Take a new version of the pod from the API."""
        if any(pod['metadata'].get(k) != self.state.pod['metadata'].get(k) for k in ('labels', 'annotations')):
            self._volumes.stale.set()
            self.state.driver.reannotate(self.state.uid, pod['metadata'].get('annotations') or {})
        self.reporter.observe(pod, self._pulls.seconds)
        self.resizer.update(pod)
        if not self._is_resuming:  # until then it is not known whether the pod has ended by itself
            self._follow_terminal_phase()

    def _follow_terminal_phase(self) -> None:
        """End a pod that another writer has marked as Failed or Succeeded."""
        pod = self.state.pod
        if is_pod_finished(pod) and not self.state.ended and not is_static(pod):
            status = pod['status']
            self.end(Verdict(status.get('reason') or '', status.get('message') or ''))

    def remove(self) -> None:
        """Handle a pod that is gone from the API: it was deleted by force, or while the agent was away."""
        self.state.removed = True
        self.wake()

    def retire(self) -> None:
        """End a static pod whose manifest is gone, as if it were deleted with its own grace period."""
        if not self.state.retired:
            self.state.retired = self.state.unsaved = True
            self.update(retired(self.state.pod, self._env.clock.wall()))

    def end(self, verdict: Verdict) -> None:
        """Fail the pod, so that no later agent starts it again."""
        self.state.end(verdict)
        self.wake()

    def fail(self, verdict: Verdict, level: str = 'Warning') -> None:
        """Emit an event with the verdict, then call `end`."""
        self._host.emit(self.state.pod, level, verdict.reason, verdict.message)
        self.end(verdict)

    def refuse(self, verdict: Verdict) -> None:
        """Fail a pod that was never admitted. The node keeps nothing of it; only the API records the refusal."""
        self.state.checkpoint = replace(self.state.checkpoint, verdict=replace(verdict, refused=True))
        self.wake()

    async def until_ended(self) -> None:
        """Wait until the pod's end has been reported, or the API does not know the pod any more."""
        turned = asyncio.Event()
        self.listeners.add(turned)
        try:
            while not (self.state.ended or self.state.removed or self.gone):
                await turned.wait()
                turned.clear()
        finally:
            self.listeners.discard(turned)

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

    def images(self) -> set[str]:
        """Ids of the images given to this pod, including those of containers that have not started yet."""
        return set(self._pulls.resolved.values())

    def _pulled(self, container: str) -> None:
        self.state.waits.pop(container, None)
        self.wake()

    # --- the loop

    async def run(self) -> None:
        """Run until the pod is gone from this node, then release its processes, address and directory."""
        state = self.state
        with structlog.contextvars.bound_contextvars(object=state.key, uid=state.uid):
            async with asyncio.TaskGroup() as group:
                self._lifecycle.group = group
                self._host.metrics.worker_began(self._env.clock.monotonic() - self._seen_at)
                if self._is_resuming:
                    await self._recover()
                    await self._resume()
                refresher = start(group, 'refresh volumes', self._volumes.keep_fresh())
                with contextlib.closing(self._prober):
                    while not await self._turn():
                        pass
                self._lifecycle.close()
                refresher.cancel()
            await self._leave()
            self.gone = True
            self._notify()

    async def _recover(self) -> None:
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
            state.outlived = frozenset(record.id for record in records)
        if not state.checkpoint.level:  # release 0.2 saved none
            await self._confinement.read_level()

    async def _resume(self) -> None:
        """Wait until the API has listed the node's pods, and report what has become of this one.

        Until then nothing of the pod is started, probed, stopped or reported, since it may have been deleted or
        changed. A verdict needs no API: it is the node's own, as at a shutdown.
        """
        state = self.state
        while state.unlisted and state.checkpoint.verdict is None:
            await self._wake.wait()
            self._wake.clear()
        self._is_resuming = False
        if phase(self.view()) not in TERMINAL:
            self._follow_terminal_phase()
        # Reported before anything is started again: the API's last word may be from before a power cut.
        self._prober.adjust(self.view())
        self.reporter.report(self.view(), done=False)

    async def _turn(self) -> bool:
        """Run one iteration of the loop. Returns True when the worker is finished for good."""
        if self._host.is_paced:
            await asyncio.sleep(until_relist_s(self.view()))
        self._wake.clear()
        began = self._env.clock.monotonic()
        kind = 'sync' if self.state.handle else 'create'
        if self.state.ending:
            kind = 'kill'
        try:
            decision = await self._sync()
            self._backoff.reset()
        except (NodeError, ClientError, OSError) as e:
            log.warning('pod sync failed', err=f'{type(e).__name__}: {e}')
            decision = Decision(wake_at=self._now() + (self._volumes.back_off_s() or self._backoff.next()))
        except Exception:  # a bug must not cost the node its other pods
            log.exception('pod sync crashed')
            decision = Decision(wake_at=self._now() + self._backoff.next())
        self._host.metrics.synced(kind, self._env.clock.monotonic() - began)
        if self._host.is_paced:
            await asyncio.sleep(until_relist_s(self.view()))
            await self.reporter.delay_end(self.view())
        view = self.view()
        self._prober.adjust(view)
        view = replace(view, checks=self._checks())  # a container whose probes have just begun has passed none
        self.reporter.report(view, done=decision.done)
        self._lifecycle.adjust(view)
        self.resizer.settle(view)
        self._notify()
        if decision.done:
            await finish_logs(self._host, self.state.paths.root)
            return await self._dismissed()
        await self._pause(decision.wake_at)
        return False

    async def _sync(self) -> Decision:
        """Bring the pod closer to what is wanted. Returns the decision that was carried out last."""
        if is_overdue(self.state, self._now()):
            self.fail(EXCEEDED, 'Normal')
        if self.state.unsaved:
            await self._save()
        await self._look_after_sandbox()
        view = self.view()
        if not self.state.ending and would_repeat_init(view):
            self.fail(SANDBOX_LOST)
            return await self._sync()
        decision = decide(view)
        # At Kubernetes' pace, the report after a start comes too late to show ContainerCreating.
        if decision.restarts or (view.is_paced and self.state.reported is None and OpenSandbox() in decision.actions):
            self.reporter.report(view, done=False)
        if not view.sandbox and (self.state.ending or finished(view)):
            await self._host.claims.unprepare(self.state)
            await self._volumes.unpublish()
        starting = any(isinstance(a, OpenSandbox | Start) for a in decision.actions)
        if starting:
            await self._confinement.read_level()
        async with self._host.turns.turn() if starting else contextlib.nullcontext():
            await self._perform(decision.actions)
            if OpenSandbox() in decision.actions:  # its first containers follow at once
                view = self.view()
                if would_repeat_init(view):  # only the new shim has read the record of a start that lost its answer
                    return decision
                decision = decide(view)
                await self._perform(decision.actions)
        return decision

    async def _save(self) -> None:
        """Save the pod's checkpoint. A full disk does not keep a pod from ending, since that pod may have filled it."""
        try:
            await self._host.checkpoints.save(self.state.checkpoint)
        except OSError as e:
            if not (self.state.ending and e.errno in {errno.ENOSPC, errno.EDQUOT}):
                raise
            log.warning('pod checkpoint not saved', err=str(e))
        else:
            self.state.unsaved = False

    async def _look_after_sandbox(self) -> None:
        """Reconnect to a sandbox that has stopped answering. If it is dead, its containers are recorded as dead."""
        state = self.state
        if state.handle is None or state.driver.alive(state.handle):
            return
        if any(r.running for r in state.driver.observe(state.handle)):
            alive = await state.driver.recover(state.handle, self.wake)
            log.warning('pod sandbox fell silent', alive=alive)

    async def _perform(self, actions: Sequence[Action]) -> None:
        self.resizer.retry_at = None
        resizes = [action for action in actions if isinstance(action, Resize)]
        if resizes:
            await self.resizer.apply(resizes)
            if self.resizer.retry_at is None:
                self._volumes.stale.set()  # downward API volumes show resources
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

    async def _pause(self, wake_at: float | None) -> None:
        due = [t for t in (wake_at, deadline(self.state), self.resizer.retry_at) if t is not None]
        with contextlib.suppress(TimeoutError):
            async with asyncio.timeout(max(0.0, min(due) - self._now()) + 0.001 if due else None):
                await self._wake.wait()

    async def _dismissed(self) -> bool:
        """Wait for the API to forget a pod that has ended here."""
        while not self.state.removed and not self.state.retired:
            await self._wake.wait()
            self._wake.clear()
        return True

    async def _leave(self) -> None:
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

    def _notify(self) -> None:
        for listener in self.listeners:
            listener.set()

    # --- looking

    def _now(self) -> float:
        return self._env.clock.wall().timestamp()

    def _checks(self) -> dict[str, Checks]:
        return self._prober.checks() | self._lifecycle.checks()

    def view(self) -> View:
        state = self.state
        records = state.records()
        unstarted = set(self._lifecycle.hooked())
        for name, attempts in records.items():
            if attempts[-1].running:
                state.waits.pop(name, None)
                if attempts[-1].facts.post_start_error:
                    unstarted.add(attempts[-1].id)
        view = View(
            pod=state.pod,
            records=records,
            now=self._now(),
            sandbox=state.sandbox,
            is_broken=bool(state.sandbox) and state.sandbox == state.broken_sandbox,
            grace_s=state.grace_s,
            verdict=state.checkpoint.verdict,
            waits=dict(state.waits),
            checks=self._checks(),
            hooked=frozenset(unstarted),
            pending=self.resizer.pending,
            resize_error=self.resizer.error,
            resize_generation=self.resizer.generation,
            backoff_cap_s=self._host.backoff_cap_s,
            is_paced=self._host.is_paced,
        )
        return with_round(view)
