"""UDP from pods with network namespaces to destinations outside the pod network.

The first datagram of a flow comes out of the pods' network with its destination beside it. Then a socket of that
network takes the destination's address for this one client, and is served as a port of a Service is.
"""

from __future__ import annotations

import socket
import struct
from collections import defaultdict
from collections.abc import Callable

from kcore.ip import IPV4, IPV6, unpacked
from knode.network.proxy.model import Address, Frontend
from knode.network.proxy.route import Route
from knode.network.proxy.sockets import Then
from knode.network.proxy.udp import DATAGRAMS_MAX, SWEEP_S, UdpPort
from knode.network.proxy.work import Work

_ADDRESSES = {IPV4.domain: struct.Struct('>2xH4s8x'), IPV6.domain: struct.Struct('>2xH4x16s4x')}
"""The layouts of struct sockaddr_in and sockaddr_in6."""


class Datagrams:
    """Relays the UDP flows that leave the pod network."""

    def __init__(
        self,
        listener: socket.socket,
        between: Callable[[Address, Address, Then], None],
        route: Callable[[Address], Route | None],
        work: Work,
    ) -> None:
        """listener: receives the first datagram of each flow. route: returns a destination's route, or None.

        between: makes a socket in the pods' network that has a server's address and is connected to one client.
        """
        self._listener = listener
        self._layout = _ADDRESSES[listener.family]
        self._between = between
        self._route = route
        self._work = work
        self._ports: defaultdict[Address, dict[Address, UdpPort | None]] = defaultdict(dict)
        """The port of each flow, by server and then client; None while its socket is being created."""
        work.loop.add_reader(listener.fileno(), self._readable)
        self._sweep = work.loop.call_later(SWEEP_S, self._end_silent)

    def close(self) -> None:
        self._sweep.cancel()
        self._work.loop.remove_reader(self._listener.fileno())
        self._listener.close()
        for server in [*self._ports]:
            self._end(server)

    def follow(self, frontend: Frontend, route: Route | None) -> None:
        """Use this route for a Service's frontend from now on."""
        server = frontend.ip, frontend.port
        if frontend.protocol != 'UDP' or server not in self._ports:
            return
        if route is None:
            self._end(server)
            return
        for port in self._ports[server].values():
            if port is not None:
                port.follow(route)

    def _end(self, server: Address) -> None:
        for port in self._ports.pop(server).values():
            if port is not None:
                port.close()

    def _readable(self) -> None:
        view = self._work.scratch
        for _ in range(DATAGRAMS_MAX):
            try:
                read, beside, _, client = self._listener.recvmsg_into([view], socket.CMSG_SPACE(self._layout.size))
            except BlockingIOError:
                return
            port, ip = self._layout.unpack(beside[0][2])
            self._dispatch(view[:read], client[:2], (unpacked(ip), port))

    def _dispatch(self, data: memoryview, client: Address, server: Address) -> None:
        """Pass a datagram to its flow. While the flow's socket is being created, all but the first are dropped."""
        known = self._ports.get(server, {})
        if client in known:
            port = known[client]
            if port:
                port.receive(data, client)
            return
        route = self._route(server)
        first = bytes(data)
        if route is None or route.forbids(client[0]) or not self._work.has_capacity(client[0], udp=True):
            self._work.refused += 1
            return

        def serve(sock: socket.socket | None) -> None:
            waited = client in self._ports.get(server, {})
            if sock is not None and waited:
                port = self._ports[server][client] = UdpPort(server, route, self._work, sock)
                port.receive(memoryview(first), client)
            elif sock is not None:
                sock.close()
            elif waited:
                del self._ports[server][client]

        self._ports[server][client] = None
        self._between(server, client, serve)

    def _end_silent(self) -> None:
        for server, ports in [*self._ports.items()]:
            for client, port in [*ports.items()]:
                if port is not None and port.idle:
                    del ports[client]
                    port.close()
            if not ports:
                del self._ports[server]
        self._sweep = self._work.loop.call_later(SWEEP_S, self._end_silent)
