"""What all frontends of one agent's proxy share: the loop, a scratch buffer, and what they count."""

import asyncio
import socket
from collections.abc import Callable
from typing import Protocol

from kcore.contracts.clusterset import MAPPED_PREFIXES
from kcore.contracts.nat64 import is_translated, to_ipv4_if_nat64
from kcore.contracts.private import on_machine
from kcore.env import Env
from kcore.env.openfiles import raise_open_files
from kcore.ip import IPV4, IPV4_LOOPBACK_PREFIX
from kcore.shares import Shares, SharesByDestination
from knode.network.netns.aliases import Masqueraded
from knode.network.netns.networks import NO_CLIENT, PodNetworks
from knode.network.proxy.listeners import Listeners
from knode.network.proxy.model import Address, Backend, Target
from knode.network.proxy.remote import Nowhere, Remote
from knode.network.proxy.sockets import Then, abort, for_pods, from_source, reaches_wildcard, socket_for_backend
from knode.network.traced import TracedNetwork, real_endpoint
from knode.node.linux.loopback import POD_OCTET, UNKNOWN_CLIENT, owner_of

CONNECTIONS_MAX = 4_000
"""Connections through one agent, of two descriptors each. Clients and their destinations share them fairly."""
DIALLING_MIN = 16
"""Clients that may wait for one destination, however many wait for others."""
FLOWS_MAX = 2_000
"""Flows of datagrams through one agent, a descriptor each. Clients and their destinations share them."""
PORTS_MAX = 8_000
"""Frontends that one agent listens at, a descriptor each. Namespaces share them fairly."""
CHUNK_BYTES = 256 * 1024
"""Most bytes that one direction of a connection reads at once, and holds back."""


class RelayedFlow(Protocol):
    """A relayed TCP connection or UDP flow."""

    def abort(self) -> None: ...


class Work:
    """The state that all frontends of one proxy share: limits, counters, and the ways to reach backends."""

    def __init__(
        self,
        env: Env,
        prefix: Callable[[], int],
        networks: PodNetworks | None = None,
        listeners: Listeners | None = None,
        traced: TracedNetwork | None = None,
    ) -> None:
        """prefix: length of an IPv4 podCIDR. networks: the pods' namespaces. traced: their place on a traced node."""
        # The pods' part of the agent must never be without descriptors: the proxy uses half of them at most.
        descriptors = raise_open_files()
        self.connections_max = min(CONNECTIONS_MAX, descriptors // 8)
        self.flows_max = min(FLOWS_MAX, descriptors // 16)
        self.ports_max = min(PORTS_MAX, descriptors // 8)
        self.loop = asyncio.get_running_loop()
        self.now = env.clock.monotonic
        self.rng = env.rng
        self.prefix = prefix
        self._networks = networks
        self.traced = traced
        self.node = networks.node if networks else None
        self.has_service: Callable[[str], object] = lambda ip: False
        """Whether a Service has this cluster IP, if it lies outside 127.0.0.0/8."""
        self.reset_client: Callable[[socket.socket, Target, Backend], None] = lambda sock, target, backend: abort(sock)
        """Resets an accepted client for which no backend has answered. It gets the last backend that was tried."""
        self.on_limit: Callable[[str, str, str], None] = lambda limit, client, destination: None
        """Reports a limit that is reached, with the client and the destination that have lost by it."""
        self.address = ''
        """The node's address, unless it is a loopback address."""
        self.listeners = listeners or Listeners()
        self.remote: Remote | None = None
        """Reaches the pods of other machines; None in a cluster of one machine."""
        self.imported: Remote = Nowhere()
        """Leads to the pods of other clusters."""
        self.scratch = memoryview(bytearray(CHUNK_BYTES))
        self.relays = SharesByDestination[RelayedFlow]()
        """The established TCP connections."""
        self.flowing = SharesByDestination[RelayedFlow]()
        """The open UDP flows."""
        self.dialling = Shares[socket.socket]()
        """The accepted clients that wait for a backend, by destination."""
        self.connections = 0
        """The number of open connections, including those that are still dialling a backend."""
        self.flows = 0
        """The number of open UDP flows."""
        self.bytes = 0
        """Total bytes carried, in both directions."""
        self.failed = 0
        """Total number of backends that did not answer."""
        self.refused = 0
        """Total number of clients that were refused."""

    @property
    def has_private_addresses(self) -> bool:
        return self.node is not None or (self.traced is not None and self.traced.node is not None)

    def has_capacity(self, client: str, destination: str) -> bool:
        """Whether this client may open a TCP connection to a `Target.destination`.

        At the limit, the client with the most loses its newest to the destination with the most.
        """
        if self.connections < self.connections_max:
            return True
        evicted = self.relays.giving_way(client, destination)
        loser = (client, destination) if evicted is None else self.relays.holder(evicted)
        self.on_limit(f'{self.connections_max} TCP connections', *loser)
        if evicted is not None:
            evicted.abort()
        return evicted is not None

    def add_flow(self, flow: RelayedFlow, client: str, destination: str) -> None:
        """Count a new UDP flow. At the limit it replaces the longest-idle one of the client that has the most."""
        if len(self.flowing) >= self.flows_max:
            evicted = self.flowing.longest_idle(client, destination)
            self.on_limit(f'{self.flows_max} UDP flows', *self.flowing.holder(evicted))
            evicted.abort()
        self.flowing.add(flow, client, destination)

    def may_dial(self, client: str, destination: str) -> bool:
        """Whether one more accepted client may wait for this destination. Those that wait cannot give way to others."""
        most = self.connections_max * 3 // 4
        if self.dialling.count(destination) < DIALLING_MIN or len(self.dialling) < most:
            return True
        self.on_limit(f'{most} TCP connections that wait for a backend', client, destination)
        return False

    def toward(self, kind: socket.SocketKind, client: str, server: Address, then: Then) -> None:
        """Call `then` with a socket to be connected to the server, at once or soon; with None if there is none.

        A pod that listens on 0.0.0.0 of a machine of several sees the node's address, and no loopback address.
        """
        ip = server[0]
        if self._networks is not None and self._networks.has(ip):
            self._networks.toward(kind, client, ip, then)
            return
        if self.node is not None:
            client = on_machine(client, self.node.pods)
        try:
            if self.traced is not None:
                is_masqueraded = isinstance(client, Masqueraded) and self._is_traced(ip)
                client = UNKNOWN_CLIENT if is_masqueraded else self.traced.map.real(client)
            may_be_shared = self.address and ip.startswith(IPV4_LOOPBACK_PREFIX) and not self._is_traced(ip)
            wildcard = may_be_shared and reaches_wildcard(kind, server)
            sock = from_source(kind, self.address) if wildcard else socket_for_backend(kind, client, ip)
        except OSError:  # no descriptors
            sock = None
        then(sock)

    def is_dropped(self, client: str, protocol: str, server: Address) -> bool:
        """Whether the ingress rules of a traced pod deny a client. With namespaces the kernel drops its packets."""
        return self.traced is not None and not self.traced.policies.let_in(client, protocol, server)

    def _is_traced(self, address: str) -> bool:
        return self.traced is not None and self.traced.has(address)

    def real(self, kind: socket.SocketKind, client: str, server: Address) -> Address | None:
        """The address to dial for a client's backend; None if the client must be refused."""
        server = to_ipv4_if_nat64(server[0]), server[1]
        try:
            if self.traced is not None and IPV4.is_address(server[0]):
                server = real_endpoint(self.traced.map, kind, server)
            if client.startswith(NO_CLIENT) or self._is_pod(server[0]):
                return server
            return for_pods(kind, server, self.address)
        except OSError:  # also for lack of descriptors
            return None

    def _is_pod(self, address: str) -> bool:
        """Whether a real address is a pod's. With loopback addresses, a pod may share the machine's network."""
        if owner_of(address) == POD_OCTET and not self.has_private_addresses:
            return True
        return self._is_traced(address) or (self._networks is not None and self._networks.has(address))

    def shown(self, client: str) -> str:
        """The address in the cluster of a client that a frontend has accepted. It differs only on a traced node."""
        return client if self.traced is None else self.traced.map.shown(client)

    def carrier_to(self, address: str) -> Remote | None:
        """The `Remote` that reaches this address; None if the address is dialled on this machine."""
        if is_translated(address):
            return Nowhere() if self.is_private(to_ipv4_if_nat64(address)) else None
        if address.startswith(MAPPED_PREFIXES):
            return self.imported
        if self.remote is not None and self.remote.has(address):
            return self.remote
        is_local = self._networks is not None and self._networks.has(address)
        return Nowhere() if not is_local and self.is_private(address) else None

    def is_private(self, address: str) -> bool:
        """Whether the address exists only in the cluster, so that the agent must not use it on the machine."""
        if is_translated(address):
            return True
        if self.traced is not None and self.traced.covers(address):  # `real` maps it
            return False
        return (self.node is not None and self.node.covers(address)) or bool(self.has_service(address))
