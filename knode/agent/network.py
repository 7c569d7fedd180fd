"""How pods reach Services from this node, by address (the proxy) and by name (the name server), on the same watches."""

from __future__ import annotations

import asyncio
import contextlib
from collections.abc import Sequence
from typing import TYPE_CHECKING, NoReturn
from urllib.parse import urlsplit

import structlog
from prometheus_client import CollectorRegistry

from kclient.api import Client
from kclient.events import EventRecorder
from kclient.informer import Informer, strip_managed_fields
from kcore.contracts import revocation
from kcore.contracts.balancer import LOWEST_PORT_ANNOTATION, RESERVED_ANNOTATION
from kcore.contracts.clusterdns import ADDRESS_ANNOTATION, PORT
from kcore.contracts.clusterset import CLUSTERSET_ADDRESS_ANNOTATION
from kcore.contracts.gap_recorder import GapRecorder
from kcore.contracts.pace import KUBERNETES_PACE, SERVICE
from kcore.contracts.private import PublishedPort, api_address
from kcore.contracts.simulation import REAL_NODES
from kcore.env import Env
from kcore.ip import IPV4, join_address, split_address
from kcore.meta.gvk import CONFIGMAPS, ENDPOINTSLICES, NETWORKPOLICIES, NODES
from kcore.meta.objects import labels_of
from kcore.tasks import start_detached, start_restarting, stop
from knode.agent.names import NAMED_INDEX, NameService, Tasks, relay_address
from knode.agent.urls import UrlFile
from knode.network.dns.zone import named_addresses
from knode.network.known import PersistedInformers
from knode.network.mesh.clusterset import PORT_OFFSET, ClusterSet
from knode.network.mesh.peers import CARRIER_OFFSET
from knode.network.netns.networks import PodNetworks
from knode.network.netns.uplink import VXLAN_PORT
from knode.network.policy.enforcer import PolicyEnforcer
from knode.network.policy.saved import SavedEgress
from knode.network.policy.unenforced import UnenforcedPolicyWarner
from knode.network.proxy.listeners import Listeners
from knode.network.proxy.model import POD_KEY_PREFIX, Address
from knode.network.proxy.plan import ANY_ADDRESS, ZONE_LABEL, NodeFacts
from knode.network.proxy.podside import PodSide
from knode.network.proxy.ports import explain_listen_error
from knode.network.proxy.proxier import SERVICE_INDEX, Proxier, service_of
from knode.network.proxy.sockets import lowest_port, may_listen
from knode.network.traced import AnyNetworks, TracedNetwork
from knode.node.addresses import AddressPool
from knode.node.config import NodeConfig
from knode.node.keeper import NodeKeeper
from knode.node.revoked import Revocations
from knode.pods.workers import Workers
from knode.runtime.driver import LOCALHOST

if TYPE_CHECKING:
    from knode.network.mesh.mesh import Mesh

log = structlog.get_logger('knode.network')

POD_PREFIX = 24
"""Length of a node's podCIDR while it has none yet."""
PROXY = 'service proxy'
DRAIN_S = 60.0
"""How long an agent that has handed over keeps its connections."""


def _faces_other_machines(config: NodeConfig) -> bool:
    host, port = split_address(config.listen)
    try:
        address = IPV4.address(host)
    except ValueError:
        return False
    return bool(port and config.tls_cert) and not (address.is_loopback or address.is_unspecified)


def reserved_addresses(config: NodeConfig, servers: Sequence[str]) -> frozenset[Address]:
    """Where the components of the machine listen, also while one restarts. servers: the URLs of the API."""
    node, port = split_address(config.listen)
    own = (config.dns_listen, config.healthz_listen, config.read_only_listen, config.api_balancer)
    found = {split_address(text) for text in (*own, *config.reserved_addresses) if text}
    found |= {(node, port + offset) for offset in (0, CARRIER_OFFSET, PORT_OFFSET) if port}
    found |= {(url.hostname or '', url.port or 443) for url in map(urlsplit, servers)}
    if _faces_other_machines(config):
        found.add((node, VXLAN_PORT))
    return frozenset(
        (ip, port) for host, port in found for ip in ((node, LOCALHOST) if host == ANY_ADDRESS else (host,))
    )


class ServiceNetwork:
    """Builds and runs a node's Service proxy, name server, NetworkPolicies and links to other machines."""

    def __init__(
        self,
        config: NodeConfig,
        env: Env,
        client: Client,
        *,
        keeper: NodeKeeper,
        pool: AddressPool,
        services: Informer,
        pods: Informer,
        registry: CollectorRegistry,
        networks: AnyNetworks | None = None,
        listeners: Listeners | None,
        workers: Workers,
        gaps: GapRecorder,
    ) -> None:
        """networks: the pods' own networks; None if no pod has one."""
        self._gaps = gaps
        self._traced = networks if isinstance(networks, TracedNetwork) else None
        if isinstance(networks, TracedNetwork):  # to the mesh, it is a node whose kernel gives no namespaces
            networks = PodNetworks(env, '', None)
        self._networks = networks
        self._listeners = listeners = Listeners() if listeners is None else listeners
        self._config = config
        self._env = env
        self._keeper = keeper
        self._pool = pool
        self._published = tuple(map(PublishedPort.parse, config.publish))
        self._known = known = PersistedInformers(client, config.data_dir, restores=not listeners.shared)
        indexers = {SERVICE_INDEX: service_of, NAMED_INDEX: named_addresses}
        slices = Informer(client, ENDPOINTSLICES, transform=strip_managed_fields)
        self._slices = known.mirror(slices, indexers)
        self._services = known.mirror(services)
        services = self._services
        known_pods = known.mirror(pods)
        self._events = EventRecorder(client, env, 'kube-proxy', config.name)
        self._tasks: Tasks = {'watch endpoint slices': slices.run, 'saved services': known.run}
        self.revocations = Revocations()
        if _faces_other_machines(config):
            named = f'metadata.name={revocation.CONFIGMAP}'
            revoked = Informer(client, CONFIGMAPS, namespace='kube-system', field_selector=named)
            self.revocations = Revocations(known.mirror(revoked))
            self._tasks['watch removed machines'] = revoked.run
        self._links: list[Mesh | ClusterSet] = []
        self._mesh: Mesh | None = None
        side = self._side(client, pool, workers, pods=pods, slices=slices)
        nodes = self._link(client, side, known_pods)
        self._proxier = Proxier(
            env,
            self._facts,
            lambda: pool.prefix or POD_PREFIX,
            services=services,
            slices=self._slices,
            pods=known_pods,
            events=self._events,
            registry=registry,
            gaps=gaps,
            side=side,
            machines=self._links,
            listeners=listeners,
            traced=self._traced,
            min_sync_s=SERVICE.seconds if config.pace == KUBERNETES_PACE else 0.0,
        )
        client.progress.track('Service proxy', self._has_proxy_work)
        keeper.informer.on_change(lambda old, new: self._proxier.look())
        self._tasks['service events'] = self._events.run
        self._servers: Tasks = {PROXY: self._proxier.run}
        self._urls = config.url_file and UrlFile(env.disk, config.url_file, self._proxier.serve_urls)
        if self._urls:
            self._servers['URLs of Services'] = self._urls.run
        self._running: dict[str, asyncio.Task[NoReturn]] = {}
        self._sources = [services, self._slices]
        self._serving: asyncio.Task[None] | None = None
        self._reserved = reserved_addresses(config, client.config.servers)
        self._annotate_node()
        self.dns_relay = relay_address(config)
        self._names: NameService | None = None
        if config.dns_listen:
            self._names = names = NameService(
                config,
                client,
                known,
                services=services,
                slices=self._slices,
                networks=self._traced or networks,
                listeners=listeners,
                registry=registry,
                nodes=nodes,
            )
            names.record_gaps(gaps)
            names.on_relays = self._on_facts
            self._servers |= names.servers
            self._tasks |= names.tasks
            self._sources.append(names.namespaces)

    def _link(self, client: Client, side: PodSide | None, pods: Informer) -> Informer | None:
        """Build the links to other machines and clusters. Returns the watch of nodes, if they need one."""
        config = self._config
        keeper = self._keeper
        pool = self._pool
        networks = self._networks
        nodes = None

        def warn(reason: str, text: str) -> None:
            self._events.event(keeper.reference(), 'Warning', reason, text)

        if networks is not None and side is not None and _faces_other_machines(config):
            from knode.network.mesh import mesh as meshes  # noqa: PLC0415 — a local cluster has no other machines

            watch = Informer(client, NODES, label_selector=REAL_NODES, transform=strip_managed_fields)
            nodes = self._known.mirror(watch)
            self._mesh = mesh = meshes.Mesh(
                config,
                self._env,
                client,
                keeper=keeper,
                pool=pool,
                pods=pods,
                slices=self._slices,
                networks=networks,
                services=self._services,
                nodes=nodes,
                revocations=self.revocations,
                warn=warn,
            )
            if networks.node is None:
                side.found = mesh.offers.set
            mesh.on_servers = self._on_facts
            self._links.append(mesh)
            self._tasks['watch nodes'] = watch.run
        port = split_address(config.listen)[1]
        if config.tls_cert and client.config.client_cert and port:
            address = keeper.address, port + PORT_OFFSET
            keeper.annotations[CLUSTERSET_ADDRESS_ANNOTATION] = join_address(*address)
            self._links.append(
                ClusterSet(config, client, address, slices=self._slices, is_pod=pool.__contains__, warn=warn)
            )
        return nodes

    def _annotate_node(self) -> None:
        """Tell the controllers which ports this node cannot serve, and where its name server is."""
        annotations = self._keeper.annotations
        annotations[RESERVED_ANNOTATION] = ','.join(join_address(ip, port) for ip, port in sorted(self._reserved))
        annotations[ADDRESS_ANNOTATION] = self._config.dns_listen
        annotations[LOWEST_PORT_ANNOTATION] = str(lowest_port(self._keeper.address) or '') or None

    def _side(
        self, client: Client, pool: AddressPool, workers: Workers, *, pods: Informer, slices: Informer
    ) -> PodSide | None:
        """Build the proxy's side for pod networks.

        `pods` and `slices` must be live: the kernel's rules are newer than saved objects.
        """
        if self._networks is None:
            return None

        def named(uid: str) -> str:
            return f'{POD_KEY_PREFIX}{workers[uid].state.key if uid in workers else uid}'

        policies = Informer(client, NETWORKPOLICIES, transform=strip_managed_fields)
        enforcer = PolicyEnforcer(
            self._env,
            self._traced or self._networks,
            pool,
            workers,
            self._config.cluster_dns,
            policies=policies,
            slices=slices,
            pods=pods,
            saved=SavedEgress(self._env.disk, self._config.data_dir),
        )
        client.progress.track('NetworkPolicies', enforcer.has_work)
        self._tasks |= {
            'watch network policies': policies.run,
            'network policies': enforcer.run,
            'unenforced policies': UnenforcedPolicyWarner(
                client,
                self._events,
                workers,
                gaps=self._gaps,
                policies=policies,
                pods=pods,
                traced=self._traced is not None,
            ).run,
        }
        return PodSide(self._env, self._networks, enforcer.covered, named, enforcer.allows, publish=self._published)

    def tasks(self) -> Tasks:
        """The tasks that talk to the API. They end at a hand-over, while the servers go on with what they know."""
        return self._tasks

    def start(self) -> None:
        self._serving = start_detached('service network', self._serve())

    async def _serve(self) -> None:
        async with asyncio.TaskGroup() as group:
            for name, server in self._servers.items():
                self._running[name] = start_restarting(group, name, server, self._env)

    async def serving(self) -> None:
        """Return when the previous agent may stop serving: at once if there is none."""
        if self._listeners.shared:
            await self._synced()
            await self._proxier.serving()

    async def _synced(self) -> None:
        for informer in self._sources:
            await informer.synced()

    async def drain(self) -> None:
        """Leave new clients to the successor, and wait for the end of the open connections."""
        await stop(*(task for name, task in self._running.items() if name != PROXY))
        self._proxier.stop_listening()
        with contextlib.suppress(TimeoutError):
            async with asyncio.timeout(DRAIN_S):
                await asyncio.gather(*(links.leave() for links in self._links))
                await self._proxier.idle()
                await asyncio.gather(*(links.flush() for links in self._links))

    async def close(self) -> None:
        await stop(self._serving)
        if self._networks is not None:
            self._networks.close()
        if self._traced is not None:
            self._traced.marks.clear()

    def name_server(self) -> tuple[str, str]:
        """The name server's address for resolv.conf, which allows no port, and its HOST:PORT. Each may be empty."""
        address = self._config.cluster_dns
        if not address:
            return '', ''
        if self._pool.private:  # every pod has a network with a route to it
            return address, join_address(address, PORT)
        try:
            may_listen((address, PORT))
        except OSError as e:
            log.warning(
                'pods ask the name servers of the machine',
                err=f'{join_address(address, PORT)}: {explain_listen_error(e)}',
            )
            return '', self._config.dns_listen or ''
        return address, join_address(address, PORT)

    def _has_proxy_work(self) -> bool:
        if self._urls:  # `kctl url` has written the file, and now waits until the cluster has caught up
            self._urls.look()
        return self._proxier.has_work()

    def _on_facts(self) -> None:
        self._proxier.look()

    def _facts(self) -> NodeFacts:
        zone = labels_of(self._keeper.known_node() or {}).get(ZONE_LABEL, '')
        balancer = split_address(self._config.api_balancer) if self._config.api_balancer else None
        servers = self._mesh.servers if self._mesh else ()
        read_only = [split_address(text)[1] for text in (self._config.read_only_listen,) if text]
        return NodeFacts(
            self._config.name,
            self._keeper.address,
            zone,
            balancer,
            servers,
            self._reserved,
            private=self._pool.addresses_of(self._pool.node),
            agent_ports=(self._keeper.port, *read_only),
            published=self._published,
            api_address=api_address(self._pool.private[0]) if self._pool.private else '',
            api_port=self._config.api_port,
            name_server=split_address(self._config.dns_listen) if self._config.dns_listen else None,
            dns_relays=self._names.relays if self._names else (),
        )
