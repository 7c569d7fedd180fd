"""A frontend in the network namespace of a private node. Its socket comes from the holder, so it may open later."""

import socket
from collections.abc import Callable

from kcore.ip import family_of
from knode.network.netns.node import NodeNamespace
from knode.network.proxy.model import Frontend
from knode.network.proxy.route import Route
from knode.network.proxy.sockets import listen_tcp, listen_udp
from knode.network.proxy.tcp import TcpPort
from knode.network.proxy.udp import UdpPort
from knode.network.proxy.work import Work


class NodePort:
    def __init__(
        self, node: NodeNamespace, frontend: Frontend, route: Route, work: Work, failed: Callable[[OSError], None]
    ) -> None:
        """failed: called later if the port cannot listen, unless it was closed before."""
        self._frontend = frontend
        self._route = route
        self._work = work
        self._failed = failed
        self._port: TcpPort | UdpPort | None = None
        self._closed = False
        kind = socket.SOCK_STREAM if frontend.protocol == 'TCP' else socket.SOCK_DGRAM
        node.take(family_of(frontend.ip), kind, self._listen)

    def follow(self, route: Route) -> None:
        self._route = route
        if self._port is not None:
            self._port.follow(route)

    def close(self) -> None:
        self._closed = True
        if self._port is not None:
            self._port.close()

    def _listen(self, sock: socket.socket | None) -> None:
        address = self._frontend.ip, self._frontend.port
        try:
            if sock is None:
                raise OSError("the node's network is not available")
            if self._closed:
                sock.close()
            elif self._frontend.protocol == 'TCP':
                self._port = TcpPort(address, self._route, self._work, listen_tcp(address, sock))
            else:
                self._port = UdpPort(address, self._route, self._work, listen_udp(address, sock))
        except OSError as e:
            self._work.loop.call_soon(self._fail, e)

    def _fail(self, error: OSError) -> None:
        if not self._closed:
            self._failed(error)
