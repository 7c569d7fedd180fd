"""Starts, copies and stops the components of a test cluster."""

import asyncio
from collections.abc import Mapping
from dataclasses import dataclass, field
from datetime import datetime
from typing import Any
from urllib.parse import urlsplit

from kapi.storage.cache import Cache
from kapi.storage.memory import MemoryStorage
from kcore.env import Env
from kcore.meta.objects import Obj, condition_is, is_pod_finished, is_pod_ready
from kcore.sim.live import LiveLoop
from knode.node.keeper import NOT_READY_TAINT
from knode.runtime.scripts import SimulatedProgram
from kubeling.cluster.supervisor.hosting import stop_in_stages
from kubeling.testing.control import Api, Manager
from kubeling.testing.errors import ClusterFailed
from kubeling.testing.machine import Machine
from kubeling.testing.nodes import Node, ProcessNode, SavedNode, SimulatedNode
from kubeling.testing.seen import Seen
from kubeling.testing.shape import Shape
from kubeling.testing.stores import MemoryStore, Store
from kubeling.testing.world import World

START_S = 120.0
SAVED_PODS_S = 60.0


@dataclass(frozen=True, slots=True)
class Snapshot:
    """A cluster at one instant, without its faults and operators. It can be used many times, in any test."""

    time: datetime
    shape: Shape = field(repr=False)
    cache: Cache = field(repr=False)
    stores: Mapping[str, Any] = field(repr=False)
    nodes: Mapping[str, SavedNode] = field(repr=False)
    programs: Mapping[str, SimulatedProgram] = field(repr=False)
    namespace: str = 'default'
    seen: Seen = field(default_factory=Seen, repr=False)


class Machines[M: Machine](dict[str, M]):
    def __missing__(self, name: str) -> M:
        raise KeyError(f'there is no {name}; the cluster has {", ".join(self) or "none"}')


class Parts:
    def __init__(self, world: World, saved: Snapshot | None) -> None:
        self._world = world
        self._is_copy = saved is not None
        shape = world.shape
        self.stores: Machines[Store] = Machines(
            (f'store-{n}', _store(world, n, saved.stores[f'store-{n}'] if saved else None))
            for n in range(1, shape.stores + 1)
        )
        cache = saved.cache if saved and saved.shape.kubernetes == shape.kubernetes else None  # an upgrade reads anew
        self.api = Api(world, self.stores['store-1'], cache)
        self.manager = Manager(world)
        self.api.server.relay.unelected = self.manager.components
        self._saved_pods: set[str] = set()
        """The keys of the pods that were Ready in the cluster's file."""
        kind = ProcessNode if shape.pods == 'process' else SimulatedNode
        self.nodes: Machines[Node] = Machines(
            (name, kind(world, name, saved.nodes[name] if saved else SavedNode())) for name in shape.node_names
        )
        if kind is ProcessNode:
            self.api.agents = {f'knode/{name}': node.address for name, node in self.nodes.items()}

    async def start(self) -> None:
        """Start the components. A copy returns as soon as its API answers; the rest catches up before time passes."""
        await self._boot(*self.stores.values())
        if self._world.shape.from_file and not self._is_copy:
            await self._await(self._fill(), 'the saved cluster')
        await self._boot(self.api)
        self.api.may_work.set()
        for other in (self.manager, *self.nodes.values()):
            other.boot()
        if not self._is_copy:
            await self._await(self._world.clock.poll(self._is_usable), 'the cluster')
            if self._saved_pods:
                with self._world.clock.forced():  # a pod that stays unready is for the test to find
                    await self._world.clock.wait(self._world.clock.poll(self._has_saved_pods), SAVED_PODS_S)
            await self.catch_up()

    async def _boot(self, *stage: Machine) -> None:
        for machine in stage:
            machine.boot()
        for machine in stage:
            await self._await(machine.ready.wait(), machine.name)

    async def _fill(self) -> None:
        from kubeling.testing import saved  # noqa: PLC0415 — most tests have no file

        self._saved_pods = await saved.load(self._world, self.stores['store-1'].connect(self.api.env), self.api.env)

    def _has_saved_pods(self) -> bool:
        entries = filter(None, (self.api.server.cache.peek(f'/registry/pods/{key}') for key in self._saved_pods))
        return all(is_pod_ready(entry.obj) or is_pod_finished(entry.obj) for entry in entries)

    async def heal(self) -> None:
        for machine in (*self.stores.values(), self.manager, *self.nodes.values()):
            machine.heal()
        await self._await(self._world.clock.poll(self._is_usable), 'the cluster')

    async def catch_up(self) -> None:
        loop = asyncio.get_running_loop()
        if isinstance(loop, LiveLoop):
            await loop.idle()

    async def _await(self, work: Any, what: str) -> None:
        with self._world.clock.forced():
            if not await self._world.clock.wait(work, START_S):
                raise ClusterFailed(f'{what} was not ready after {START_S:g}s')

    def _is_usable(self) -> bool:
        cache = self.api.server.cache
        wants = self.manager.config.wants
        nodes = [entry.obj for name in self.nodes if (entry := cache.peek(f'/registry/nodes/{name}'))]
        taints = [taint['key'] for node in nodes for taint in node['spec'].get('taints') or ()]
        networked = wants('nodeipam')
        return (
            len(nodes) == len(self.nodes)
            and (not networked or all(condition_is(node, 'Ready') for node in nodes))
            and not (networked and wants('nodelifecycle') and NOT_READY_TAINT in taints)
            and self.has_defaults('default')
        )

    def stored(self, resource: str, namespace: str = '') -> list[Obj]:
        """The objects of `pods` or `GROUP/PLURAL`, without a request. They must not be changed."""
        prefix = f'/registry/{resource}/'
        entries = self.api.server.cache.resource(prefix).select(f'{prefix}{namespace}/' if namespace else prefix)
        return [entry.obj for entry in entries]

    def has_defaults(self, namespace: str) -> bool:
        """Whether the controllers have prepared a namespace for pods."""
        keys = {'serviceaccount': 'serviceaccounts/{}/default', 'rootca': 'configmaps/{}/kube-root-ca.crt'}
        wanted = (key.format(namespace) for name, key in keys.items() if self.manager.config.wants(name))
        return all(self.api.server.cache.peek(f'/registry/{key}') for key in wanted)

    def save(self, namespace: str, seen: Seen) -> Snapshot:
        world = self._world
        nowhere = Env.sim(0)
        cache = Cache(MemoryStorage(urlsplit(''), nowhere), nowhere)
        cache.copy_from(self.api.server.cache)
        return Snapshot(
            world.clock.now(),
            world.site.simulated_shape(),
            cache,
            {n: s.save() for n, s in self.stores.items()},
            {name: node.save(cache) for name, node in self.nodes.items()},
            dict(world.programs),
            namespace,
            Seen().update(seen),
        )

    async def close(self) -> None:
        """Stop the components, clients before their servers."""
        self.api.server.faults.rules.clear()
        with self._world.clock.forced():
            await stop_in_stages([(self.manager, *self.nodes.values()), (self.api,), self.stores.values()])


def _store(world: World, number: int, saved: Any) -> Store:
    if world.shape.stores == 1:
        return MemoryStore(world, number, saved)
    from kubeling.testing.raft import RaftStore  # noqa: PLC0415 — most tests need not load the store

    return RaftStore(world, number, saved)
