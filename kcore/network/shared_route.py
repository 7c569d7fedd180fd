"""Long answers from one server, such as watches, as the streams of a few HTTP/2 connections.

With HTTP/1.1 each of them would keep a connection. The controller manager has about a hundred watches, and their TLS
handshakes would be a quarter of a cluster's start.

aiohttp still opens the connections, so certificates, timeouts and their errors are the same as for any request. It has
no HTTP/2, so it passes the bytes on as it does for a WebSocket. That needs its internals.
"""

from __future__ import annotations

import asyncio
from collections.abc import Mapping, Sequence
from typing import Any, cast

import aiohttp
from multidict import CIMultiDict
from yarl import URL

from kcore.network.http2.client import ClientConnection
from kcore.network.http2.fields import OF_CONNECTION, Field, Fields
from kcore.network.http2.frames import PING, Code, StreamViolation, frame
from kcore.network.http2.streams import Limits, Stream
from kcore.network.route import QuickRoute, Route

LIMITS = Limits(window=1 << 20, credits=1_000)
"""The HTTP/2 limits of a client. The budget of frames is large, since a server may send many small messages."""
BUFFER_BYTES = 256 * 1024
"""With twice this many unread bytes, an answer gives the server no further window."""
AGE_S_MAX = 300.0
"""An older connection gets no new streams. Otherwise a balancer could never move its client to another server."""
PING_S = 15.0
"""A connection that was silent for such a period gets a ping, and is closed if the next is silent too.

That finds a frozen process behind an address of several servers within 45 s, as client-go does.
"""
PROTOCOLS = ('h2', 'http/1.1')
"""What a client offers in its TLS handshake."""


class StreamResponse:
    """The answer on one HTTP/2 stream. Its attributes and methods are a part of those of aiohttp's response."""

    def __init__(self, connection: _SharedConnection, stream: Stream, url: URL) -> None:
        self.url = url
        self.status = 0
        self.reason = ''
        """HTTP/2 has no reason phrase."""
        self.headers: CIMultiDict[str] = CIMultiDict()
        self.content = aiohttp.StreamReader(cast(Any, self), BUFFER_BYTES, loop=asyncio.get_running_loop())
        self._connection = connection
        self._stream = stream
        self._begun = asyncio.Event()
        """Set when the headers have come, or the stream was lost."""
        stream.receiver = self

    async def start(self) -> None:
        """Wait for the headers. Raises ServerDisconnectedError."""
        await self._begun.wait()
        if not self.status:
            raise aiohttp.ServerDisconnectedError(self._why_lost())

    async def read(self) -> bytes:
        """The whole body. Raises ClientPayloadError."""
        return b''.join([chunk async for chunk in self.content.iter_any()])

    def close(self) -> None:
        """End the stream, unless it has ended. The other streams of the connection go on."""
        self._stream.reset(Code.CANCEL)

    release = close

    @property
    def closed(self) -> bool:
        return self._stream.is_closed

    # — called by the connection —

    def on_fields(self, found: Fields) -> None:
        """Take a block of headers. Raises StreamViolation."""
        if self.status:
            return  # these are trailers
        name, status = found[0] if found else (b'', b'')
        if name != b':status' or len(status) != 3 or not status.isdigit():
            raise StreamViolation('the status is invalid')
        if status.startswith(b'1'):
            return  # the final answer follows
        self.status = int(status)
        self.headers.extend([(_text(name), _text(value)) for name, value in found[1:]])
        self._begun.set()

    def on_data(self, data: bytes) -> None:
        self.content.feed_data(data)

    def on_end(self, trailers: Sequence[Field]) -> None:
        self.content.feed_eof()
        self._begun.set()

    def on_lost(self) -> None:
        self.content.set_exception(aiohttp.ClientPayloadError(self._why_lost()))
        self._begun.set()

    def _why_lost(self) -> str:
        return self._connection.failure or 'the stream was reset'

    # — called by `content`, to which this object is the connection. Source: aiohttp 3.14, streams.py —

    @property
    def connected(self) -> bool:
        return not self._stream.is_closed

    def pause_reading(self) -> None:
        self._stream.throttle(on=True)

    def resume_reading(self, resume_parser: bool = True) -> None:
        self._stream.throttle(on=False)


class _SharedConnection(ClientConnection):
    """HTTP/2 on a connection of aiohttp's pool. It closes with its last stream, or with the pool."""

    def __init__(self, below: aiohttp.connector.Connection) -> None:
        super().__init__(LIMITS)
        assert below.protocol is not None
        assert below.transport is not None
        self._below = below
        self._opened_at = self._loop.time()
        self._is_ending = True  # so that `_on_ending` looks whether a stream that closes was the last
        self._silent_periods = 0
        self._silence = self._loop.call_later(PING_S, self._check_silence)
        self.connection_made(below.transport)
        below.protocol.set_parser(self, None)

    @property
    def has_room(self) -> bool:
        return super().has_room and self._loop.time() < self._opened_at + AGE_S_MAX

    async def get(self, url: URL, headers: Mapping[str, str]) -> StreamResponse:
        """Send a request, and wait for the headers of its answer. Raises ServerDisconnectedError."""
        named = {name.lower().encode(): _bytes(value.strip()) for name, value in headers.items()}
        pseudo = {
            b':method': b'GET',
            b':scheme': b'https',
            b':authority': named.pop(b'host'),
            b':path': _bytes(url.raw_path_qs),
        }
        try:
            stream = self.open_stream()
        except ConnectionError as e:
            raise aiohttp.ServerDisconnectedError(str(e)) from e
        stream.begin([field for field in (pseudo | named).items() if field[0] not in OF_CONNECTION], end=True)
        response = StreamResponse(self, stream, url)
        try:
            await response.start()
        except BaseException:
            # The connection may be dead without a sign of it, so the next attempt gets another.
            self.failure = self.failure or 'a request was not answered'
            response.close()
            raise
        return response

    def close(self, reason: str) -> None:
        super().close(reason)
        self._silence.cancel()
        self._below.close()

    def _check_silence(self) -> None:
        if self._silent_periods > 1:
            self.close('the server did not answer a ping')
            return
        if self._silent_periods:
            self._output.add(frame(PING, 0, 0, bytes(8)))
        self._silent_periods += 1
        self._silence = self._loop.call_later(PING_S, self._check_silence)

    def _on_fields(self, number: int, found: Fields, *, end: bool) -> None:
        stream = self._receiving(number)
        if stream:
            cast(StreamResponse, stream.receiver).on_fields(found)
            if end:
                stream.receive_end()

    # — called by aiohttp, to which this object is a WebSocket's parser. Source: aiohttp 3.14, client_proto.py —

    def feed_data(self, data: bytes) -> tuple[bool, bytes]:
        self._silent_periods = 0
        self.data_received(data)
        return False, b''  # no error, and no bytes are left over

    def feed_eof(self) -> None:
        self.connection_lost(None)


class SharedRoute:
    """Sends GET requests on shared connections. If the server has no HTTP/2, each gets a connection of its own."""

    def __init__(self, offering: QuickRoute | None, plain: Route) -> None:
        """Both routes lead to the same server."""
        self._offering = offering
        """The route whose TLS context offers PROTOCOLS; None if HTTP/2 cannot be used with this server."""
        self._plain = plain
        self._connections: list[_SharedConnection] = []
        self._opening = asyncio.Lock()
        self._failure: aiohttp.ClientError | None = None
        """Why the last connection that failed could not be opened."""

    async def get(
        self, path: str, params: Mapping[str, str], headers: Mapping[str, str]
    ) -> aiohttp.ClientResponse | StreamResponse:
        """Send a request, and follow no redirect. The caller reads or closes the body. Raises ClientError."""
        offering = self._offering
        if offering is not None:
            url = offering.url(path, params)
            connection = await self._with_room()
            if connection is not None:
                return await connection.get(url, offering.headers('GET', headers, None))
        return await self._plain.request('GET', path, params, headers, None)

    async def _with_room(self) -> _SharedConnection | None:
        """A connection that takes another stream; None if the server has no HTTP/2. Raises ClientError."""
        earlier_failure = self._failure
        async with self._opening:
            if self._offering is None:
                return None
            self._connections = [connection for connection in self._connections if not connection.failure]
            for connection in self._connections:
                if connection.has_room:
                    return connection
            if self._failure is not None and self._failure is not earlier_failure:
                raise self._failure  # or the waiting requests would each wait for a timeout, one after another
            try:
                return await self._open(self._offering)
            except aiohttp.ClientError as e:
                self._failure = e
                raise

    async def _open(self, offering: QuickRoute) -> _SharedConnection | None:
        below = await offering.connect()
        if below.transport is None:
            below.close()
            raise aiohttp.ServerDisconnectedError
        tls = below.transport.get_extra_info('ssl_object')
        if tls is None or tls.selected_alpn_protocol() != 'h2':
            self._offering = None
            below.transport.abort()  # an orderly TLS close could outlast the event loop
            below.close()
            return None
        self._connections.append(_SharedConnection(below))
        return self._connections[-1]


def _bytes(text: str) -> bytes:
    return text.encode(errors='surrogateescape')


def _text(raw: bytes) -> str:
    return raw.decode(errors='surrogateescape')
