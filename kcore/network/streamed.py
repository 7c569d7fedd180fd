"""A response that a handler writes piece by piece, on either protocol."""

from aiohttp import web
from aiohttp.abc import AbstractStreamWriter

from kcore.network.served_request import HttpRequest, StreamRequest


class Streamed(web.StreamResponse):
    """aiohttp's streamed response. On HTTP/2, aiohttp only holds its status and headers."""

    _http2: StreamRequest | None = None
    _adds_type = True

    async def prepare(self, request: HttpRequest) -> AbstractStreamWriter | None:
        """Send the headers, unless they are sent. Raises ConnectionResetError."""
        if not isinstance(request, StreamRequest):
            return await super().prepare(request)
        if self._http2 is None:
            request.begin(self.status, self.headers, adds_type=self._adds_type)
            self._http2 = request
        return None

    async def write(self, data: bytes | bytearray | memoryview) -> None:
        if self._http2 is None:
            await super().write(data)
        else:
            await self._http2.write(bytes(data))

    async def write_eof(self, data: bytes = b'') -> None:
        if self._http2 is None:
            await super().write_eof(data)
        else:
            self._http2.end(data)


class Relayed(Streamed):
    """Another server's response. If it has no `Content-Type`, it gets none."""

    _adds_type = False
    _has_type = True

    async def prepare(self, request: HttpRequest) -> AbstractStreamWriter | None:
        self._has_type = 'Content-Type' in self.headers
        return await super().prepare(request)

    async def _write_headers(self) -> None:
        if not self._has_type:  # aiohttp has put in its default, and has no option against that
            self.headers.popall('Content-Type', None)
        await super()._write_headers()
