"""Stores of one or three members inside the test's process, on real sockets and real disks."""

import asyncio
import contextlib
import itertools
import ssl
from collections.abc import AsyncIterator, Awaitable, Callable
from pathlib import Path

import pytest

from kcore.env import Env
from kcore.etcd.client import Client
from kcore.ip import split_address
from kstore import server
from kstore.client import StoreClient
from kstore.config import StoreConfig
from kstore.datadir import PEER_HISTORIES
from kstore.engine.layers import Engine
from kstore.engine.memory import MemoryBackend
from kstore.mvcc.store import Store
from tests.lab.waiting import until
from tests.support.ports import free_port


@pytest.fixture
def env() -> Env:
    return Env.real(seed=7)


@pytest.fixture
def store() -> Store:
    """The versions of all keys, in memory."""
    return Store(Engine(MemoryBackend()))


async def flushed(client: StoreClient) -> None:
    """Wait until the tables of the client's only member hold every acknowledged write."""
    await client.revision()  # a follower may answer a forwarded write before it applies it, but not this read
    index = (await client.status())['applied_index']
    await until(client.status, lambda status: status['durable_index'] >= index)


class LocalStores:
    """Members as tasks; `kill` is a cancellation, so what is not synced stays in the page cache.

    It neither hands over nor finishes a call. For an orderly stop, use `tests.support.kstore.standalone.members`.
    """

    def __init__(self, env: Env, directory: Path, members: int) -> None:
        self._env = env
        self.directory = directory
        self._tasks: dict[int, asyncio.Task[None]] = {}
        self.addresses = {i: f'127.0.0.1:{free_port()}' for i in range(1, members + 1)}
        self._clients: list[StoreClient] = []
        self._etcd_clients: list[Client] = []
        self.options: dict[str, object] = {}

    @property
    def endpoints(self) -> list[tuple[str, int]]:
        return [('127.0.0.1', int(a.rpartition(':')[2])) for a in self.addresses.values()]

    def add(self, i: int) -> str:
        """An address for one more member."""
        self.addresses[i] = f'127.0.0.1:{free_port()}'
        return self.addresses[i]

    async def start(self, *ids: int, **options: object) -> None:
        for i in ids or tuple(self.addresses):
            config = StoreConfig(
                id=i,
                data_dir=self.directory / str(i),
                listen=self.addresses[i],
                **{'peers': self.addresses, **self.options, **options},
            )
            self._tasks[i] = asyncio.create_task(server.run(config, self._env, lambda: None, drains=False))
        for i in ids or tuple(self.addresses):
            await self._listening(i)

    async def _listening(self, i: int) -> None:
        """Wait until a member listens. One that is alone has no leader and never becomes ready."""
        host, _, port = self.addresses[i].rpartition(':')
        while not self._tasks[i].done():
            try:
                transport, _ = await asyncio.get_running_loop().create_connection(asyncio.Protocol, host, int(port))
            except OSError:
                await asyncio.sleep(0.01)
            else:
                transport.close()
                return
        task = self._tasks.pop(i)
        task.result()

    async def remembered(self, *, by: int, of: int) -> None:
        """Wait until one member has heard that another has applied an entry."""
        path = self.directory / str(by) / PEER_HISTORIES

        async def text() -> str:
            return path.read_text() if path.exists() else ''

        await until(text, lambda found: f'"{of}":' in found)

    async def founded(self) -> None:
        """Wait until every member takes part. A majority serves before the others have a link or an entry."""
        for by, of in itertools.permutations(self.addresses, 2):
            await self.remembered(by=by, of=of)

    async def ended(self, i: int) -> None:
        """Wait until the member stops by itself, and raise why."""
        await self._tasks.pop(i)

    async def kill(self, i: int) -> None:
        task = self._tasks.pop(i)
        task.cancel()
        with contextlib.suppress(asyncio.CancelledError):
            await task

    async def client(self, **options: object) -> StoreClient:
        client = StoreClient(options.pop('endpoints', self.endpoints), self._env, **options)
        await client.start()
        self._clients.append(client)
        return client

    async def etcd(self, i: int = 1, tls: ssl.SSLContext | None = None) -> Client:
        """A client of etcd's protocol, connected to one member."""
        self._etcd_clients.append(await Client.connect(self._env, *split_address(self.addresses[i]), tls=tls))
        return self._etcd_clients[-1]

    async def leader(self) -> int:
        client = await self.client()
        await client.revision()
        return int((await client.status())['leader'])

    async def close(self) -> None:
        for etcd in self._etcd_clients:
            etcd.close()
        for client in self._clients:
            await client.close()
        for i in tuple(self._tasks):
            await self.kill(i)


@pytest.fixture
async def stores(env: Env, tmp_path: Path) -> AsyncIterator[Callable[[int], Awaitable[LocalStores]]]:
    """`await stores(3)`: a running store of three members."""
    made: list[LocalStores] = []

    async def make(members: int, **options: object) -> LocalStores:
        made.append(LocalStores(env, tmp_path / str(len(made)), members))
        made[-1].options = options
        await made[-1].start()
        await made[-1].founded()
        return made[-1]

    yield make
    for one in made:
        await one.close()
