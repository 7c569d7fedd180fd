"""TCP through the proxy: sockets on the event loop without transports, so that an idle connection holds no buffer.

Each way of a connection reads into one scratch buffer that all share and writes it on at once. What the other side
does not take is kept (one buffer at most) and reading stops until it has taken it: a slow reader slows its own writer.
"""

from __future__ import annotations

import asyncio
import contextlib
import socket
from collections.abc import Callable

from knode.network.proxy.dial import Dial
from knode.network.proxy.model import Address, Backend
from knode.network.proxy.remote import Sink
from knode.network.proxy.route import Route
from knode.network.proxy.sockets import BACKLOG, abort, gather
from knode.network.proxy.work import CHUNK_BYTES, Work

ROUNDS_MAX = 4
"""Most reads in one direction of a connection before others get their turn."""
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
        self._listen()

    def close(self) -> None:
        """Accept the pending connections first: their clients have completed the handshake."""
        self._accept(BACKLOG)
        if self._pause is not None:
            self._pause.cancel()
        self._work.loop.remove_reader(self._sock.fileno())
        self._sock.close()

    def _listen(self) -> None:
        self._pause = None
        self._work.loop.add_reader(self._sock.fileno(), self._accept, ACCEPTS_MAX)

    def _accept(self, most: int) -> None:
        for _ in range(most):
            try:
                sock, client = self._sock.accept()
            except (BlockingIOError, ConnectionAbortedError):
                return
            except OSError:  # out of descriptors: the socket stays readable, and no client could be served
                if self._pause is None:
                    self._work.loop.remove_reader(self._sock.fileno())
                    self._pause = self._work.loop.call_later(ACCEPT_RETRY_S, self._listen)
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
    """Connect an accepted client to a backend. If no backend answers, the client is reset."""
    order = route.order(client, work)
    if not order or not work.has_capacity(client):
        work.refused += 1
        abort(sock)
        return
    work.connections += 1

    def answered(sink: Sink | None, backend: Backend) -> None:
        if sink is None:
            work.connections -= 1
            work.refused += 1
            abort(sock)
            work.on_reset(route.target, backend)
            return
        route.keep(client, backend, work)
        relay(sock, sink, client, work)

    Dial(client, order, work, answered)


def relay(sock: socket.socket, sink: Sink, client: str, work: Work) -> None:
    """Pass bytes between a client that has just been accepted and its backend."""
    if isinstance(sink, socket.socket):
        Relay(sock, sink, client, work)
    else:
        sink.attach(sock, client)


class Relay:
    """Copies bytes both ways between two connected sockets."""

    __slots__ = ('_open', '_ways', '_work')

    def __init__(self, a: socket.socket, b: socket.socket, client: str, work: Work) -> None:
        """`a` has just been accepted. The caller has already counted the pair in `work.connections`."""
        self._work = work
        a.setblocking(False)
        a.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
        self._ways = Way(a, b, self), Way(b, a, self)
        self._open = 2
        work.relays.add(self, client)
        for way in self._ways:
            way.start()

    @property
    def work(self) -> Work:
        return self._work

    def ended(self) -> None:
        """Note that one direction has ended in an orderly way."""
        self._open -= 1
        if not self._open:
            self._close(socket.socket.close)

    def abort(self) -> None:
        """Reset the connection, because one side is gone."""
        if self._open:
            self._open = 0
            self._close(abort)

    def _close(self, how: Callable[[socket.socket], None]) -> None:
        for way in self._ways:
            way.stop()
        for way in self._ways:
            how(way.source)
        self._work.connections -= 1
        self._work.relays.discard(self)


class Way:
    """One direction of a relayed connection."""

    __slots__ = ('_relay', '_rest', '_sink', 'source')

    def __init__(self, source: socket.socket, sink: socket.socket, relay: Relay) -> None:
        self.source = source
        self._sink = sink
        self._relay = relay
        self._rest = b''

    def start(self) -> None:
        self._relay.work.loop.add_reader(self.source.fileno(), self._readable)

    def stop(self) -> None:
        loop = self._relay.work.loop
        loop.remove_reader(self.source.fileno())
        loop.remove_writer(self._sink.fileno())

    def _readable(self) -> None:
        work = self._relay.work
        view = work.scratch
        try:
            for _ in range(ROUNDS_MAX):
                read = self.source.recv_into(view)
                if not read:
                    self._end()
                    return
                work.bytes += read
                sent = self._send(view[:read])
                if sent < read:
                    self._hold(bytes(view[sent:read]))
                    return
                if read < CHUNK_BYTES:
                    return
        except BlockingIOError:
            return
        except OSError:
            self._relay.abort()

    def _send(self, data: memoryview | bytes) -> int:
        try:
            return self._sink.send(data)
        except BlockingIOError:
            return 0

    def _hold(self, rest: bytes) -> None:
        loop = self._relay.work.loop
        self._rest = rest
        loop.remove_reader(self.source.fileno())
        loop.add_writer(self._sink.fileno(), self._writable)

    def _writable(self) -> None:
        try:
            self._rest = self._rest[self._send(self._rest) :]
        except OSError:
            self._relay.abort()
            return
        if not self._rest:
            self._relay.work.loop.remove_writer(self._sink.fileno())
            self.start()

    def _end(self) -> None:
        self._relay.work.loop.remove_reader(self.source.fileno())
        with contextlib.suppress(OSError):  # the other side is gone already, as its own way will find
            self._sink.shutdown(socket.SHUT_WR)
        self._relay.ended()
