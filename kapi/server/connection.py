"""One HTTP/1.1 connection of the API server. aiohttp loops over its requests, with a task for each."""

import asyncio
import contextlib
from collections.abc import Awaitable, Callable
from typing import Any, cast

import structlog
from aiohttp import web

from kapi.flow.turns import FlowReadLimiter
from kcore import tasks
from kcore.network.holders import Holder, Holders
from kcore.network.request_heads import BoundedConnection
from kcore.network.served_request import HttpRequest

log = structlog.get_logger('kapi.listener')

WireResponse = web.StreamResponse | bytes
"""A handler's result.

Bytes are a whole response for a `Connection`, which then stays open. On HTTP/2 they are empty, because the
response has been sent.
"""
Serve = Callable[[HttpRequest], Awaitable[WireResponse]]

HELD_BYTES_MAX = 64 * 1024
"""The most unparsed bytes that are held for a request. Beyond this, the socket is not read."""


class _Sent(web.StreamResponse):
    """What aiohttp gets in place of a response that the connection has written itself."""

    @property
    def keep_alive(self) -> bool:
        return True

    async def prepare(self, request: web.BaseRequest) -> None:
        pass

    async def write_eof(self, data: bytes = b'') -> None:
        pass


_SENT = _Sent()


class Connection(BoundedConnection):
    """aiohttp's protocol, extended to track how long a request's headers have been arriving.

    It also holds a new request unparsed while its flow has had its share of the event-loop turn.
    """

    def __init__(
        self,
        manager: web.Server,
        serve: Serve,
        *,
        holders: Holders,
        multiplex: Callable[[asyncio.Transport], None],
        reads: FlowReadLimiter | None = None,
        **options: Any,
    ) -> None:
        """Set up an HTTP/1.1 connection. `multiplex` takes the transport of a client that has chosen HTTP/2."""
        super().__init__(manager, **options)
        self._serve = serve
        self._holders = holders
        self.holder: Holder | None = None
        """The user for whom the connection counts; None before its first request."""
        self.shortage = ''
        """Why the connection is surplus, if it is."""
        self._multiplex = multiplex
        self._reads = reads
        self._held = b''
        self._has_started = False
        self._last_handler: asyncio.Task[object] | None = None
        self._is_next_queued = False
        """Whether the next request came before the connection waited for it."""
        self.is_full = False
        """Whether the client is so far behind that no more should be written."""
        self.on_left: Callable[[], None] | None = None
        """Called if the client disconnects during the present request."""
        self.flow = ''
        """The flow of the last request; empty before the first one and for exempt flows."""
        self.head_since: float | None = asyncio.get_running_loop().time()
        """When the head of the next request began to arrive; None if none is arriving."""

    def connection_made(self, transport: asyncio.BaseTransport) -> None:
        tls = transport.get_extra_info('ssl_object')
        if tls is not None and tls.selected_alpn_protocol() == 'h2':
            self._multiplex(cast(asyncio.Transport, transport))
        else:
            super().connection_made(transport)

    def connection_lost(self, exc: BaseException | None) -> None:
        super().connection_lost(exc)
        if self.holder is not None:
            self._holders.leave(self.holder)
            self.holder = None
        if self.on_left is not None:
            self.on_left()

    def count_for(self, user: str) -> str:
        """Make a user the holder. Returns the reason if the connection is beyond that user's share."""
        if self.transport is None:
            return ''
        self.holder, shortage = self._holders.enter(user, self.transport)
        return shortage

    def pause_writing(self) -> None:
        self.is_full = True
        super().pause_writing()

    def resume_writing(self) -> None:
        self.is_full = False
        super().resume_writing()

    def data_received(self, data: bytes) -> None:
        if not data:  # aiohttp's own call, with which it lets a paused parser go on
            super().data_received(data)
            return
        if self.head_since is None and not self.busy and self.body.is_eof():
            self.head_since = asyncio.get_running_loop().time()
        if self._held:
            self._held += data
            if len(self._held) >= HELD_BYTES_MAX and self.transport is not None:
                self.transport.pause_reading()
        elif self.busy or not self.flow or self._reads is None or self._reads.may(self.flow):
            self._parse(data)
        else:
            self._held = data
            self._reads.hold(self.flow, self)

    def read(self) -> None:
        """Resume reading, and parse the bytes that were held."""
        held = self._held
        self._held = b''
        if self.transport is None:
            return  # the client left
        if len(held) >= HELD_BYTES_MAX:
            self.transport.resume_reading()  # before the parser runs, which may have its own reason to pause
        self._parse(held)

    def _parse(self, data: bytes) -> None:
        is_waiting = self._last_handler.done() if self._last_handler else self._has_started
        if not is_waiting and self.body.is_eof():
            self._is_next_queued = True
        super().data_received(data)

    async def start(self) -> None:
        self._has_started = True
        with tasks.inlined_subtasks(awaited=True):
            await super().start()

    async def respond(self, request: web.BaseRequest) -> web.StreamResponse:
        """Run the server's handler for a request, in the task that aiohttp has started for it."""
        self._last_handler = asyncio.current_task()
        if self._is_next_queued:
            await asyncio.sleep(0)  # pipelined requests take turns with other connections
            self._is_next_queued = False
        self.head_since = None
        self.begin_request(request)
        try:
            answer = await self._serve(request)
        except ConnectionResetError:  # aiohttp would log it as an error of the server
            self.abort('its client left')
            return web.Response()  # aiohttp needs a response, and drops it
        finally:
            self.on_left = None
            self.end_request()
        if not isinstance(answer, bytes):
            return answer
        if self.transport is not None:
            self.transport.write(answer)
            if self.is_full:
                with contextlib.suppress(ConnectionError):  # the client left, which aiohttp knows
                    await request.writer.drain()
        return _SENT

    def abort(self, why: str) -> None:
        if self.transport is not None:
            log.info('connection was closed', why=why, peer=str(self.transport.get_extra_info('peername')))
            self.transport.abort()
