"""What the proxy does for pods with networks of their own, in the router's namespace and on the host's."""

import asyncio
import socket
from collections.abc import Awaitable, Callable, Coroutine, Iterable, Sequence
from contextlib import ExitStack
from functools import partial
from typing import NoReturn

import structlog

from kcore.contracts.private import PublishedPort
from kcore.env import Env
from kcore.ip import FAMILIES, Family, IPRange, family_of, ip_ranges
from kcore.tasks import first, start_detached, start_restarting, stop
from knode.network.netns.dnat import NOWHERE, Dnat, KernelRoute
from knode.network.netns.networks import PodNetworks
from knode.network.proxy.backlog import Backlog, Slicer
from knode.network.proxy.gate import Egress, Gate
from knode.network.proxy.model import LOCALHOSTS, Address, Frontend, namespace_in
from knode.network.proxy.plan import published
from knode.network.proxy.podports import Found, PodPorts
from knode.network.proxy.ports import Ports
from knode.network.proxy.route import Route
from knode.network.proxy.work import Work

log = structlog.get_logger('knode.proxy')

BATCH = 96
"""Frontends and backends after which a transaction of kernel rules is sent."""


class PodSide:
    """The part of the proxy that serves pods with network namespaces."""

    def __init__(
        self,
        env: Env,
        networks: PodNetworks,
        addresses: Callable[[str], Coroutine[None, None, str]],
        named: Callable[[str], str],
        egress: Egress | None = None,
        *,
        publish: Sequence[PublishedPort] = (),
    ) -> None:
        """addresses: returns the node's podCIDR once `egress` is ready for use, and the podCIDR is not the given one.

        named: see PodPorts.
        """
        self._env = env
        self.networks = networks
        self._addresses = addresses
        self._named = named
        self._open = asyncio.Event()
        self.found: Found = lambda key, frontends: None
        self._egress = egress
        self._publish = publish
        self._changed = Backlog[Frontend]()
        self.routes = networks.ids is not None
        """Whether the kernel lets pods have networks of their own."""

    async def run(self, ports: Ports, work: Work, routes_known: Callable[[], Awaitable[None]]) -> NoReturn:
        """Serve the pods' outgoing traffic and expose their ports, until cancelled.

        routes_known: returns when `ports` has all Services. Until then the previous agent's kernel rules serve them.
        """
        async with asyncio.TaskGroup() as group:
            start_restarting(group, 'way out of pods', lambda: self._let_out(ports, work, routes_known), self._env)
            if self.networks.node is not None and not self._publish:
                await asyncio.Event().wait()
            pods = PodPorts(self.networks, ports, self._env.clock, self._named, self.found, exposed=self._exposed)
            try:
                await pods.run()
            finally:
                pods.close()
        raise AssertionError('it runs until it is cancelled')

    def _exposed(self, port: Frontend) -> Iterable[Frontend]:
        if self.networks.node is None:
            return (port,)
        return published(self._publish, port.protocol, port.port) if self.networks.is_node(port.ip) else ()

    def has_work(self) -> bool:
        """Whether the node has pods with their own networks, and their kernel rules are not current."""
        return bool(self.networks.pods) and self._changed.has_work()

    async def serving(self) -> None:
        """Return when the traffic of this node's pods comes to this agent."""
        if self.networks.pods:
            await self._open.wait()

    async def _let_out(self, ports: Ports, work: Work, routes_known: Callable[[], Awaitable[None]]) -> NoReturn:
        while True:
            router = await self.networks.router()
            cidrs = await self._addresses('')
            if self.networks.node is not None:
                await self.networks.node.open()
            with ExitStack() as opened:
                dnats: dict[Family, Dnat | None] = {}
                gates: list[Gate] = []
                for pods in ip_ranges(cidrs):
                    rules = opened.enter_context(await self.networks.netfilter())
                    dnats[family_of(pods)] = await self._dnat(rules, pods)
                    outlet = await self.networks.outlet(pods)
                    gates.append(Gate(outlet, self.networks.between, ports.route_of_pods, work, self._egress))
                    opened.callback(gates[-1].close)
                kernel = start_detached('kernel rules of services', self._translate(dnats, ports, routes_known))
                try:
                    ports.on_change = partial(self._follow, gates, ports)
                    self.networks.rerouted = ports.announce
                    ports.announce()
                    self._open.set()
                    await first(self.networks.router(router), self._addresses(cidrs))
                finally:
                    ports.on_change = lambda frontend, route: None
                    await stop(kernel)

    async def _dnat(self, rules: socket.socket, pods: IPRange) -> Dnat | None:
        try:
            return Dnat(rules, pods)
        except OSError as e:
            why = await self.networks.explain(e)
            log.warning('the kernel translates no addresses: the agent relays all traffic to services', err=why)
            return None

    def _follow(self, gates: Iterable[Gate], ports: Ports, frontend: Frontend, _of_others: Route | None) -> None:
        route = ports.route_of_pods(frontend)
        for gate in gates:
            gate.follow(frontend, route)
        in_router = frontend.ip not in LOCALHOSTS if frontend.on_node else not self.networks.routes(frontend.ip)
        if frontend.protocol == 'TCP' and in_router:
            self._changed.put(namespace_in(route.target.service) if route else '', frontend)

    async def _translate(
        self, dnats: dict[Family, Dnat | None], ports: Ports, routes_known: Callable[[], Awaitable[None]]
    ) -> NoReturn:
        """Keep the kernel's DNAT rules current. The gate serves frontends that have no rules yet."""
        slicer = Slicer(self._env.clock)
        await routes_known()
        while True:
            routes: dict[Family, dict[Address, KernelRoute]] = {family: {} for family in FAMILIES}
            size = 0
            while self._changed and size < BATCH:
                frontend = self._changed.take()
                family = family_of(frontend.ip)
                route = self._for_kernel(ports.route_of_pods(frontend), family)
                routes[family][frontend.ip, frontend.port] = route
                size += 1 + len(route.backends)
            for family, dnat in dnats.items():
                try:
                    if dnat is not None:
                        dnat.update(routes[family])
                except OSError as e:
                    log.error('kernel rules of services not changed', frontends=len(routes[family]), err=str(e))
            await slicer.pause()
            await self._changed.wait()

    def _for_kernel(self, route: Route | None, family: Family) -> KernelRoute:
        """The kernel's route: all backends if the router reaches each and the choice ignores the client, else none."""
        if route is None or route.target.depends_on_client:
            return NOWHERE
        target = route.target
        reaches = self.networks.has if target.masquerades else self.networks.routes  # a mark stays on its machine
        if not all(family_of(b.ip) is family and reaches(b.ip) for b in target.backends):
            return NOWHERE
        return KernelRoute(namespace_in(target.service), [b.address for b in target.backends], target.masquerades)
