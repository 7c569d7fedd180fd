"""aiohttp's own loop over the requests of an HTTP/1.1 connection, for the releases that were not tested."""

import asyncio
import contextlib

from aiohttp import web

from kapi.server.connection import Connection
from kcore import tasks


class _Sent(web.StreamResponse):
    """What aiohttp gets in place of a response that the handler has written itself."""

    @property
    def keep_alive(self) -> bool:
        return True

    async def prepare(self, request: web.BaseRequest) -> None:
        pass

    async def write_eof(self, data: bytes = b'') -> None:
        pass


_SENT = _Sent()


class PublicConnection(Connection):
    """A connection with a task for each request.

    In a test it takes the same turns of the loop as a `QuickConnection`, so that a seed gives the same order on both.
    """

    _has_started = False
    _last_handler: asyncio.Task[object] | None = None
    _is_next_queued = False
    """Whether the next request came before the connection waited for it."""

    async def start(self) -> None:
        self._has_started = True
        with tasks.inlined_subtasks(awaited=True):
            await super().start()

    def _parse(self, data: bytes) -> None:
        is_waiting = self._last_handler.done() if self._last_handler else self._has_started
        if not is_waiting and self.body.is_eof():
            self._is_next_queued = True
        super()._parse(data)

    async def respond(self, request: web.BaseRequest) -> web.StreamResponse:
        """Serve a request in the task that aiohttp has started for it."""
        self._last_handler = asyncio.current_task()
        if self._is_next_queued:
            await asyncio.sleep(0)  # pipelined requests take turns with other connections
            self._is_next_queued = False
        try:
            answer = await self.serve(request)
        except ConnectionResetError:  # aiohttp would log it as an error of the server
            self.abort('its client left')
            return web.Response()  # aiohttp needs a response, and drops it
        if not isinstance(answer, bytes):
            return answer
        if self.transport is not None:
            self.transport.write(answer)
            if self.is_full:
                with contextlib.suppress(ConnectionError):  # the client left, which aiohttp knows
                    await request.writer.drain()
        return _SENT


async def serve_on_its_connection(request: web.BaseRequest) -> web.StreamResponse:
    """The handler of aiohttp's server."""
    connection = request.protocol
    assert isinstance(connection, PublicConnection)
    return await connection.respond(request)
