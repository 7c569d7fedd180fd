"""Lets aiohttp open its connections through any `Network`."""

import asyncio
import ssl
from collections.abc import Callable
from typing import Any

import aiohttp
from aiohttp.client_proto import ResponseHandler

from kcore.env import aiohttp_internals
from kcore.env.net import Network


class NetworkConnector(aiohttp.BaseConnector):
    """Opens its connections with `Network.connect`. `tls` makes the context for https."""

    def __init__(self, net: Network, tls: Callable[[], ssl.SSLContext] | None = None, **options: Any) -> None:
        super().__init__(**options)
        self._net = net
        self._tls = tls

    async def _create_connection(self, req: aiohttp.ClientRequest, traces: Any, timeout: Any) -> ResponseHandler:
        return await connect(self._net, req, new_protocol(self), self._tls() if self._tls and req.is_ssl() else None)


def new_protocol(connector: aiohttp.BaseConnector) -> ResponseHandler:
    """The protocol for a new connection, which `_create_connection` returns. aiohttp documents that method."""
    if aiohttp_internals.ALLOWED:
        return connector._factory()  # `kcore.network.http.session` has replaced it
    return ResponseHandler(asyncio.get_running_loop())


def address_of(request: aiohttp.ClientRequest) -> tuple[str, int]:
    """The host and port of a request's server."""
    return request.url.raw_host or '', request.url.port or 0


async def connect(
    net: Network, request: aiohttp.ClientRequest, protocol: ResponseHandler, tls: ssl.SSLContext | None = None
) -> ResponseHandler:
    try:
        await net.connect(lambda: protocol, *address_of(request), tls=tls)
    except OSError as e:
        raise aiohttp.ClientConnectorError(request.connection_key, e) from e
    return protocol
