"""Connections through SOCKS proxies, which aiohttp does not know."""

from __future__ import annotations

import asyncio
import ssl
from functools import partial
from socket import socket
from typing import TYPE_CHECKING, Any

import aiohttp
from yarl import URL

from kcore.env.connector import address_of, new_protocol
from kcore.ip import join_address
from kcore.network.proxies import PROXY_PORTS, SOCKS_SCHEMES

if TYPE_CHECKING:
    from aiohttp.client_proto import ResponseHandler


def add_socks(connector: aiohttp.BaseConnector) -> None:
    """Let a connector open the connections of the requests whose proxy is a SOCKS proxy."""
    as_before = connector._create_connection

    async def create(req: aiohttp.ClientRequest, traces: Any, timeout: Any) -> ResponseHandler:
        if req.proxy is None or req.proxy.scheme not in SOCKS_SCHEMES:
            return await as_before(req, traces, timeout)
        host, port = address_of(req)
        tls: dict[str, Any] = {'ssl': req.ssl, 'server_hostname': req.server_hostname or host} if req.is_ssl() else {}
        factory = partial(new_protocol, connector)
        try:
            opened = await connect_through_socks(req.proxy, host, port)
            _, protocol = await asyncio.get_running_loop().create_connection(factory, sock=opened, **tls)
        except ssl.CertificateError as e:
            raise aiohttp.ClientConnectorCertificateError(req.connection_key, e) from e
        except OSError as e:
            raise aiohttp.ClientConnectionError(f'socks connect tcp {join_address(host, port)}: {e}') from e
        return protocol

    connector._create_connection = create  # type: ignore[method-assign]


async def connect_through_socks(proxy: URL, host: str, port: int) -> socket:
    """A connection through a SOCKS proxy, which resolves the name. Raises OSError."""
    from python_socks import ProxyError, ProxyType  # noqa: PLC0415 — few machines have such a proxy
    from python_socks.async_.asyncio import Proxy  # noqa: PLC0415

    proxy_host = proxy.host or ''
    proxy_port = proxy.port or PROXY_PORTS[proxy.scheme]
    socks = Proxy(ProxyType.SOCKS5, proxy_host, proxy_port, proxy.user, proxy.password, rdns=True)
    try:
        return await socks.connect(host, port)
    except ProxyError as e:
        raise OSError(f'proxy {join_address(proxy_host, proxy_port)}: {e}') from e
