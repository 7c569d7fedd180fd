"""A whole cluster on virtual time: three each of store members, API servers, managers and node agents.

A run starts some work, inflicts the faults of its seed, and then demands progress while some of them stay.
"""

import asyncio
from collections.abc import Awaitable, Callable
from contextlib import AsyncExitStack, ExitStack

from kcore import tasks
from kcore.meta.objects import condition_is, name_of, uid_of
from kcore.sim import World
from kubeling.testing.shape import Shape
from kubeling.testing.site import ADMIN, Site
from tests.support.sim.cluster.faults import Faults
from tests.support.sim.cluster.parts import API_URLS, NUMBERS, Api, Manager, Node, Part, Store, client_of, env_of
from tests.support.sim.cluster.record import Record, Violation, require
from tests.support.sim.cluster.users import STALE_S, Mirror, Watcher, Writer
from tests.support.sim.cluster.workloads import Workloads

CONTROLLERS = (
    *('deployment', 'replicaset', 'statefulset', 'job', 'podgc'),
    *('nodelifecycle', 'tainteviction', 'nodeipam', 'serviceaccount'),
)
"""The controllers that the work needs. Every tenth seed runs all, whose watches make it slower."""
USER = '127.255.9.1'
LOOK_S = 0.25
FIRST_POD_S = 35.0
"""How soon after the last passing fault a new Deployment must have a scheduled pod."""
CONVERGENCE_S = 240.0
"""The time for all work. It covers the eviction from a lost node, and a Job's back-off after that."""
RUN_S_MAX = 900.0
"""A run that takes longer hangs. The cluster's timers would keep it going for ever."""
RECOVERY_S = 30.0
"""A node counts as healthy this long after its last fault."""


class ClusterWorld:
    def __init__(self, world: World, site: Site) -> None:
        self.world = world
        self.now = self.world.clock.monotonic
        self._env = env_of(self.world, USER)
        parts = [role(self.world, site, n) for role in (Store, Api, Manager, Node) for n in NUMBERS]
        self.parts = {part.name: part for part in parts}
        self.faults = Faults(self.world, parts)
        self.record = Record(self._env)
        self.client = client_of(self._env, site, ADMIN)
        self.direct = [client_of(self._env, site, ADMIN, (url,)) for url in API_URLS]
        """A client for each API server, which never leaves it."""
        self.workloads = Workloads(self.client, self.record)
        self.writer = Writer(self.client, self.direct)
        self._watchers = list(map(Watcher, self.direct, self.of_role('api'), strict=False))
        self._mirrors = list(map(Mirror, (self.client, *self.direct)))
        self._evicted: set[str] = set()
        self._pod_changes_seen = 0

    def of_role(self, role: str) -> list[Part]:
        return [part for part in self.parts.values() if part.role == role]

    async def run(self, scenario: Scenario) -> None:
        async with AsyncExitStack() as stack, asyncio.TaskGroup() as group:
            stack.push_async_callback(self._stop)
            loops = [group.create_task(self._inspect()), group.create_task(self.record.follow())]
            await self._start()
            loops += [group.create_task(watcher.run()) for watcher in self._watchers]
            loops += [group.create_task(mirror.informer.run()) for mirror in self._mirrors]
            loops.append(group.create_task(self.workloads.clear_lost_nodes()))
            writing = group.create_task(self.writer.run())
            await scenario(self)
            await self.settle(self.workloads.unfinished, CONVERGENCE_S)
            writing.cancel()
            await self._check_end()
            await tasks.stop(*loops)

    async def _start(self) -> None:
        for part in self.parts.values():
            part.boot()
            await part.task.ready.wait()
        await self.workloads.start()
        await self.settle(self.workloads.unfinished, CONVERGENCE_S)

    async def _stop(self) -> None:
        self.world.net.heal()  # unlike a real connection, a simulated one cannot finish its close behind a cut
        self.world.net.kill(USER)
        for client in (self.client, *self.direct):
            await client.close()
        for part in self.parts.values():
            Part.crash(part)  # a store need not copy its disk
        await asyncio.gather(*(part.task.close() for part in self.parts.values()))

    async def settle(self, complaints: Callable[[], list[str]], within_s: float) -> None:
        """Wait until there are no complaints."""
        deadline = self.now() + within_s
        while left := complaints():
            require(self.now() < deadline, f'after {within_s:g} s, {" and ".join(left)}')
            await asyncio.sleep(LOOK_S)

    async def expect_new_pod(self, within_s: float) -> None:
        """Create a Deployment, and wait until its pod has a node."""

        def complaints() -> list[str]:
            is_bound = any('nodeName' in pod['spec'] for pod in self.record.pods_of('new'))
            return [] if is_bound else ['a new Deployment has no scheduled pod']

        await asyncio.gather(self.workloads.replicate('new', 1), self.settle(complaints, within_s))

    async def _inspect(self) -> None:
        """Check all that must hold at every moment."""
        while True:
            await asyncio.sleep(LOOK_S)
            self._env.net.send_keepalives()
            for part in self.parts.values():
                part.env.net.send_keepalives()
                if part.failure:
                    raise Violation(f'{part} died of {tasks.causes(part.failure)[0]!r}') from part.failure
            for fault in self.faults.active:
                if fault.kind != 'skew':
                    fault.part.troubled_at = self.now()
            mute = [fault.part for fault in self.faults.active if fault.kind in ('freeze', 'isolate')]
            for watcher in self._watchers:
                if watcher.api in mute:
                    watcher.excuse()
                watcher.check_current(self.record)
            leases = [lease for manager in self.of_role('manager') for lease in manager.leases()]
            require(len(leases) == len(set(leases)), 'two managers lead under one Lease')
            self._check_evictions()

    def _check_evictions(self) -> None:
        changes = self.record.changes['pods']
        for _, _, pod, _ in changes[self._pod_changes_seen :]:
            if condition_is(pod, 'DisruptionTarget') and uid_of(pod) not in self._evicted:
                self._evicted.add(uid_of(pod))
                node = self.parts[pod['spec']['nodeName']]
                require(self.now() < node.troubled_at + RECOVERY_S, f'{name_of(pod)} was evicted from healthy {node}')
        self._pod_changes_seen = len(changes)

    async def _check_end(self) -> None:
        troubled = [fault.part for fault in self.faults.active]
        roaming, *fixed = self._mirrors
        served = [mirror for mirror, api in zip(fixed, self.of_role('api'), strict=True) if api not in troubled]
        await asyncio.sleep(2)  # for the last write, which may still be on its way
        await self.settle(lambda: [text for m in (roaming, *served) for text in m.differences(self.record)], STALE_S)
        self.writer.check(self.record)
        for watcher in self._watchers:
            watcher.check_complete(self.record)
        for job in self.workloads.jobs:
            self.record.check_job(job)


Scenario = Callable[[ClusterWorld], Awaitable[None]]


async def storm(cluster: ClusterWorld) -> None:
    async with asyncio.TaskGroup() as group:
        group.create_task(cluster.workloads.churn())
        await cluster.faults.storm()
        await cluster.expect_new_pod(FIRST_POD_S)
    # An eviction comes a minute after its cause, so every third seed waits that long.
    await asyncio.sleep(60 if cluster.world.seed % 3 == 0 else 0)


def simulate(seed: int, scenario: Scenario = storm) -> ClusterWorld:
    """Run one seed. Raises Violation, whose text ends with the faults."""
    shape = Shape(nodes=len(NUMBERS), controllers=('*',) if seed % 10 == 9 else CONTROLLERS)
    world = World(seed)

    async def main(cleanup: ExitStack) -> ClusterWorld:
        cluster = ClusterWorld(world, Site(shape, cleanup))
        try:
            async with asyncio.timeout(RUN_S_MAX):
                await cluster.run(scenario)
        except ExceptionGroup as group:
            first = tasks.leaves(group)[0]
            what = first if isinstance(first, Violation) else repr(first)
            raise Violation(f'{what}; faults: {"; ".join(cluster.faults.story)}') from first
        return cluster

    with ExitStack() as cleanup:
        return world.run(main(cleanup))
