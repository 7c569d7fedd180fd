"""Builds the agent's name server on the watches of the Service proxy, and connects it to the pods' networks."""

import asyncio
import socket
from collections.abc import Awaitable, Callable
from functools import partial
from pathlib import Path
from typing import NoReturn

from prometheus_client import CollectorRegistry

from kclient.api import Client
from kclient.informer import Informer, strip_managed_fields
from kcore.contracts.clusterdns import PORT, SERVICE_KEY
from kcore.contracts.gap_recorder import GapRecorder
from kcore.contracts.nat64 import in_family
from kcore.env.net import connect_or_close
from kcore.ip import IPV4, IPV4_LOOPBACK_PREFIX, IPV6, families_of, family_of, ip_address, ip_ranges, split_address
from kcore.meta.addresses import cluster_ips
from kcore.meta.gvk import NAMESPACES
from kcore.meta.objects import Obj, key_of, spec_of
from kcore.tasks import first
from knode.network.dns.clusterset import ClusterSetZone
from knode.network.dns.corefile import MACHINE, Block, Forward
from knode.network.dns.extras import record_extra
from knode.network.dns.forward import DnsForwarder, dial
from knode.network.dns.server import DnsServer
from knode.network.dns.settings import DnsSettings
from knode.network.dns.zone import Zone, ZoneSources, ready_backends
from knode.network.known import PersistedInformers
from knode.network.netns.networks import PodNetworks
from knode.network.proxy.listeners import Listeners
from knode.network.proxy.model import LOCALHOST, Backend
from knode.network.proxy.proxier import SERVICE_INDEX
from knode.network.traced import AnyNetworks, TracedNetwork
from knode.node.config import NodeConfig
from knode.node.errors import NetworkError
from knode.node.registry_names import address_of
from knode.pods.volumes import etc

Tasks = dict[str, Callable[[], Awaitable[object]]]
ADDRESS_INDEX = 'cluster-ip'
NAMED_INDEX = 'named-address'
RESOLVER = Path('/etc/resolv.conf')


def relay_address(config: NodeConfig) -> str:
    """The address at which pods reach the machine's name servers: the first of the Services' range, which none has."""
    if not (config.cluster_dns and config.dns_listen):
        return config.cluster_dns
    if config.pod_network != 'private':
        return '.'.join([*config.cluster_dns.split('.')[:2], '0', '0'])
    ranges = [one for one in ip_ranges(config.service_cidr) if family_of(one) is family_of(config.cluster_dns)]
    return str(ranges[0].network_address) if ranges else config.cluster_dns


class NameService:
    """The agent's DNS server, with the watches and sockets that it needs."""

    def __init__(
        self,
        config: NodeConfig,
        client: Client,
        known: PersistedInformers,
        *,
        services: Informer,
        slices: Informer,
        networks: AnyNetworks | None,
        listeners: Listeners,
        registry: CollectorRegistry,
        nodes: Informer | None,
    ) -> None:
        """services, slices, nodes: mirrors of `known`. networks: the pods' own networks; None if no pod has one."""
        self._config = config
        self._env = client.env
        self._networks = networks
        self._listeners = listeners
        watch = Informer(client, NAMESPACES, metadata_only=True, transform=strip_managed_fields)
        self.namespaces = namespaces = known.mirror(watch)
        self._informers = services, slices, namespaces
        services.store.add_indexer(ADDRESS_INDEX, cluster_ips)
        ranges = (config.cluster_cidr, config.service_cidr) if config.pod_network == 'private' else ()
        self._sources = sources = ZoneSources(
            service=services.store.get,
            service_at=lambda ip: services.store.by_index(ADDRESS_INDEX, ip),
            slices=lambda key: slices.store.by_index(SERVICE_INDEX, key),
            slices_at=lambda ip: slices.store.by_index(NAMED_INDEX, ip),
            namespace=lambda name: namespaces.store.get(name) is not None,
            ranges=tuple(one for text in ranges for one in ip_ranges(text)),
            revision=lambda: services.store.changes + slices.store.changes + namespaces.store.changes,
        )
        self._listen = split_address(config.dns_listen or '')
        address = config.cluster_dns or self._listen[0]
        zone = Zone(
            sources, config.cluster_domain, address, ClusterSetZone(services.store, slices.store, sources, address)
        )
        forwarder = DnsForwarder(self._servers_of_machine, self._connect)
        family = IPV4 if IPV4 in families_of(config.cluster_cidr) else IPV6
        machine = in_family(family, config.host_address or split_address(config.listen)[0])
        self._server = DnsServer(self._env, zone, forwarder, registry, machine)
        self._server.names.registry_address = partial(address_of, self._env.disk, config.registry_names)
        self._pod_ranges = ip_ranges(config.cluster_cidr)
        if not ip_address(self._listen[0]).is_loopback:
            self._server.is_client = self._is_of_cluster
        self._changed = asyncio.Event()
        self._settings = DnsSettings(config, client, self._server.names, nodes)
        services.on_change(self._on_service)
        self._relay = DnsServer(self._env, zone, DnsForwarder(self._servers_of_machine), CollectorRegistry())
        self._relay.names.blocks = {'': Block(forwards=[Forward('', (MACHINE,))])}
        self._relay_address = relay_address(config)
        self.relays: tuple[tuple[str, Backend], ...] = ()
        """Where the proxy sends the queries for the machine's name servers, with each protocol."""
        self.on_relays: Callable[[], None] = lambda: None
        self.tasks: Tasks = {'watch namespaces': watch.run, 'extra names': self._settings.run}
        """The tasks that talk to the API."""
        self.servers: Tasks = {'name server': self._serve}
        if networks is not None and self._relay_address != config.cluster_dns:
            self.servers["relay to the machine's name servers"] = self._serve_relay
        if isinstance(networks, PodNetworks) and config.cluster_dns:
            self.servers['name server of pods'] = lambda: self._serve_pods(networks)

    def record_gaps(self, gaps: GapRecorder) -> None:
        """Record the names that resolve only here."""
        self._server.on_resolved = partial(record_extra, gaps, self._server.names)

    def _is_of_cluster(self, client: str) -> bool:
        """Whether an address is that of a pod, or of one of the cluster's machines."""
        if client == self._listen[0] or self._settings.is_node(client):
            return True
        address = ip_address(client)
        return address.is_loopback or any(address in one for one in self._pod_ranges)

    def _on_service(self, old: Obj | None, new: Obj | None) -> None:
        if key_of(new or old or {}) == SERVICE_KEY:
            self._changed.set()

    async def _until(self, *, replaced: bool) -> None:
        """Wait until pods have, or have not, taken the place of the agents behind the Service `kube-dns`."""
        while bool(spec_of(self._sources.service(SERVICE_KEY) or {}).get('selector')) != replaced:
            self._changed.clear()
            await self._changed.wait()

    async def _synced(self) -> None:
        """Wait for the caches, so that no existing name is denied."""
        for informer in self._informers:
            await informer.synced()

    async def _serve(self) -> NoReturn:
        await self._synced()
        await self._server.run(*self._listen, self._listeners)

    async def _serve_relay(self) -> NoReturn:
        """Pass queries on to the machine's name servers. Only this agent's proxy needs to reach the sockets."""
        host = self._listen[0] if self._listen[0].startswith(IPV4_LOOPBACK_PREFIX) else LOCALHOST
        with socket.socket(type=socket.SOCK_DGRAM) as udp, socket.create_server((host, 0)) as tcp:
            udp.bind((host, 0))
            bound = {'UDP': udp.getsockname(), 'TCP': tcp.getsockname()}
            self.relays = tuple((kind, Backend(self._relay_address, PORT, via=at)) for kind, at in bound.items())
            self.on_relays()
            await self._relay.serve(udp.dup(), tcp.dup())

    async def _serve_pods(self, networks: PodNetworks) -> NoReturn:
        """Serve DNS over UDP to pods with their own networks, where port 53 needs no privilege.

        The proxy relays TCP, and also UDP while the Service leads to pods.
        """
        await self._synced()
        while True:
            await self._until(replaced=False)
            router = await networks.router()
            sock = await networks.listen(self._config.cluster_dns, PORT, kind=socket.SOCK_DGRAM)
            transport, _ = await asyncio.get_running_loop().create_datagram_endpoint(self._server.datagrams, sock=sock)
            try:
                await first(networks.router(router), self._until(replaced=True))
            finally:
                transport.close()

    def _resolver_of_machine(self) -> etc.Resolver:
        disk = self._env.disk
        return etc.parse(disk.read(RESOLVER).decode(errors='replace') if disk.exists(RESOLVER) else '')

    def _servers_of_machine(self) -> list[str]:
        """All of them but this server itself. On the machine, a private address of the cluster is another host's."""
        own = '' if self._config.pod_network == 'private' else self._config.cluster_dns
        return [server for server in self._resolver_of_machine().addresses if server != own]

    async def _connect(self, host: str, port: int, kind: socket.SocketKind) -> socket.socket:
        """Connect to the server of a stub domain. The machine may reach neither a ClusterIP nor port 53 of a pod."""
        networks = self._networks
        if isinstance(networks, TracedNetwork):
            return await (networks.connect(host, port, kind=kind) if IPV4.is_address(host) else dial(host, port, kind))
        try:
            if networks is not None and networks.node is not None and networks.node.covers(host):
                return await connect_or_close(await networks.node.socket(family_of(host), kind), host, port)
            found = [*ready_backends(self._sources, host, port, 'TCP' if kind == socket.SOCK_STREAM else 'UDP')]
            if found:
                host, port = self._env.rng.choice(found)
            if networks is not None and networks.has(host):
                return await networks.connect(host, port, kind=kind)
        except NetworkError as e:
            raise OSError(str(e)) from e
        return await dial(host, port, kind)
