"""For tests of single controllers: a bare `Cluster`, to which a scenario adds controllers and pretended nodes."""

import asyncio
from collections import Counter
from collections.abc import AsyncIterator, Awaitable, Callable
from contextlib import aclosing, asynccontextmanager
from functools import cache, partial
from pathlib import Path
from typing import Self

from aiohttp import web

from kclient.api import Client
from kclient.discovery import discover
from kclient.errors import ApiError
from kclient.informer import Informer
from kcontrol.config import ControlConfig
from kcontrol.controllers import CONTROLLERS
from kcontrol.controllers.daemonset.placement import node_of
from kcontrol.runner import Runner, served_only
from kcore import tasks
from kcore.meta.gvk import LEASES, NODES, PODS
from kcore.meta.objects import deleting, key_of
from kcore.meta.times import format_micro, format_time
from kcore.sim import Host, SimDisk
from kubeling.testing import Cluster, run
from kubeling.testing.site import ADMIN, MANAGER
from tests.lab.waiting import until

BEAT_S = 10.0
CHECK_S = 1.0
"""How often `until` checks its condition."""


class Plane:
    """A bare cluster, with helpers to add controllers and to wait."""

    def __init__(self, cluster: Cluster, group: asyncio.TaskGroup | asyncio.AbstractEventLoop) -> None:
        self.cluster = cluster
        self._world = cluster._world
        self._group = group
        self._world.switch.delay_s = (0.0001, 0.001)
        self.host = cache(lambda address: Host(address, env := self._world.env(address), SimDisk(env.rng)))
        self.env = self.host('10.0.1.1').env
        self.server = cluster._parts.api.server
        self.server.handle = partial(self._handle, self.server.handle)
        self._tasks: list[asyncio.Task] = []
        self._hosts: set[str] = set()
        self.written: list[tuple[str, str, str]] = []
        """(user agent, method, path) of every write that the API server accepted, in order."""
        self.refused: list[tuple[str, int, str]] = []
        """(user agent, status, path) of every write that it refused."""
        self.on_write: Callable[[str, str], None] = lambda agent, path: None
        """Called with (user agent, path) after each write."""
        self.admin = self.client('admin')

    def client(self, name: str, host: str = '10.0.1.1', user: str = ADMIN) -> Client:
        client = self._world.client(self.host(host).env, self._world.site.token(user), name)
        return self.cluster._cleanup.push_async_exit(client)

    async def _handle(self, serve, request: web.BaseRequest) -> web.StreamResponse | bytes:
        answer = await serve(request)
        status = int(answer.split(maxsplit=2)[1]) if isinstance(answer, bytes) else answer.status
        if request.method != 'GET' and status < 300:
            agent = request.headers['User-Agent']
            self.written.append((agent, request.method, request.path))
            self.on_write(agent, request.path)
        elif request.method != 'GET':
            self.refused.append((request.headers['User-Agent'], status, request.path))
        return answer

    async def controllers(self, *names: str, **changes) -> Runner:
        client = self.client('manager', user=MANAGER)
        chosen = [declared for declared in CONTROLLERS if not names or declared.name in names]
        config = ControlConfig(kubeconfig=Path('/unused'), identity='virtual', **changes)
        runner = Runner(client, self.env, config, served_only(chosen, await discover(client)))
        self.start(runner.run())
        return runner

    def start(self, coro) -> asyncio.Task:
        self._tasks.append(self._group.create_task(coro))
        return self._tasks[-1]

    def start_on(self, host: str, coro) -> asyncio.Task:
        """Start a coroutine on another simulated machine, which can be paused."""
        self._hosts.add(host)
        asyncio.get_running_loop().shuffled.add(host)
        self._tasks.append(self.host(host).start(coro))
        return self._tasks[-1]

    def now_s(self) -> float:
        return self.env.clock.monotonic()

    async def until(self, condition: Callable[[], Awaitable[object]], within_s: float = 3600.0):
        """Check the condition once a virtual second, and return its value when it holds."""
        return await until(condition, within_s=within_s, every_s=CHECK_S, failure=TimeoutError)

    async def aclose(self) -> None:
        for host in self._hosts:
            self.host(host).resume()
        await tasks.stop(*self._tasks)


@asynccontextmanager
async def bare_cluster(seed: int = 1, *, addons: bool = False, kubernetes: str = '') -> AsyncIterator[Cluster]:
    """An API server alone, with the controllers' default ranges. An error in a callback fails the block, too."""
    errors: list[dict] = []
    loop = asyncio.get_running_loop()
    loop.shuffled.add('')
    loop.set_exception_handler(lambda _, context: errors.append(context))
    settings = {'api': {'addons': addons}, 'manager': {'scheduler': False}}
    cluster = Cluster(
        nodes=0, controllers=(), seed=seed, settings=settings, kubernetes=kubernetes, pod_network='loopback'
    )
    cluster._boots = addons  # tests replace the add-ons, so no template may keep them
    async with cluster:
        yield cluster
    assert not [context for context in errors if 'handle' in context], errors


def run_virtually(
    scenario: Callable[[Plane], Awaitable[None]], seed: int = 1, *, addons: bool = False, kubernetes: str = ''
) -> None:
    async def main() -> None:
        async with (
            bare_cluster(seed, addons=addons, kubernetes=kubernetes) as cluster,
            asyncio.TaskGroup() as group,
            aclosing(Plane(cluster, group)) as plane,
        ):
            await scenario(plane)

    run(main())


class Agent:
    """A pretended node agent. It binds pods to its node, marks them ready, and removes deleted ones."""

    def __init__(self, client: Client, node: str) -> None:
        self.client = client
        self.node = node
        self.nodes = {node}
        """All nodes that it plays; unbound pods go where their affinity says, else to the first."""
        self.ready = True
        """Whether pods become ready."""
        self.healthy = lambda pod: True
        """Whether a given pod becomes ready."""
        self.binds = True
        """Whether it plays the scheduler, too."""
        self.alive = True
        self.finish = lambda pod: None
        """The phase in which a running pod ends, or None."""
        self.pods = Informer(client, PODS)
        self._work: asyncio.Queue[str] = asyncio.Queue()
        self.lowest_available = 10**6
        self.watch_label = ''

    async def run(self) -> None:
        await self._register(self.node)
        self.pods.on_change(self._changed)
        async with asyncio.TaskGroup() as group:
            group.create_task(self.pods.run())
            group.create_task(self._loop())

    async def join(self, *nodes: str) -> None:
        for node in nodes:
            await self._register(node)
            self.nodes.add(node)

    async def _register(self, node: str) -> None:
        """Create a Node, without the taint that a new node carries until it is ready."""
        await self.client.create(NODES, {'metadata': {'name': node}})
        await self.client.patch(NODES, node, {'spec': {'taints': None}})

    def _changed(self, old, new) -> None:
        self._work.put_nowait(key_of(new if new is not None else old))

    def available(self, label: str) -> int:
        return sum(
            p['metadata'].get('labels', {}).get('app') == label
            and not deleting(p)
            and any(c['type'] == 'Ready' and c['status'] == 'True' for c in p.get('status', {}).get('conditions', ()))
            for p in self.pods.store.list()
        )

    def poke(self) -> None:
        for key in self.pods.store:
            self._work.put_nowait(key)

    def place(self, pod) -> str:
        """The node for a pod that says nothing of nodes."""
        return self.node

    def _becomes_ready(self, pod) -> bool:
        fresh = not pod.get('status', {}).get('podIP') and not deleting(pod)
        return fresh and self.ready and self.healthy(pod)

    async def _loop(self) -> None:
        number = 0
        while True:
            key = await self._work.get()
            pod = self.pods.store.get(key)
            if pod is None or not self.alive:
                continue
            number += 1
            try:
                await self._advance(pod, number)
            except ApiError:  # the pod has changed or gone, and its event follows
                continue

    async def _advance(self, pod, number: int) -> None:
        meta = pod['metadata']
        bound = pod['spec'].get('nodeName')
        if bound not in (None, '') and bound not in self.nodes:
            return
        if deleting(pod) and bound:
            await self.client.delete(PODS, meta['name'], meta['namespace'], grace_period_s=0, uid=meta['uid'])
        elif not bound and self.binds and not deleting(pod):
            named = {'name': meta['name'], 'namespace': meta['namespace']}
            binding = {
                'apiVersion': 'v1',
                'kind': 'Binding',
                'metadata': named,
                'target': {'apiVersion': 'v1', 'kind': 'Node', 'name': node_of(pod) or self.place(pod)},
            }
            await self.client.create(PODS, binding, subresource='binding')
        elif bound and self._becomes_ready(pod):
            stamp = format_time(self.client.env.clock.wall())
            ready = {'type': 'Ready', 'status': 'True', 'lastTransitionTime': stamp}
            status = {
                'phase': self.finish(pod) or 'Running',
                'podIP': f'127.64.{number // 250}.{number % 250 + 1}',
                'startTime': stamp,
                'conditions': [ready],
            }
            await self.client.patch(PODS, meta['name'], {'status': status}, meta['namespace'], subresource='status')


class Nodes(Agent):
    """Pretended node agents that send heartbeats while they live. A pod goes to the living node with the fewest."""

    def __init__(self, plane: Plane) -> None:
        super().__init__(plane.admin, '')
        self._plane = plane
        self.nodes = set()

    async def run(self) -> None:
        self.pods.on_change(self._changed)
        async with asyncio.TaskGroup() as group:
            group.create_task(self.pods.run())
            group.create_task(self._loop())

    async def start(self, *names: str, zone: str = '') -> Self:
        """Add nodes of one zone, which send heartbeats from now on."""
        for name in names:
            labels = {'topology.kubernetes.io/zone': zone} if zone else {}
            await self.client.create(NODES, {'metadata': {'name': name, 'labels': labels}})
            lease = {'metadata': {'name': name, 'namespace': 'kube-node-lease'}, 'spec': {'holderIdentity': name}}
            await self.client.create(LEASES, lease)
            await self.revive(name)
            self._plane.start(self._beat(name))
        if not self.pods.has_synced:
            self._plane.start(self.run())
            await self.pods.synced()
        return self

    async def revive(self, *names: str) -> None:
        for name in names:
            self.nodes.add(name)
            await self.say(name, 'True')
            await self.client.patch(LEASES, name, self._renewal(), 'kube-node-lease')
        self.poke()

    async def say(self, name: str, ready: str) -> None:
        stamp = format_time(self.client.env.clock.wall())
        condition = {'type': 'Ready', 'status': ready, 'lastHeartbeatTime': stamp, 'lastTransitionTime': stamp}
        await self.client.patch(NODES, name, {'status': {'conditions': [condition]}}, subresource='status')

    def die(self, *names: str) -> None:
        self.nodes -= {*names}

    def place(self, pod) -> str:
        held = Counter(p['spec'].get('nodeName') for p in self.pods.store.list())
        return min(sorted(self.nodes), key=lambda n: held[n])

    async def _beat(self, name: str) -> None:
        while True:
            await asyncio.sleep(BEAT_S)
            if name in self.nodes:
                await self.client.patch(LEASES, name, self._renewal(), 'kube-node-lease')

    def _renewal(self) -> dict:
        return {'spec': {'renewTime': format_micro(self.client.env.clock.wall())}}
