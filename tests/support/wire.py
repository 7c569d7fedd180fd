"""Servers that answer in awkward but legal ways, for tests of HTTP clients."""

import asyncio
import gzip
import ssl
from collections.abc import AsyncIterator, Awaitable, Callable
from contextlib import asynccontextmanager
from typing import Any

import orjson
from aiohttp import web

from kcore.env.net import RealNetwork
from kcore.network.serving import serving_app

PIECES = 20


async def awkward_json(request: web.BaseRequest, document: Any) -> web.StreamResponse:
    """A JSON response with a long header, compressed if the client allows it, and sent in separate pieces."""
    body = orjson.dumps(document)
    response = web.StreamResponse(headers={'Content-Type': 'application/json', 'Content-Security-Policy': 'x' * 20_000})
    if 'gzip' in request.headers.get('Accept-Encoding', ''):
        body = gzip.compress(body)
        response.headers['Content-Encoding'] = 'gzip'
    await response.prepare(request)
    step = len(body) // PIECES + 1
    for at in range(0, len(body), step):
        await response.write(body[at : at + step])
        await asyncio.sleep(0)
    return response


@asynccontextmanager
async def server(
    handle: Callable[[web.Request], Awaitable[web.StreamResponse]], tls: ssl.SSLContext | None = None
) -> AsyncIterator[int]:
    """Serve the handler on 127.0.0.1 during the block, and yield the port."""
    app = web.Application()
    app.router.add_route('*', '/{path:.*}', handle)
    async with serving_app(RealNetwork(), app, '127.0.0.1:0', tls, shutdown_timeout=0.1) as (_, port):
        yield port
