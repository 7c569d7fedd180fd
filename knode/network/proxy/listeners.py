"""The listening sockets of an agent, which its successor inherits with all waiting clients."""

import socket
from collections.abc import Callable, Iterable
from weakref import WeakSet

from knode.network.proxy.model import Address
from knode.network.proxy.sockets import listen_tcp, listen_udp


class Listeners:
    """Opens listening sockets, or reuses those that the previous agent has handed over."""

    def __init__(self, inherited: Iterable[socket.socket] = ()) -> None:
        self._unused = {(sock.type, sock.getsockname()): sock for sock in inherited}
        self._used: WeakSet[socket.socket] = WeakSet()
        self.shared = bool(self._unused)
        """Whether the previous agent still serves on the same sockets."""

    def tcp(self, address: Address) -> socket.socket:
        """A listening TCP socket, which the caller closes. Raises OSError."""
        return self._listen(socket.SOCK_STREAM, address, listen_tcp)

    def udp(self, address: Address) -> socket.socket:
        """A bound UDP socket, which the caller closes. Raises OSError."""
        return self._listen(socket.SOCK_DGRAM, address, listen_udp)

    def _listen(
        self, kind: socket.SocketKind, address: Address, make: Callable[[Address], socket.socket]
    ) -> socket.socket:
        sock = self._unused.pop((kind, address), None) or make(address)
        sock.setblocking(False)
        self._used.add(sock)
        return sock

    def descriptors(self) -> list[int]:
        return [sock.fileno() for sock in self._used if sock.fileno() >= 0]

    def close_unused(self) -> None:
        self.shared = False
        while self._unused:
            self._unused.popitem()[1].close()
