"""An HTTP/2 request and its response, for handlers that also serve aiohttp's HTTP/1.1.

aiohttp has no public way to make a request object. So the classes here have those of its documented names
that our handlers use. A handler takes an `HttpRequest`, and the type checker then allows only what both kinds have.
"""

import asyncio
from collections.abc import AsyncIterator, Callable, Mapping, Sequence
from email.utils import formatdate
from functools import lru_cache
from http import HTTPStatus
from typing import Any

from aiohttp import HttpVersion, web
from multidict import CIMultiDict, CIMultiDictProxy
from yarl import URL

from kcore.env import RealClock
from kcore.network.http2.fields import OF_CONNECTION, Field, Head
from kcore.network.http2.server import ServerConnection
from kcore.network.http2.streams import Stream

UNREAD_BYTES_MAX = 64 * 1024
"""With more unread bytes than this, a request's body gives the client no further window."""
_WITHOUT_BODY = frozenset({HTTPStatus.NO_CONTENT, HTTPStatus.NOT_MODIFIED})


def http_date() -> str:
    """The header `Date` of a response. As in aiohttp's responses, it is the machine's time."""
    return _formatted(int(RealClock().wall().timestamp()))


@lru_cache(maxsize=1)
def _formatted(second: int) -> str:
    return formatdate(second, usegmt=True)


class RequestBody:
    """The body of a request, as it arrives."""

    def __init__(self, stream: Stream) -> None:
        self.total_bytes = 0
        """How many bytes have arrived."""
        self._stream = stream
        self._unread = bytearray()
        self._changed: asyncio.Event | None = None
        """It is made by the first reader that has to wait. Most requests have none."""

    def is_eof(self) -> bool:
        """Whether the whole body has arrived."""
        return self._stream.is_received

    def at_eof(self) -> bool:
        """Whether the whole body has been read."""
        return self._stream.is_received and not self._unread

    def exception(self) -> ConnectionResetError | None:
        return ConnectionResetError('the stream was reset') if self._stream.was_reset else None

    def read_nowait(self) -> bytes:
        """Take the bytes that have arrived."""
        data = bytes(self._unread)
        self._unread.clear()
        if len(data) > UNREAD_BYTES_MAX:
            self._stream.throttle(on=False)
        return data

    async def iter_any(self) -> AsyncIterator[bytes]:
        """The rest of the body, in the pieces in which it arrives. Raises ConnectionResetError."""
        while not self._stream.was_reset:
            if self._unread:
                yield self.read_nowait()
            elif self._stream.is_received:
                return
            else:
                self._changed = self._changed or asyncio.Event()
                self._changed.clear()
                await self._changed.wait()
        raise ConnectionResetError('the stream was reset')

    __aiter__ = iter_any  # with this, aiohttp's client takes it as the body of a request

    def add(self, data: bytes) -> None:
        self.total_bytes += len(data)
        self._unread += data
        if len(self._unread) > UNREAD_BYTES_MAX:
            self._stream.throttle(on=True)
        self.wake_readers()

    def wake_readers(self) -> None:
        if self._changed is not None:
            self._changed.set()


class StreamRequest:
    """The request on one HTTP/2 stream, and the means to answer it."""

    scheme = 'https'
    version = HttpVersion(2, 0)
    task: asyncio.Task[None]
    """The task that serves the request. The connection sets it."""

    def __init__(self, connection: ServerConnection, stream: Stream, head: Head, *, remote: str | None) -> None:
        self.protocol = connection
        self.stream = stream
        self.remote = remote
        self.method = head.method.decode().upper()
        self.raw_path = head.path.decode(errors='surrogateescape')
        """The path with its query."""
        self.raw_headers = head.headers
        self.headers = _headers(head)
        self.content_length = head.length
        self.content = RequestBody(stream)
        self.transport: _Transport | None = _Transport(stream, connection.transport)
        """None once the client has left."""
        self.on_left: Callable[[], None] | None = None
        self._sends_body = False
        self._has_ended = False

    @property
    def host(self) -> str:
        return self.headers.get('Host', '')

    @property
    def rel_url(self) -> URL:
        path, _, query = self.raw_path.partition('?')
        return URL.build(path=path, query_string=query, encoded=True)

    @property
    def path(self) -> str:
        return self.rel_url.path

    @property
    def can_read_body(self) -> bool:
        return not self.content.at_eof()

    def get_extra_info(self, name: str) -> Any:
        return self.transport.get_extra_info(name) if self.transport is not None else None

    # — the response: either `respond`, or `begin`, any number of `write`, and `end` —

    def respond(self, response: web.Response) -> None:
        """Send a whole response. Raises as `begin` does."""
        body = response.body or b''
        assert isinstance(body, bytes)
        if body or self.method != 'HEAD':  # the handler of a HEAD may not know the length
            response.headers['Content-Length'] = str(len(body))
        self.begin(response.status, response.headers)
        self.end(body)

    def begin(self, status: int, given: Mapping[str, str], *, adds_type: bool = True) -> None:
        """Send the response's headers. adds_type: a body without a media type is declared as binary data.

        Raises ConnectionResetError, and like aiohttp ValueError for a value that would split a header.
        """
        if self.stream.was_reset:
            raise ConnectionResetError('the stream was reset')
        self._sends_body = self.method != 'HEAD' and status not in _WITHOUT_BODY
        headers = CIMultiDict(given)
        headers.setdefault('Date', http_date())
        if status in _WITHOUT_BODY:
            headers.popall('Content-Length', None)
        if adds_type and self._sends_body and headers.get('Content-Length') != '0':
            headers.setdefault('Content-Type', 'application/octet-stream')  # or a browser would guess the type
        fields = [(b':status', b'%d' % status)]
        for name, value in headers.items():
            if '\n' in value or '\r' in value or '\0' in value:
                raise ValueError(f'the header {name} has a forbidden character')
            lower = name.lower().encode()
            if lower not in OF_CONNECTION:
                fields.append((lower, value.strip().encode(errors='surrogateescape')))
        self.stream.begin(fields)

    async def write(self, chunk: bytes) -> None:
        """Send a part of the body, and wait until the client has room for it. Raises ConnectionResetError."""
        if self._sends_body:
            self.stream.send(chunk)
        await self.stream.drain()

    def end(self, chunk: bytes) -> None:
        """Send the last part of the body. Further calls do nothing."""
        if not self._has_ended:
            self._has_ended = True
            self.stream.end(chunk if self._sends_body else b'')

    # — called by the stream —

    def on_data(self, data: bytes) -> None:
        self.content.add(data)

    def on_end(self, trailers: Sequence[Field]) -> None:
        self.content.wake_readers()

    def on_lost(self) -> None:
        self.transport = None
        self.content.wake_readers()
        if self.on_left is not None:
            self.on_left()


HttpRequest = web.BaseRequest | StreamRequest
"""A request of either protocol."""


def send_continue(request: HttpRequest) -> None:
    """Ask for the body, if the client waits for that. Call it before the first read. Source: RFC 9110, 10.1.1."""
    if request.headers.get('Expect', '').lower() != '100-continue' or request.content.is_eof():
        return
    if isinstance(request, StreamRequest):
        request.stream.begin([(b':status', b'100')])
    elif request.transport is not None and request.version >= HttpVersion(1, 1):
        request.transport.write(b'HTTP/1.1 100 Continue\r\n\r\n')


def _headers(head: Head) -> CIMultiDictProxy[str]:
    """A request's headers as HTTP/1.1 would have them. Source: RFC 9113, 8.2.3 and 8.3.1."""
    headers = CIMultiDict([(name.decode(), value.decode(errors='surrogateescape')) for name, value in head.headers])
    if head.authority:
        headers['Host'] = head.authority.decode(errors='surrogateescape')
    if 'Cookie' in headers:
        headers['Cookie'] = '; '.join(headers.getall('Cookie'))
    return CIMultiDictProxy(headers)


class _Transport(asyncio.WriteTransport):
    """One stream as a transport. Closing it resets the stream, and the connection stays."""

    def __init__(self, stream: Stream, below: asyncio.Transport) -> None:
        self._stream = stream
        self._below = below

    def get_extra_info(self, name: str, default: Any = None) -> Any:
        return self._below.get_extra_info(name, default)

    def is_closing(self) -> bool:
        return self._stream.is_closed

    def abort(self) -> None:
        self._stream.reset()

    close = abort
