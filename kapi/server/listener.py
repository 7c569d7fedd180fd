"""The API server's connections: limits on their number and on the time and size of a request's head.

A client that sends a head slowly holds a socket for REQUEST_S at most. The request's deadline bounds its body, and
keep-alive bounds idle time. Setting a connection up costs as much as several requests, and parsing one costs a third of
serving it. So new connections, and the bytes of busy flows, wait for their turn (`kapi/flow/turns.py`).
"""

import asyncio
import contextlib
import socket
import ssl
import sys
from collections.abc import Callable
from typing import NoReturn

import structlog
from aiohttp import web

from kapi.flow.turns import LoopBudget
from kapi.server.connection import Connection, Serve
from kapi.server.http2 import Http2Connection, Shared
from kcore import routine, tasks
from kcore.env import accepting, common_port
from kcore.env.net import Acceptor, Incoming, Network
from kcore.network.holders import Holders
from kcore.network.request_heads import HEAD_BYTES_MAX

log = structlog.get_logger('kapi.listener')

CONNECTIONS_MAX = 10_000
"""The most open connections; a further one is closed at once. Users share them by `kcore.network.holders`."""
HEADER_BYTES_MAX = 64 * 1024
"""The longest header line; a longer one gets 400. The request line may be longer: it holds the command of an exec."""
REQUEST_S = 30.0
"""The time within which a request's headers must be complete, and a connection's first request must come.

Otherwise the connection is closed.
"""
KEEPALIVE_S = 90.0
"""Idle connections stay open this long (upstream's figure); clients close theirs earlier or try again."""
HANDSHAKES = 16
"""The most concurrent TLS handshakes. Each is one or two milliseconds of work."""
HANDSHAKE_S = 0.1
"""How long a TLS handshake counts against HANDSHAKES.

A handshake that takes longer is waiting for its client.
"""
SWEEPS = 6
"""How many times per `REQUEST_S` the connections are checked for overdue heads."""


async def _serve_on_its_connection(request: web.BaseRequest) -> web.StreamResponse:
    connection = request.protocol
    assert isinstance(connection, Connection)
    return await connection.respond(request)


class Listener(web.Server):
    """aiohttp's low-level server with this module's limits. Given a `LoopBudget`, it parses requests in turns."""

    def __init__(
        self,
        handler: Serve,
        *,
        turns: LoopBudget | None = None,
        connections_max: int = CONNECTIONS_MAX,
        request_s: float = REQUEST_S,
        keepalive_timeout: float = KEEPALIVE_S,
    ) -> None:
        super().__init__(_serve_on_its_connection)
        self._keepalive_s = keepalive_timeout
        self._http1_at_most = 0
        """An upper bound of the HTTP/1.1 connections. aiohttp tells their number only by copying the list of all."""
        self._serve = handler
        self._reads = turns.reads if turns is not None else None
        self._connections_max = connections_max
        self._request_s = request_s
        self._holders = Holders(connections_max, 'the API server')
        self._http2 = Shared(handler, self._reads, keepalive_timeout, connections_max, self._holders)
        self._sweeping: routine.Timer | None = None

    def __call__(self) -> Connection:
        return Connection(
            self,
            self._serve,
            holders=self._holders,
            multiplex=self._multiplex,
            reads=self._reads,
            keepalive_timeout=self._keepalive_s,
            max_line_size=HEAD_BYTES_MAX,
            max_field_size=HEADER_BYTES_MAX,
            # Upstream takes no compressed bodies either; unpacking one would cost the loop any time its sender chose.
            auto_decompress=False,
        )

    def connection_made(self, handler: web.RequestHandler, transport: asyncio.Transport) -> None:
        super().connection_made(handler, transport)
        self._http1_at_most += 1
        self._admit(transport)

    def _multiplex(self, transport: asyncio.Transport) -> None:
        with contextlib.suppress(OSError):  # the client has left
            transport.get_extra_info('socket').setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
        Http2Connection(transport, self._http2)
        self._admit(transport)

    def _admit(self, transport: asyncio.Transport) -> None:
        if self.full(-1):
            transport.abort()
            return
        if self._sweeping is None:
            self._sweep()

    def full(self, coming: int) -> bool:
        """Whether the open connections and the `coming` ones leave no room for another."""
        room = self._connections_max - len(self._http2.connections) - coming
        if self._http1_at_most >= room:
            self._http1_at_most = len(self.connections)
        full = self._http1_at_most >= room
        if full:
            log.warning('too many connections', limit=self._connections_max)
        return full

    def _sweep(self) -> None:
        """Close connections whose request head is overdue, and schedule the next sweep while any are open."""
        now = asyncio.get_running_loop().time()
        for connection in (*self.connections, *self._http2.connections):
            assert isinstance(connection, Connection | Http2Connection)
            if connection.head_since is not None and connection.head_since < now - self._request_s:
                connection.abort('a request did not come in time')
        for multiplexed in list(self._http2.connections):
            if not multiplexed.handlers and multiplexed.idle_since < now - self._http2.idle_s:
                multiplexed.close()
        self._sweeping = None
        if self.connections or self._http2.connections:
            self._sweeping = routine.Timer(self._request_s / SWEEPS, self._sweep)

    async def shutdown(self, timeout: float | None = None) -> None:
        if self._sweeping is not None:
            self._sweeping.cancel()
        await asyncio.gather(super().shutdown(timeout), *(c.shutdown(timeout) for c in self._http2.connections))

    def abort(self) -> None:
        """End all connections at once, as the death of the process does."""
        for transport in self.transports():
            transport.abort()

    def transports(self) -> list[asyncio.Transport]:
        return [*filter(None, (c.transport for c in self.connections)), *(c.transport for c in self._http2.connections)]


class ListeningSockets:
    """Listening sockets that accept connections only as flow control gives them a turn."""

    def __init__(self, listener: Listener, tls: ssl.SSLContext, turns: LoopBudget) -> None:
        self._listener = listener
        self._tls = tls
        self._turns = turns
        self._acceptors: list[Acceptor] = []
        self._handshakes = 0
        self._arrived: set[Incoming] = set()
        """Connections that are accepted, but not yet owned by a transport."""
        self._room = asyncio.Semaphore(HANDSHAKES)

    async def open(self, net: Network, host: str, port: int, *, shared: bool = False) -> int:
        """Bind to all addresses of `host`, and return the port. Raises OSError."""
        bound = await net.bind(host, port, shared=shared)
        self._acceptors += bound
        return bound[0].address[1]

    async def open_common(self, net: Network, host: str, port: int, is_fit: Callable[[], bool]) -> None:
        """Listen at an address of several servers. Where possible, a frozen or unfit one gets no connections."""
        if sys.platform == 'linux' and host == common_port.HOST:
            self._acceptors.append(await common_port.open_common_port(port, is_fit))
        else:
            await self.open(net, host, port, shared=True)

    async def run(self) -> None:
        """Accept connections until cancelled."""
        try:
            async with asyncio.TaskGroup() as group:
                for opened in self._acceptors:
                    tasks.start(group, 'accept', self._accept(group, opened))
        finally:
            for opened in self._acceptors:
                opened.close()
            for connection in self._arrived:
                connection.close()

    async def _accept(self, group: asyncio.TaskGroup, opened: Acceptor) -> NoReturn:
        while True:
            try:
                connection = await opened.accept()
            except OSError as e:
                if e.errno not in accepting.CLIENT_LEFT:
                    log.warning('no connection can be accepted', err=str(e))
                    await asyncio.sleep(accepting.RETRY_S)
                continue
            if self._listener.full(self._handshakes):
                connection.close()
                continue
            self._arrived.add(connection)
            await self._room.acquire()
            await self._turns.arrivals.wait_for_budget()
            self._handshakes += 1
            tasks.start(group, 'handshake', self._handshake(connection))

    async def _handshake(self, connection: Incoming) -> None:
        """Set up an accepted connection. The new transport closes the socket, also when the TLS handshake fails."""
        loop = asyncio.get_running_loop()
        counts = True

        def count_no_more() -> None:
            nonlocal counts
            if counts:
                counts = False
                self._room.release()

        slow = loop.call_later(HANDSHAKE_S, count_no_more)
        self._arrived.discard(connection)
        try:
            await connection.serve(self._listener, self._tls, REQUEST_S)
        except OSError as e:  # also TLS and time-outs: the client's fault
            log.debug('a connection was not made', err=str(e))
        except Exception as e:  # one connection must not end all others
            log.error('a handshake crashed', exc_info=e)
        finally:
            self._handshakes -= 1
            slow.cancel()
            count_no_more()
