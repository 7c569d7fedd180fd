"""For tests of single controllers: a bare `Cluster`, to which a scenario adds controllers and pretended nodes."""

from __future__ import annotations

import asyncio
from collections import Counter
from collections.abc import Awaitable, Callable
from contextlib import aclosing
from functools import cache, partial
from pathlib import Path
from typing import Self

from aiohttp import web

from kclient.api import Client
from kclient.discovery import discover
from kcontrol.config import ControlConfig
from kcontrol.controllers import CONTROLLERS
from kcontrol.runner import Runner, served_only
from kcore import tasks
from kcore.meta.gvk import LEASES, NODES
from kcore.meta.times import format_micro, format_time
from kcore.sim import Host, SimDisk
from kctl.testing import Cluster, run
from kctl.testing.site import ADMIN
from tests.kcontrol.conftest import Agent

BEAT_S = 10.0
CHECK_S = 1.0
"""How often `until` looks."""


class Plane:
    """What a scenario works with."""

    def __init__(self, cluster: Cluster, group: asyncio.TaskGroup) -> None:
        self.cluster, self._world, self._group = cluster, cluster._world, group
        self._world.switch.delay_s = (0.0001, 0.001)
        self.host = cache(lambda address: Host(address, env := self._world.env(address), SimDisk(env.rng)))
        self.env, self.server = self.host('10.0.1.1').env, cluster._parts.api.server
        self.server.handle = partial(self._handle, self.server.handle)
        self._tasks: list[asyncio.Task] = []
        self._hosts: set[str] = set()
        self.written: list[tuple[str, str, str]] = []
        """(user agent, method, path) of every write that the API server accepted, in order."""
        self.refused: list[tuple[str, int, str]] = []
        """(user agent, status, path) of every write that it refused."""
        self.on_write: Callable[[str, str], None] = lambda agent, path: None
        """Called with (user agent, path) after each of them."""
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
        client = self.client('manager')
        chosen = [declared for declared in CONTROLLERS if not names or declared.name in names]
        config = ControlConfig(kubeconfig=Path('/unused'), identity='virtual', **changes)
        runner = Runner(client, self.env, config, served_only(chosen, await discover(client)))
        self.start(runner.run())
        return runner

    def start(self, coro) -> asyncio.Task:
        self._tasks.append(self._group.create_task(coro))
        return self._tasks[-1]

    def start_on(self, host: str, coro) -> asyncio.Task:
        """On another machine, which can be paused."""
        self._hosts.add(host)
        asyncio.get_running_loop().shuffled.add(host)
        self._tasks.append(self.host(host).start(coro))
        return self._tasks[-1]

    def now_s(self) -> float:
        return self.env.clock.monotonic()

    async def until(self, condition: Callable[[], Awaitable[object]], within_s: float = 3600.0):
        """Looks once a (virtual) second. Returns what was awaited for."""
        async with asyncio.timeout(within_s):
            while not (held := await condition()):
                await asyncio.sleep(CHECK_S)
            return held

    async def aclose(self) -> None:
        for host in self._hosts:
            self.host(host).resume()
        await tasks.stop(*self._tasks)


def run_virtually(scenario: Callable[[Plane], Awaitable[None]], seed: int = 1, *, addons: bool = False) -> None:
    """An error in a callback fails the scenario, too."""
    errors: list[dict] = []

    async def main() -> None:
        loop = asyncio.get_running_loop()
        loop.shuffled.add('')
        loop.set_exception_handler(lambda _, context: errors.append(context))
        settings = {'api': {'addons': addons}, 'manager': {'scheduler': False}}
        cluster = Cluster(nodes=0, controllers=(), seed=seed, settings=settings)
        cluster._boots = addons  # tests replace the add-ons, so no template may keep them
        async with cluster, asyncio.TaskGroup() as group, aclosing(Plane(cluster, group)) as plane:
            await scenario(plane)

    run(main())
    assert not [context for context in errors if 'handle' in context]


class Nodes(Agent):
    """Pretended node agents that beat as long as they live; a pod goes to the living node with the fewest."""

    def __init__(self, plane: Plane) -> None:
        super().__init__(plane.admin, '')
        self._plane, self.has_bindings, self.nodes = plane, True, set()

    async def run(self) -> None:
        self.pods.on_change(self._changed)
        async with asyncio.TaskGroup() as group:
            group.create_task(self.pods.run())
            group.create_task(self._loop())

    async def start(self, *names: str, zone: str = '') -> Self:
        """Nodes of one zone join, and live from now on."""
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
