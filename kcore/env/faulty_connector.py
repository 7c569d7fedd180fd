"""aiohttp's connection pool on a network with faults. See `kcore.env.faulty`."""

import asyncio
from typing import Any, Protocol, cast

import aiohttp
from aiohttp.client_proto import ResponseHandler

from kcore.env.connector import address_of


class LinkedNetwork(Protocol):
    """A network that can put a connection on a link, although another has opened it."""

    async def until_dialled(self, host: str, port: int, *, has_tls: bool) -> None: ...

    def over_link(self, protocol: asyncio.Protocol, host: str, port: int) -> asyncio.Protocol: ...


class FaultyConnector(aiohttp.TCPConnector):
    """Opens connections as aiohttp does, and then puts those with TLS on their links.

    Only the opening of a plain connection meets the faults, because the loop can start TLS only on its own transport.
    `kcore.network.dialer` does that, and then asks `net` for the link.
    """

    def __init__(self, net: LinkedNetwork, **options: Any) -> None:
        super().__init__(**options)
        self.net = net

    async def _create_connection(self, req: aiohttp.ClientRequest, traces: Any, timeout: Any) -> ResponseHandler:
        host, port = address_of(req)
        async with asyncio.timeout(timeout.sock_connect):
            await self.net.until_dialled(host, port, has_tls=req.is_ssl())
        protocol = await super()._create_connection(req, traces, timeout)
        linked = self.net.over_link(cast(asyncio.Protocol, protocol), host, port) if req.is_ssl() else protocol
        if linked is not protocol and (transport := protocol.transport):
            transport.set_protocol(linked)
            linked.connection_made(transport)
        return protocol
