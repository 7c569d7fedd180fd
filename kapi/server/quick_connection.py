"""A cheaper loop over the requests of an HTTP/1.1 connection, for the tested releases of aiohttp.

Source of the attributes that start with an underscore: aiohttp 3.14.5, web_protocol.py.
"""

import asyncio
import contextlib
from collections.abc import Awaitable, Callable

import aiohttp
import structlog
from aiohttp import web

from kapi.server.connection import Connection, WireResponse

log = structlog.get_logger('kapi.listener')

_ServeHttp1 = Callable[[web.BaseRequest], Awaitable[WireResponse]]


class QuickConnection(Connection):
    """A connection whose requests are served one after another by a single task."""

    __slots__ = ()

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
        serve: _ServeHttp1 = self.serve
        if not isinstance(message, aiohttp.http.RawRequestMessage):
            serve = self._make_error_handler(message)
            message = aiohttp.web_protocol.ERROR
        writer = aiohttp.http.StreamWriter(self, self._loop)
        request = web.BaseRequest(message, self.body, self, writer, task, self._loop)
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
            if self.is_full:
                await writer.drain()
            return self.body.is_eof() or await self._discard_body()
        finally:
            self._current_request = None
            self._request_in_progress = False
            if self._handler_waiter is not None and not self._handler_waiter.done():
                self._handler_waiter.set_result(None)

    async def _answer(self, serve: _ServeHttp1, request: web.BaseRequest) -> WireResponse:
        try:
            return await serve(request)
        except web.HTTPException as e:
            return e
        except ConnectionResetError:
            raise
        except Exception as e:
            return self.handle_error(request, 500, e)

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
