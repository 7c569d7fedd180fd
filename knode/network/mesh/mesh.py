"""One agent's part in the mesh: keeps links, offers and routes in line with the Nodes."""

import asyncio
import ssl
from collections.abc import Callable, Iterable
from dataclasses import replace
from functools import partial

from kclient.api import Client
from kclient.informer import Informer
from kcore.contracts.machines import MESH_ADDRESS_ANNOTATION, NETWORK_ANNOTATION
from kcore.env import Env
from kcore.ip import IPV4_LOOPBACK, covers, ip_ranges, join_address, split_address, within
from kcore.meta.objects import Obj, namespace_of, uid_of
from kcore.network.tls import Identity
from knode.network.mesh import ingress, offers
from knode.network.mesh.carrier import Carrier
from knode.network.mesh.frames import Open
from knode.network.mesh.inbound import Listener, node_of
from knode.network.mesh.links import Links
from knode.network.mesh.offers import Offers
from knode.network.mesh.outbound import Dialler
from knode.network.mesh.peers import CARRIER_OFFSET, Peer, Table, cluster_mode, peer_of
from knode.network.mesh.routes import Routes, interfaces
from knode.network.netns.networks import PodNetworks
from knode.network.proxy.model import Frontend
from knode.network.proxy.ports import Ports
from knode.network.proxy.work import Work
from knode.node.addresses import AddressPool
from knode.node.config import NodeConfig
from knode.node.keeper import NodeKeeper
from knode.node.revoked import Revocations


class Mesh(Links):
    """Connects this node's pods to those of the cluster's other machines."""

    def __init__(
        self,
        config: NodeConfig,
        env: Env,
        client: Client,
        *,
        keeper: NodeKeeper,
        pool: AddressPool,
        pods: Informer,
        services: Informer,
        slices: Informer,
        nodes: Informer,
        networks: PodNetworks,
        revocations: Revocations,
        warn: Callable[[str, str], None],
    ) -> None:
        """pods: this node's. warn: emits an event about this node."""
        assert config.tls_cert is not None
        assert config.tls_key is not None
        assert config.client_ca is not None
        super().__init__(warn)
        self._config = config
        self._env = env
        self._client = client
        self._keeper = keeper
        self._pool = pool
        self._revocations = revocations
        self._networks = networks
        self._identity = Identity(env, (config.tls_cert, config.tls_key), (config.client_ca,))
        self._address = keeper.address, split_address(config.listen)[1] + CARRIER_OFFSET
        networks.meshed = True
        self._carried = pool.private or (IPV4_LOOPBACK,)
        self._routes = Routes(keeper.address, networks, warn)
        self.offers = Offers()
        self.servers: tuple[str, ...] = ()
        """The nodes of the servers; see `Table.servers`."""
        self.on_servers: Callable[[], None] = lambda: None
        self._services = services.store
        services.store.add_indexer(ingress.INDEX, ingress.proxy_addresses)
        self._nodes = nodes
        self._nodes.on_change(self._on_node)
        if networks.node is None:  # else the router leads to all ports
            pods.on_change(partial(self._offer_declared, offers.of_pod))
            slices.on_change(partial(self._offer_declared, partial(offers.of_slice, config.name)))
        self._is_traced_node = networks.node is None and bool(pool.private)
        if self._is_traced_node:
            services.on_change(partial(self._offer_declared, self._node_ports))
        keeper.annotations[MESH_ADDRESS_ANNOTATION] = join_address(*self._address)

    def _on_node(self, old: Obj | None, new: Obj | None) -> None:
        if old is None or new is None or peer_of(old, self._carried) != peer_of(new, self._carried):
            self._changed.set()

    def _offer_declared(self, ports: Callable[[Obj], Iterable[Frontend]], old: Obj | None, new: Obj | None) -> None:
        declared = [f for f in (ports(new) if new else ()) if not self._networks.has(f.ip)]
        source = new or old or {}
        self.offers.set(f'{namespace_of(source)}/{uid_of(source)}', declared)

    def _node_ports(self, service: Obj) -> Iterable[Frontend]:
        return offers.of_service(self._pool.node, service) if self._pool.node else ()

    def _offer_own_address(self) -> None:
        """Offer the ports of a traced node's private address, which is known only once it has its podCIDR."""
        self.offers.set('/agent', [Frontend('TCP', self._pool.node, self._keeper.port)])
        for service in self._services.list():
            self._offer_declared(self._node_ports, None, service)

    async def run(self, ports: Ports, work: Work) -> None:
        """Serve until cancelled. Raises OSError when the carrier's port is taken."""
        own = ip_ranges(await self._pool.assigned())
        if not all(map(covers, self._carried, own, strict=False)):  # the administrator routes others
            self.dialled.set()
            await asyncio.Event().wait()
        if self._is_traced_node:
            self._offer_own_address()
        dialler = partial(Dialler, env=self._env, ports=ports, tls=self._client_tls, warn=self.warn)
        work.remote = carrier = Carrier(self._address[0], self._table(), work, dialler)
        listener = Listener(
            work,
            self.offers,
            is_node=lambda name: self._nodes.store.get(name) is not None,
            is_pod=lambda address: address in self._pool,
            identify=lambda transport: '' if self._revocations.refuses(transport) else node_of(transport),
            admit=self._admit,
            is_ingress=partial(ingress.is_ingress, self._services, ports),
        )
        async with self._using(carrier, listener):
            await self._nodes.synced()
            await self._revocations.known()
            await carrier.follow(self._table())
            await listener.start(work.listeners.tcp(self._address), self._identity.server())
            await self._reroute()
            await carrier.tried()
            self.dialled.set()
            while True:
                await self._changed.wait()
                self._changed.clear()
                await carrier.follow(self._table())
                listener.review()
                await self._reroute()

    def _admit(self, node: str, request: Open) -> Open | None:
        """Check another node's request to open a stream.

        The ingress sees another machine's programs at the first address of its podCIDR, never as localhost.
        """
        if request.server[0] in self._pool:
            return request
        found = self._nodes.store.get(node)
        peer = None if found is None else peer_of(found, self._carried)
        if peer is None:
            return None
        return request if within(request.client, peer.ranges) else replace(request, client=str(peer.pods[1]))

    async def _reroute(self) -> None:
        wanted = self._config.machine_network
        table = self._table()
        self.servers = table.servers
        self.on_servers()
        mode = await self._routes.follow(cluster_mode(self._peers()) if wanted == 'auto' else wanted, table)
        self._keeper.add_metadata({}, {NETWORK_ANNOTATION: mode})

    def _table(self) -> Table:
        return Table(ip_ranges(self._pool.cidr), self._peers(), {self._address[0], *interfaces()})

    def _peers(self) -> Iterable[Peer]:
        return filter(None, (peer_of(node, self._carried) for node in self._nodes.store.list()))

    def _client_tls(self) -> ssl.SSLContext | None:
        return self._client.config.ssl_context()
