"""What the components of one test cluster share, and the `Env` that each of them gets."""

import asyncio
import errno
import random
import ssl
from collections.abc import AsyncGenerator, Callable
from dataclasses import dataclass, field
from pathlib import Path
from typing import Any

import aiohttp
from aiohttp.client_proto import ResponseHandler

from kclient.api import Client
from kclient.kubeconfig import ClientConfig
from kclient.model import WatchEvent
from kcore.contracts.simulation import NOWHERE
from kcore.env import Env, RealDisk, RealProcesses, uid_from
from kcore.env.connector import connect, new_protocol
from kcore.env.net import ProtocolFactory, RealNetwork
from kcore.env.simulated.net import SimNetwork, Switch, pool_options
from kcore.features.gates import DEFAULT, Gates
from kcore.ip import ip_address, ip_range, join_address, within
from kcore.meta.gvk import Resource
from knode.runtime.scripts import SimulatedProgram
from kubeling.testing.clock import Clock
from kubeling.testing.mistakes import Ledger, awaited
from kubeling.testing.shape import Shape
from kubeling.testing.site import API, Site

WATCH_S = 400 * 86_400.0
_CONTROL_PLANE = ip_range('127.255.0.0/24')
_THIS_MACHINE = ip_range('127.0.0.0/10')


@dataclass(slots=True)
class World:
    """The options, clock and simulated network that the components of one test cluster share."""

    shape: Shape
    seed: str
    site: Site
    clock: Clock
    programs: dict[str, SimulatedProgram]
    switch: Switch = field(default_factory=lambda: Switch(random.Random(0)))  # noqa: S311
    gates: Gates = DEFAULT
    """The API server's gates, which the components in this process need not ask for."""
    built_in: frozenset[Resource] = frozenset()
    """The built-in resources that the API server serves."""

    def __post_init__(self) -> None:
        self.switch.delay_s = (0.0, 0.0)  # so requests work while the clock is frozen

    def env(self, address: str) -> Env:
        rng = random.Random(f'{self.seed}/{address}')  # noqa: S311
        return Env(
            self.clock,
            rng,
            InlineDisk(),
            Network(self, address),
            RealProcesses(),
            lambda: uid_from(rng.getrandbits(128).to_bytes(16)),
        )

    def client(self, env: Env, token: str, user_agent: str, ledger: Ledger | None = None) -> Client:
        """A client of the cluster's API. `ledger` is given for the clients of the test itself."""
        server = f'http://{join_address(*API)}'
        # Both ends are in this process, so compression would only cost time. Upstream's loopback client has none.
        config = ClientConfig((server,), ca_data=self.site.authority, token=token, compression=False)
        if ledger is None:
            own = _Client(config, env, user_agent=user_agent)
            own.release.set(self.gates)
            return own
        client = _TestsClient(config, env, user_agent=user_agent)
        client._ledger = ledger
        return client

    def is_simulated(self, host: str) -> bool:
        if host == API[0]:  # nearly every connection goes there, and parsing an address is slow
            return True
        try:
            address = ip_address(host)
        except ValueError:
            return False
        if self.shape.pods == 'process':
            return address in _CONTROL_PLANE
        target = self.site.target
        if host.startswith(NOWHERE) or (target and within(host, map(ip_range, target.ranges))):
            return True
        return address.version == 4 and address.is_loopback and address not in _THIS_MACHINE


class _Client(Client):
    def watch(self, *args: Any, timeout_s: float | None = None, **options: Any) -> AsyncGenerator[WatchEvent]:
        """Watch with a long timeout.

        Renewing all watches every few minutes would be most of the work of a virtual day.
        """
        return super().watch(*args, timeout_s=WATCH_S if timeout_s is None else timeout_s, **options)


class _TestsClient(_Client):
    _ledger: Ledger
    get = awaited(Client.get)
    list = awaited(Client.list)
    create = awaited(Client.create)
    update = awaited(Client.update)
    patch = awaited(Client.patch)
    request = awaited(Client.request)
    delete = awaited(Client.delete)
    delete_collection = awaited(Client.delete_collection)


class InlineDisk(RealDisk):
    """Real files without threads, which no seed could order, and without syncs."""

    def mkdir(self, path: Path, mode: int = 0o700) -> None:
        path.mkdir(mode, parents=True, exist_ok=True)

    def replace(self, path: Path, data: bytes, mode: int = 0o600, *, sync: bool = True) -> None:
        super().replace(path, data, mode, sync=False)

    async def offload[T](self, call: Callable[..., T], *args: Any) -> T:
        return call(*args)

    sync_soon = offload


class Network(SimNetwork):
    """A network that is simulated within the cluster, and real toward other addresses, such as a test's webhook."""

    def __init__(self, world: World, address: str) -> None:
        super().__init__(world.switch, address)
        self.is_simulated = world.is_simulated
        self.down = False
        """Whether the machine has crashed, so that its tasks can send nothing while they end."""

    async def connect(
        self, factory: ProtocolFactory, host: str, port: int, *, tls: ssl.SSLContext | None = None
    ) -> tuple[asyncio.Transport, asyncio.Protocol]:
        if self.down:
            raise OSError(errno.ENETDOWN, 'the machine has crashed')
        if self.is_simulated(host):
            return await super().connect(factory, host, port)
        return await RealNetwork().connect(factory, host, port, tls=tls)

    def connector(self, connections: int, idle_s: float) -> aiohttp.BaseConnector:
        return _Connector(self, **pool_options(connections, idle_s))


class _Connector(aiohttp.TCPConnector):
    def __init__(self, net: Network, **options: Any) -> None:
        super().__init__(**options)
        self._net = net

    async def _create_connection(self, req: aiohttp.ClientRequest, traces: Any, timeout: Any) -> ResponseHandler:
        if self._net.is_simulated(req.url.raw_host or ''):
            return await connect(self._net, req, new_protocol(self))
        return await super()._create_connection(req, traces, timeout)
