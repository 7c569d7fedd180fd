"""The eviction loop: reads this node's signals, sets its conditions and evicts pods.

Irreversible: only a listed pod is evicted, after a new sample just before.
"""

import asyncio
import os
from collections.abc import Awaitable, Callable, Iterable, Mapping
from dataclasses import dataclass
from datetime import timedelta
from pathlib import Path
from typing import NoReturn

import structlog

from kcore import routine
from kcore.env import Env
from kcore.meta import quantity
from kcore.meta.objects import Obj
from knode.node import allowance
from knode.node.config import NodeConfig
from knode.node.errors import ImageGcFailed
from knode.node.thresholds import CONDITION_OF_SIGNAL, RESOURCE_OF_SIGNAL, SignalLevel, Threshold, parse_thresholds
from knode.pods import leftovers
from knode.pods.eviction import neighbours
from knode.pods.eviction.plan import EvictionState, EvictionStep, Used, message, over_own_limit, ranked, refusal, step
from knode.pods.metrics import KubeletMetrics
from knode.pods.model import EVICTED, PodFailure, containers_of
from knode.pods.resources import limit
from knode.pods.stats.collector import StatsCollector
from knode.pods.stats.model import Snapshot
from knode.pods.worker import PodWorker
from knode.runtime import disk

log = structlog.get_logger('knode.eviction')

CLEANUP_S = 30.0
"""How long the next eviction check waits for an evicted pod to be gone."""
DISRUPTION = 'TerminationByKubelet'


@dataclass(frozen=True, slots=True)
class _Seen:
    levels: Mapping[str, SignalLevel]
    used: Mapping[str, Used]
    """The usage of each pod, by uid."""
    workers: Mapping[str, PodWorker]


class EvictionManager:
    """Evicts pods under node pressure.

    set_conditions: called with the conditions when they have changed. emit: called with the reason and text of an event
    about the node. free_images: removes unused images, and returns how many bytes that freed.
    """

    def __init__(
        self,
        config: NodeConfig,
        env: Env,
        workers: Callable[[], Iterable[PodWorker]],
        collector: StatsCollector,
        *,
        metrics: KubeletMetrics,
        set_conditions: Callable[[frozenset[str]], None],
        emit: Callable[[str, str], None],
        free_images: Callable[[], Awaitable[int]],
        disk_level: Callable[[], SignalLevel] | None = None,
    ) -> None:
        self._disk_level = disk_level
        self._config = config
        self._env = env
        self._workers = workers
        self._collector = collector
        self._metrics = metrics
        self._set_conditions = set_conditions
        self._emit = emit
        self._free_images = free_images
        self._thresholds = parse_thresholds(
            config.eviction_hard,
            config.eviction_soft,
            config.eviction_soft_grace_period,
            config.eviction_minimum_reclaim,
        )
        self._state = EvictionState()
        self._waits_until: float | None = None
        """The monotonic time until which the present shortage is left to the other nodes of this machine."""
        self.conditions: frozenset[str] = frozenset()

    async def run(self) -> NoReturn:
        while True:
            if await self.look():
                await self._collector.sample()
            else:
                period_s = self._config.stats_period_s
                await (asyncio.sleep(period_s) if self.conditions else routine.sleep(period_s, period_s))

    async def look(self) -> bool:
        """Check all signals and pods once. Returns True if something was freed, so that the next check comes soon."""
        await self._collector.sampled.wait()
        seen = await self._measure(all_files=False)
        found = self._step(seen)
        self._state = found.state
        if found.conditions != self.conditions:
            log.warning('node pressure changed', before=sorted(self.conditions), after=sorted(found.conditions))
            self.conditions = found.conditions
            self._set_conditions(self.conditions)
        for worker in seen.workers.values():
            await worker.check_tmpfs_limits()
        greedy = [(seen.workers[uid], why) for uid, u in seen.used.items() if (why := over_own_limit(u))[0]]
        for worker, (signal, text) in greedy:
            self._evict(worker, text, 0.0, signal)
        if greedy:
            await self._clean_up([worker for worker, _ in greedy], 0.0)
            return True
        if found.due is None:
            self._waits_until = None
            return False
        return await self._reclaim(found.due)

    def _step(self, seen: _Seen) -> EvictionStep:
        transition_s = self._config.eviction_pressure_transition_period_s
        return step(self._state, self._thresholds, seen.levels, self._env.clock.monotonic(), transition_s)

    async def _reclaim(self, due: Threshold) -> bool:
        """Free what no running pod needs, and evict one pod if that is not enough. Returns whether anything changed."""
        self._emit('EvictionThresholdMet', f'Attempting to reclaim {RESOURCE_OF_SIGNAL[due.signal]}')
        is_disk = CONDITION_OF_SIGNAL[due.signal] == 'DiskPressure'
        if is_disk:
            for worker in list(self._workers()):
                await worker.discard_files()
            if await self._images_freed():
                return True
        # The ranking needs the present usage of every pod. The last sample may be older than the shortage.
        await self._collector.sample()
        seen = await self._measure(all_files=is_disk)
        if self._step(seen).due != due:
            return True
        order = ranked(seen.used.values(), due.signal)
        if not order:
            log.warning('no pod can be evicted', signal=due.signal)
            return False
        if await self._waits_for_neighbours(due, seen):
            return False
        victim = seen.workers[order[0].pod['metadata']['uid']]
        grace_s = float(self._config.eviction_max_pod_grace_period) if due.grace_s else 0.0
        self._evict(victim, message(order[0], due, seen.levels), grace_s, due.signal)
        await self._clean_up([victim], grace_s)
        return True

    async def _waits_for_neighbours(self, due: Threshold, seen: _Seen) -> bool:
        """Whether another node of this machine still has time to end the shortage. It gets that time once."""
        config = self._config
        budgets = {'memory': config.cpu or config.memory, 'ephemeral-storage': config.ephemeral_storage}
        if self._disk_level is not None or budgets.get(RESOURCE_OF_SIGNAL[due.signal]):
            return False  # a simulated machine and a budget belong to this node alone
        now = self._env.clock.monotonic()
        if self._waits_until is None and await self._env.disk.offload(
            neighbours.should_go_first, config.data_dir, due, seen.levels[due.signal], seen.used.values()
        ):
            log.info('eviction waits for the other nodes of this machine', signal=due.signal)
            self._waits_until = now + config.stats_period_s + CLEANUP_S
        return self._waits_until is not None and now < self._waits_until

    async def _clean_up(self, victims: Iterable[PodWorker], grace_s: float) -> None:
        """Wait until evicted pods have ended, and delete their files. Until then the shortage would cost more pods."""
        deadline = asyncio.get_running_loop().time() + CLEANUP_S + grace_s
        for victim in victims:
            try:
                async with asyncio.timeout_at(deadline):
                    await victim.until_ended()
            except TimeoutError:
                log.warning('evicted pod has not ended', object=victim.state.key)
            await victim.discard_files()

    async def _images_freed(self) -> int:
        """Remove unused images and return the bytes freed. A failure returns 0, so that a pod is evicted instead."""
        try:
            return await self._free_images()
        except ImageGcFailed as e:
            log.warning('images not removed', err=str(e))
            return 0

    def _evict(self, worker: PodWorker, text: str, grace_s: float, signal: str) -> None:
        snapshot = self._collector.snapshot
        age = self._env.clock.wall() - snapshot.agent.at if snapshot is not None else timedelta()
        self._metrics.evicted(signal, age.total_seconds())
        log.warning('pod evicted', object=worker.state.key, why=text.strip())
        worker.end_with_event(PodFailure(EVICTED, text, grace_s, DISRUPTION))

    def refusal(self, pod: Obj) -> PodFailure | None:
        """The refusal of a newly bound pod because of node pressure; None if the pod is admitted."""
        text = refusal(pod, sorted(self.conditions))
        return PodFailure(EVICTED, f'Pod was rejected: {text}') if text else None

    async def _measure(self, *, all_files: bool) -> _Seen:
        """Measure the signals and the living pods. all_files: also walk the files of pods without a limit on them."""
        snapshot = self._collector.snapshot
        assert snapshot is not None
        listed = (w for w in self._workers() if not w.state.unlisted)
        living = {w.state.uid: w for w in listed if w.state.holds_resources and w.state.checkpoint.failure is None}
        return await self._env.disk.offload(lambda: self._see(snapshot, living, all_files=all_files))

    # --- looking; blocking

    def _see(self, snapshot: Snapshot, living: Mapping[str, PodWorker], *, all_files: bool) -> _Seen:
        by_uid = {p.uid: p for p in snapshot.pods}
        used = {}
        for worker in living.values():
            state = worker.state
            memory: dict[str, int] = {}
            processes = 0
            found = by_uid.get(state.uid)
            if found is not None:
                memory = {c.name: c.use.memory_bytes for c in found.containers}
                processes = found.use.processes
            # Walking directories costs: only where a limit, a budget or a shortage asks for it.
            walk = all_files or bool(self._config.ephemeral_storage) or _limits_disk(state.pod)
            written, kept, inodes = _files(state.pod, state.paths.root) if walk else ({}, {}, 0)
            used[state.uid] = Used(state.pod, memory, written, kept, inodes, processes)
        return _Seen(self._levels(used.values()), used, living)

    def _levels(self, used: Iterable[Used]) -> dict[str, SignalLevel]:
        levels = {'memory.available': SignalLevel(self._collector.available_bytes, self._collector.capacity_bytes)}
        if self._disk_level is not None:
            return levels | {'nodefs.available': self._disk_level()}
        files = os.statvfs(self._config.data_dir)
        nodefs = SignalLevel(files.f_bavail * files.f_frsize, files.f_blocks * files.f_frsize)
        if self._config.ephemeral_storage:
            budget = quantity.value(self._config.ephemeral_storage)
            nodefs = SignalLevel(budget - sum(u.total('ephemeral-storage') for u in used), budget)
        inodes = SignalLevel(files.f_favail, files.f_files)
        levels |= {f'{fs}.available': nodefs for fs in ('nodefs', 'imagefs')}
        levels |= {f'{fs}.inodesFree': inodes for fs in ('nodefs', 'imagefs')}
        return levels | _pids(self._config)


def _limits_disk(pod: Obj) -> bool:
    return any(limit(c, 'ephemeral-storage') for c, _ in containers_of(pod['spec'])) or any(
        (v.get('emptyDir') or {}).get('sizeLimit') for v in pod['spec'].get('volumes') or ()
    )


def _files(pod: Obj, root: Path) -> tuple[dict[str, int], dict[str, int], int]:
    names = [c['name'] for c, _ in containers_of(pod['spec'])]
    return disk.of_pod(root, names, leftovers.empty_dirs(pod))


def _pids(config: NodeConfig) -> dict[str, SignalLevel]:
    try:
        most, now = allowance.of_node(config.cgroup_root).processes()
    except OSError, ValueError, IndexError:
        return {}
    return {'pid.available': SignalLevel(most - now, most)}
