"""Opens connections to backends: directly into the pods' networks where they have their own, else from the host's."""

import asyncio
import re
import socket
from collections.abc import Sequence
from contextlib import suppress
from pathlib import Path

import structlog

from kcore.contracts.balancer import INGRESS_CLIENT
from kcore.contracts.nat64 import to_ipv4_if_nat64
from kcore.contracts.private import PrivateRanges
from kcore.env import Env
from kcore.env.net import connect_or_close
from kcore.ip import IPV4, family_of, ip_address
from knode.network.netns.networks import PodNetworks
from knode.network.proxy.gate import may_reach
from knode.network.proxy.sockets import for_pods, lowest_port, socket_for_backend
from knode.network.traced import real_endpoint
from knode.node.errors import NetworkError
from knode.node.linux import loopback, userns
from knode.node.linux.policies import PROTOCOL_NAMES, TracedPolicies
from knode.node.naming import pod_networks_name

log = structlog.get_logger('kingress.dial')

NEXT_ADDRESS_S = 2.0
"""How long an address of a name may be silent, if the name has another."""
SYN_PAUSES_S = (1, 2, 4, 8, 16, 32, 64)
"""How long Linux waits for an answer to each attempt to connect. Source: tcp_syn_retries in tcp(7)."""


async def from_host(
    host: str, port: int, kind: socket.SocketKind = socket.SOCK_STREAM, *, has_host_pods: bool = False
) -> socket.socket:
    """Connect from the machine's network to an address that pods may reach, which excludes localhost.

    A name's addresses are tried in turn. Raises the OSError of the first.
    has_host_pods: the cluster's pods may have addresses on the machine's network.
    """
    try:
        addresses = [to_ipv4_if_nat64(str(ip_address(host)))]
    except ValueError:
        found = await asyncio.get_running_loop().getaddrinfo(host.encode(), port, family=IPV4.domain, type=kind)
        addresses = [str(row[4][0]) for row in found]
    addresses = [*filter(may_reach, addresses)]
    if not addresses:
        raise PermissionError('its address is closed to pods')
    errors: list[OSError] = []
    for address in addresses:
        try:
            async with asyncio.timeout(None if address == addresses[-1] else NEXT_ADDRESS_S):
                is_pod = has_host_pods and loopback.owner_of(address) == loopback.POD_OCTET
                server = (address, port) if is_pod else for_pods(kind, (address, port))
                return await connect_or_close(socket_for_backend(kind, INGRESS_CLIENT, server[0]), *server)
        except OSError as e:
            errors.append(e)
    raise errors[0]


class Dialer:
    """Connects the proxy to backends, in whichever network they are."""

    def __init__(
        self,
        env: Env,
        servers: Sequence[str],
        private: Sequence[str] = (),
        balancers: str = '',
        policies: Path | None = None,
    ) -> None:
        """private: the private ranges of pods and Services. balancers: the cluster's range of load balancers.

        policies: the folder with the NetworkPolicies of traced pods.
        """
        traced = [cidr for cidr in private if family_of(cidr) is IPV4]  # traced pods have no IPv6
        self._map = loopback.AddressMap(loopback.block_of(balancers), traced) if balancers else loopback.AddressMap()
        self._policies = TracedPolicies(str(policies or ''), self._map)
        self._private = PrivateRanges(private)
        self._has_host_pods = not private
        self._networks = PodNetworks(env, pod_networks_name(servers), userns.best_user_id_mode())
        self._lowest_port = 0

    async def prepare(self) -> None:
        try:
            await self._networks.prepare()
            self._lowest_port = lowest_port(INGRESS_CLIENT)
        except NetworkError as e:
            log.info('pods are reached through the host network only', err=str(e))

    def true_client(self, peer: str) -> str:
        """The private address of the pod that has connected from this address of the machine; else the address."""
        return self._private.true_client(self._map.shown(peer))

    async def dial(self, host: str, port: int, kind: socket.SocketKind = socket.SOCK_STREAM) -> socket.socket:
        """Connect to a backend. Raises OSError."""
        if not self._networks.has(host) and IPV4.is_address(host) and self._is_traced(host):
            return await self._dial_traced(host, port, kind)
        if not (self._networks.has(host) or host in self._private):
            # Without root the agent cannot offer the low ports of another machine's pod on the host.
            is_low = port < self._lowest_port and re.fullmatch(r'127\.[\d.]+', host)
            if not is_low:
                return await from_host(host, port, kind, has_host_pods=self._has_host_pods)
            if kind == socket.SOCK_STREAM:  # UDP would report the refusal too late
                with suppress(ConnectionRefusedError):
                    return await from_host(host, port, has_host_pods=self._has_host_pods)
        try:
            return await self._networks.connect(host, port, client=INGRESS_CLIENT, kind=kind)
        except NetworkError as e:
            raise ConnectionError(str(e)) from e

    def _is_traced(self, host: str) -> bool:
        """Whether a traced pod has the address, or a traced node of this machine leads there."""
        return loopback.is_marked(self._map.real(host)) or (
            host in self._private and loopback.is_marked(loopback.block_mark(self._map.block))
        )

    async def _dial_traced(self, host: str, port: int, kind: socket.SocketKind) -> socket.socket:
        """Connect to a traced pod. While its NetworkPolicies deny that, wait as if the packets were dropped."""
        pauses_s = SYN_PAUSES_S if kind == socket.SOCK_STREAM else (0,)
        for pause_s in pauses_s:
            if self._policies.let_in(INGRESS_CLIENT, PROTOCOL_NAMES[kind], (host, port)):
                return await from_host(*real_endpoint(self._map, kind, (host, port)), kind, has_host_pods=True)
            await asyncio.sleep(pause_s)
        raise TimeoutError('a NetworkPolicy of the pod does not admit the ingress')

    def close(self) -> None:
        self._networks.close()
