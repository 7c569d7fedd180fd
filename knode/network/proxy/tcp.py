"""TCP frontends of the proxy: they accept clients, and have each relayed to a backend."""

import asyncio
import socket
from collections.abc import Callable

from kcore.env.readiness import READABLE, watch_readable
from knode.network.proxy.dial import Dial
from knode.network.proxy.end import End
from knode.network.proxy.model import Address, Backend
from knode.network.proxy.relay import Relay, SocketEnd
from knode.network.proxy.route import Route
from knode.network.proxy.sockets import BACKLOG, abort, gather
from knode.network.proxy.work import Work

CONNECT_S = 20.0
"""How long an accepted client waits for a silent backend. It counts towards the limit, also if it has left."""
ACCEPTS_MAX = 64
"""Connections taken at one frontend before others have their turn."""
ACCEPT_RETRY_S = 0.2
"""How long accepting pauses when the process is out of descriptors."""


class Acceptor:
    """Accepts connections as long as there are descriptors."""

    def __init__(self, sock: socket.socket, work: Work, take: Callable[[socket.socket, Address], None]) -> None:
        """take: gets each connection and its client's address."""
        self._sock = sock
        self._work = work
        self._take = take
        self._pause: asyncio.TimerHandle | None = None
        self._watcher = watch_readable(sock, self._accept)

    def close(self) -> None:
        """Accept the pending connections first: their clients have completed the handshake."""
        self._accept(BACKLOG)
        if self._pause is not None:
            self._pause.cancel()
        self._watcher.close()
        self._sock.close()

    def _resume(self) -> None:
        self._pause = None
        self._watcher.want(READABLE)

    def _accept(self, most: int = ACCEPTS_MAX) -> None:
        for _ in range(most):
            try:
                sock, client = self._sock.accept()
            except BlockingIOError, ConnectionAbortedError:
                return
            except OSError:  # out of descriptors: the socket stays readable, and no client could be served
                if self._pause is None:
                    self._watcher.want(0)
                    self._pause = self._work.loop.call_later(ACCEPT_RETRY_S, self._resume)
                return
            self._take(sock, client[:2])


class TcpPort:
    """A listening TCP frontend. Established connections outlive it."""

    def __init__(self, address: Address, route: Route, work: Work, sock: socket.socket | None = None) -> None:
        """sock: a socket of another network namespace that already listens at the address. Raises OSError."""
        self._route = route
        self._work = work
        self._sock = sock or work.listeners.tcp(address)
        gather(self._sock, on=bool(route.target.affinity_s))
        self._acceptor = Acceptor(self._sock, work, self._take)
        self.close = self._acceptor.close

    def follow(self, route: Route) -> None:
        """Use this route for new connections."""
        if bool(route.target.affinity_s) != bool(self._route.target.affinity_s):
            gather(self._sock, on=bool(route.target.affinity_s))
        self._route = route

    def _take(self, sock: socket.socket, client: Address) -> None:
        join(sock, self._work.shown(client[0]), self._route, self._work)


def join(sock: socket.socket, client: str, route: Route, work: Work) -> None:
    """Connect an accepted client to a backend. If that does not answer, the client is reset."""
    order = route.order(client, work)
    destination = route.target.destination
    if not (order and work.may_dial(client, destination) and work.has_capacity(client, destination)):
        work.refused += 1
        abort(sock)
        return
    work.connections += 1
    work.dialling.add(sock, destination)

    def answered(end: End | None, backend: Backend) -> None:
        work.dialling.discard(sock)
        if end is None:
            work.connections -= 1
            work.refused += 1
            work.reset_client(sock, route.target, backend)
            return
        Relay(SocketEnd(sock, work), end, client, destination, work)

    def unable() -> None:
        work.connections -= 1
        work.refused += 1
        abort(sock)

    Dial(route.source(client), order, work, answered, CONNECT_S, unable=unable)
