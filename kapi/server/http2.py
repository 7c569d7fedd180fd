"""One HTTP/2 connection. To the handlers each stream looks like a connection of its own.

So a handler that aborts its transport resets one stream. Upgrades need HTTP/1.1, which clients choose for them.
"""

import asyncio
from collections.abc import Callable
from dataclasses import dataclass, field
from functools import partial

import structlog
from aiohttp import web

from kapi.flow.turns import FlowReadLimiter
from kapi.server.connection import Connection, Serve
from kcore import tasks
from kcore.env.accepting import shed_when_idle
from kcore.network.holders import Holder, Holders
from kcore.network.http2.fields import Head
from kcore.network.http2.frames import Code, StreamViolation
from kcore.network.http2.server import ServerConnection
from kcore.network.http2.streams import STREAMS_MAX, Stream
from kcore.network.served_request import HttpRequest, StreamRequest
from kcore.network.streamed import Streamed

log = structlog.get_logger('kapi.listener')

HANDLERS_MAX = 2 * STREAMS_MAX
"""The most running handlers of one connection.

A handler may outlive its stream, so resets must not make room for ever more of them.
"""
LINGER_S = 10.0
"""The rest of a refused body is discarded for this long. Some clients read no response before they have sent all."""
UNCLASSIFIED_FLOW = 'unknown'
"""The flow of a connection until its first request is classified."""


@dataclass(slots=True)
class Shared:
    """What the HTTP/2 connections of a listener have in common."""

    serve: Serve
    reads: FlowReadLimiter | None
    idle_s: float
    """The timeout for a connection without requests, and for a client to read the end of a response."""
    handlers_max: int
    """The limit of handlers over all connections. Beyond it, users and their connections get only even shares."""
    holders: Holders
    handlers: int = 0
    connections: dict[Http2Connection, None] = field(default_factory=dict)


class Http2Connection(ServerConnection):
    def __init__(self, transport: asyncio.Transport, shared: Shared) -> None:
        super().__init__(transport)
        self.shared = shared
        self.flow = UNCLASSIFIED_FLOW
        """The flow of the last request; empty for exempt flows."""
        self.handlers: dict[StreamRequest, asyncio.Task[None]] = {}
        self.holder: Holder | None = None
        """The user for whom the connection counts; None before its first request."""
        self.shortage = ''
        """Why the connection is surplus, if it is."""
        self.idle_since = self._loop.time()
        self._peer = transport.get_extra_info('peername')
        self._is_lost = False
        self.is_in_reserve = shed_when_idle(transport, lambda: self.handlers)
        shared.connections[self] = None

    def may_read(self) -> bool:
        reads = self.shared.reads
        if reads is None or not self.flow or reads.may(self.flow):
            return True
        reads.hold(self.flow, self)
        return False

    def on_request(self, stream: Stream, head: Head) -> None:
        shared = self.shared
        if len(self.handlers) >= HANDLERS_MAX or (shared.handlers >= shared.handlers_max and self._has_its_share()):
            raise StreamViolation('too many requests are being served', Code.REFUSED_STREAM)
        request = stream.receiver = StreamRequest(self, stream, head, remote=self._peer[0] if self._peer else None)
        request.task = self.handlers[request] = tasks.start_detached('request', self._serve(request))
        shared.handlers += 1
        if self.holder is not None:
            self.holder.handlers += 1

    def _has_its_share(self) -> bool:
        shared = self.shared
        if self.holder is not None and self.holder.handlers * len(shared.holders.by_user) < shared.handlers_max:
            return False
        return len(self.handlers) * len(shared.connections) >= shared.handlers_max

    def count_for(self, user: str) -> str:
        """Make a user the holder. Returns the reason if the connection is beyond that user's share."""
        self.holder, shortage = self.shared.holders.enter(user, self.transport)
        self.holder.handlers += len(self.handlers)
        return shortage

    async def _serve(self, request: StreamRequest) -> None:
        stream = request.stream
        try:
            if not stream.is_closed:
                await self._answer(request)
        except ConnectionError, TimeoutError:
            pass  # the client left, or does not read
        except Exception as e:
            log.error('a stream crashed', exc_info=e)
        finally:
            stream.reset()
            request.transport = request.on_left = None
            del self.handlers[request]
            self.shared.handlers -= 1
            if self.holder is not None:
                self.holder.handlers -= 1
            self.idle_since = self._loop.time()
            self._leave()

    async def _answer(self, request: StreamRequest) -> None:
        try:
            response = await self.shared.serve(request)
        except web.HTTPException as e:
            response = e
        if isinstance(response, web.Response):
            request.respond(response)
        elif not isinstance(response, bytes):
            assert isinstance(response, Streamed)
            await response.prepare(request)
            await response.write_eof()
        if request.stream.unsent:
            async with asyncio.timeout(self.shared.idle_s):
                await request.stream.drain()
        if not request.stream.is_closed:
            async with asyncio.timeout(LINGER_S):
                async for _ in request.content:
                    pass

    def connection_lost(self, exc: Exception | None) -> None:
        super().connection_lost(exc)
        self._is_lost = True
        self._leave()

    def _leave(self) -> None:
        if self._is_lost and not self.handlers:
            self.shared.connections.pop(self, None)
            if self.holder is not None:
                self.shared.holders.leave(self.holder)
                self.holder = None

    def abort(self, why: str) -> None:
        log.info('connection was closed', why=why, peer=str(self._peer))
        self.transport.abort()

    async def shutdown(self, timeout: float | None) -> None:
        """Close the connection, giving open requests `timeout` seconds to finish."""
        self.close()
        if self.handlers:
            await asyncio.wait(self.handlers.values(), timeout=timeout)
        await tasks.stop(*self.handlers.values())
        self.close(Code.INTERNAL_ERROR, 'the server is stopping')


def connection_of(request: HttpRequest) -> Connection | Http2Connection | None:
    """The connection of a request; None if it did not come through a `Listener`."""
    protocol: object = request.protocol
    return protocol if isinstance(protocol, (Connection, Http2Connection)) else None


def when_abandoned(request: HttpRequest, callback: Callable[[], None]) -> None:
    """Call `callback` when the client of either protocol stops waiting for the response; at once if it has."""
    carrier: object = request if isinstance(request, StreamRequest) else request.protocol
    if isinstance(carrier, (StreamRequest, Connection)):
        carrier.on_left = callback
        if carrier.transport is None:
            callback()


def outlet_of(request: HttpRequest) -> Callable[[bytes], bool] | None:
    """A function that writes a chunk to the request's started, chunked response without waiting.

    It returns False and sends nothing if the client is behind or has left.
    """
    protocol: object = request.protocol
    if request.method != 'GET':
        return None
    if isinstance(request, StreamRequest):
        return partial(_offer_to_stream, request.stream)
    return partial(_offer_to_connection, protocol) if isinstance(protocol, Connection) else None


def _offer_to_stream(stream: Stream, chunk: bytes) -> bool:
    if stream.unsent or stream.is_closed:
        return False
    stream.send(chunk)
    return True


def _offer_to_connection(connection: Connection, chunk: bytes) -> bool:
    transport = connection.transport
    if transport is None or transport.is_closing() or connection.is_full:
        return False
    transport.write(b'%x\r\n%b\r\n' % (len(chunk), chunk))
    return True
