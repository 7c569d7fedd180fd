"""Watches the API, plans after each change that matters, and hands the result to the server and the writer."""

import asyncio
from contextlib import suppress
from functools import partial
from typing import NoReturn
from weakref import WeakValueDictionary

from kclient.api import Client
from kclient.catchup import answer_questions
from kclient.election import LeaderElector
from kclient.informer import InformerSet, by_namespace, strip_managed_fields
from kclient.progress import Wakeup
from kclient.store import Store
from kcore.contracts import catchup, ingress
from kcore.contracts.clusterdns import CLUSTER_DOMAIN
from kcore.contracts.gap_recorder import GapRecorder
from kcore.contracts.simulation import REAL_NODES
from kcore.meta.gvk import CONFIGMAPS, ENDPOINTSLICES, NAMESPACES, NODES, SECRETS, SERVICES, Resource
from kcore.meta.objects import Obj, key_of
from kcore.process import Ready
from kcore.tasks import start_essential, start_restarting
from kingress.endpoints import Endpoints
from kingress.plan.addresses import release_unused
from kingress.plan.ingress import plan_ingresses
from kingress.plan.model import CONFIG_BYTES_MAX, NAMESPACE_INDEX, SECRET_KEYS, RoutingPlan, machine_of
from kingress.plan.routes import plan_gateways
from kingress.plan.shares import ProxyQuota
from kingress.proxy.pool import BackendPool, Dial
from kingress.proxy.server import CONNECTIONS_MAX, ProxyServer
from kingress.routing.rates import ClientCounts
from kingress.routing.table import Address
from kingress.writer import NAME, Writer

ROUTING = (
    ingress.INGRESSES, ingress.INGRESSCLASSES, ingress.GATEWAYCLASSES, ingress.GATEWAYS, *ingress.ROUTES,
    ingress.REFERENCEGRANTS, ingress.LISTENERSETS, ingress.BACKENDTLSPOLICIES,
)  # fmt: skip
NO_HELM_RELEASES = 'type!=helm.sh/release.v1'
"""The Secrets to watch. Those in which Helm keeps its releases are many and large, and no route can use one."""
REST_FACTOR = 4
"""The pause between two plans, as a multiple of the time that the first one took."""
REBIND_S = 2.0
CONFIG_MAPS_S = 10.0
"""How long planning waits for the first list of ConfigMaps. After that, only their users stay closed."""


def _slim(obj: Obj) -> None:
    strip_managed_fields(obj)
    obj.pop('binaryData', None)
    if 'data' not in obj:
        return
    obj['metadata'].pop('annotations', None)  # the last-applied annotation holds the data too
    data = obj['data'] or {}
    if obj.get('kind') != 'ConfigMap':
        obj['data'] = {key: value for key, value in data.items() if key in SECRET_KEYS}
    elif sum(len(key) + len(value) for key, value in data.items()) > CONFIG_BYTES_MAX:
        obj['data'] = {'ca.crt': data.get('ca.crt', '')}
        obj['isPartial'] = True


class Controller:
    """Keeps one process's routing tables current with the API."""

    def __init__(
        self,
        client: Client,
        identity: str,
        dial: Dial,
        connections_max: int = CONNECTIONS_MAX,
        *,
        gaps: GapRecorder,
        domain: str = CLUSTER_DOMAIN,
        localhost_port: int = 0,
    ) -> None:
        self.gaps = gaps
        self._domain = domain
        self._localhost_port = localhost_port
        client = client.of_component(catchup.component(catchup.INGRESS, identity))
        self._client = client
        self._env = client.env
        self._identity = identity
        self._informers = InformerSet(client, transform=_slim)
        self._pool = BackendPool(Endpoints(self._informers.get(ENDPOINTSLICES)).lookup, dial)
        self.server = ProxyServer(self._pool, self._env.rng, connections_max)
        self._elector = LeaderElector(client, self._env, NAME, 'kube-system', identity)
        watched = {resource: self._informers.get(resource) for resource in (*ROUTING, SERVICES, NAMESPACES)}
        watched[SECRETS] = self._informers.get(SECRETS, field_selector=NO_HELM_RELEASES)
        watched[NODES] = self._informers.get(NODES, label_selector=REAL_NODES)
        self._stores = {resource: informer.store for resource, informer in watched.items()}
        self._stores[ingress.REFERENCEGRANTS].add_indexer(NAMESPACE_INDEX, by_namespace)
        self._stores[CONFIGMAPS] = Store({})
        self._has_config_maps = False
        self._unbound: dict[tuple[str, Address], OSError] = {}
        self._client_counts: WeakValueDictionary[str, ClientCounts] = WeakValueDictionary()
        self._plan = self._next = self._empty_plan(ProxyQuota({}))
        """The plan in use. It serves until the next one is complete."""
        self._writer: Writer | None = None
        self._stale = Wakeup()
        client.progress.track('routes', self._stale.has_work)
        client.progress.track('statuses and Services', self._has_writes)
        client.progress.dependencies = self._awaited_leader
        for resource, informer in watched.items():
            informer.on_change(partial(self._on_change, resource))

    def _has_writes(self) -> bool:
        """Whether the plan has API writes that this process must send, or that wait for a leader."""
        if self._writer is not None:
            return self._writer.has_work()
        return bool(self._plan.writes) and self._elector.holder in {'', self._identity}

    def _awaited_leader(self) -> list[str]:
        """The leader's component name, if it has yet to send writes that this process sees."""
        leader = self._elector.holder
        return [catchup.component(catchup.INGRESS, leader)] if leader and self._plan.writes else []

    def _on_change(self, resource: Resource, old: Obj | None, new: Obj | None) -> None:
        obj = new or old or {}
        # A change of any other resource matters only if the latest plan has looked the object up.
        if resource in ROUTING or (resource, key_of(obj)) in self._next.read or ingress.is_managed(obj):
            self._stale.set()
        if resource == NODES and machine_of(old or {}) != machine_of(new or {}):
            self._stale.set()
        if resource == SERVICES and new is None:
            self._pool.forget(key_of(obj))

    async def run(self, ready: Ready) -> None:
        """Plan and serve until cancelled.

        Nothing listens before all caches are filled: a partial table answers wrongly.
        """
        async with asyncio.TaskGroup() as group:
            self._informers.start(group)
            start_restarting(group, 'progress', partial(answer_questions, self._client), self._env)
            for informer in self._informers:
                await informer.synced()
            start_restarting(group, 'planner', self._follow, self._env)
            start_essential(group, 'timeouts', self.server.run())
            start_essential(group, 'election', self._elector.run(self._lead))
            ready()

    async def _lead(self) -> None:
        self._writer = Writer(self._client.guarded(self._elector.check), self._plan)
        try:
            await self._writer.run()
        finally:
            self._writer = None

    def _empty_plan(self, shares: ProxyQuota) -> RoutingPlan:
        clock = self._env.clock
        return RoutingPlan(
            self._stores,
            clock.wall(),
            self._env.new_uid,
            self._unbound,
            shares,
            clock.monotonic,
            self.server.ask,
            self.gaps.record_case,
            self._domain,
            self._localhost_port,
            self._client_counts,
        )

    async def _new_plan(self) -> RoutingPlan:
        plan = self._next = self._empty_plan(ProxyQuota(self._plan.shares.compiled))
        await plan_ingresses(plan)
        await plan_gateways(plan)
        release_unused(plan)
        if not self._has_config_maps and any(resource == CONFIGMAPS for resource, _ in plan.read):
            await self._watch_config_maps()
            return await self._new_plan()
        return plan

    async def _watch_config_maps(self) -> None:
        """Start the cache of ConfigMaps. Most clusters refer to none, and save its memory."""
        informer = self._informers.get(CONFIGMAPS)
        with suppress(TimeoutError):
            await asyncio.wait_for(informer.synced(), CONFIG_MAPS_S)
        informer.on_change(partial(self._on_change, CONFIGMAPS))
        self._stores[CONFIGMAPS] = informer.store
        self._has_config_maps = True

    def _bind(self) -> bool:
        """Serve the plan's sites. Returns whether the plan already knew which addresses cannot be bound."""
        before = self._unbound
        self._unbound = {
            (protocol, address): error
            for protocol, serve in (('TCP', self.server.serve), ('UDP', self.server.datagrams.serve))
            for address, error in serve(self._plan.sites[protocol]).items()
        }
        if before.keys() != self._unbound.keys():
            self._stale.set()
        return before.keys() == self._unbound.keys()

    async def _follow(self) -> NoReturn:
        while True:
            self._stale.clear()
            began = self._env.clock.monotonic()
            self._plan = await self._new_plan()
            if self._bind() and self._writer is not None:
                self._writer.follow(self._plan)
            await asyncio.sleep(min(REST_FACTOR * (self._env.clock.monotonic() - began), 2.0))
            while not self._stale.is_set():
                try:
                    await asyncio.wait_for(self._stale.wait(), REBIND_S if self._unbound else None)
                except TimeoutError:
                    self._bind()
