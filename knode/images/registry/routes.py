"""The ways to a registry that aiohttp lacks: SOCKS, the cluster's private network, and names below `.localhost`."""

from __future__ import annotations

import asyncio
import socket
import ssl
from collections.abc import Awaitable
from functools import partial
from typing import TYPE_CHECKING, Any

import aiohttp

from kcore.env.connector import address_of, new_protocol
from kcore.ip import join_address
from kcore.network.proxies import SOCKS_SCHEMES
from kcore.network.socks import connect_through_socks
from knode.images.registry.proxies import proxy_of
from knode.node.localhost import is_below_localhost

if TYPE_CHECKING:
    from aiohttp.client_proto import ResponseHandler

    from knode.network.netns.node import NodeNetwork


def add_routes(connector: aiohttp.BaseConnector, node: NodeNetwork | None) -> None:
    """Add these ways to a connector. node: the private network, if any, which leads to a registry in a pod."""
    directly = connector._create_connection

    async def create(req: aiohttp.ClientRequest, traces: Any, timeout: Any) -> ResponseHandler:
        proxy = proxy_of(req.url)
        host, port = address_of(req)
        opening: Awaitable[socket.socket] | None
        if is_below_localhost(host):
            opening = None
        elif proxy is not None and proxy.scheme in SOCKS_SCHEMES:
            opening = connect_through_socks(proxy, host, port)
        elif proxy is None and node is not None and node.covers(host):
            opening = node.connect(host, port)
        else:
            return await directly(req, traces, timeout)
        factory = partial(new_protocol, connector)
        tls: dict[str, Any] = {'ssl': req.ssl, 'server_hostname': host} if req.is_ssl() else {}
        try:
            async with asyncio.timeout(timeout.sock_connect):
                way: dict[str, Any] = {'sock': await opening} if opening else {'host': 'localhost', 'port': port}
                made = await asyncio.get_running_loop().create_connection(factory, **way, **tls)
        except ssl.CertificateError as e:
            raise aiohttp.ClientConnectorCertificateError(req.connection_key, e) from e
        except OSError as e:
            raise aiohttp.ClientConnectionError(f'dial tcp {join_address(host, port)}: {str(e) or "no answer"}') from e
        return made[1]

    connector._create_connection = create  # type: ignore[method-assign]
