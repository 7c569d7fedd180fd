"""The API server and the controller manager of a test cluster."""

import asyncio
from collections.abc import Mapping
from contextlib import closing

from kapi.app import tls_context
from kapi.loops import endpoints
from kapi.server.connection import WireResponse
from kapi.server.listener import Listener
from kapi.server.service import ApiServer
from kapi.storage.cache import Cache
from kclient.shared_events import share_events
from kcontrol.controllers import CONTROLLERS
from kcontrol.manager import choose_controllers, scheduler_policy
from kcontrol.metrics import Metrics
from kcontrol.runner import Runner
from kcontrol.scheduler.cycle import run_scheduler
from kcore import tasks
from kcore.contracts import catchup
from kcore.env.net import BACKLOG
from kcore.env.openfiles import raise_open_files
from kcore.env.simulated.net import NEVER_S
from kcore.meta.gvk import PODS
from kcore.network.served_request import HttpRequest
from kubeling.testing.errors import as_usage
from kubeling.testing.machine import Machine, cancel
from kubeling.testing.site import API, MANAGER, SCHEDULER
from kubeling.testing.stores import Store
from kubeling.testing.world import World

CUT_CHECK_S = 0.05


class Api(Machine):
    """A test cluster's API server. It serves the simulated network and the real port."""

    def __init__(self, world: World, store: Store, saved: Cache | None) -> None:
        super().__init__(world, 'api', API[0])
        with as_usage():
            self.server = ApiServer(world.site.api_config(), self.env, store.connect(self.env))
        world.gates = self.server.gates
        world.built_in = frozenset(kind.resource for kind in self.server.catalog)
        self.agents: Mapping[str, str] = {}
        """The addresses of agents on the real network, by user agent."""
        self.may_work = asyncio.Event()
        """The event that lets the API server start its control loops."""
        self._is_copy = saved is not None
        self._handlers: dict[asyncio.Task[None], None] = {}
        if saved is not None:
            self.server.cache.copy_from(saved)

    async def _serve(self) -> None:
        server = self.server
        try:
            await (server.cache.storage if self._is_copy else server.cache).start()
            async with asyncio.TaskGroup() as group:
                tasks.start_essential(group, 'watch cache', server.cache.run())
                await server.bootstrap(written=self._is_copy)
                tasks.start_essential(group, 'listeners', self._listen())
                await self.may_work.wait()
                for name, background in server.background().items():
                    tasks.start_restarting(group, name, background, self.env)
                await endpoints.keep(server.own, server.config.advertise or server.config.listen)
        finally:
            await server.close()

    async def _listen(self) -> None:
        listener = Listener(self._handle, keepalive_timeout=NEVER_S, request_s=NEVER_S)
        raise_open_files()  # the clients of this port are real, and each takes a descriptor
        real = await asyncio.get_running_loop().create_server(
            listener,
            sock=self._world.site.socket.dup(),
            ssl=tls_context(self.server.config, self.env),
            backlog=BACKLOG,
            ssl_handshake_timeout=NEVER_S,
        )
        try:
            with closing(real), closing(await self.env.net.listen(listener, *API)):
                self.ready.set()
                await asyncio.Event().wait()
        finally:
            listener.abort()
            await cancel(*self._handlers)
            await listener.shutdown(0)

    async def _handle(self, request: HttpRequest) -> WireResponse:
        self._handlers[request.task] = None
        try:
            address = self.agents.get(request.headers.get('User-Agent', ''))
            if address:
                return await self._handle_agent(request, address)
            return await self.server.handle(request)
        finally:
            del self._handlers[request.task]

    async def _handle_agent(self, request: HttpRequest, address: str) -> WireResponse:
        """Applies the faults of the simulated network to a real connection."""
        switch = self._world.switch
        timer: asyncio.TimerHandle

        def reset_if_cut() -> None:
            nonlocal timer
            if switch.is_cut(address, self.address) and request.transport is not None:
                request.transport.abort()
            timer = asyncio.get_running_loop().call_later(CUT_CHECK_S, reset_if_cut)

        await asyncio.sleep(2 * switch.lag_s.get(address, 0))
        if switch.is_cut(address, self.address):
            raise ConnectionResetError
        timer = asyncio.get_running_loop().call_later(CUT_CHECK_S, reset_if_cut)
        try:
            return await self.server.handle(request)
        finally:
            timer.cancel()


class Manager(Machine):
    """The controllers and the scheduler. A test cluster has only one manager, so it holds no election."""

    def __init__(self, world: World) -> None:
        super().__init__(world, 'manager', '127.255.0.2')
        self.config = world.site.manager_config()
        with as_usage():
            self._chosen = choose_controllers(self.config, CONTROLLERS)
            self._policy = scheduler_policy(self.config, self.env)
        wanted = {catchup.CONTROLLERS: bool(self._chosen), catchup.SCHEDULER: self.config.scheduler}
        self.components = {name for name, runs in wanted.items() if runs}
        """The components of this manager that `caught_up` waits for."""

    async def _serve(self) -> None:
        world = self._world
        env = self.env
        async with (
            world.client(env, world.site.token(MANAGER), 'kubeling-controller-manager') as client,
            world.client(env, world.site.token(SCHEDULER), 'kubeling-scheduler') as scheduler,
            asyncio.TaskGroup() as group,
        ):
            share_events(PODS, client, scheduler)
            chosen = [one for one in self._chosen if all(r.optional or r in world.built_in for r in one.resources)]
            metrics = Metrics(served=False)
            runner = Runner(client.of_component(catchup.CONTROLLERS), env, self.config, chosen, metrics=metrics)
            tasks.start(group, 'controllers', runner.run())
            if self.config.scheduler:
                scheduling = run_scheduler(scheduler, env, policy=self._policy, metrics=metrics)
                tasks.start_essential(group, 'scheduler', scheduling)
            self.ready.set()
