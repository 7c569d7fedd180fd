"""Connections for upgrades that reach the API server as requests do: by its proxy, and with its TLS server name."""

from __future__ import annotations

import asyncio
import contextlib
import ssl
from collections.abc import AsyncIterator

import aiohttp

from kclient.kubeconfig import ClientConfig
from kclient.proxies import proxy_for
from kcore.env import Env
from kcore.env.net import Network, ProtocolFactory, RealNetwork
from kcore.network import http
from kcore.network.route import Route, open_route
from kcore.network.socks import add_socks
from kcore.network.upgrade import Duplex


class _Routed(RealNetwork):
    """Leads each connection to the server of one route."""

    def __init__(self, route: Route, opened: contextlib.ExitStack) -> None:
        self._route = route
        self._opened = opened

    async def connect(
        self, factory: ProtocolFactory, host: str, port: int, *, tls: ssl.SSLContext | None = None
    ) -> tuple[asyncio.Transport, asyncio.Protocol]:
        try:
            connection = await self._route.connect()
        except aiohttp.ClientError as e:
            raise OSError(http.failure_text(e)) from None
        self._opened.callback(connection.close)
        if connection.transport is None or connection.protocol is None:
            raise ConnectionResetError('the server closed the connection')
        duplex = factory()
        assert isinstance(duplex, Duplex)
        duplex.adopt(connection.transport, connection.protocol)
        return connection.transport, duplex


@contextlib.asynccontextmanager
async def network_to(server: str, config: ClientConfig) -> AsyncIterator[Network]:
    """A network for `upgrade.dial`, whose connections end with the block."""
    env = Env.real()
    proxy = proxy_for(server, config.proxy)
    if server.startswith('http:') and proxy.startswith('http'):
        proxy = ''  # aiohttp asks such a proxy for no tunnel
    async with http.session(env) as session:
        assert session.connector is not None
        add_socks(session.connector)
        tls = config.ssl_context()
        route = open_route(session, env.clock, server, tls=tls, server_name=config.server_name, proxy=proxy)
        with contextlib.ExitStack() as opened:
            yield _Routed(route, opened)
