"""The listening sockets: accept, TLS with SNI, the choice of the HTTP version, and graceful shutdown."""

from __future__ import annotations

import asyncio
import contextlib
import socket
import ssl
from collections.abc import Callable, Mapping
from functools import partial
from random import Random
from typing import NoReturn, cast
from weakref import WeakKeyDictionary

import structlog

from kcore.tasks import start_detached
from kingress.proxy.exchange import IDLE_S, ListenerState, Session
from kingress.proxy.http1_client import Http1Client
from kingress.proxy.http2_client import Http2Client
from kingress.proxy.pool import Pool
from kingress.routing.certificates import server_context
from kingress.routing.filters import within
from kingress.routing.messages import lines_of
from kingress.routing.table import Address, Site

log = structlog.get_logger('kingress.proxy')

BACKLOG = 4096
ACCEPTED_AT_ONCE = 256
CONNECTIONS_MAX = 20_000
"""The most clients of one process, if it has two descriptors for each. Further ones wait in the backlog."""
HANDSHAKE_S = 20.0
"""A connection whose TLS handshake takes longer is closed."""
PREFACE = b'PRI * HTTP/2'
_server_names: WeakKeyDictionary[ssl.SSLObject, bytes] = WeakKeyDictionary()


class _Greeter(asyncio.Protocol):
    """Handles a new connection until its first bytes show the HTTP version."""

    _transport: asyncio.Transport | None = None

    def __init__(self, listener: ListenerState, sock: socket.socket, client: str, tls: ssl.SSLContext | None) -> None:
        self._listener = listener
        self._client = client
        self._port = sock.getsockname()[1]
        self._first = b''
        self._left_s = IDLE_S
        self._draining = False
        listener.connections.add(self)
        self._task = start_detached('handshake', self._open(sock, tls))

    async def _open(self, sock: socket.socket, tls: ssl.SSLContext | None) -> None:
        try:
            await asyncio.get_running_loop().connect_accepted_socket(
                lambda: self, sock, ssl=tls, ssl_handshake_timeout=HANDSHAKE_S if tls else None
            )
        except OSError as e:
            log.debug('handshake failed', client=self._client, err=str(e))
            self._listener.connections.discard(self)

    def connection_made(self, transport: asyncio.BaseTransport) -> None:
        self._transport = cast('asyncio.Transport', transport)

    def data_received(self, data: bytes) -> None:
        self._first += data
        transport = self._transport
        if transport is None or PREFACE.startswith(self._first):
            return
        tls = transport.get_extra_info('ssl_object')
        client = self._client.encode()
        scheme = b'https' if tls else b'http'
        forwarded = lines_of(
            [
                (b'X-Forwarded-For', client),
                (b'X-Real-IP', client),
                (b'X-Forwarded-Port', b'%d' % self._port),
                (b'X-Forwarded-Proto', scheme),
                (b'X-Forwarded-Scheme', scheme),
                (b'X-Scheme', scheme),
            ]
        )
        session = Session(
            self._listener, self._client, bool(tls), _server_names.pop(tls, b'') if tls else b'', forwarded
        )
        connection = (Http2Client if self._first.startswith(PREFACE) else Http1Client)(session, transport)
        self._listener.connections.discard(self)
        self._listener.connections.add(connection)
        transport.set_protocol(connection)
        connection.data_received(self._first)
        if self._draining:
            connection.drain()

    def tick(self) -> None:
        self._left_s -= 1
        if self._left_s <= 0:
            self.abort()

    def drain(self) -> None:
        self._draining = True
        self._left_s = min(self._left_s, 2)

    def abort(self) -> None:
        self._listener.connections.discard(self)
        self._task.cancel()
        if self._transport is not None:
            self._transport.abort()

    def connection_lost(self, exc: Exception | None) -> None:
        self._listener.connections.discard(self)


def _choose_certificate(
    listener: ListenerState, connection: ssl.SSLObject, name: str | None, _: ssl.SSLContext
) -> int | None:
    _server_names[connection] = server_name = (name or '').lower().encode()
    context = listener.site.certificate(server_name)
    if context is None:
        return ssl.ALERT_DESCRIPTION_UNRECOGNIZED_NAME
    connection.context = context
    return None


class Server:
    """The proxy's listening sockets. Several processes share a port through SO_REUSEPORT."""

    def __init__(self, pool: Pool, rng: Random, connections_max: int = CONNECTIONS_MAX) -> None:
        self._pool = pool
        self._rng = rng
        self._connections_max = connections_max
        self._loop = asyncio.get_running_loop()
        self._open: dict[Address, tuple[socket.socket, ListenerState, ssl.SSLContext]] = {}
        self._listeners: list[ListenerState] = []
        """The open listeners, and closed ones that still have connections."""
        self._paused: set[Address] = set()
        self.true_client: Callable[[str], str] = lambda peer: peer
        """Returns the address in the cluster of a peer that a listener has accepted."""

    @property
    def connections(self) -> int:
        return sum(len(listener.connections) for listener in self._listeners)

    def serve(self, sites: Mapping[Address, Site]) -> dict[Address, OSError]:
        """Switch to these sites without dropping a request. Returns the addresses that cannot be bound."""
        for address, (_, listener, _) in [*self._open.items()]:
            if address not in sites or (sites[address].certificates is None) != (listener.site.certificates is None):
                self._close(address)
        failed = {}
        for address, site in sites.items():
            if address in self._open:
                self._open[address][1].site = site
                continue
            try:
                self._listen(address, site)
            except OSError as e:
                failed[address] = e
        return failed

    def _listen(self, address: Address, site: Site) -> None:
        sock = socket.create_server(address, backlog=BACKLOG, reuse_port=True)
        sock.setblocking(False)
        sock.setsockopt(socket.SOL_SOCKET, socket.SO_KEEPALIVE, 1)
        sock.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
        listener = ListenerState(site, self._pool, self._rng)
        tls = server_context()
        tls.sni_callback = partial(_choose_certificate, listener)
        self._open[address] = sock, listener, tls
        self._listeners.append(listener)
        self._loop.add_reader(sock, self._accept, address)
        log.info('listening', address=address[0], port=address[1])

    def _close(self, address: Address) -> None:
        self._accept(address)  # the kernel would reset what is queued
        sock, listener, _ = self._open.pop(address)
        self._loop.remove_reader(sock)
        self._paused.discard(address)
        sock.close()
        for connection in [*listener.connections]:
            connection.drain()

    def _accept(self, address: Address) -> None:
        """Accept several connections at once: libuv's one per turn of the loop starves new clients under load."""
        listening, listener, tls = self._open[address]
        try:
            capacity = self._connections_max - self.connections
            if capacity <= 0:
                raise OSError(f'the limit of {self._connections_max} connections is reached')
            for _ in range(min(capacity, ACCEPTED_AT_ONCE)):
                sock, (peer, _) = listening.accept()
                client = self.true_client(peer)
                if listener.site.sources and not within(client, listener.site.sources):
                    sock.close()
                else:
                    _Greeter(listener, sock, client, None if listener.site.certificates is None else tls)
        except (BlockingIOError, ConnectionAbortedError):
            return
        except OSError as e:
            log.warning('new connections wait', err=str(e))
            self._loop.remove_reader(listening)
            self._paused.add(address)

    def tick(self) -> None:
        self._pool.tick()
        serving = {listener for _, listener, _ in self._open.values()}
        self._listeners = [listener for listener in self._listeners if listener.connections or listener in serving]
        for listener in self._listeners:
            for connection in [*listener.connections]:
                connection.tick()
        while self._paused:
            address = self._paused.pop()
            self._loop.add_reader(self._open[address][0], self._accept, address)

    async def run(self) -> NoReturn:
        while True:
            await asyncio.sleep(1)
            self.tick()

    async def close(self, grace_s: float) -> None:
        """Stop listening, and give requests in flight this long."""
        self.serve({})
        with contextlib.suppress(TimeoutError):
            async with asyncio.timeout(grace_s):
                while self.connections:
                    await asyncio.sleep(1)
                    self.tick()
        for listener in self._listeners:
            for connection in [*listener.connections]:
                connection.abort()
        self._pool.close()
