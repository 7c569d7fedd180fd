"""Lets aiohttp open its connections through any `Network`."""

from __future__ import annotations

import ssl
from collections.abc import Callable
from typing import Any

import aiohttp
from aiohttp.client_proto import ResponseHandler

from kcore.env.net import Network


class NetworkConnector(aiohttp.BaseConnector):
    """Opens its connections with `Network.connect`. `tls` makes the context for https."""

    def __init__(self, net: Network, tls: Callable[[], ssl.SSLContext] | None = None, **options: Any) -> None:
        super().__init__(**options)
        self._net = net
        self._tls = tls

    async def _create_connection(self, req: aiohttp.ClientRequest, traces: Any, timeout: Any) -> ResponseHandler:
        return await connect(self._net, req, self._factory(), self._tls() if self._tls and req.is_ssl() else None)


async def connect(
    net: Network, request: aiohttp.ClientRequest, protocol: ResponseHandler, tls: ssl.SSLContext | None = None
) -> ResponseHandler:
    try:
        await net.connect(lambda: protocol, request.host, request.port or 0, tls=tls)
    except OSError as e:
        raise aiohttp.ClientConnectorError(request.connection_key, e) from e
    return protocol
