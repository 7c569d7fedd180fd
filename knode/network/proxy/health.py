"""A Service's health check port: tells load balancers whether this node has endpoints of it.

Source: pkg/proxy/healthcheck/service_health.go. One short answer to whatever is asked, then the connection ends.
"""

import asyncio
from typing import Any

import orjson
from aiohttp import web

from knode.network.proxy.model import Address, Health
from knode.network.proxy.sockets import listen_tcp

HEADERS_MAX = 32
"""A request with more headers, or with one of more than aiohttp's 8 KiB, gets 400."""
PATIENCE_S = 5.0
"""A request that is not complete after this time is not answered."""


class HealthPort:
    def __init__(self, address: Address, health: Health) -> None:
        """Listen at the address. Raises OSError."""
        self.health = health
        self._sock = listen_tcp(address)
        self._server: asyncio.Server | None = None

    async def start(self) -> None:
        loop = asyncio.get_running_loop()
        http = web.Server(self._answer)
        self._server = await loop.create_server(lambda: _BriefConnection(http), sock=self._sock)

    def close(self) -> None:
        if self._server is None:
            self._sock.close()
        else:  # asyncio leaks a connection that it has accepted in the iteration in which its server closes
            self._server.get_loop().remove_reader(self._sock)
            self._server.get_loop().call_soon(self._server.close)

    async def _answer(self, request: web.BaseRequest) -> web.Response:
        namespace, _, name = self.health.service.partition('/')
        body = orjson.dumps(
            {
                'service': {'namespace': namespace, 'name': name},
                'localEndpoints': self.health.local,
                'serviceProxyHealthy': True,
            }
        )
        response = web.Response(body=body, status=200 if self.health.local else 503, content_type='application/json')
        response.headers['X-Content-Type-Options'] = 'nosniff'
        response.headers['X-Load-Balancing-Endpoint-Weight'] = str(self.health.local)
        response.force_close()
        return response


class _BriefConnection(web.RequestHandler):
    """A connection of aiohttp that ends after PATIENCE_S, whatever its client sends."""

    def __init__(self, http: web.Server) -> None:
        loop = asyncio.get_running_loop()
        options: dict[str, Any] = {'access_log': None, 'max_headers': HEADERS_MAX, 'auto_decompress': False}
        super().__init__(http, loop=loop, **options)
        self._deadline = loop.call_later(PATIENCE_S, self.force_close)

    def connection_lost(self, exc: BaseException | None) -> None:
        self._deadline.cancel()
        super().connection_lost(exc)
