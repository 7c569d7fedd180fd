"""The cluster of a search: one store in memory, two API servers, a manager and nodes, with the switches for faults.

The network has no delay, but each watch lags by `WATCH_LAG_S`. So a cache is always older than a read.
The manager uses the first API server. The user and the agents use the second.
"""

import asyncio
from collections import defaultdict
from collections.abc import AsyncGenerator, AsyncIterator, Callable, Sequence
from contextlib import aclosing
from contextvars import ContextVar, copy_context
from dataclasses import replace
from typing import Any, NamedTuple
from urllib.parse import urlsplit

import orjson

from kapi.history.notes import CURRENT_REQUEST_NOTE
from kapi.server.listener import Listener
from kapi.server.service import ApiServer
from kapi.storage.base import Batch, StorageUnavailable
from kapi.storage.cache import MASTER_LEASES
from kapi.storage.memory import MemoryStorage, Saved
from kclient.api import Client
from kclient.kubeconfig import ClientConfig
from kclient.model import WatchEvent
from kcontrol.controllers import CONTROLLERS
from kcontrol.manager import choose_controllers
from kcontrol.metrics import Metrics
from kcontrol.runner import Runner
from kcontrol.scheduler.cycle import run_scheduler
from kcore import tasks
from kcore.contracts import catchup
from kcore.contracts.causes import Cause
from kcore.contracts.pace import NAMESPACE
from kcore.contracts.users import NODE_USER
from kcore.env import Env
from kcore.env.simulated.loop import CURRENT_HOST
from kcore.env.simulated.net import NEVER_S
from kcore.meta.gvk import Resource
from kcore.meta.objects import Obj, get_path, uid_of
from kcore.sim import World
from knode.agent import simulated_machine
from knode.agent.core import Agent
from knode.pods.metrics import KubeletMetrics
from knode.runtime.driver import ContainerRecord, ContainerSpec, Handle
from knode.runtime.simulated import SimulatedDriver
from kubeling.testing import site as users
from kubeling.testing.journal import NOISY_RESOURCES, parse_key
from kubeling.testing.world import WATCH_S, InlineDisk
from tests.support.sim.search import invariants
from tests.support.sim.search.history import MANAGER, SERVER, Change, History, Run

WATCH_LAG_S = 0.05
PORT = 6443


class Request(NamedTuple):
    """The request that an API server's task serves."""

    author: str
    at: float
    transport: asyncio.Transport


_SERVED: ContextVar[Request | None] = ContextVar('served', default=None)


class Cluster:
    def __init__(self, world: World, site: users.Site, saved: Saved | None) -> None:
        """saved: the store of an earlier cluster, which has the built-in objects."""
        self.world = world
        self.site = site
        self.folder = site.folder / 'nodes'
        self.folder.mkdir()
        self.now = world.clock.monotonic
        world.net.delay_s = (0.0, 0.0)
        self.history = History()
        self.violations: list[str] = []
        self.before_change: Callable[[Change], None] = lambda change: None
        self.store = Store(self, saved)
        self.servers = [Server(self, number) for number in (1, 2)]
        self.components: dict[str, Component] = {}
        self._is_copy = saved is not None

    async def start(self, controllers: Sequence[str] = (), nodes: Sequence[str] = (), devices: str = '') -> None:
        for server in self.servers:
            await server.start(is_copy=self._is_copy)
        parts = [Manager(self, controllers), *(Node(self, name, devices) for name in nodes)] if controllers else []
        for part in parts:
            self.components[part.name] = part
            part.boot()

    def env(self, address: str) -> Env:
        return replace(self.world.host(address).env, disk=InlineDisk())

    def client(self, name: str, user: str, env: Env, server: Server, watches: Watches | None = None) -> Client:
        urls = (f'http://{server.address}:{PORT}',)
        config = ClientConfig(urls, self.site.authority, token=self.site.token(user), compression=False)
        client = _Client(config, env, user_agent=name)
        client.cluster = self
        client.watches = watches
        client.release.set(server.api.gates)
        return client

    def tell(self, what: object) -> None:
        self.history.story.append((self.now(), what))

    def report(self, *violations: str) -> None:
        for violation in violations:
            self.violations.append(violation)
            self.tell(f'VIOLATION {violation}')


class Store(MemoryStorage):
    """The store. It shows each change to the search before the commit, and to the invariants after it."""

    def __init__(self, cluster: Cluster, saved: Saved | None) -> None:
        super().__init__(urlsplit(''), cluster.env('store'))
        self._cluster = cluster
        self.committed_at: dict[int, float] = {}
        self.refuses_next = False
        if saved is not None:
            self.load(saved)

    @property
    def revision(self) -> int:
        return self._rv

    def request(self) -> Request | None:
        """The request behind the write that is under way."""
        return _SERVED.get()

    def _put(self, key: str, value: bytes, ttl_s: int) -> int:
        self._announce(key, value)
        return super()._put(key, value, ttl_s)

    def _remove(self, key: str) -> int:
        self._announce(key, b'{}')
        return super()._remove(key)

    def _announce(self, key: str, value: bytes) -> None:
        cluster = self._cluster
        now = self.committed_at[self._rv + 1] = cluster.now()
        resource = parse_key(key)[0]
        if resource in NOISY_RESOURCES or key.startswith(MASTER_LEASES):
            return
        old = orjson.loads(self._map[key].value) if key in self._map else {}
        author, asked_at, _ = _SERVED.get() or (SERVER, now, None)
        controller = Cause.parse(CURRENT_REQUEST_NOTE.get().cause).controller
        change = Change(resource.partition('.')[0], old, orjson.loads(value), author, controller, asked_at, now)
        cluster.before_change(change)
        if self.refuses_next:
            self.refuses_next = False
            raise StorageUnavailable('the write was lost')
        cluster.history.add(change)
        cluster.tell(change)
        cluster.report(*invariants.judge_change(cluster.history, change))


class _View:
    """The store as one API server sees it. Its watch gets changes only while `follows` is set."""

    def __init__(self, store: Store, follows: asyncio.Event) -> None:
        self._store = store
        self._follows = follows

    def __getattr__(self, name: str) -> Any:
        return getattr(self._store, name)

    async def watch(self, prefix: str, *, from_rv: int) -> AsyncIterator[Batch]:
        async for batch in self._store.watch(prefix, from_rv=from_rv):
            await self._follows.wait()
            yield batch


class Server:
    """An API server. While `follows` is clear, its cache stands still."""

    def __init__(self, cluster: Cluster, number: int) -> None:
        self._cluster = cluster
        self.name = f'api-{number}'
        self.address = f'127.255.2.{number}'
        self.follows = asyncio.Event()
        self.follows.set()
        settings = {'listen': f'{self.address}:{PORT}', 'history_retention_s': 0, 'gap_dir': None}
        config = cluster.site.api_config().model_copy(update=settings)
        self.api = ApiServer(config, cluster.env(self.address), _View(cluster.store, self.follows))

    async def start(self, *, is_copy: bool) -> None:
        await self.api.cache.start()
        tasks.start_detached('watch cache', self.api.cache.run())
        await self.api.bootstrap(written=is_copy)
        for name, background in self.api.background().items():
            tasks.start_detached(name, background())
        listener = Listener(self._handle, keepalive_timeout=NEVER_S, request_s=NEVER_S)
        await self.api.env.net.listen(listener, self.address, PORT)

    async def _handle(self, request: Any) -> Any:
        _SERVED.set(Request(request.headers['User-Agent'], self._cluster.now(), request.transport))
        return await self.api.handle(request)


class Watches:
    """The watches of one component."""

    def __init__(self) -> None:
        self.plurals: set[str] = set()
        self.held_from: dict[str, float] = defaultdict(lambda: float('inf'))
        """For each resource, the first revision that waits for `released`."""
        self.released = asyncio.Event()


class _Client(Client):
    """A client whose watches lag, and whose acknowledged deletions are checked."""

    cluster: Cluster
    watches: Watches

    async def watch(self, r: Resource, *args: Any, **options: Any) -> AsyncGenerator[WatchEvent]:
        self.watches.plurals.add(r.plural)
        async with aclosing(super().watch(r, *args, **options | {'timeout_s': WATCH_S})) as events:
            async for event in events:
                revision = int(get_path(event.object, 'metadata.resourceVersion') or 0)
                due = self.cluster.store.committed_at.get(revision, 0) + WATCH_LAG_S
                if due > self.cluster.now():
                    await asyncio.sleep(due - self.cluster.now())
                if revision >= self.watches.held_from[r.plural]:
                    await self.watches.released.wait()
                yield event

    async def delete(self, r: Resource, name: str, namespace: str | None = None, **options: Any) -> Obj:
        history = self.cluster.history
        uid = uid_of(history.objects[r.plural].get(f'{namespace}/{name}' if namespace else name, {}))
        response = await super().delete(r, name, namespace, **options)
        if options.get('uid') in (None, uid):
            self.cluster.report(*invariants.judge_deletion(history, uid))
        return response


class Component:
    """A client of the API that can be killed. As after SIGKILL, none of its code runs again, not even `finally`."""

    def __init__(self, cluster: Cluster, name: str, address: str, server: Server) -> None:
        self._cluster = cluster
        self.name = name
        self.server = server
        self.watches = Watches()
        self._address = address
        self._env = cluster.env(address)
        self._context = copy_context()
        self._runs: list[asyncio.Task[None]] = []
        self.since = 0.0

    def _client(self, user: str) -> Client:
        return self._cluster.client(self.name, user, self._env, self.server, self.watches)

    async def _serve(self) -> None:
        raise NotImplementedError

    def boot(self) -> None:
        """Start, after a kill if it is running."""
        self.kill()
        self.since = self._cluster.now()
        context = self._context.copy()
        context.run(CURRENT_HOST.set, f'{self.name} {len(self._runs) + 1}')
        self._runs.append(context.run(tasks.start_detached, self.name, self._serve()))

    def kill(self) -> None:
        asyncio.get_running_loop().pause(f'{self.name} {len(self._runs)}')
        self._cluster.world.net.kill(self._address)

    def power_off(self) -> None:
        self.kill()


class Manager(Component):
    def __init__(self, cluster: Cluster, controllers: Sequence[str]) -> None:
        super().__init__(cluster, MANAGER, '127.255.3.1', cluster.servers[0])
        settings = {'controllers': tuple(controllers), 'namespace_deletion_delay_s': NAMESPACE.seconds, 'gap_dir': None}
        self._config = cluster.site.manager_config().model_copy(update=settings)

    async def _serve(self) -> None:
        metrics = Metrics(served=False)
        async with self._client(users.MANAGER) as client, self._client(users.SCHEDULER) as scheduler:
            chosen = choose_controllers(self._config, CONTROLLERS)
            runner = Runner(client.of_component(catchup.CONTROLLERS), self._env, self._config, chosen, metrics=metrics)
            await tasks.first(runner.run(), run_scheduler(scheduler, self._env, metrics=metrics))


class Node(Component):
    def __init__(self, cluster: Cluster, name: str, devices: str) -> None:
        settings = {'data_dir': cluster.folder / name, 'devices': (devices,) if devices else ()}
        self._config = cluster.site.node_config(name).model_copy(update=settings)
        super().__init__(cluster, name, self._config.listen.partition(':')[0], cluster.servers[1])
        self._env.disk.mkdir(self._config.data_dir / 'pods')
        self._machine = simulated_machine.SimulatedMachine(self._config, self._env, {}, simulated_machine.Saved())
        self._machine.driver = _Driver(self._env, self._started)

    async def _serve(self) -> None:
        async with self._client(NODE_USER + self.name) as client:
            agent = Agent(self._config, self._env, client, KubeletMetrics(), platform=self._machine.platform())
            await agent.serve(lambda: None)

    def kill(self) -> None:
        super().kill()
        self._context.run(self._machine.driver.outlive_agent)

    def power_off(self) -> None:
        self.kill()
        self._machine.power_off()

    def _started(self, uid: str, address: str, is_running: Callable[[], bool]) -> None:
        history = self._cluster.history
        run = Run(history.last(uid), self.name, self.since, address, is_running)
        self._cluster.tell(run)
        self._cluster.report(*invariants.judge_run(history, run))
        history.runs.append(run)


class _Driver(SimulatedDriver):
    """Reports each start of a container."""

    def __init__(self, env: Env, started: Callable[[str, str, Callable[[], bool]], None]) -> None:
        super().__init__(env)
        self._started = started

    async def start(self, handle: Handle, spec: ContainerSpec) -> ContainerRecord:
        record = await super().start(handle, spec)
        state = self._attempts(handle.uid)[spec.id].state
        self._started(handle.uid, self._pods[handle.uid].sandbox.address, lambda: state.record.running)
        return record

    def outlive_agent(self) -> None:
        """Set the containers' timers anew. The old ones belong to the agent, and so have stopped with it."""
        for pod in self._pods.values():
            for attempt in pod.attempts.values():
                attempt.arm()
