"""Forwards queries for external names, unchanged, to the machine's name servers or to those of a stub domain."""

from __future__ import annotations

import asyncio
import socket
from collections.abc import Awaitable, Callable, Sequence
from typing import Any

from kcore.env.net import connected
from kcore.ip import family_of
from knode.network.dns.corefile import MACHINE

PORT = 53
FORWARDS_MAX = 256
"""Most forwarded queries in flight. Clients share them fairly."""
TRY_S = 2.0
"""How long each name server may take before the next one is asked."""
ROUNDS = 2
"""How often each name server is asked."""
HEAD_BYTES = 12

Connect = Callable[[str, int, socket.SocketKind], Awaitable[socket.socket]]
"""Gives a non-blocking socket that is connected to an address and port. Raises OSError."""


class Unanswered(Exception):
    """No server had an answer."""


async def dial(host: str, port: int, kind: socket.SocketKind) -> socket.socket:
    """Connect to a name server from the machine's network. Raises OSError."""
    sock = socket.socket(family_of(host).domain, kind | socket.SOCK_NONBLOCK)
    return await connected(sock, host, port)


class Forwarder:
    """Sends queries to other name servers, and tries them in turn."""

    def __init__(self, servers: Callable[[], list[str]], connect: Connect = dial) -> None:
        """servers: returns entries like `address` or `address#port`. Each query calls it, as a machine may move.

        connect: reaches the servers of stub domains, which may be in the cluster.
        """
        self._servers = servers
        self._connect = connect

    async def ask(self, query: bytes, *, stream: bool, servers: Sequence[str] = (MACHINE,)) -> bytes:
        """Forward a query and return the answer's bytes. stream: use TCP, as the client did. Raises Unanswered."""
        how, kind = (_over_tcp, socket.SOCK_STREAM) if stream else (_over_udp, socket.SOCK_DGRAM)
        ways: list[tuple[str, Connect]] = []
        for given in servers:
            ways += [(one, dial) for one in self._servers()] if given == MACHINE else [(given, self._connect)]
        for server, connect in ways * ROUNDS:
            host, _, port = server.partition('#')
            try:
                async with asyncio.timeout(TRY_S):
                    return await how(await connect(host, int(port or PORT), kind), query)
            except (OSError, TimeoutError, asyncio.IncompleteReadError):
                continue
        raise Unanswered('no name server answers')


class _Asking(asyncio.DatagramProtocol):
    """Waits for the answer to one query over UDP."""

    def __init__(self, query: bytes) -> None:
        self._query = query
        self.answer: asyncio.Future[bytes] = asyncio.get_running_loop().create_future()

    def connection_made(self, transport: Any) -> None:
        transport.sendto(self._query)

    def datagram_received(self, data: bytes, addr: Any) -> None:
        """Accept the server's answer if it has the query's id. Only that server can reach the connected socket."""
        if len(data) >= HEAD_BYTES and data[:2] == self._query[:2] and not self.answer.done():
            self.answer.set_result(data)

    def error_received(self, exc: Exception) -> None:
        if not self.answer.done():
            self.answer.set_exception(exc)


async def _over_udp(sock: socket.socket, query: bytes) -> bytes:
    loop = asyncio.get_running_loop()
    transport, asking = await loop.create_datagram_endpoint(lambda: _Asking(query), sock=sock)
    try:
        return await asking.answer
    finally:
        transport.close()


async def _over_tcp(sock: socket.socket, query: bytes) -> bytes:
    reader, writer = await asyncio.open_connection(sock=sock)
    try:
        writer.write(len(query).to_bytes(2) + query)
        length = int.from_bytes(await reader.readexactly(2))
        return await reader.readexactly(length)
    finally:
        writer.close()
