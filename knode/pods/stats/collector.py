"""Samples the node, its pods and itself at a fixed period and keeps the latest snapshot.

Every reader gets the same snapshot, so several API servers and scrapers agree, and asking costs no sampling. The
process table is read off the loop; which pods there are is decided on it.
"""

import asyncio
import os
from collections.abc import Callable, Iterable, Mapping
from dataclasses import dataclass
from functools import partial
from typing import NoReturn

import psutil

from kcore import routine
from kcore.env import Clock, Env
from kcore.meta import quantity
from kcore.meta.times import format_time
from knode.node import allowance
from knode.node.config import NodeConfig
from knode.pods.state import PodState
from knode.pods.stats.model import NS, ContainerUse, Meter, PodUse, Snapshot, UsageReading, Use, together
from knode.runtime import usage
from knode.runtime.driver import ContainerRecord, Handle, RuntimeDriver, Stats

ReadHost = Callable[[Clock], tuple[UsageReading, UsageReading]]
"""Returns the usage of the machine and of the agent."""
SETTLE_S = 60.0
"""The time after which the rates fully show a change of usage."""


@dataclass(frozen=True, slots=True)
class _Target:
    """A pod to be sampled, copied from its worker on the event loop."""

    namespace: str
    name: str
    uid: str
    start_time: str
    driver: RuntimeDriver
    handle: Handle
    records: Mapping[str, ContainerRecord]


@dataclass(frozen=True, slots=True)
class _Found:
    """The readings of one sampling pass."""

    machine: UsageReading
    agent: UsageReading
    pods: list[tuple[_Target, dict[str, UsageReading]]]


class _Meters:
    """One pod's meters, and the CPU time of its containers that are gone."""

    def __init__(self) -> None:
        self.containers: dict[str, Meter] = {}
        self.last: dict[str, Use] = {}
        self.retired_ns = 0


class StatsCollector:
    """Samples the resource usage of the node and its pods."""

    def __init__(
        self, config: NodeConfig, env: Env, states: Callable[[], Iterable[PodState]], host: ReadHost | None = None
    ) -> None:
        self._host = host or partial(_read_host, config)
        self._env = env
        self._states = states
        self._period_s = config.stats_period_s
        self._budget = bool(config.cpu or config.memory)
        self.capacity_bytes = (
            quantity.value(config.memory) if config.memory else allowance.of_node(config.cgroup_root).memory_bytes
        )
        self._machine = Meter()
        self._agent = Meter()
        self._pods: dict[str, _Meters] = {}
        self.snapshot: Snapshot | None = None
        self.sampled = asyncio.Event()
        """Set once the first snapshot exists."""

    @property
    def available_bytes(self) -> int:
        """Memory that the node could still give: of its budget, or of its allowance."""
        used = self.snapshot.node.memory_bytes if self.snapshot else 0
        return self.capacity_bytes - used

    async def run(self) -> NoReturn:
        while True:
            await self.sample()
            await routine.sleep(self._period_s, SETTLE_S)

    async def sample(self) -> Snapshot:
        found = await self._env.disk.offload(_read, self._env.clock, self._host, self._targets())
        self.snapshot = self._account(found)
        self.sampled.set()
        return self.snapshot

    def _targets(self) -> list[_Target]:
        found = []
        for state in self._states():
            meta = state.pod['metadata']
            handle = state.handle
            if handle is not None:
                records = {r.id: r for r in state.driver.observe(handle) if r.running}
                start_time = state.checkpoint.start_time or format_time(self._env.clock.wall())
                found.append(
                    _Target(meta['namespace'], meta['name'], state.uid, start_time, state.driver, handle, records)
                )
        return found

    def _account(self, found: _Found) -> Snapshot:
        pods = tuple(self._pod(target, readings, found.machine) for target, readings in found.pods)
        known = {p.uid for p in pods}
        for uid in self._pods.keys() - known:
            del self._pods[uid]
        machine = self._machine.add(found.machine)
        agent = self._agent.add(found.agent)
        return Snapshot(self._node(machine, agent, pods), agent, pods)

    def _node(self, machine: Use, agent: Use, pods: Iterable[PodUse]) -> Use:
        """The node's usage.

        With a configured capacity it is a share of the machine, and only its own processes count.
        """
        return together([agent, *(p.use for p in pods)], machine.at) if self._budget else machine

    def _pod(self, target: _Target, readings: Mapping[str, UsageReading], now: UsageReading) -> PodUse:
        meters = self._pods.setdefault(target.uid, _Meters())
        for container_id in meters.containers.keys() - readings.keys():
            del meters.containers[container_id]
            meters.retired_ns += meters.last.pop(container_id).cpu_ns
        containers = []
        for container_id, reading in readings.items():
            record = target.records[container_id]
            if container_id not in meters.containers:
                age = now.at.timestamp() - record.started_ns / NS
                # A container older than the agent has unobserved usage. Only a new one starts at zero.
                fresh = self.snapshot is not None and age <= 2 * self._period_s
                meters.containers[container_id] = Meter(now.monotonic_s - age if fresh else None)
            use = meters.last[container_id] = meters.containers[container_id].add(reading)
            image = record.facts.image
            containers.append(ContainerUse(container_id, record.name, image, record.started_ns, use))
        total = together([c.use for c in containers], now.at, meters.retired_ns)
        return PodUse(
            target.namespace,
            target.name,
            target.uid,
            target.start_time,
            sorted(containers, key=lambda c: c.name),
            total,
            target.handle.pid if target.handle.own_network and not target.driver.capabilities.is_traced else 0,
        )


def _read(clock: Clock, host: ReadHost, targets: Iterable[_Target]) -> _Found:
    """Read the usage of the machine, the agent and the pods. Blocks."""
    pods = []
    for target in targets:
        found = target.driver.stats(target.handle)
        pods.append((target, {i: _reading(clock, s) for i, s in found.items() if i in target.records}))
    return _Found(*host(clock), pods)


def _read_host(config: NodeConfig, clock: Clock) -> tuple[UsageReading, UsageReading]:
    allowed = allowance.of_node(config.cgroup_root)
    machine = Stats(allowed.used_cpu_ns(), allowed.used_bytes(), len(psutil.pids()))
    return _reading(clock, machine), _reading(clock, usage.of_process(os.getpid()) or Stats(0, 0, 0))


def _reading(clock: Clock, stats: Stats) -> UsageReading:
    return UsageReading(clock.wall(), clock.monotonic(), stats.cpu_ns, stats.rss_bytes, stats.processes)
