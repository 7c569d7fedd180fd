"""UDP from pods with network namespaces to destinations outside the pod network.

The first datagram of a flow comes out of the pods' network with its destination beside it. Then a socket of that
network takes the destination's address for this one client, and is served as a port of a Service is.
"""

import socket
import struct
from collections import defaultdict
from collections.abc import Callable
from functools import partial

from kcore.env.readiness import watch_readable
from kcore.ip import IPV4, IPV6, unpack_address
from knode.network.proxy.first_datagrams import FirstDatagrams
from knode.network.proxy.model import Address, Frontend
from knode.network.proxy.route import Route
from knode.network.proxy.sockets import Then
from knode.network.proxy.udp import DATAGRAMS_MAX, UdpPort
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
        self._ports: defaultdict[Address, dict[Address, UdpPort | FirstDatagrams]] = defaultdict(dict)
        """The port of each flow, by server and then client; while its socket is being created, its datagrams."""
        self._watcher = watch_readable(listener, self._readable)

    def close(self) -> None:
        self._watcher.close()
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
            if isinstance(port, UdpPort):
                port.follow(route)

    def _end(self, server: Address) -> None:
        for port in self._ports.pop(server).values():
            if isinstance(port, UdpPort):
                port.close()

    def _readable(self) -> None:
        view = self._work.scratch
        for _ in range(DATAGRAMS_MAX):
            try:
                read, beside, _, client = self._listener.recvmsg_into([view], socket.CMSG_SPACE(self._layout.size))
            except BlockingIOError:
                return
            port, ip = self._layout.unpack(beside[0][2])
            self._dispatch(view[:read], client[:2], (unpack_address(ip), port))

    def _dispatch(self, data: memoryview, client: Address, server: Address) -> None:
        """Pass a datagram to its flow, or begin that."""
        known = self._ports.get(server, {}).get(client)
        if isinstance(known, UdpPort):
            known.receive(data, client)
            return
        if known is not None:
            known.keep(data)
            return
        route = self._route(server)
        if route is None or route.forbids(client[0]):
            self._work.refused += 1
            return
        first = self._ports[server][client] = FirstDatagrams()
        first.keep(data)
        self._between(server, client, partial(self._serve, client, server, first))

    def _serve(self, client: Address, server: Address, first: FirstDatagrams, sock: socket.socket | None) -> None:
        is_waiting = self._ports.get(server, {}).get(client) is first
        route = self._route(server)  # it may have changed meanwhile
        if is_waiting and sock is not None and route is not None:
            on_unused = partial(self._work.loop.call_soon, self._close_if_idle, client, server)
            port = self._ports[server][client] = UdpPort(server, route, self._work, sock, on_unused)
            for data in first.take():
                port.receive(memoryview(data), client)
            return
        if sock is not None:
            sock.close()
        if is_waiting:
            self._forget(client, server)

    def _close_if_idle(self, client: Address, server: Address) -> None:
        """Close a port without a flow, so that the limit of flows bounds these sockets too."""
        port = self._ports.get(server, {}).get(client)
        if isinstance(port, UdpPort):
            port.read()  # a datagram that has just arrived begins another flow
            if port.idle:
                self._forget(client, server)
                port.close()

    def _forget(self, client: Address, server: Address) -> None:
        del self._ports[server][client]
        if not self._ports[server]:
            del self._ports[server]
