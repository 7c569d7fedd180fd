"""`Cluster`: the control plane and the nodes, inside the test's process and event loop."""

from __future__ import annotations

import asyncio
import gc
import itertools
import shutil
import sys
from collections.abc import AsyncIterator, Callable, Mapping, Sequence
from concurrent.futures import ThreadPoolExecutor
from contextlib import AsyncExitStack, ExitStack, asynccontextmanager, closing, suppress
from dataclasses import replace
from datetime import UTC, datetime, timedelta
from pathlib import Path
from typing import TYPE_CHECKING, Any, Literal, Self
from weakref import WeakSet

from kapi.storage.base import Versioned
from kclient.api import Client
from kclient.errors import NotFound
from kcore.meta.gvk import SERVICEACCOUNTS
from kcore.meta.objects import uid_of
from kcore.process import GC_THRESHOLDS
from kcore.sim.live import LiveLoop
from kcore.sim.loop import EPOCH
from kctl.local import environment
from kctl.seeds import SEEDS
from kctl.testing import logs, operators
from kctl.testing.assertions import Assertions
from kctl.testing.clock import Clock, live_loop
from kctl.testing.errors import UsageError, as_usage
from kctl.testing.faults import ApiFaults
from kctl.testing.journal import Journal
from kctl.testing.machine import Machine
from kctl.testing.nodes import Node
from kctl.testing.parts import Parts, Snapshot
from kctl.testing.runner import Portal, Runner, run
from kctl.testing.shape import Shape
from kctl.testing.site import ADMIN, TESTER, Site
from kctl.testing.stores import Store
from kctl.testing.world import World
from knode.images.layers.removal import remove_tree
from knode.runtime import scripts

TOKEN_S = 10 * 365 * 86_400
TEMPLATES_MAX = 8
BOOT = timedelta(seconds=5)
"""A template starts this long before its clusters' start time."""
_templates: dict[str, Snapshot] = {}
_seeded: WeakSet[LiveLoop] = WeakSet()
"""Loops whose order follows the seed of a running cluster."""


class Cluster(Assertions):
    """`async with Cluster() as cluster`, or `with Cluster() as cluster` and no `await` in synchronous code."""

    client: Client
    """An administrator's client for the code under test. Fault rules and call budgets apply to it."""
    kubeconfig: Path

    def __init__(
        self, *, nodes: int = 2, stores: int = 1, time: Literal['virtual', 'real'] | None = None,
        pods: Literal['simulated', 'process'] = 'simulated', seed: int | None = None,
        controllers: Sequence[str] = ('*',), start: datetime | None = None, skip_idle: bool = True,
        settings: Mapping[str, Mapping[str, Any]] | None = None, snapshot: Snapshot | None = None,
    ) -> None:  # fmt: skip
        """
        time:       virtual by default, but real with process pods or on another event loop than Kubeling's.
        start:      the wall time at the start; 2026-01-01 in virtual time.
        skip_idle:  pause heartbeats and other routine work while nothing changes in virtual time.
        settings:   flags of `api`, `manager`, `node` or one node, such as `{'node-1': {'cpu': '2'}}`.
        snapshot:   start from this state, with the options of the cluster that it was taken from.
        """
        shape = Shape(nodes, stores, time, pods, controllers, start, skip_idle, settings or {})
        if snapshot is not None and shape != Shape():
            raise UsageError('a snapshot brings its own options; only seed can be given with it')
        self._shape, self._origin = snapshot.shape if snapshot else shape, snapshot
        self.seed = SEEDS.draw() if seed is None else seed
        self.faults = ApiFaults(lambda: self._parts.api.server)
        self._namespace = snapshot.namespace if snapshot else 'default'
        self._programs = dict(snapshot.programs) if snapshot else {}
        self._cleanup, self._outer = AsyncExitStack(), ExitStack()
        self._serials = itertools.count(1)
        self._operators = 0
        self._boots = False
        """Start from an empty store instead of a template."""

    if not TYPE_CHECKING:

        def __getattr__(self, name: str) -> Any:
            if name in {'clock', 'client', 'kubeconfig', '_parts', '_world', '_journal', '_tester'}:
                raise UsageError('the cluster is not running; use it in a `with` or `async with` block')
            raise AttributeError(f"'Cluster' object has no attribute {name!r}", name=name, obj=self)

    def __repr__(self) -> str:
        return f'<Cluster seed={self.seed}>'

    # --- lifetime

    async def __aenter__(self) -> Self:
        if '_world' in vars(self):
            raise UsageError('a Cluster starts only once; make a new one')
        logs.install()
        async with AsyncExitStack() as cleanup:
            shape = self._shape = self._choose_time()
            templated = not (self._origin or self._boots) and shape.time == 'virtual' and shape.stores == 1
            saved = _template(shape) if templated else self._origin
            self._take_loop(cleanup)
            start = shape.start or (EPOCH if shape.time == 'virtual' else datetime.now(UTC))
            self.clock = Clock(saved.time if saved else start)
            self._journal = Journal(self.clock)
            site = Site(shape, cleanup.enter_context(ExitStack()))
            self._world = World(
                shape, f'{self.seed}/{saved and saved.cache.revision}', site, self.clock, self._programs
            )
            self.namespace = self._namespace
            cleanup.enter_context(environment.pointing_at(self.kubeconfig))
            self._tester = await cleanup.enter_async_context(self._connect(site.token(TESTER), 'kubeling-test'))
            self.client = await cleanup.enter_async_context(self._connect(site.token(ADMIN), 'kclient'))
            self._build(saved)
            cleanup.push_async_callback(self._stop)
            if templated:
                await self._take_identity()
            await self._parts.start()
            self._cleanup = cleanup.pop_all()
        return self

    async def __aexit__(self, *error: object) -> None:
        await self._cleanup.aclose()
        self.clock.raise_failure()

    def __enter__(self) -> Any:
        if asyncio._get_running_loop() is not None:
            raise UsageError('use `async with` for a Cluster inside a coroutine')
        with ExitStack() as outer:
            portal = outer.enter_context(Portal(self, outer.enter_context(closing(Runner()))))
            self._outer = outer.pop_all()
        return portal

    def __exit__(self, *error: object) -> None:
        self._outer.close()

    def _choose_time(self) -> Shape:
        shape, loop = self._shape, asyncio.get_running_loop()
        if shape.time == 'virtual' and live_loop('time="virtual"').modes['real']:
            raise UsageError('a cluster in real time runs on this event loop, so time cannot be virtual')
        virtual = isinstance(loop, LiveLoop) and not loop.modes['real'] and shape.pods == 'simulated'
        return replace(shape, time=shape.time or ('virtual' if virtual else 'real'))

    def _take_loop(self, cleanup: AsyncExitStack) -> None:
        if isinstance(loop := asyncio.get_running_loop(), LiveLoop):
            if loop not in _seeded:
                loop.reseed(self.seed)
                _seeded.add(loop)
                cleanup.callback(_seeded.discard, loop)
                if gc.get_threshold()[0] < GC_THRESHOLDS[0]:  # as in the components' own processes
                    cleanup.callback(gc.set_threshold, *gc.get_threshold())
                    gc.set_threshold(*GC_THRESHOLDS)
            if self._shape.time == 'real':
                cleanup.enter_context(loop.mode('real'))

    def _build(self, saved: Snapshot | None) -> None:
        self._parts = Parts(self._world, saved)
        server = self._parts.api.server
        server.cache.observers.append(self._journal)
        server.on_request = self._journal.note_request
        server.faults.exempt.append(lambda request: request.user == TESTER)

    async def _take_identity(self) -> None:
        """Tools tell clusters apart by the uid of kube-system, so it must not be the template's."""
        api, key = self._parts.api, '/registry/namespaces/kube-system'
        entry = api.server.cache.peek(key)
        assert entry is not None

        async def renewed(stored: Versioned) -> bytes:
            return stored.value.replace(uid_of(entry.obj).encode(), api.env.new_uid().encode())

        self.stores['store-1'].boot()
        await api.server.cache.update(key, renewed)

    async def _stop(self) -> None:
        await self._parts.close()

    # --- access

    @property
    def namespace(self) -> str:
        """The default of the helpers and of the kubeconfig."""
        return self._namespace

    @namespace.setter
    def namespace(self, name: str) -> None:
        site = self._world.site
        self._namespace, self.kubeconfig = name, site.write_kubeconfig('kubeconfig', name, site.token(ADMIN))

    @property
    def url(self) -> str:
        return self._world.site.url

    @property
    def environment(self) -> dict[str, str]:
        """`os.environ` for a program that is to use this cluster."""
        return environment.variables(self.kubeconfig)

    @property
    def nodes(self) -> Mapping[str, Node]:
        return self._parts.nodes

    @property
    def stores(self) -> Mapping[str, Store]:
        return self._parts.stores

    @property
    def manager(self) -> Machine:
        """The machine of the built-in controllers and the scheduler."""
        return self._parts.manager

    def connect(self, user_agent: str) -> Client:
        """Another `client`, which fault rules and budgets can tell apart. It is closed with the cluster."""
        client = self._connect(self._world.site.token(ADMIN), user_agent)
        self._cleanup.push_async_callback(client.close)
        return client

    def _connect(self, token: str, user_agent: str) -> Client:
        high, low = divmod(next(self._serials), 256)
        return self._world.client(self._world.env(f'127.254.{high}.{low}'), token, user_agent)

    async def kubectl(self, *args: str, stdin: str = '') -> str:
        """The output of kubectl, or of kctl where kubectl is not installed. Raises CommandFailed."""
        program = ['kubectl'] if shutil.which('kubectl') else [sys.executable, '-m', 'kctl']
        return await operators.output_of([*program, *args], self.kubeconfig, stdin)

    @asynccontextmanager
    async def isolated(self) -> AsyncIterator[str]:
        """Use a new namespace during the block. Afterwards it is deleted, and faults and new images are undone."""
        before, programs, name = self._namespace, dict(self._programs), f'test-{next(self._serials)}'
        await self.apply({'apiVersion': 'v1', 'kind': 'Namespace', 'metadata': {'name': name}})
        self.namespace = name
        self._journal.clear()
        try:
            yield name
        finally:
            self.namespace = before
            self._set_programs(programs)
            self.faults.clear()
            await self._parts.heal()
            with suppress(NotFound):
                await self.delete(f'namespace/{name}')

    def _set_programs(self, programs: Mapping[str, scripts.Program]) -> None:
        self._programs.clear()
        self._programs.update(programs)

    # --- the code under test

    @asynccontextmanager
    async def run(self, operator: Any, /, *, service_account: str = '', **options: Any) -> AsyncIterator[None]:
        """Run a coroutine, a function, a kopf module or a command during the block. Its error fails the test.

        A function gets the parameters that it declares, of `client`, `cluster`, `kubeconfig` and `stop`.

        service_account:  `NAME` or `NAMESPACE/NAME`; the operator has only the rights of this account.
        options:          for the function, for `kopf.operator`, or for `subprocess.Popen`.
        """
        site = self._world.site
        token, kubeconfig = site.token(ADMIN), self.kubeconfig
        if service_account:
            namespace, _, name = service_account.rpartition('/')
            token = await self._token_of(namespace or self._namespace, name)
            kubeconfig = site.write_kubeconfig(f'kubeconfig-{next(self._serials)}', namespace or self._namespace, token)
        self._operators += 1
        try:
            with environment.pointing_at(kubeconfig):
                async with self._connect(token, 'operator') as client:
                    offers = {'client': client, 'cluster': self, 'kubeconfig': kubeconfig}
                    async with operators.running(operators.main_of(operator, offers, options), self.clock):
                        yield
        finally:
            self._operators -= 1

    async def _token_of(self, namespace: str, name: str) -> str:
        request = {
            'apiVersion': 'authentication.k8s.io/v1', 'kind': 'TokenRequest', 'metadata': {'namespace': namespace},
            'spec': {'expirationSeconds': TOKEN_S},
        }  # fmt: skip
        answer = await self._tester.create(SERVICEACCOUNTS, request, subresource='token', name=name)
        return str(answer['status']['token'])

    def image(
        self, name: str, function: Callable[[scripts.Container], Any] | None = None, *, pull_error: str = '',
        **script: object,
    ) -> None:  # fmt: skip
        """Define what new containers of an image do: a function, a script such as `run_for='5s'`, or both."""
        if self._shape.pods != 'simulated':
            raise UsageError('image() needs simulated pods; a process pod runs a function as py://module:function')
        with as_usage():
            self._programs[name] = scripts.Program(scripts.parse(script), function, pull_error)

    # --- copies

    def snapshot(self) -> Snapshot:
        """The objects with their versions and watch history, the simulated pods, and the time."""
        return self._parts.save(self._namespace)

    def fork(self, *, seed: int | None = None) -> Cluster:
        """A second cluster in the present state, to be entered like any other. Its pods are simulated."""
        return Cluster(snapshot=self.snapshot(), seed=self.seed * 1_000 + next(self._serials) if seed is None else seed)

    async def restore(self, snapshot: Snapshot) -> None:
        """Go back to a snapshot, at the same address. All components restart, and all faults end."""
        if self._operators:
            raise UsageError("restore() inside run() would leave the operator's caches ahead of the cluster")
        if (snapshot.shape.nodes, snapshot.shape.stores) != (self._shape.nodes, self._shape.stores):
            raise UsageError('the snapshot has other nodes or stores than this cluster; use Cluster(snapshot=...)')
        await self._stop()
        for name in self.nodes:
            remove_tree(self._world.site.folder / name)
        if self._shape.pods == 'simulated':  # real agents keep the real time
            self.clock.set(snapshot.time)
        self._set_programs(snapshot.programs)
        self._world.seed = f'{self.seed}/{snapshot.cache.revision}'
        self._build(snapshot)
        await self._parts.start()


def _template(shape: Shape) -> Snapshot:
    """A booted cluster. It is built on a loop of its own, so that a test does not depend on being the first."""

    async def boot() -> Snapshot:
        cluster, start = Cluster(seed=0), shape.start or EPOCH
        cluster._shape, cluster._boots = replace(shape, start=start - BOOT), True
        async with cluster:
            await asyncio.sleep(1)  # for events to be sent
            return replace(cluster.snapshot(), time=start)

    if (key := repr(shape)) not in _templates:
        if len(_templates) >= TEMPLATES_MAX:
            del _templates[next(iter(_templates))]
        with ThreadPoolExecutor(1) as thread:
            _templates[key] = thread.submit(run, boot()).result()
    return _templates[key]
