"""The agent's side of the networks of traced pods. `knode.node.linux.loopback` has the rules for their addresses."""

import contextlib
import os
import socket
from collections.abc import Awaitable, Callable, Sequence
from pathlib import Path
from typing import Any

import structlog

from kcore.bad_setting import BadSetting
from kcore.contracts.private import PrivateRanges, PublishedPort
from kcore.env.net import connect_or_close
from kcore.ip import IPV4, IPV4_LOOPBACK_PREFIX, IPV6, ip_address, ip_range, join_address
from knode.network.netns.dnat import BACKENDS_MAX
from knode.network.netns.networks import BACKLOG, PodNetworks
from knode.network.netns.router import GATEWAY
from knode.node.addresses import AddressPool
from knode.node.config import NodeConfig
from knode.node.linux import loopback
from knode.node.linux.loopback import AddressMap, AddressMarks, Endpoint
from knode.node.linux.permits import API_CLIENT
from knode.node.linux.policies import UNLISTED_BACKENDS, TracedPolicies, masquerade_link, relayed_link

log = structlog.get_logger('knode.network')

LOCALHOST = '127.0.0.1'
ROUTES = 'service-routes'
"""The folder of a node that holds its `RouteLinks`."""


def _address_map(config: NodeConfig) -> AddressMap:
    """The map of a node's cluster. Raises BadSetting if its private ranges cannot be mapped."""
    if config.pod_network != 'private':
        return AddressMap()
    if ip_range(config.service_cidr).prefixlen < 16:
        raise BadSetting(f'traced pods need a range of Services of at most a /16, not {config.service_cidr}')
    return AddressMap(config.loopback_block, (config.cluster_cidr, config.service_cidr))


def real_endpoint(addresses: AddressMap, kind: int, server: Endpoint) -> Endpoint:
    """What a process of the machine dials to reach an IPv4 endpoint as traced pods do. Raises OSError."""
    address = addresses.real(server[0])
    if not address.startswith(IPV4_LOOPBACK_PREFIX):
        return server
    return address, addresses.real_port(kind, address, server[1])


def tracer_settings(address: str, node: str, addresses: AddressMap, routes: Path, policies: Path) -> dict[str, Any]:
    """The network of a tracer. node: the private address of its node, or empty."""
    return {
        'address': address,
        'gateway': node if node not in {'', address} else GATEWAY,
        'is_node': address == node,
        'block': addresses.block,
        'ranges': addresses.ranges,
        'routes': str(routes),
        'policies': str(policies),
    }


def _listed(backends: Sequence[Endpoint]) -> str:
    return ' '.join(join_address(*backend) for backend in backends)


class RouteLinks:
    """The backends of frontends, for the tracers of a node's pods.

    Each frontend is a symbolic link whose text lists its backends: a tracer reads that with one system call.
    It connects to the backends of a direct frontend itself. Those of a relayed one it needs for NetworkPolicies.
    """

    def __init__(self, folder: Path) -> None:
        self.folder = folder
        self._written: dict[str, str] = {}

    def set(self, frontend: Endpoint, backends: Sequence[Endpoint], *, masquerades: bool = False) -> None:
        """Publish the backends of a direct TCP frontend. With none or too many, pods connect to the agent."""
        self._link(masquerade_link(frontend), 'yes' if backends and masquerades else '')
        self._link(join_address(*frontend), _listed(backends) if len(backends) <= BACKENDS_MAX else '')

    def set_relayed(self, protocol: str, frontend: Endpoint, backends: Sequence[Endpoint]) -> None:
        """Publish the backends to which the agent relays a frontend."""
        self._link(
            relayed_link(protocol, frontend), _listed(backends) if len(backends) <= BACKENDS_MAX else UNLISTED_BACKENDS
        )

    def _link(self, name: str, text: str) -> None:
        if self._written.get(name, '') == text:
            return
        self._written.pop(name, None)
        try:
            if text:  # in one step, because policies take a frontend without a link for an ordinary host
                draft = self.folder / f'draft-{os.getpid()}'
                self.folder.mkdir(mode=0o700, exist_ok=True)
                draft.unlink(missing_ok=True)
                draft.symlink_to(text)
                draft.replace(self.folder / name)
                self._written[name] = text
            else:
                (self.folder / name).unlink(missing_ok=True)
        except OSError as e:
            log.warning('route of a service not published', frontend=name, err=str(e))
            with contextlib.suppress(OSError):  # without the outdated link, pods connect to the agent
                (self.folder / name).unlink()

    def sweep(self) -> None:
        """Remove the links that an earlier agent has left."""
        for link in self.folder.glob('*'):
            if link.name not in self._written:
                link.unlink(missing_ok=True)


class TracedNetwork:
    """Reaches the traced pods of a cluster from one node. On a private node it is also the node's `NodeNetwork`."""

    def __init__(self, config: NodeConfig, pool: AddressPool) -> None:
        """Raises BadSetting."""
        if IPV6 in pool.families:
            raise BadSetting('traced pods have no network namespace, and so no IPv6; use --sandbox namespaces')
        self._pool = pool
        self.map = _address_map(config)
        self._private = PrivateRanges(self.map.ranges)
        self.routes = RouteLinks(config.data_dir / ROUTES)
        self.cluster_dns = config.cluster_dns
        self.policy_folder = (config.policy_dir or config.data_dir / 'policies').absolute()
        self.policies = TracedPolicies(str(self.policy_folder), self.map)
        self.admit: Callable[[str], Awaitable[None]] | None = None
        """Returns when the NetworkPolicies of the pod with this uid are in force."""
        self.pods: set[str] = set()
        """The uids of this node's pods that have their own network."""
        self.marks = AddressMarks()
        self._published = [p.port for p in map(PublishedPort.parse, config.publish) if ip_address(p.ip).is_unspecified]
        self._set_shared_marks()

    def _set_shared_marks(self) -> None:
        if self.map.ranges:
            self.marks.add(loopback.block_mark(self.map.block))
        for port in self._published:
            self.marks.add(loopback.published_mark(port))

    @property
    def node(self) -> TracedNetwork | None:
        """The node's own network; None if it has the machine's."""
        return self if self.map.ranges else None

    async def await_policies(self, uid: str, address: str) -> None:
        """Return when a new pod may start. Raises NetworkError."""
        if self.admit is not None and address != self._pool.node:
            await self.admit(uid)

    def is_local(self, address: str) -> bool:
        """Whether a pod of this node has the address."""
        return self._pool.has(address)

    def add(self, uid: str, address: str) -> None:
        """Record a pod with its own network. The agent holds the marks of the node's address, which pods share."""
        self.pods.add(uid)
        self._set_shared_marks()  # the agent that held these marks may have ended
        if address == self._pool.node:
            for real in (self.map.real(address), *loopback.localhosts(self.map.real(address)).values()):
                self.marks.add(real)

    def settings(self, address: str) -> dict[str, Any]:
        """What the tracer of the pod with this address needs."""
        return tracer_settings(address, self._pool.node, self.map, self.routes.folder, self.policy_folder)

    def covers(self, address: str) -> bool:
        """Whether the address is in the private range of pods or Services."""
        return address in self._private

    def has(self, address: str) -> bool:
        """Whether a traced pod of any node of this machine has the address."""
        return IPV4.is_address(address) and loopback.is_marked(self.map.real(address))

    def real_address(self, address: str, *, on_node: bool) -> str:
        """The real address of a frontend. on_node: localhost is that of the private node."""
        if on_node and address == LOCALHOST:
            return loopback.localhosts(self.map.real(self._pool.node))[LOCALHOST]
        return self.map.real(address)

    async def connect(
        self, host: str, port: int, *, client: str = '', kind: socket.SocketKind = socket.SOCK_STREAM
    ) -> socket.socket:
        """Connect to a host as the node does, or from the address `client`. Raises OSError."""
        if self._pool.node and host in {LOCALHOST, 'localhost'}:
            return await self.connect_inside(self._pool.node, port)
        server = real_endpoint(self.map, kind, (host, port)) if IPV4.is_address(host) else (host, port)
        if not client and self.has(host):  # from 127.0.0.1, policies would take the node for a program of the machine
            client = API_CLIENT
        return await _dial(kind, self.map.real(client) if client else '', server)

    async def connect_inside(self, pod: str, port: int) -> socket.socket:
        """Connect to a port of a pod's localhost, as one of its containers would. Raises OSError."""
        kind = socket.SOCK_STREAM
        localhost = loopback.localhosts(self.map.real(pod))[LOCALHOST]
        try:
            return await _dial(kind, localhost, real_endpoint(self.map, kind, (localhost, port)))
        except ConnectionRefusedError:
            server = real_endpoint(self.map, kind, (pod, port))  # a listener on all addresses is at the pod's address
            if loopback.is_marked(loopback.exact_mark(server)):
                raise
        return await _dial(kind, localhost, server)

    def listen(self, pod: str, port: int) -> socket.socket:
        """Listen at a port of a pod on its behalf. Raises OSError."""
        sock = socket.create_server(real_endpoint(self.map, socket.SOCK_STREAM, (pod, port)), backlog=BACKLOG)
        sock.setblocking(False)
        return sock


async def _dial(kind: int, source: str, server: Endpoint) -> socket.socket:
    """Connect to a real endpoint, from `source` if that is a loopback address. Raises OSError."""
    with contextlib.ExitStack() as on_error:
        sock = on_error.enter_context(socket.socket(IPV4.domain, kind | socket.SOCK_NONBLOCK))
        if source.startswith(IPV4_LOOPBACK_PREFIX):
            sock.bind((source, 0))
        on_error.pop_all()
    return await connect_or_close(sock, *server)


AnyNetworks = PodNetworks | TracedNetwork
"""The own networks of a node's pods, in either sandbox."""
