"""The `simulated` driver: containers without processes, which follow a script (`knode.runtime.scripts`).

Thousands of such pods fit into one agent. Nothing survives the agent's process.
"""

import asyncio
import os
import signal
import socket
from collections.abc import Callable, Iterable, Mapping, Sequence
from dataclasses import dataclass, field, replace
from pathlib import Path
from typing import Any

import structlog

from kcore import tasks
from kcore.contracts.simulation import SCRIPT_PREFIX
from kcore.env import Env
from knode.node.errors import ShimError, ShimGone
from knode.runtime import reach, scripts
from knode.runtime.driver import (
    NS_PER_SECOND,
    UNSEEN_CODE,
    UNSEEN_REASON,
    Attachment,
    Capabilities,
    ContainerRecord,
    ContainerSpec,
    Handle,
    Limits,
    SandboxSpec,
    Stats,
    Streams,
)
from knode.runtime.simulated_container import AttemptState, SimulatedAttempt, record_after_start

log = structlog.get_logger('knode.simulated')

SavedPod = tuple[SandboxSpec, Handle, bool, tuple[AttemptState, ...]]


@dataclass(slots=True)
class _Pod:
    sandbox: SandboxSpec
    handle: Handle
    changed: Callable[[], None] | None
    """The callback for changes; None after `load`, until the agent recovers the pod."""
    attempts: dict[str, SimulatedAttempt] = field(default_factory=dict)
    alive: bool = True

    def report(self) -> None:
        if self.changed is not None:
            self.changed()

    def kill(self) -> None:
        self.alive = False
        for attempt in self.attempts.values():
            attempt.finish(128 + signal.SIGKILL, int(signal.SIGKILL))


class SimulatedDriver:
    """The `RuntimeDriver` whose containers follow scripts and have no processes."""

    name: str = 'simulated'
    capabilities = Capabilities(exec=False, attach=False, change_user=True, simulated=True, isolates_users=True)

    def __init__(self, env: Env, programs: Mapping[str, scripts.SimulatedProgram] | None = None) -> None:
        """programs: the behaviour of containers, by image."""
        self._env = env
        self._programs = {} if programs is None else programs
        self._pods: dict[str, _Pod] = {}
        self._serial = 0
        self._is_off = False

    async def prepare(self) -> None:
        self._is_off = False

    def power_off(self) -> None:
        """Kill all pods, and open none until `prepare`. Else the agent would restart them while it is cancelled."""
        self._is_off = True
        for attempt in [attempt for pod in self._pods.values() for attempt in pod.attempts.values()]:
            attempt.finish(UNSEEN_CODE, reason=UNSEEN_REASON)
        self.kill_all()

    async def close(self) -> None:
        self.kill_all()
        await tasks.stop(*(attempt.task for pod in self._pods.values() for attempt in pod.attempts.values()))

    def kill_all(self) -> None:
        for pod in self._pods.values():
            pod.kill()

    def save(self) -> tuple[SavedPod, ...]:
        return tuple(
            (pod.sandbox, pod.handle, pod.alive, tuple(replace(a.state) for a in pod.attempts.values()))
            for pod in self._pods.values()
        )

    def load(self, saved: Iterable[SavedPod], root: Path) -> None:
        """Take over saved pods, whose directories are in `root` now. They continue when they are recovered."""
        for sandbox, handle, alive, states in saved:
            old = sandbox.directory
            new = str(root / sandbox.uid)
            pod = self._pods[handle.uid] = _Pod(replace(sandbox, directory=new), handle, None, alive=alive)
            self._serial = max(self._serial, handle.pid)
            for state in states:
                mounts = [replace(m, source=m.source.replace(old, new)) for m in state.spec.mounts]
                record = replace(state.record, log=state.record.log.replace(old, new))
                moved = replace(state, spec=replace(state.spec, mounts=mounts), record=record)
                pod.attempts[record.id] = SimulatedAttempt(moved, self._env.clock, pod.report)

    async def open(self, sandbox: SandboxSpec, changed: Callable[[], None]) -> Handle:
        if self._is_off:
            raise ShimGone('the machine is off')
        self._serial += 1
        handle = Handle(self.name, sandbox.uid, sandbox.directory, self._serial, self._now())
        before = self._pods.get(sandbox.uid)
        self._pods[sandbox.uid] = _Pod(sandbox, handle, changed, before.attempts if before else {})
        return handle

    async def recover(self, handle: Handle, changed: Callable[[], None]) -> bool:
        pod = self._pods.get(handle.uid)
        if pod:
            loaded = pod.changed is None
            pod.changed = changed
            for attempt in pod.attempts.values() if loaded else ():
                attempt.begin(pod.sandbox, self._program(attempt.state.spec).function)
        return self.alive(handle)

    def _now(self) -> int:
        return int(self._env.clock.wall().timestamp() * NS_PER_SECOND)

    def alive(self, handle: Handle) -> bool:
        pod = self._pods.get(handle.uid)
        return pod is not None and pod.handle == handle and pod.alive

    def _attempts(self, uid: str) -> Mapping[str, SimulatedAttempt]:
        pod = self._pods.get(uid)
        return pod.attempts if pod else {}

    def running(self, uid: str, name: str) -> ContainerSpec | None:
        """The description of a pod's container, if that runs."""
        states = (attempt.state for attempt in self._attempts(uid).values())
        return next((state.spec for state in states if state.spec.name == name and state.record.running), None)

    def end(self, uid: str, name: str, code: int) -> None:
        """Let a pod's container exit, if it runs. `code` is the exit code, or a negated signal."""
        number = max(0, -code)
        for attempt in self._attempts(uid).values():
            if attempt.state.spec.name == name:
                attempt.finish(128 + number if number else code, number)

    def observe(self, handle: Handle) -> tuple[ContainerRecord, ...]:
        return tuple(sorted((a.state.record for a in self._attempts(handle.uid).values()), key=lambda r: r.attempt))

    def _pod(self, handle: Handle) -> _Pod:
        if not self.alive(handle):
            raise ShimGone('the pod sandbox is gone')
        return self._pods[handle.uid]

    def _program(self, spec: ContainerSpec) -> scripts.SimulatedProgram:
        return scripts.program_of(self._programs, spec.facts.image)

    def reannotate(self, uid: str, annotations: Mapping[str, str]) -> None:
        """Make the pod's running containers follow the script in its new annotations."""
        pod = self._pods.get(uid)
        if pod is None:
            return
        pod.sandbox = replace(pod.sandbox, annotations=annotations)
        for attempt in pod.attempts.values():
            spec = attempt.state.spec
            try:
                attempt.rescript(scripts.of_container(annotations, spec.name, spec.facts.kind, self._program(spec)))
            except ValueError as e:
                log.warning('a changed script was ignored', uid=uid, err=f'{SCRIPT_PREFIX}{e}')

    def probe_result(self, uid: str, container_id: str, probe: str) -> bool:
        """The scripted result of a `readinessProbe`, `livenessProbe` or `startupProbe`."""
        attempt = self._attempts(uid).get(container_id)
        return attempt is not None and attempt.passes(probe)

    async def start(self, handle: Handle, spec: ContainerSpec) -> ContainerRecord:
        pod = self._pod(handle)
        record = ContainerRecord(
            spec.id, spec.name, spec.attempt, created_ns=self._now(), log=spec.log, facts=spec.facts
        )
        script = scripts.for_start(pod.sandbox.annotations, spec.name, spec.facts.kind, self._program(spec))
        if spec.start_error:
            script['start-error'] = spec.start_error
        delay_s = script.get('start-delay')
        if delay_s:
            await asyncio.sleep(delay_s)
            pod = self._pod(handle)  # the sandbox may be gone by now
        function = self._program(spec).function
        record = record_after_start(record, script, self._now(), self._serial, has_function=function is not None)
        for old in self.observe(handle):
            if old.name == spec.name and old.attempt < spec.attempt - 1:
                del pod.attempts[old.id]
        attempt = pod.attempts[spec.id] = SimulatedAttempt(
            AttemptState(spec, record, script), self._env.clock, pod.report
        )
        attempt.begin(pod.sandbox, function)
        return record

    async def stop(self, handle: Handle, container_id: str, *, grace_s: float) -> None:
        attempt = self._pod(handle).attempts[container_id]
        attempt.state.record = replace(attempt.state.record, stopping=True)
        attempt.stop(grace_s)

    async def kill(self, handle: Handle, container_id: str, reason: str) -> None:
        await self.annotate(handle, container_id, {'reason': reason})
        self._pod(handle).attempts[container_id].stop(0.0, kill=True)

    async def resize(self, handle: Handle, container_id: str, limits: Limits) -> None:
        self._pod(handle)

    async def annotate(self, handle: Handle, container_id: str, changes: Mapping[str, Any]) -> None:
        self._pod(handle).attempts[container_id].annotate(changes)

    async def exec(
        self, handle: Handle, container_id: str, argv: Sequence[str], io: Streams, *, spare_children: bool = False
    ) -> int:
        raise ShimError('simulated containers run no commands')

    def terminal(self, handle: Handle, container_id: str) -> tuple[int, int]:
        return os.openpty()

    async def attach(self, handle: Handle, container_id: str, stdout: int, stderr: int) -> Attachment:
        raise ShimError('simulated containers have no streams')

    async def close_stdin(self, handle: Handle, container_id: str) -> None:
        raise ShimError('simulated containers have no streams')

    async def remove(self, handle: Handle) -> None:
        pod = self._pods.get(handle.uid)
        if pod:
            pod.kill()
            pod.report()

    async def connect(self, handle: Handle, port: int, *, client: str = '') -> socket.socket:
        return await reach.connect(handle.address, port, client)

    async def listen(self, handle: Handle, port: int) -> socket.socket:
        return reach.listen(handle.address, port)

    def forget(self, handle: Handle) -> None:
        pod = self._pods.pop(handle.uid, None)
        if pod:
            pod.kill()

    def memory_bytes(self, handle: Handle, container_id: str) -> int:
        found = self.stats(handle).get(container_id)
        return found.rss_bytes if found else 0

    def stats(self, handle: Handle) -> Mapping[str, Stats]:
        attempts = tuple(self._attempts(handle.uid).items())  # this runs on a thread
        return {key: attempt.stats() for key, attempt in attempts if attempt.state.record.running}
