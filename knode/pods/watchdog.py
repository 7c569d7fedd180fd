"""Enforces memory limits without cgroups: samples once a second and kills containers over their limit.

The victim's record says OOMKilled and its exit code is 137, as if the kernel had done it. Between two samples a
container can use more than it may: `RLIMIT_DATA` bounds how much. Memory that processes of a container share is counted
once before anything is killed.

Irreversible: a container is killed by its granted limit, after two measurements just before. That does not wait for the
list of pods, as the kernel would not.
"""

from collections.abc import Callable, Iterable, Mapping
from dataclasses import dataclass
from typing import NoReturn

import structlog

from kcore import routine
from kcore.env import Env
from kcore.meta.objects import Obj, key_of
from knode.node.errors import ShimError
from knode.pods.model import containers_of
from knode.pods.resources import limit
from knode.pods.sizes import suspects
from knode.pods.state import PodState
from knode.runtime.driver import ContainerRecord, Handle, RuntimeDriver, Stats
from knode.runtime.shim.oom import OOM_KILLED

log = structlog.get_logger('knode.watchdog')

PERIOD_S = 1.0


def is_limited(pod: Obj) -> bool:
    return bool(limit(pod['spec'], 'memory')) or any(limit(c, 'memory') for c, _ in containers_of(pod['spec']))


@dataclass(frozen=True, slots=True)
class _Watched:
    pod: Obj
    driver: RuntimeDriver
    handle: Handle
    running: Mapping[str, ContainerRecord]


class MemoryWatchdog:
    """Kills the containers that exceed a memory limit that no control group enforces."""

    def __init__(self, env: Env, states: Callable[[], Iterable[PodState]]) -> None:
        self._env = env
        self._states = states

    async def run(self) -> NoReturn:
        while True:
            await self.look()
            await routine.sleep(PERIOD_S)

    async def look(self) -> None:
        watched = [w for state in self._states() if (w := _watched(state)) is not None]
        if not watched:
            return
        for target, record, used, most in await self._env.disk.offload(_over, watched):
            log.warning(
                'container is over its memory limit',
                object=key_of(target.pod),
                container=record.name,
                used_bytes=used,
                limit_bytes=most,
            )
            try:
                await target.driver.kill(target.handle, record.id, OOM_KILLED)
            except ShimError as e:
                log.info('container was gone before it could be killed', container=record.name, err=str(e))


def _watched(state: PodState) -> _Watched | None:
    handle = state.handle
    if handle is None or not is_limited(state.pod):
        return None
    by_kernel = 'memory' in state.driver.capabilities.controllers
    running = {r.name: r for r in state.driver.observe(handle) if r.running and not (by_kernel and r.facts.cgroups)}
    return _Watched(state.pod, state.driver, handle, running) if running else None


def _over(watched: Iterable[_Watched]) -> list[tuple[_Watched, ContainerRecord, int, int]]:
    """The containers that still exceed their limit when shared memory is counted once. Blocks on the process table."""
    found = []
    for w in watched:
        stats: Mapping[str, Stats] = w.driver.stats(w.handle)
        for record, most in suspects(w.pod['spec'], w.running, {i: s.rss_bytes for i, s in stats.items()}):
            used = w.driver.memory_bytes(w.handle, record.id)
            if used > most:
                found.append((w, record, used, most))
    return found
