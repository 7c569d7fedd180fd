"""Connections to one pod, made by its node agent.

All of 127.0.0.0/8 is this machine. If the API server dialled a pod's address at a port where the pod does not listen, a
program of the machine on 0.0.0.0 would answer, and take the caller for localhost. The agent dials inside the pod's
network. It also reaches the ports below 1024, which an ordinary user cannot serve on the machine's side, and
the private ranges of `--pod-network private`, which the machine does not reach at all.

Upstream's kubelet makes no connections. Its pods are dialled directly, as upstream's API server does.
"""

import asyncio
import ssl
from collections.abc import Collection
from dataclasses import dataclass
from functools import partial
from typing import Any

import aiohttp
from aiohttp.client_proto import ResponseHandler
from yarl import URL

from kapi.errors import ApiError
from kapi.server.kubelet import KubeletClient, has_real_kubelet, url_of
from kapi.storage.cache import Cache
from kcore.contracts.private import MACHINE_ANNOTATION, PrivateRanges
from kcore.env.connector import NetworkConnector, address_of, new_protocol
from kcore.env.net import Network, ProtocolFactory, RealNetwork
from kcore.ip import IPAddress, ip_address, ip_range, parse_ip
from kcore.meta.addresses import pod_cidrs, pod_ips
from kcore.meta.objects import Obj, annotations_of, condition_is, spec_of
from kcore.network import endings, switching
from kcore.network.http import CONNECT_TIMEOUT_S
from kcore.network.trust import foreign_client

REFUSAL_BYTES_MAX = 4096
_NODES = '/registry/nodes/'


def node_for(address: IPAddress, nodes: Collection[Obj]) -> Obj:
    """The node whose podCIDR has a private address, and for that of a Service any that is ready. Raises OSError."""
    private = [node for node in nodes if MACHINE_ANNOTATION in annotations_of(node) and 'podCIDR' in spec_of(node)]
    owners = [*private, *filter(has_real_kubelet, nodes)]
    own = [node for node in owners if any(address in ip_range(cidr, strict=False) for cidr in pod_cidrs(node))]
    for node in own or (node for node in private if condition_is(node, 'Ready')):
        return node
    raise OSError('no node is ready')


def agent_of(node: Obj, kubelets: KubeletClient) -> switching.Address:
    """Where a node's agent listens on the machine's network. Raises OSError."""
    try:
        url = URL(url_of(node))
    except ApiError as e:
        raise OSError(str(e)) from e
    return switching.Address(url.host or '', url.port or 0, kubelets.tls)


def is_dialable(address: str) -> bool:
    """Whether a pod's address may be dialled directly. As upstream, it must be a global unicast address."""
    ip = parse_ip(address)
    ip = getattr(ip, 'ipv4_mapped', None) or ip
    return ip is not None and not (ip.is_loopback or ip.is_link_local or ip.is_multicast or ip.is_unspecified)


@dataclass(frozen=True)
class PodNetwork(RealNetwork):
    """Connections through an agent to one target."""

    net: Network
    agent: switching.Address
    target: str
    """`NAMESPACE/POD`, or a private address."""
    scheme: str
    """With https, the agent speaks TLS to the target."""

    async def connect(
        self, factory: ProtocolFactory, host: str, port: int, *, tls: ssl.SSLContext | None = None
    ) -> tuple[asyncio.Transport, asyncio.Protocol]:
        """Connect a protocol to a port of the pod; `host` is ignored. Raises OSError."""
        protocol = factory()
        return (await self.dial(port)).hand_over(protocol), protocol

    async def dial(self, port: int) -> switching.DuplexStream:
        """Open a connection to a port of the pod, through its agent. Raises OSError."""
        headers = [('Host', self.agent.host), ('Connection', 'Upgrade'), ('Upgrade', 'tcp')]
        path = f'/connect/{self.target}/{self.scheme}/{port}'
        try:
            async with asyncio.timeout(2 * CONNECT_TIMEOUT_S):
                answer = await switching.dial_upgrade(self.net, self.agent, ('POST', path), headers)
                if answer.status != 101:
                    try:
                        raise OSError((await answer.body(REFUSAL_BYTES_MAX)).decode(errors='replace'))
                    finally:
                        answer.connection.close()
        except (switching.UpgradeError, TimeoutError) as e:
            raise OSError(f'its node did not answer: {str(e) or "i/o timeout"}') from e
        return answer.connection

    def connector(self, connections: int, idle_s: float) -> aiohttp.BaseConnector:
        return NetworkConnector(self, keepalive_timeout=idle_s)


@dataclass(frozen=True)
class MachineNetwork(RealNetwork):
    """The proxy's connections from this machine to a workload."""

    net: Network

    async def connect(
        self, factory: ProtocolFactory, host: str, port: int, *, tls: ssl.SSLContext | None = None
    ) -> tuple[asyncio.Transport, asyncio.Protocol]:
        """Connect a protocol that also learns of a reset below TLS. Raises OSError."""
        protocol = factory()
        return await endings.connect(self.net, protocol, host, port, tls), protocol

    def connector(self, connections: int, idle_s: float) -> aiohttp.BaseConnector:
        """The proxy's connector. As upstream, it does not verify a workload's certificate."""
        return NetworkConnector(self, partial(foreign_client, insecure=True), keepalive_timeout=idle_s)


@dataclass(frozen=True)
class DirectNetwork(MachineNetwork):
    """Connections from this machine to one pod of upstream's kubelet."""

    address: str

    @classmethod
    def to_pod(cls, net: Network, pod: Obj) -> DirectNetwork:
        """The network to the address that a pod's node has reported. A tenant can forge that of an endpoint."""
        return cls(net, next(iter(pod_ips(pod)), ''))

    async def connect(
        self, factory: ProtocolFactory, host: str, port: int, *, tls: ssl.SSLContext | None = None
    ) -> tuple[asyncio.Transport, asyncio.Protocol]:
        """Connect a protocol to a port of the pod; `host` is ignored. Raises OSError."""
        if not is_dialable(self.address):
            raise OSError(f'address not allowed: "{self.address}"')
        return await super().connect(factory, self.address, port, tls=tls)

    async def dial(self, port: int) -> switching.DuplexStream:
        """Open a connection to a port of the pod. Raises OSError."""
        connection = switching.DuplexStream()
        async with asyncio.timeout(CONNECT_TIMEOUT_S):
            await self.connect(lambda: connection, self.address, port)
        return connection


class NamedPods(RealNetwork):
    """A network that reaches the host `POD.NAMESPACE` and private addresses, for HTTPS requests.

    The agent passes the bytes on, so TLS ends in this process.
    """

    def __init__(self, net: Network, cache: Cache, kubelets: KubeletClient, private: PrivateRanges) -> None:
        self._net = net
        self._cache = cache
        self._kubelets = kubelets
        self.private = private

    async def dial(self, host: str, port: int) -> switching.DuplexStream:
        """Open a connection to a port of the host. Raises OSError."""
        return await self.network_of(host, 'http').dial(port)

    def network_of(self, host: str, scheme: str) -> PodNetwork | DirectNetwork:
        """The network that reaches a host through the node agent nearest to it. Raises OSError."""
        if host in self.private:
            nodes = [entry.obj for entry in self._cache.resource(_NODES).select(_NODES)]
            owner = node_for(ip_address(host), nodes)
            return DirectNetwork(self._net, host) if has_real_kubelet(owner) else self._through(owner, host, scheme)
        name, _, namespace = host.rpartition('.')
        pod = self._cache.peek(f'/registry/pods/{namespace}/{name}')
        node = self._cache.peek(f'{_NODES}{spec_of(pod.obj).get("nodeName")}') if pod else None
        if pod is None or node is None:
            raise OSError('the pod is on no node')
        if has_real_kubelet(node.obj):
            return DirectNetwork.to_pod(self._net, pod.obj)
        return self._through(node.obj, f'{namespace}/{name}', scheme)

    def _through(self, node: Obj, target: str, scheme: str) -> PodNetwork:
        return PodNetwork(self._net, agent_of(node, self._kubelets), target, scheme)

    def connector(self, connections: int, idle_s: float) -> aiohttp.BaseConnector:
        return _TlsConnector(self, limit=connections, keepalive_timeout=idle_s)


class _TlsConnector(aiohttp.BaseConnector):
    def __init__(self, pods: NamedPods, **options: Any) -> None:
        super().__init__(**options)
        self._pods = pods

    async def _create_connection(self, req: aiohttp.ClientRequest, traces: Any, timeout: Any) -> ResponseHandler:
        assert isinstance(req.ssl, ssl.SSLContext)
        protocol = new_protocol(self)
        host, port = address_of(req)
        name = req.server_hostname or host  # without a name, none would be verified
        try:
            plain = (await self._pods.dial(host, port)).hand_over(asyncio.Protocol())
            secure = await asyncio.get_running_loop().start_tls(plain, protocol, req.ssl, server_hostname=name)
        except ssl.CertificateError as e:
            raise aiohttp.ClientConnectorCertificateError(req.connection_key, e) from e
        except OSError as e:
            raise aiohttp.ClientConnectorError(req.connection_key, e) from e
        if secure is None:
            raise aiohttp.ServerDisconnectedError
        protocol.connection_made(secure)
        return protocol
