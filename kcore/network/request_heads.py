"""Limits the bytes of a request's head in aiohttp's server, as Go's servers do.

aiohttp limits only the size of each header and their number, by default to 128. A user with 150 groups needs more
headers, but a higher number alone would let one client fill gigabytes. Source: Go net/http, DefaultMaxHeaderBytes.
"""

import asyncio
from typing import Any, cast

from aiohttp import EMPTY_PAYLOAD, StreamReader, web

from kcore.env.accepting import shed_when_idle

HEAD_BYTES_MAX = 1 << 20
"""The size limit of the request line and headers together. A larger head gets 431, or ends its connection."""
HEADERS_MAX = 10_000
"""A request with more headers gets 400.

Go has no such limit. We need one, because multidict 6 takes quadratic time for headers of one name.
"""
OVERFLOW_S = 1.0
"""The time in which bytes beyond HEAD_BYTES_MAX must turn out to belong to a body, or to several requests."""


class BoundedConnection(web.RequestHandler):
    """A connection of aiohttp's server that takes at most HEAD_BYTES_MAX for the head or the trailers of a request.

    aiohttp does not say in public where a head ends. So this class counts the bytes that bring no visible progress:
    neither a new request nor a part of a body. The server's handler must call `begin_request` and `end_request`.
    """

    __slots__ = '_bytes_without_progress', '_is_websocket', '_overflow_timer', '_task', 'body', 'busy', 'is_in_reserve'

    def __init__(self, manager: web.Server, **options: Any) -> None:
        """Set up a connection of this server. `options` go to aiohttp's `RequestHandler`."""
        options |= {'access_log': None, 'max_headers': HEADERS_MAX}
        super().__init__(manager, loop=asyncio.get_running_loop(), **options)
        self.busy = False
        """Whether a handler is running."""
        self.body: StreamReader = EMPTY_PAYLOAD
        """The body of the last request."""
        self.is_in_reserve = False
        """Whether its descriptor is one of those that the process keeps from clients."""
        self._is_websocket = False
        self._bytes_without_progress = 0
        self._overflow_timer: asyncio.TimerHandle | None = None
        self._task: asyncio.Task[object] | None = None

    async def start(self) -> None:
        self._task = asyncio.current_task()
        try:
            await super().start()
        finally:
            self._task = None

    def connection_made(self, transport: asyncio.BaseTransport) -> None:
        super().connection_made(transport)
        self.is_in_reserve = shed_when_idle(cast(asyncio.Transport, transport), lambda: self.busy)

    def data_received(self, data: bytes) -> None:
        body_bytes = self.body.total_bytes
        super().data_received(data)
        if self._is_websocket or self.body.total_bytes > body_bytes:
            self._bytes_without_progress = 0
            return
        self._bytes_without_progress += len(data)
        # aiohttp itself pauses for a large body or many queued requests. It then also resumes, and we must not.
        if self._bytes_without_progress > HEAD_BYTES_MAX and self.transport is not None and self.transport.is_reading():
            self.transport.pause_reading()
            if self._overflow_timer is None:
                self._wait_for_a_request()

    def connection_lost(self, exc: BaseException | None) -> None:
        if self._overflow_timer is not None:
            self._overflow_timer.cancel()
        if self._task is not None and not self.busy:
            self._task.cancel()  # aiohttp's loop would fail on a request that was parsed but has not begun
        super().connection_lost(exc)

    def begin_request(self, request: web.BaseRequest) -> None:
        """Note that a handler begins to serve this request. Raises HTTPRequestHeaderFieldsTooLarge."""
        may_be_too_large = self._bytes_without_progress > HEAD_BYTES_MAX
        self._bytes_without_progress = 0
        self.body = request.content
        if self._overflow_timer is not None:
            self._overflow_timer.cancel()
            self._overflow_timer = None
            if self.transport is not None:
                self.transport.resume_reading()
        if may_be_too_large and _head_bytes(request) > HEAD_BYTES_MAX:
            raise web.HTTPRequestHeaderFieldsTooLarge
        self.busy = True
        self._is_websocket = 'Upgrade' in request.headers and _opens_websocket(request)

    def end_request(self) -> None:
        self.busy = False
        self._is_websocket = False

    def _wait_for_a_request(self) -> None:
        self._overflow_timer = asyncio.get_running_loop().call_later(OVERFLOW_S, self._refuse_overflow)

    def _refuse_overflow(self) -> None:
        if self.busy and self.body.is_eof():  # pipelined requests cannot begin before this one has ended
            self._wait_for_a_request()
        elif self.transport is not None:
            self.transport.abort()


def _head_bytes(request: web.BaseRequest) -> int:
    return len(request.raw_path) + sum(len(name) + len(value) + len(': \r\n') for name, value in request.raw_headers)


def _opens_websocket(request: web.BaseRequest) -> bool:
    """Whether the bytes after this request's head are WebSocket frames, which have limits of their own."""
    options = [option.strip(' ') for option in request.headers.get('Connection', '').lower().split(',')]
    return request.headers['Upgrade'].lower() == 'websocket' and 'upgrade' in options and not request.body_exists
