"""Connections for upgrades that reach the API server as requests do: by its proxy, and with its TLS server name."""

import asyncio
import contextlib
import ssl
from collections.abc import AsyncIterator

import aiohttp
from yarl import URL

from kclient.kubeconfig import ClientConfig
from kclient.proxies import proxy_for
from kcore.env import Env
from kcore.env.net import Network, ProtocolFactory, RealNetwork
from kcore.ip import join_address
from kcore.network import http, switching
from kcore.network.route import ServerRoute, open_route
from kcore.network.socks import add_socks
from kcore.network.trust import foreign_client


class NotConnected(OSError):
    """The server has got nothing, so another one may be asked."""


class _Routed(RealNetwork):
    """Leads each connection to the server of one route."""

    def __init__(self, route: ServerRoute, opened: contextlib.ExitStack) -> None:
        self._route = route
        self._opened = opened

    async def connect(
        self, factory: ProtocolFactory, host: str, port: int, *, tls: ssl.SSLContext | None = None
    ) -> tuple[asyncio.Transport, asyncio.Protocol]:
        try:
            connection = await self._route.connect()
        except aiohttp.ClientError as e:
            raise NotConnected(http.failure_text(e)) from None
        self._opened.callback(connection.close)
        if connection.transport is None or connection.protocol is None:
            raise NotConnected('the server closed the connection')
        duplex = factory()
        assert isinstance(duplex, switching.DuplexStream)
        duplex.adopt(connection.transport, connection.protocol)
        return connection.transport, duplex


class _Tunnelled(RealNetwork):
    """Leads each connection to a server without TLS through an HTTP proxy, which aiohttp would ask for no tunnel."""

    def __init__(self, proxy: URL) -> None:
        self._proxy = proxy

    async def connect(
        self, factory: ProtocolFactory, host: str, port: int, *, tls: ssl.SSLContext | None = None
    ) -> tuple[asyncio.Transport, asyncio.Protocol]:
        proxy = self._proxy
        target = join_address(host, port)
        headers = [('Host', target)]
        if proxy.user is not None:
            headers.append(('Proxy-Authorization', aiohttp.encode_basic_auth(proxy.user, proxy.password or '')))
        way = switching.Address(
            proxy.host or '', proxy.port or 0, foreign_client() if proxy.scheme == 'https' else None
        )
        try:
            async with asyncio.timeout(http.CONNECT_TIMEOUT_S):
                answer = await switching.dial_upgrade(RealNetwork(), way, ('CONNECT', target), headers)
        except OSError as e:
            raise NotConnected(f'proxy {join_address(way.host, way.port)}: {str(e) or "timed out"}') from None
        if answer.status != 200:
            answer.connection.close()
            raise NotConnected(f'the proxy has answered with {answer.status}')
        protocol = factory()
        return answer.connection.hand_over(protocol), protocol


@contextlib.asynccontextmanager
async def network_to(server: str, config: ClientConfig) -> AsyncIterator[Network]:
    """A network for `dial_upgrade`, to be used within the block. Its `connect` raises NotConnected."""
    env = Env.real()
    proxy = proxy_for(server, config.proxy)
    if server.startswith('http:') and proxy.startswith('http'):
        yield _Tunnelled(URL(proxy))
        return
    async with http.session(env) as session:
        assert session.connector is not None
        add_socks(session.connector)
        tls = config.ssl_context()
        route = open_route(session, env.clock, server, tls=tls, server_name=config.server_name, proxy=proxy)
        with contextlib.ExitStack() as opened:
            yield _Routed(route, opened)
