"""The listening sockets: accept, TLS with SNI, the choice of the HTTP version, and graceful shutdown."""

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

from kcore.env.openfiles import may_accept
from kcore.env.readiness import READABLE, ReadinessWatcher, watch_readable
from kcore.ip import family_of
from kcore.tasks import start_detached
from kingress.proxy import subrequests
from kingress.proxy.datagrams import Datagrams
from kingress.proxy.hello import peek_server_name
from kingress.proxy.http1_client import Http1Client
from kingress.proxy.http2_client import Http2Client
from kingress.proxy.pool import BackendPool
from kingress.proxy.session import IDLE_S, ListenerState, Session
from kingress.proxy.streams import HANDSHAKE_S, Relay
from kingress.routing.certificates import server_context
from kingress.routing.messages import Verifier, lines_of
from kingress.routing.table import Address, PortSite, most_specific

log = structlog.get_logger('kingress.proxy')

BACKLOG = 4096
ACCEPTED_AT_ONCE = 256
CONNECTIONS_MAX = 20_000
"""The most clients of one process, if it has two descriptors for each. Further ones are refused."""
FLOWS_SHARE = 4
"""UDP flows may take one in this many of the connections."""
_FULL = (
    b'HTTP/1.1 503 Service Unavailable\r\nserver: kubeling\r\nconnection: close\r\nretry-after: 1\r\n\r\n'
    b'503 Service Unavailable: the proxy is at its limit of %d connections, or of open files\n'
)
PREFACE = b'PRI * HTTP/2'
_server_names: WeakKeyDictionary[ssl.SSLObject, bytes] = WeakKeyDictionary()


class _Greeter(asyncio.Protocol):
    """Handles a new connection until its first bytes show the HTTP version, or a server name that is relayed."""

    _transport: asyncio.Transport | None = None
    _verifier: Verifier | None = None
    _server_name = b''

    def __init__(self, listener: ListenerState, sock: socket.socket, client: str) -> None:
        self._listener = listener
        self._client = client
        self._port = sock.getsockname()[1]
        self._first = b''
        self._left_s = IDLE_S
        self._draining = False
        listener.connections.add(self)
        self._task = start_detached('handshake', self._open(sock))

    async def _open(self, sock: socket.socket) -> None:
        site = self._listener.site
        tls = self._listener.tls
        try:
            if site.streams or site.verifiers:
                with contextlib.ExitStack() as on_error:
                    on_error.enter_context(sock)
                    tls = await self._choose_by_name(sock)
                    on_error.pop_all()
                if tls is None:
                    return
            await asyncio.get_running_loop().connect_accepted_socket(
                lambda: self, sock, ssl=tls, ssl_handshake_timeout=HANDSHAKE_S if tls else None
            )
        except OSError as e:
            log.debug('handshake failed', client=self._client, err=str(e))
            self._listener.connections.discard(self)

    async def _choose_by_name(self, sock: socket.socket) -> ssl.SSLContext | None:
        """The context for the client's server name; None if a relay has taken the connection. Raises OSError."""
        listener = self._listener
        async with asyncio.timeout(HANDSHAKE_S):
            self._server_name = name = await peek_server_name(sock)
        site = listener.site
        stream = most_specific(site.streams, name, deep=site.deep)
        if stream is not None:
            listener.connections.discard(self)
            Relay(listener, sock, self._client, stream)
            return None
        verifier = site.verifier(name)
        certificate = site.certificate(name)
        if verifier is None or certificate is None:
            return listener.tls
        from kingress.proxy.mutual import mutual_context  # noqa: PLC0415 — slow to import and rarely needed

        self._verifier = verifier
        return mutual_context(certificate.pair, verifier)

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
        name = _server_names.pop(tls, self._server_name) if tls else b''
        certificate = tls.certificate if self._verifier else None
        is_http2 = self._first.startswith(PREFACE)
        session = Session(self._listener, self._client, bool(tls), name, forwarded, certificate, is_http2 and not tls)
        connection = (Http2Client if is_http2 else Http1Client)(session, transport)
        self._listener.connections.discard(self)
        self._listener.connections.add(connection)
        if tls:
            self._listener.server_names[connection] = name
            self._draining |= self._listener.site.verifier(name) != self._verifier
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


def _refuse(sock: socket.socket, site: PortSite, limit: int) -> None:
    """Close a connection beyond the limit. Only plain HTTP can be told why without a handshake."""
    with sock, contextlib.suppress(OSError):  # the client has left, or has sent nothing yet
        sock.setblocking(False)
        if site.certificates is None and site.stream is None and not site.streams:
            sock.send(_FULL % limit)
            sock.recv(1 << 16)  # unread input would turn the end of the response into a reset


def _choose_certificate(
    listener: ListenerState, connection: ssl.SSLObject, name: str | None, _: ssl.SSLContext
) -> int | None:
    _server_names[connection] = server_name = (name or '').lower().encode()
    context = listener.site.certificate(server_name)
    if context is None:
        return ssl.ALERT_DESCRIPTION_UNRECOGNIZED_NAME
    connection.context = context
    return None


def _transport_of(site: PortSite) -> tuple[bool, bool]:
    """What a site expects of new connections. Those of another kind of site cannot go on."""
    return site.certificates is None, site.stream is None


def _switch(listener: ListenerState, site: PortSite) -> None:
    """Give a listener its new site. Clients whose certificates are now verified in another way must connect again."""
    old, listener.site = listener.site, site
    if old.verifiers != site.verifiers:
        for connection, name in [*listener.server_names.items()]:
            if connection in listener.connections and old.verifier(name) != site.verifier(name):
                connection.drain()


class ProxyServer:
    """The proxy's listening sockets. Several processes share a port through SO_REUSEPORT."""

    def __init__(self, pool: BackendPool, rng: Random, connections_max: int = CONNECTIONS_MAX) -> None:
        self._pool = pool
        self._rng = rng
        self._connections_max = connections_max
        pool.share_max = connections_max - connections_max // 4
        self._open: dict[Address, tuple[socket.socket, ListenerState]] = {}
        self._listeners: list[ListenerState] = []
        """The open listeners, and closed ones that still have connections."""
        self._watchers: dict[Address, ReadinessWatcher] = {}
        self._paused: set[Address] = set()
        self._refused = 0
        """The clients that were refused since the last tick."""
        self.true_client: Callable[[str], str] = lambda peer: peer
        """Returns the address in the cluster of a peer that a listener has accepted."""
        self.datagrams = Datagrams(pool, rng, max(connections_max // FLOWS_SHARE, 1), self._client_of)
        self.ask = partial(subrequests.ask, ListenerState(PortSite(), pool, rng))

    def _client_of(self, peer: str) -> str:
        return self.true_client(peer)

    @property
    def connections(self) -> int:
        return sum(len(listener.connections) for listener in self._listeners)

    def serve(self, sites: Mapping[Address, PortSite]) -> dict[Address, OSError]:
        """Switch to these sites without dropping a request. Returns the addresses that cannot be bound."""
        for address, (_, listener) in [*self._open.items()]:
            if address not in sites or _transport_of(sites[address]) != _transport_of(listener.site):
                self._close(address)
        failed = {}
        for address, site in sites.items():
            if address in self._open:
                _switch(self._open[address][1], site)
                continue
            try:
                self._listen(address, site)
            except OSError as e:
                failed[address] = e
        return failed

    def _listen(self, address: Address, site: PortSite) -> None:
        sock = socket.create_server(address, family=family_of(address[0]).domain, backlog=BACKLOG, reuse_port=True)
        sock.setblocking(False)
        sock.setsockopt(socket.SOL_SOCKET, socket.SO_KEEPALIVE, 1)
        sock.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
        listener = ListenerState(site, self._pool, self._rng)
        if site.certificates is not None:
            listener.tls = server_context()
            listener.tls.sni_callback = partial(_choose_certificate, listener)
        self._open[address] = sock, listener
        self._listeners.append(listener)
        self._watchers[address] = watch_readable(sock, partial(self._accept, address))
        log.info('listening', address=address[0], port=address[1])

    def _close(self, address: Address) -> None:
        self._accept(address)  # the kernel would reset what is queued
        sock, listener = self._open.pop(address)
        self._watchers.pop(address).close()
        self._paused.discard(address)
        sock.close()
        for connection in [*listener.connections]:
            connection.drain()

    def _accept(self, address: Address) -> None:
        """Accept several connections at once: libuv's one per turn of the loop starves new clients under load."""
        listening, listener = self._open[address]
        capacity = self._connections_max - self.connections - len(self.datagrams.flows)
        try:
            for taken in range(ACCEPTED_AT_ONCE):
                sock, peer = listening.accept()
                client = self.true_client(peer[0])
                if taken >= capacity or not may_accept(sock):
                    self._refused += 1
                    _refuse(sock, listener.site, self._connections_max)
                elif not listener.site.admits(client):
                    sock.close()
                elif listener.site.stream is not None:
                    Relay(listener, sock, client, listener.site.stream)
                else:
                    _Greeter(listener, sock, client)
        except BlockingIOError, ConnectionAbortedError:
            return
        except OSError as e:
            log.warning('new connections wait', err=str(e))
            self._watchers[address].want(0)
            self._paused.add(address)

    def tick(self) -> None:
        self._pool.tick()
        self.datagrams.tick()
        serving = {listener for _, listener in self._open.values()}
        self._listeners = [listener for listener in self._listeners if listener.connections or listener in serving]
        for listener in self._listeners:
            for connection in [*listener.connections]:
                connection.tick()
        if self._refused:
            log.warning('too many connections', limit=self._connections_max, refused=self._refused)
            self._refused = 0
        while self._paused:
            self._watchers[self._paused.pop()].want(READABLE)

    async def run(self) -> NoReturn:
        while True:
            await asyncio.sleep(1)
            self.tick()

    async def close(self, grace_s: float) -> None:
        """Stop listening, and give requests in flight this long."""
        self.serve({})
        self.datagrams.serve({})
        with contextlib.suppress(TimeoutError):
            async with asyncio.timeout(grace_s):
                while self.connections:
                    await asyncio.sleep(1)
                    self.tick()
        for listener in self._listeners:
            for connection in [*listener.connections]:
                connection.abort()
        self._pool.close()
