"""Serves an aiohttp application on a listener from `Env.net`."""

import ssl
from collections.abc import AsyncIterator, Callable
from contextlib import asynccontextmanager, closing
from functools import partial
from typing import Any

from aiohttp import web
from aiohttp.typedefs import Handler

from kcore.env.net import Network
from kcore.ip import split_address
from kcore.network.request_heads import HEAD_BYTES_MAX, BoundedConnection


@asynccontextmanager
async def serving_app(
    net: Network, app: web.Application, address: str, tls: ssl.SSLContext | None = None, **options: Any
) -> AsyncIterator[tuple[str, int]]:
    """Serve `app` within the block, and yield the bound host and port. Raises OSError when the address is taken.

    `options` go to `running_app`.
    """
    async with running_app(app, **options) as new_connection:
        with closing(await net.listen(new_connection, *split_address(address), tls=tls)) as server:
            yield server.address


@asynccontextmanager
async def running_app(
    app: web.Application, *, shutdown_timeout: float = 60.0, handler_cancellation: bool = False, **options: Any
) -> AsyncIterator[Callable[[], BoundedConnection]]:
    """Run `app` within the block, and yield the protocol factory for its listeners.

    The named arguments go to aiohttp's runner, and `options` to its `RequestHandler`.
    """
    if _report_to_connection not in app.middlewares:  # an application may be served more than once
        app.middlewares.insert(0, _report_to_connection)
    runner = web.AppRunner(app, shutdown_timeout=shutdown_timeout, handler_cancellation=handler_cancellation)
    await runner.setup()
    assert runner.server is not None
    limits = {'max_line_size': HEAD_BYTES_MAX, 'max_field_size': HEAD_BYTES_MAX}
    try:
        yield partial(BoundedConnection, runner.server, **limits | options)
    finally:
        await runner.cleanup()


@web.middleware
async def _report_to_connection(request: web.Request, handler: Handler) -> web.StreamResponse:
    connection = request.protocol
    assert isinstance(connection, BoundedConnection)
    connection.begin_request(request)
    try:
        return await handler(request)
    finally:
        connection.end_request()
