"""Long answers from one server, such as watches, as the streams of a few HTTP/2 connections.

With HTTP/1.1 each of them would keep a connection. The controller manager has about a hundred watches, and their TLS
handshakes would be a quarter of a cluster's start.
"""

import asyncio
from collections.abc import Mapping, Sequence
from typing import cast

import aiohttp
from multidict import CIMultiDict
from yarl import URL

from kcore.network.dialer import Dialer
from kcore.network.http2.client import ClientConnection
from kcore.network.http2.fields import OF_CONNECTION, Field, Fields, final_status
from kcore.network.http2.frames import PING, Code, frame
from kcore.network.http2.streams import Limits, Stream
from kcore.network.route import ServerRoute

LIMITS = Limits(window=1 << 20, credits=1_000)
"""The HTTP/2 limits of a client. The budget of frames is large, since a server may send many small messages."""
UNREAD_BYTES_MAX = 512 * 1024
"""With more unread bytes than this, an answer gives the server no further window."""
AGE_S_MAX = 300.0
"""An older connection gets no new streams. Otherwise a balancer could never move its client to another server."""
PING_S = 15.0
"""A connection that was silent for such a period gets a ping, and is closed if the next is silent too.

That finds a frozen process behind an address of several servers within 45 s, as client-go does.
"""


class _Body:
    """The body of an answer, as it arrives. Its methods are a part of those of aiohttp's StreamReader."""

    def __init__(self, stream: Stream) -> None:
        self._stream = stream
        self._unread = bytearray()
        self._changed = asyncio.Event()
        self._has_ended = False
        self._failure: BaseException | None = None

    def is_eof(self) -> bool:
        """Whether the whole body has arrived."""
        return self._has_ended

    async def readany(self) -> bytes:
        """Wait for the next bytes; there are none at the end. Raises what `set_exception` was given."""
        while not (self._unread or self._has_ended or self._failure):
            self._changed.clear()
            await self._changed.wait()
        if self._failure and not self._unread:
            raise self._failure
        data = bytes(self._unread)
        self._unread.clear()
        if len(data) > UNREAD_BYTES_MAX:
            self._stream.throttle(on=False)
        return data

    def feed_data(self, data: bytes) -> None:
        if self._failure:
            return
        self._unread += data
        if len(self._unread) > UNREAD_BYTES_MAX:
            self._stream.throttle(on=True)
        self._changed.set()

    def feed_eof(self) -> None:
        self._has_ended = True
        self._changed.set()

    def set_exception(self, failure: BaseException) -> None:
        self._failure = failure
        self._changed.set()


class StreamResponse:
    """The answer on one HTTP/2 stream. Its attributes and methods are a part of those of aiohttp's response."""

    def __init__(self, connection: _SharedConnection, stream: Stream, url: URL) -> None:
        self.url = url
        self.status = 0
        self.reason = ''
        """HTTP/2 has no reason phrase."""
        self.headers: CIMultiDict[str] = CIMultiDict()
        self.content = _Body(stream)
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
        chunks = []
        while chunk := await self.content.readany():
            chunks.append(chunk)
        return b''.join(chunks)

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
        self.status = final_status(found)
        if self.status:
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


class _SharedConnection(ClientConnection):
    """HTTP/2 on a connection of aiohttp's pool. It closes with its last stream, or with the pool."""

    def __init__(self) -> None:
        super().__init__(LIMITS)
        self._opened_at = self._loop.time()
        self._is_ending = True  # so that `_on_ending` looks whether a stream that closes was the last
        self._silent_periods = 0
        self._silence = self._loop.call_later(PING_S, self._check_silence)

    @property
    def has_room(self) -> bool:
        return super().has_room and self._loop.time() < self._opened_at + AGE_S_MAX

    async def get(self, url: URL, headers: Mapping[str, str]) -> StreamResponse:
        """Send a request, and wait for the headers of its answer. Raises ServerDisconnectedError."""
        named = [(name.lower().encode(), _bytes(value.strip())) for name, value in headers.items()]  # names may repeat
        pseudo = {
            b':method': b'GET',
            b':scheme': b'https',
            b':authority': dict(named)[b'host'],
            b':path': _bytes(url.raw_path_qs),
        }
        try:
            stream = self.open_stream()
        except ConnectionError as e:
            raise aiohttp.ServerDisconnectedError(str(e)) from e
        plain = [field for field in named if field[0] != b'host' and field[0] not in OF_CONNECTION]
        stream.begin([*pseudo.items(), *plain], end=True)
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

    def data_received(self, data: bytes) -> None:
        self._silent_periods = 0
        super().data_received(data)


class SharedRoute:
    """Sends GET requests on shared connections. If the server has no HTTP/2, each gets a connection of its own."""

    def __init__(self, dialer: Dialer | None, plain: ServerRoute) -> None:
        """Both lead to the same server."""
        self._dialer = dialer
        """None if HTTP/2 cannot be used with this server."""
        self._plain = plain
        self._connections: list[_SharedConnection] = []
        self._opening = asyncio.Lock()
        self._failure: aiohttp.ClientError | None = None
        """Why the last connection that failed could not be opened."""

    async def get(
        self, path: str, params: Mapping[str, str], headers: Mapping[str, str]
    ) -> aiohttp.ClientResponse | StreamResponse:
        """Send a request, and follow no redirect. The caller reads or closes the body. Raises ClientError."""
        shared = await self.get_shared(self._plain.url(path, params), headers) if self._dialer else None
        return shared or await self._plain.request('GET', path, params, headers, None)

    async def get_shared(self, url: URL, headers: Mapping[str, str]) -> StreamResponse | None:
        """Like `get`, but sends nothing and returns None if the server has no HTTP/2."""
        await self._plain.model()
        connection = await self._with_room()
        return await connection.get(url, self._plain.headers('GET', headers, None)) if connection else None

    async def _with_room(self) -> _SharedConnection | None:
        """A connection that takes another stream; None if the server has no HTTP/2. Raises ClientError."""
        earlier_failure = self._failure
        async with self._opening:
            if self._dialer is None:
                return None
            self._connections = [connection for connection in self._connections if not connection.failure]
            for connection in self._connections:
                if connection.has_room:
                    return connection
            if self._failure is not None and self._failure is not earlier_failure:
                raise self._failure  # or the waiting requests would each wait for a timeout, one after another
            try:
                return await self._open(self._dialer)
            except aiohttp.ClientError as e:
                self._failure = e
                raise

    async def _open(self, dialer: Dialer) -> _SharedConnection | None:
        dialled = await dialer.dial()
        if dialled is None:
            self._dialer = None
            return None
        connection = _SharedConnection()
        dialled.hand_over(connection)
        self._connections.append(connection)
        return connection


def _bytes(text: str) -> bytes:
    return text.encode(errors='surrogateescape')


def _text(raw: bytes) -> str:
    return raw.decode(errors='surrogateescape')
