"""Graceful termination of pods whose agent has stopped: preStop hooks, then main containers, then sidecars.

Nothing is reported to the API, so the pods start again with the cluster.
Source: pkg/kubelet/kuberuntime/kuberuntime_termination_order.go.
"""

import asyncio
import contextlib
from dataclasses import replace
from pathlib import Path

import structlog

from kcore.env import Env
from kcore.features.gates import parse_announced_gates
from kcore.meta.objects import Obj
from kcore.tasks import start
from knode.node.errors import ShimError
from knode.node.release import saved_gates
from knode.pods.checkpoint import Checkpoint
from knode.pods.hooks import HookFailed, run_hook
from knode.pods.model import SIGNAL_GRACE_S, containers_of
from knode.pods.paths import PodPaths
from knode.pods.state import PodState
from knode.runtime.driver import ContainerRecord
from knode.runtime.process import ProcessDriver

log = structlog.get_logger('kctl.termination')


def needs_order(pod: Obj) -> bool:
    """Whether the pod has sidecars or preStop hooks. Otherwise one signal to all containers terminates it."""
    return any(kind == 'sidecar' or (c.get('lifecycle') or {}).get('preStop') for c, kind in containers_of(pod['spec']))


class PodTermination:
    def __init__(self, env: Env, directory: Path, checkpoint: Checkpoint, grace_s: float) -> None:
        assert checkpoint.handle is not None, 'the pod has a shim'
        # The data directory may have moved. The pod's own network was served by the agent, and is left alone.
        self._handle = replace(checkpoint.handle, directory=str(directory), own_network=False)
        self._env = env
        self._driver = ProcessDriver(env)
        self._state = PodState(
            replace(checkpoint, handle=self._handle), PodPaths(directory), self._driver, checkpoint.pod
        )
        self._gates = saved_gates(env.disk, directory.parent.parent) or parse_announced_gates('')
        self._deadline = env.clock.monotonic() + grace_s
        self._changed = asyncio.Event()

    async def run(self) -> None:
        """Terminate the pod, and return when all containers have ended or the grace period is over."""
        try:
            if await self._driver.recover(self._handle, self._changed.set):
                with contextlib.suppress(TimeoutError):  # the caller kills what is left
                    async with asyncio.timeout(self._left_s()):
                        await self._stop_all()
        finally:
            await self._driver.close()

    async def _stop_all(self) -> None:
        running = self._running()
        started: list[asyncio.Task[None]] = []
        async with asyncio.TaskGroup() as group:
            for c, kind in reversed(containers_of(self._state.pod['spec'])):
                record = running.get(c['name'])
                if record:
                    after = tuple(started) if kind == 'sidecar' else ()
                    started.append(start(group, f'stop {record.name}', self._stop(c, record, after)))

    async def _stop(self, container: Obj, record: ContainerRecord, after: tuple[asyncio.Task[None], ...]) -> None:
        try:
            if not record.stopping:
                await run_hook(self._env, self._state, container, record, 'preStop', gates=self._gates)
        except HookFailed as e:
            log.warning('preStop hook failed', object=self._state.key, err=str(e))
        await asyncio.gather(*after)
        with contextlib.suppress(ShimError):  # the shim has ended, and its containers with it
            await self._driver.stop(self._handle, record.id, grace_s=max(self._left_s(), SIGNAL_GRACE_S))
        while record.name in self._running():
            self._changed.clear()
            await self._changed.wait()

    def _running(self) -> dict[str, ContainerRecord]:
        records = self._driver.observe(self._handle) if self._driver.alive(self._handle) else ()
        return {record.name: record for record in records if record.running}

    def _left_s(self) -> float:
        return self._deadline - self._env.clock.monotonic()
