"""One HTTP/1.1 connection: aiohttp's parser and requests, served one after another by a single task.

Source of the attributes that start with an underscore: aiohttp 3.14, web_protocol.py.
"""

from __future__ import annotations

import asyncio
import contextlib
from collections.abc import Awaitable, Callable
from typing import Any, cast

import structlog
from aiohttp import EMPTY_PAYLOAD, StreamReader, web
from aiohttp.http import RawRequestMessage, StreamWriter
from aiohttp.web_protocol import ERROR, RequestHandler

from kapi.flow.turns import Reads

log = structlog.get_logger('kapi.listener')

Answer = web.StreamResponse | bytes
"""A handler's result.

Bytes are a whole response, after which the connection stays open. On HTTP/2 they are empty, because the response has
been sent.
"""
Serve = Callable[[web.BaseRequest], Awaitable[Answer]]

HEAD_BYTES_MAX = 1 << 20
"""The size limit of the request line and headers together (Go's figure); more ends the connection."""
HELD_BYTES_MAX = 64 * 1024
"""The most unparsed bytes that are held for a request. Beyond this, the socket is not read."""


class Connection(RequestHandler):
    """aiohttp's protocol, extended to track how long a request's headers have been arriving.

    It also holds a new request unparsed while its flow has had its share of the event-loop turn.
    """

    __slots__ = (
        '_has_paused',
        '_held',
        '_multiplex',
        '_reads',
        '_serve',
        'body',
        'busy',
        'flow',
        'head_bytes',
        'head_since',
    )

    def __init__(
        self,
        manager: web.Server,
        serve: Serve,
        *,
        loop: asyncio.AbstractEventLoop,
        multiplex: Callable[[asyncio.Transport], None],
        reads: Reads | None = None,
        **options: Any,
    ) -> None:
        """Set up an HTTP/1.1 connection. `multiplex` takes the transport of a client that has chosen HTTP/2."""
        super().__init__(manager, loop=loop, **options | {'access_log': None})
        self._serve = serve
        self._multiplex = multiplex
        self._reads = reads
        self._held = b''
        self._has_paused = False
        self.flow = ''
        """The flow of the last request; empty before the first one and for exempt flows."""
        self.busy = False
        self.body: StreamReader = EMPTY_PAYLOAD
        """The body of the last request."""
        self.head_since: float | None = loop.time()
        self.head_bytes = 0

    def connection_made(self, transport: asyncio.BaseTransport) -> None:
        tls = transport.get_extra_info('ssl_object')
        if tls is not None and tls.selected_alpn_protocol() == 'h2':
            self._multiplex(cast(asyncio.Transport, transport))
        else:
            super().connection_made(transport)

    def data_received(self, data: bytes) -> None:
        if not self.busy and self.body.is_eof():
            if self.head_since is None:
                self.head_since = self._loop.time()
                self.head_bytes = 0
            self.head_bytes += len(data)
            if self.head_bytes > HEAD_BYTES_MAX:
                self.abort('head of a request is too large')
                return
        if self._held:
            self._held += data
            if len(self._held) >= HELD_BYTES_MAX:
                self._pause_transport_reading()
        elif self.busy or not self.flow or self._reads is None or self._upgraded or self._reads.may(self.flow):
            self._parse(data)
        else:
            self._held = data
            self._reads.hold(self.flow, self)

    def read(self) -> None:
        """Parse the bytes that were held, and resume reading."""
        held = self._held
        self._held = b''
        if self.transport is None:
            return  # the client left
        self._parse(held)
        if len(held) >= HELD_BYTES_MAX and not (self._reading_paused or self._buffer_paused):
            self._resume_transport_reading()

    def _parse(self, data: bytes) -> None:
        super().data_received(data)
        if self._messages:  # bytes that follow a whole head belong to a body, or to the next request
            self.head_since = None
            self.head_bytes = 0

    def pause_reading(self) -> None:
        self._has_paused = True
        super().pause_reading()

    def resume_reading(self, resume_parser: bool = True) -> None:
        """Resume reading, but only if a large body has paused it.

        aiohttp calls this twice for each body, and would run the parser again each time.
        """
        if self._has_paused:
            super().resume_reading(resume_parser)

    def abort(self, why: str) -> None:
        if self.transport is not None:
            log.info('connection was closed', why=why, peer=str(self.peername))
            self.transport.abort()

    async def start(self) -> None:
        """Serve the connection's requests.

        This replaces aiohttp's loop, which spends a task and two event-loop iterations on each.
        """
        loop = self._loop
        task = asyncio.current_task()
        assert task is not None
        try:
            while not (self._force_close or self._close or task.cancelling()):
                if self._messages:
                    await asyncio.sleep(0)  # pipelined requests take turns with other connections
                else:
                    self._waiter = loop.create_future()
                    await self._waiter
                    self._waiter = None
                if not await self._serve_next(task):
                    break
                self._next_keepalive_close_time = idle_until = loop.time() + self._keepalive_timeout
                if self._keepalive_handle is None:
                    self._keepalive_handle = loop.call_at(idle_until, self._process_keepalive)
        except ConnectionError:
            self.abort('its client left')
        except Exception as e:
            log.error('a connection crashed', exc_info=e)
        finally:
            self.force_close()

    async def _serve_next(self, task: asyncio.Task[None]) -> bool:
        """Serve one request, and return whether the connection can take another."""
        message, self.body = self._messages.popleft()
        if self._parser is not None:
            self._parser.message_consumed()
        if self._buffer_paused and len(self._messages) <= self._msg_queue_resume_size:
            self._resume_reading_if_drained()
        serve = self._serve
        if not isinstance(message, RawRequestMessage):
            serve = self._make_error_handler(message)
            message = ERROR
        request = web.BaseRequest(message, self.body, self, StreamWriter(self, self._loop), task, self._loop)
        self._current_request = request
        self._request_in_progress = True
        try:
            answer = await self._answer(serve, request)
            if not isinstance(answer, bytes):
                answer, reset = await self.finish_response(request, answer, None)
                return not reset and await self._discard_body() and bool(answer.keep_alive)
            if self.transport is None:
                return False
            self.transport.write(answer)
            if self._paused:
                await self._drain_helper()
            return self.body.is_eof() or await self._discard_body()
        finally:
            self._current_request = None
            self._request_in_progress = False
            if self._handler_waiter is not None and not self._handler_waiter.done():
                self._handler_waiter.set_result(None)

    async def _answer(self, serve: Serve, request: web.BaseRequest) -> Answer:
        self.busy = True
        self.head_since = None
        self.head_bytes = 0
        try:
            return await serve(request)
        except web.HTTPException as e:
            return e
        except ConnectionResetError:
            raise
        except Exception as e:
            return self.handle_error(request, 500, e)
        finally:
            self.busy = False

    async def _discard_body(self) -> bool:
        """Discard the rest of the body, and return whether it ended in time.

        A client may not read an early refusal before it has sent everything.
        """
        if not (self.body.is_eof() or self._force_close):
            with contextlib.suppress(TimeoutError, web.RequestPayloadError):
                async with asyncio.timeout(self._lingering_time):
                    while not self.body.is_eof():
                        await self.body.readany()
        return self.body.is_eof()
