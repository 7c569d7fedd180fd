"""The components of a simulated cluster. Each runs its real code on a host of its own."""

import asyncio
import errno
import math
from contextlib import closing
from contextvars import Context
from copy import deepcopy
from dataclasses import replace
from datetime import timedelta
from pathlib import Path

from kapi import app
from kclient.api import Client
from kclient.kubeconfig import ClientConfig
from kcontrol import manager
from kcontrol.controllers import CONTROLLERS
from kcore import tasks
from kcore.contracts.users import NODE_USER
from kcore.env.simulated.loop import CURRENT_HOST
from kcore.env.simulated.net import SimNetwork
from kcore.sim import SimDisk, World
from knode.agent.core import Agent
from knode.agent.simulated_machine import Saved, SimulatedMachine
from knode.pods.metrics import KubeletMetrics
from kstore.config import StoreConfig
from kstore.engine.layers import Engine
from kstore.engine.memory import MemoryBackend, SimulatedDisk
from kstore.member.member import Member
from kubeling.cluster.supervisor.hosting import ComponentTask
from kubeling.testing.site import MANAGER, SCHEDULER, Site
from kubeling.testing.world import InlineDisk

NUMBERS = (1, 2, 3)
NETWORKS = {'store': '127.255.1', 'api': '127.255.2', 'manager': '127.255.3', 'node': '127.128.0'}
STORE_PORT = 2390
MEMBERS = {n: f'{NETWORKS["store"]}.{n}:{STORE_PORT}' for n in NUMBERS}
STORE_URL = f'kstore://{",".join(MEMBERS.values())}'
API_URLS = tuple(f'http://{NETWORKS["api"]}.{n}:6443' for n in NUMBERS)


def client_of(env, site: Site, user: str, servers=API_URLS) -> Client:
    config = ClientConfig(servers, site.authority, token=site.token(user), compression=False)
    return Client(config, env, user_agent=user)


class SkewedClock:
    def __init__(self, clock) -> None:
        self._clock = clock
        self.monotonic = clock.monotonic
        self.skew_s = 0.0

    def wall(self):
        return self._clock.wall() + timedelta(seconds=self.skew_s)


class Network(SimNetwork):
    """A host's network, which remembers its connections."""

    def __init__(self, switch, host: str) -> None:
        super().__init__(switch, host)
        self.is_down = False
        """Whether the host has crashed, so that its tasks can send nothing while they end."""
        self._transports = []

    async def connect(self, factory, host, port, *, tls=None):
        transport, protocol = await super().connect(factory, host, port)
        if self.is_down:
            transport.abort()
            raise OSError(errno.ENETDOWN, 'the host has crashed')
        self._transports.append(transport)
        return transport, protocol

    def send_keepalives(self) -> None:
        """Reset the connections that the other host has forgotten during a cut, as TCP's keep-alive does."""
        self._transports = [transport for transport in self._transports if not transport.is_closing()]
        for transport in self._transports:
            if transport.peer._lost and not self._switch.is_cut(transport.remote, transport.local):
                transport.abort()


def env_of(world: World, address: str):
    """The `Env` of a host. Its files are real, since volumes and keys need that. A store member replaces the disk."""
    net = Network(world.net, address)
    return replace(world.host(address).env, clock=SkewedClock(world.clock), net=net, disk=InlineDisk())


class Part:
    role = ''

    def __init__(self, world: World, site: Site, number: int) -> None:
        self.number = number
        self.name = f'{self.role}-{number}'
        self.address = f'{NETWORKS[self.role]}.{number}'
        self.host = world.host(self.address)
        self.env = env_of(world, self.address)
        self.task = ComponentTask(self.name)
        self.failure: Exception | None = None
        """What the component has died of by itself."""
        self.troubled_at = -math.inf
        """When it last had a fault other than a wrong clock."""
        self._world = world
        self._site = site

    def __repr__(self) -> str:
        return self.name

    async def _serve(self) -> None:
        raise NotImplementedError

    def boot(self) -> None:
        if self.task.current is None:
            context = Context()
            context.run(CURRENT_HOST.set, self.address)
            context.run(self.task.start, self._run)

    async def _run(self) -> None:
        self.env.net.is_down = False
        try:
            await self._serve()
        except Exception as e:
            if asyncio.current_task() is self.task.current:  # a crashed part may fail while it ends
                self.failure = e

    def crash(self) -> None:
        self.env.net.is_down = True
        self._world.net.kill(self.address)
        self.host.resume()
        self.task.cancel()


class Store(Part):
    role = 'store'

    def __init__(self, world: World, site: Site, number: int) -> None:
        super().__init__(world, site, number)
        self.disk = self.host.disk
        self._image = SimulatedDisk()

    async def _serve(self) -> None:
        config = StoreConfig.model_construct(
            id=self.number, data_dir=Path('/store'), listen=MEMBERS[self.number], peers=MEMBERS
        )
        self.disk.mkdir(config.data_dir)
        self.disk.prompt = True
        member = Member(config, replace(self.env, disk=self.disk), Engine(MemoryBackend(self._image)))
        try:
            with closing(await self.env.net.listen(member.connection, self.address, STORE_PORT)):
                self.task.ready.set()
                await member.run()
        finally:
            await member.close()

    def crash(self) -> None:
        """Cut the power. The old member keeps the old disk, so that what it writes while it ends is lost."""
        super().crash()
        disk = SimDisk(self.env.rng)
        disk.copy_from(self.disk)
        disk.crash()
        self.disk = disk
        self._image = deepcopy(self._image)

    def take_image(self):
        """A copy of the disk as a power cut would leave it."""
        disk = SimDisk(self.env.rng)
        disk.copy_from(self.disk)
        disk.crash()
        return disk, deepcopy(self._image)

    def put_back(self, image) -> None:
        """Cut the power, and replace the disk by an image."""
        self.crash()
        self.disk, self._image = image


class Api(Part):
    role = 'api'

    async def _serve(self) -> None:
        settings = {'listen': f'{self.address}:6443', 'storage': STORE_URL, 'addons': False, 'history_retention_s': 0}
        await app.run(self._site.api_config().model_copy(update=settings), self.env, self.task.ready.set)


class Manager(Part):
    role = 'manager'
    _manager: manager.Manager | None = None

    def leases(self) -> set[str]:
        """The Leases under which this manager would write now."""
        if not self.task.ready.is_set():
            return set()
        return {lease for lease, elector in self._manager.electors.items() if elector.leading}

    async def _serve(self) -> None:
        config = self._site.manager_config().model_copy(update={'identity': self.name, 'gap_dir': None})
        self._manager = manager.Manager(config, self.env)
        async with (
            client_of(self.env, self._site, MANAGER) as client,
            client_of(self.env, self._site, SCHEDULER) as scheduler,
            asyncio.TaskGroup() as group,
        ):
            chosen = manager.choose_controllers(config, CONTROLLERS)
            tasks.start_essential(group, 'controllers', self._manager.lead_controllers(client, chosen))
            tasks.start_essential(group, 'scheduler', self._manager.lead_scheduler(scheduler))
            self.task.ready.set()


class Node(Part):
    role = 'node'

    def __init__(self, world: World, site: Site, number: int) -> None:
        super().__init__(world, site, number)
        self._config = site.node_config(self.name)
        self._machine = SimulatedMachine(self._config, self.env, {}, Saved())
        self.env.disk.mkdir(self._config.data_dir / 'pods')

    async def _serve(self) -> None:
        async with client_of(self.env, self._site, NODE_USER + self.name) as client:
            agent = Agent(self._config, self.env, client, KubeletMetrics(), platform=self._machine.platform())
            await agent.serve(self.task.ready.set)

    def running(self) -> list[str]:
        """The names of the pods in which a container runs."""
        pods = self._machine.driver.save()
        return sorted(
            sandbox.name for sandbox, _, alive, states in pods if alive and any(s.record.running for s in states)
        )

    def crash(self) -> None:
        super().crash()
        self._machine.power_off()
