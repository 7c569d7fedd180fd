"""What the proxy does for traced pods: it listens where their tracers dial, and publishes direct routes."""

from __future__ import annotations

import socket

from kcore.ip import IPV4
from knode.network.proxy.model import Frontend
from knode.network.proxy.route import Route
from knode.network.proxy.tcp import TcpPort
from knode.network.proxy.udp import UdpPort
from knode.network.proxy.work import Work
from knode.network.traced import TracedNetwork
from knode.node.linux import loopback


class TracedPort:
    """A frontend of a traced node. Where the machine refuses its port, it listens at the substitute for pods alone."""

    def __init__(self, network: TracedNetwork, frontend: Frontend, route: Route, work: Work) -> None:
        """Raises OSError."""
        is_tcp = frontend.protocol == 'TCP'
        address = network.real_address(frontend.ip, on_node=frontend.on_node)
        self._marks = network.marks
        self._kind = socket.SOCK_STREAM if is_tcp else socket.SOCK_DGRAM
        self._number = frontend.port
        self._mark = loopback.moved_mark(self._kind, address, frontend.port)
        refusal = loopback.refusal(self._kind, frontend.port) if loopback.owner_of(address) >= loopback.PODS else 0
        self.refusal = refusal if address == frontend.ip and not route.target.pods_only else 0
        """The errno for which programs of the machine do not reach the frontend, although they should; else 0."""
        real = address, loopback.substitute(frontend.port) if refusal else frontend.port
        self._port = TcpPort(real, route, work) if is_tcp else UdpPort(real, route, work)
        self.follow = self._port.follow
        self.is_moved = bool(refusal)
        try:
            self.is_current()
        except OSError:
            self._port.close()
            raise

    def is_current(self) -> bool:
        """Whether the port is still where it belongs. It also takes over the mark of an agent that has ended."""
        if not self.is_moved:
            return True
        self._marks.add(self._mark)
        return bool(loopback.refusal(self._kind, self._number))

    def close(self) -> None:
        self._marks.discard(self._mark)
        self._port.close()


def publish_route(network: TracedNetwork, work: Work, frontend: Frontend, route: Route | None) -> None:
    """Let pods dial a TCP frontend's backends, if all are pods of this machine and the choice ignores the client."""
    if frontend.protocol != 'TCP':
        return
    backends = () if route is None or route.target.depends_on_client else route.target.backends
    is_direct = all(
        not backend.via
        and IPV4.is_address(backend.ip)
        and loopback.owner_of(network.map.real(backend.ip)) == loopback.PODS
        and work.carrier_to(backend.ip) is None
        for backend in backends
    )
    network.routes.set((frontend.ip, frontend.port), [backend.address for backend in backends if is_direct])
