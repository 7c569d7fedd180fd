"""Serves an aiohttp application on a listener from `Env.net`."""

from __future__ import annotations

import ssl
from collections.abc import AsyncIterator
from contextlib import asynccontextmanager, closing
from typing import Any

from aiohttp import web

from kcore.env.net import Network
from kcore.ip import split_address


@asynccontextmanager
async def serving(
    net: Network, app: web.Application, address: str, tls: ssl.SSLContext | None = None, **options: Any
) -> AsyncIterator[tuple[str, int]]:
    """Serve `app` within the block, and yield the bound host and port. Raises OSError when the address is taken.

    `options` go to aiohttp's runner.
    """
    runner = web.AppRunner(app, access_log=None, **options)
    await runner.setup()
    assert runner.server is not None
    try:
        with closing(await net.listen(runner.server, *split_address(address), tls=tls)) as server:
            yield server.address
    finally:
        await runner.cleanup()
