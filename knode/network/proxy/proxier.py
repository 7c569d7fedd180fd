"""The service proxy of one node agent: watches Services and EndpointSlices, and updates the sockets.

It asks the API nothing but the two watches. Only Services that changed, or whose slices did, are planned again.
"""

import asyncio
import contextlib
import errno
import socket
from collections import Counter
from collections.abc import Callable, Iterable, Sequence
from functools import partial
from typing import NoReturn, Protocol

import structlog
from prometheus_client import CollectorRegistry

from kclient.events import EventRecorder, EventType
from kclient.informer import Informer
from kclient.progress import Wakeup
from kcore.contracts.balancer import CONDITION, entries_of, served_port
from kcore.contracts.gap_recorder import GapRecorder
from kcore.contracts.gaps import Gap
from kcore.contracts.urls import ServiceUrl
from kcore.env import Env
from kcore.ip import IPV4, IPV4_LOOPBACK_PREFIX, join_address
from kcore.meta.addresses import cluster_ips
from kcore.meta.objects import Obj, get_condition, key_of, labels_of, namespace_of, status_of, uid_of
from kcore.meta.podresources import long_running
from kcore.tasks import start, start_restarting
from knode.network.proxy.backlog import Backlog, Slicer
from knode.network.proxy.health import HealthPort
from knode.network.proxy.imported import EXPORT_INDEX, current, export_of
from knode.network.proxy.listeners import Listeners
from knode.network.proxy.metrics import ProxyMetrics, TrafficMetrics
from knode.network.proxy.model import NOTHING, POD_KEY_PREFIX, Backend, Frontend, Health, Plan, Target, namespace_in
from knode.network.proxy.plan import (
    AGENT,
    API_SERVICE,
    DNS_SERVICE,
    SERVICE_LABEL,
    NodeFacts,
    agent_ports,
    host_ports,
    plan,
    published_ports,
)
from knode.network.proxy.podside import PodSide
from knode.network.proxy.ports import ALLOCATED, KINDS, ListenFailure, Ports, explain_listen_error
from knode.network.proxy.remote import REMOTE_POD
from knode.network.proxy.scans import reset_after_look
from knode.network.proxy.sockets import PRIVILEGED_PORTS, abort, has_address
from knode.network.proxy.traced import publish_route, with_warnings
from knode.network.proxy.urls import with_urls
from knode.network.proxy.work import Work
from knode.network.traced import TracedNetwork

log = structlog.get_logger('knode.proxy')

RETRY_S = 30.0
"""A failed listen is retried this often, and when its frontend changes."""
EVENTS_MAX = 5
"""Most events about one Service or pod, until it is planned again or the next retry."""
DRAIN_LOOK_S = 0.5
SERVICE_INDEX = 'service'
PRIVATE_INDEX = 'private-ip'
LOOKED_OPEN = 'A client took its port for open, as `nc -z` does, although the pod took no connection. Send a request.'


def service_of(piece: Obj) -> Iterable[str]:
    """Index function of EndpointSlices: the key of their Service."""
    name = labels_of(piece).get(SERVICE_LABEL)
    return (f'{namespace_of(piece)}/{name}',) if name else ()


def _private_ip(service: Obj) -> Iterable[str]:
    """Index function of Services: the cluster IPs outside 127.0.0.0/8. Any ServiceCIDR may be their source."""
    return [ip for ip in cluster_ips(service) if not ip.startswith(IPV4_LOOPBACK_PREFIX)]


def _has_host_ports(pod: Obj) -> bool:
    return any(p.get('hostPort') for c in long_running(pod['spec']) for p in c.get('ports') or ())


class Machines(Protocol):
    """The proxy's interface to the pods of other machines."""

    dialled: asyncio.Event
    """Set when each other machine has been tried once."""
    warn: Callable[[str, str], None]
    """Emits an event about this node."""

    async def run(self, ports: Ports, work: Work) -> None: ...


class Proxier:
    """Keeps the node's frontends in line with the Services, their endpoints and the host ports."""

    def __init__(
        self,
        env: Env,
        facts: Callable[[], NodeFacts],
        prefix: Callable[[], int],
        *,
        services: Informer,
        slices: Informer,
        pods: Informer,
        events: EventRecorder,
        registry: CollectorRegistry,
        gaps: GapRecorder,
        side: PodSide | None = None,
        machines: Sequence[Machines] = (),
        listeners: Listeners | None = None,
        traced: TracedNetwork | None = None,
        min_sync_s: float = 0.0,
    ) -> None:
        """slices: indexed by SERVICE_INDEX. pods: this node's. prefix: length of a node's podCIDR.

        side: serves pods with their own networks; None if there are none.
        min_sync_s: the pause after each sync that has changed something.
        """
        self._min_sync_s = min_sync_s
        self._side = side
        self._traced = traced
        self._machines = machines
        self._listeners = listeners
        self._running: tuple[Ports, Work] | None = None
        self._planned = asyncio.Event()
        self._env = env
        self._services = services
        self._slices = slices
        self._pods = pods
        self._facts = facts
        self._prefix = prefix
        self._events = events
        self._gaps = gaps
        self._metrics = ProxyMetrics(registry)
        self._registry = registry
        self._dirty = Backlog[str]()
        self._slicer = Slicer(env.clock)
        self._wake = Wakeup()
        self._told = Counter[str]()
        self._reset: set[str] = set()
        """The ports of Services that were reported for a reset since the last retry."""
        self._limited: set[tuple[str, str]] = set()
        """The limits that were reported since the last retry, each with its destination."""
        self._warned: dict[str, tuple[str, ...]] = {}
        self._planned_for: NodeFacts | None = None
        self._health: dict[int, HealthPort] = {}
        self._health_of: dict[str, dict[int, Health]] = {}
        self._urls: dict[str, list[ServiceUrl]] = {}
        services.store.add_indexer(PRIVATE_INDEX, _private_ip)
        services.on_change(self._on_service)
        slices.store.add_indexer(EXPORT_INDEX, export_of)
        slices.on_change(self._on_slice)
        pods.on_change(self._on_pod)

    def _on_service(self, old: Obj | None, new: Obj | None) -> None:
        self._metrics.service_changes.inc()
        self._mark(key_of(obj) for obj in (old, new) if obj is not None)

    def _on_slice(self, old: Obj | None, new: Obj | None) -> None:
        self._metrics.endpoint_changes.inc()
        for key in (key for obj in (old, new) if obj is not None for key in service_of(obj)):
            derived = (k for mark in self._slices.store.by_index(EXPORT_INDEX, key) for k in service_of(mark))
            self._mark((key, *derived))

    def _on_pod(self, old: Obj | None, new: Obj | None) -> None:
        """Plan a changed pod again if it has host ports. Most pods have none."""
        self._mark(f'{POD_KEY_PREFIX}{key_of(obj)}' for obj in (old, new) if obj is not None and _has_host_ports(obj))

    def _mark(self, keys: Iterable[str]) -> None:
        for key in keys:
            self._dirty.put(namespace_in(key), key)
            self._wake.set()

    def has_work(self) -> bool:
        """Whether a known change has not reached the sockets or the kernel's rules yet."""
        return self._wake.has_work() or (self._side is not None and self._side.has_work())

    def serve_urls(self, urls: Iterable[ServiceUrl]) -> None:
        """Serve these URLs from now on, and no others."""
        before = self._urls
        self._urls = {}
        for url in sorted(urls):
            self._urls.setdefault(url.service, []).append(url)
        self._mark(key for key in before | self._urls if before.get(key) != self._urls.get(key))

    def look(self) -> None:
        """Wake the proxy, because the node's `NodeFacts` may have changed."""
        self._wake.set()

    async def run(self) -> NoReturn:
        """Serve until cancelled. Relayed connections end with the cancellation."""
        networks = self._side.networks if self._side else None
        work = Work(self._env, self._prefix, networks, self._listeners, self._traced)
        work.has_service = partial(self._services.store.by_index, PRIVATE_INDEX)
        work.reset_client = partial(self._reset_client, work)
        work.on_limit = self._warn_of_limit
        ports = Ports(work, self._refused, {Frontend(p.protocol, p.ip, p.port) for p in self._facts().published})
        if self._traced is not None:
            ports.on_change = partial(publish_route, self._traced, work)
        traffic = TrafficMetrics(work, lambda: len(ports))
        self._registry.register(traffic)
        self._planned_for = None
        self._running = (ports, work)
        try:
            async with asyncio.TaskGroup() as group:
                for machines in self._machines:
                    start_restarting(group, 'other machines', partial(machines.run, ports, work), self._env)
                if self._side is not None:
                    start(group, 'pods with own networks', self._serve_pods(self._side, ports, work))
                await self._follow(ports, work)
        finally:
            self._registry.unregister(traffic)
            self.stop_listening()
            for relay in [*work.relays]:
                relay.abort()
        raise AssertionError('it runs until it is cancelled')

    async def _serve_pods(self, side: PodSide, ports: Ports, work: Work) -> None:
        if work.listeners.shared:  # the previous agent serves them until all Services are known here
            await self._planned.wait()
        await side.run(ports, work, self._routes_known)

    async def _routes_known(self) -> None:
        await self._planned.wait()
        for machines in self._machines:
            await machines.dialled.wait()

    async def _follow(self, ports: Ports, work: Work) -> None:
        await self._services.synced()
        await self._slices.synced()
        for machines in self._machines if work.listeners.shared else ():
            await machines.dialled.wait()
        clock = self._env.clock
        retry_at = clock.monotonic() + RETRY_S
        while True:
            self._wake.clear()
            had_changes = await self._sync(ports, work)
            if self._traced is not None and not self._planned.is_set():
                self._traced.routes.sweep()
            self._planned.set()
            if clock.monotonic() >= retry_at:
                retry_at = clock.monotonic() + RETRY_S
                self._told.clear()
                self._reset.clear()
                self._limited.clear()
                for frontend in ports.to_retry():
                    ports.settle(frontend)
                    await self._slicer.pause()
            if had_changes and self._min_sync_s:
                await asyncio.sleep(self._min_sync_s)
            with contextlib.suppress(TimeoutError):
                async with asyncio.timeout(retry_at - clock.monotonic()):
                    await self._wake.wait()

    async def serving(self) -> None:
        """Return when all Services are served, to the machine and to pods."""
        await self._planned.wait()
        if self._side is not None:
            await self._side.serving()

    async def idle(self) -> None:
        """Return when the last connection has ended."""
        while self._running and self._running[1].connections:  # noqa: ASYNC110 — an event would cost each connection
            await asyncio.sleep(DRAIN_LOOK_S)

    def stop_listening(self) -> None:
        if self._running is not None:
            self._running[0].close()
        for port in self._health.values():
            port.close()
        self._health.clear()
        self._health_of.clear()

    async def _sync(self, ports: Ports, work: Work) -> bool:
        """Plan the changed Services again, and return whether there were any.

        Namespaces take turns, and other tasks run between the frontends.
        """
        began = self._env.clock.monotonic()
        facts = self._facts()
        if facts != self._planned_for:
            self._planned_for = facts
            is_routable = IPV4.is_address(facts.address) and not facts.address.startswith(IPV4_LOOPBACK_PREFIX)
            work.address = facts.address if is_routable else ''
            self._mark([*self._services.store.keys(), *([AGENT] if facts.private or facts.dns_relays else [])])
            self._mark(self._urls)
            self._mark(f'{POD_KEY_PREFIX}{key_of(p)}' for p in self._pods.store.list() if _has_host_ports(p))
        waiting = set(self._dirty)
        if not waiting:
            return False
        while waiting:  # what changes meanwhile has set `_wake`
            key = self._dirty.take()
            waiting.discard(key)
            made = self._plan(key, facts)
            self._warn(key, made.warnings[:EVENTS_MAX])
            for _ in ports.steps(key, made):
                await self._slicer.pause()
            await self._keep_health(key, made.health, facts)
            await self._slicer.pause()
        self._metrics.sync.observe(self._env.clock.monotonic() - began)
        self._metrics.synced_at.set(self._env.clock.wall().timestamp())
        return True

    def _warn(self, key: str, warnings: tuple[str, ...]) -> None:
        self._told.pop(key, None)
        known = self._warned.pop(key, ())
        if warnings:
            self._warned[key] = warnings
        for text in warnings:
            if text not in known:
                self._emit(key, text)

    def _plan(self, key: str, facts: NodeFacts) -> Plan:
        if key == AGENT:
            return agent_ports(facts)
        if key.startswith(POD_KEY_PREFIX):
            pod = self._pods.store.get(key.removeprefix(POD_KEY_PREFIX))
            if pod is None:
                return NOTHING
            if self._traced is not None and facts.private and pod['spec'].get('hostNetwork'):
                return published_ports(pod, facts)
            return host_ports(pod, facts, own=self._has_own_network(pod), has_address=has_address)
        service = self._services.store.get(key)
        slices_of = partial(self._slices.store.by_index, SERVICE_INDEX)
        slices = [*current(slices_of(key), slices_of)]
        made = plan(service, slices, facts) if service else NOTHING
        if service and self._traced is not None:
            made = with_warnings(self._traced, service['spec'].get('clusterIP'), made)
        return with_urls(made, self._urls.get(key, ()), service, slices, facts)

    def _has_own_network(self, pod: Obj) -> bool:
        if self._traced is not None:
            return uid_of(pod) in self._traced.pods or self._traced.has(status_of(pod).get('podIP') or '')
        return self._side is not None and self._side.networks.has(status_of(pod).get('podIP') or '')

    async def _keep_health(self, key: str, wanted: dict[int, Health], facts: NodeFacts) -> None:
        before = self._health_of.pop(key, {})
        if wanted:
            self._health_of[key] = wanted
        for number in before.keys() - wanted.keys():
            port = self._health.pop(number, None)
            if port:
                port.close()
        for number, health in wanted.items():
            port = self._health.get(number)
            if port:
                port.health = health
                continue
            try:
                port = HealthPort((facts.address, number), health)
            except OSError as e:
                text = f'node {facts.node} cannot listen at {number}: {explain_listen_error(e)}'
                self._emit(key, text, kind='FailedToStartServiceHealthcheck')
                continue
            await port.start()
            self._health[number] = port

    def _refused(self, key: str, frontend: Frontend, why: ListenFailure) -> None:
        """Report a frontend that could not be bound. Lack of privilege is normal if pods reach it all the same."""
        if self._told[key] >= EVENTS_MAX:
            return
        unprivileged = why.errno in (errno.EACCES, errno.EPERM)
        if key == REMOTE_POD:
            if self._machines and not unprivileged:
                self._told[key] += 1
                self._machines[0].warn(
                    'RemotePodNotServed', f'programs of this machine cannot reach {frontend}: {why.text}'
                )
            return
        service = self._services.store.get(key)
        if service and self._is_expected(service, frontend, why):
            return
        self._told[key] += 1
        if frontend.on_node:
            self._emit(key, f'{frontend} is not served: {why.text}')
            return
        has_networks = self._traced is not None or (self._side is not None and self._side.routes)
        routed = has_networks and frontend.protocol in KINDS and why is not ALLOCATED
        text = f'this machine cannot reach {frontend}: {why.text}'
        if routed:
            text += '; pods with their own network and port-forward can'
        self._emit(key, text, 'Normal' if routed and unprivileged else 'Warning')

    def _reset_client(self, work: Work, sock: socket.socket, target: Target, backend: Backend) -> None:
        self._warn_of_reset(target, backend)
        subject = self._users_frontend(target, backend)
        if subject:
            reset_after_look(sock, work, partial(self._gaps.record_case, Gap.CONNECTIONS, LOOKED_OPEN, subject))
        else:
            abort(sock)

    def _users_frontend(self, target: Target, backend: Backend) -> str:
        """The Service or the pod with a host port that a client has dialled; empty if it is a part of Kubeling."""
        if backend.via or backend.through or target.service in {API_SERVICE, DNS_SERVICE}:
            return ''
        if self._services.store.get(target.service):
            return f'Service {target.service}'
        is_host_port = target.port_name.startswith(POD_KEY_PREFIX)
        return f'Pod {target.service.removeprefix(POD_KEY_PREFIX)}' if is_host_port else ''

    def _warn_of_reset(self, target: Target, backend: Backend) -> None:
        """Report that a Service's port has looked open, which it would not behind kube-proxy."""
        if target.port_name in self._reset or self._services.store.get(target.service) is None:
            return
        self._reset.add(target.port_name)
        text = (
            f'{join_address(*backend.address)} took no connection, so a client was accepted and then reset. On '
            'Kubernetes it could not connect. Check targetPort, and that the server does not listen only on localhost'
        )
        self._emit(target.service, text, kind='BackendUnreachable')

    def _warn_of_limit(self, limit: str, client: str, destination: str) -> None:
        if (limit, destination) not in self._limited and len(self._limited) < EVENTS_MAX:
            self._limited.add((limit, destination))
            text = (
                f'node {self._facts().node} has reached its limit of {limit}, and cuts off those from {client} to '
                f'{destination}, which have their share. `kctl help limits` has the limits'
            )
            self._emit(destination, text, kind='ProxyLimitReached')

    def _is_expected(self, service: Obj, frontend: Frontend, why: ListenFailure) -> bool:
        """Whether the frontend is served on another port, or may be by another machine."""
        entry = next((e for e in entries_of(service) if e.get('ip') == frontend.ip), {})
        if frontend.port < PRIVILEGED_PORTS and served_port(entry, frontend.port) != frontend.port:
            return True
        only_here = (
            entry and get_condition(service, CONDITION) and self._facts().address.startswith(IPV4_LOOPBACK_PREFIX)
        )
        needed = only_here or frontend.ip == service['spec'].get('clusterIP')
        return not needed and why.errno == errno.EADDRNOTAVAIL

    def _emit(self, key: str, text: str, level: EventType = 'Warning', kind: str = 'ServiceNotServed') -> None:
        log.warning('service is not served', object=key, err=text)
        service = self._services.store.get(key)
        if service:
            self._events.event({'apiVersion': 'v1', 'kind': 'Service', **service}, level, kind, text)
            return
        pod = self._pods.store.get(key.removeprefix(POD_KEY_PREFIX)) if key.startswith(POD_KEY_PREFIX) else None
        if pod:
            self._events.event({'apiVersion': 'v1', 'kind': 'Pod', **pod}, level, 'PodPortNotServed', text)
