"""Forwards queries for external names, unchanged, to the machine's name servers or to those of a stub domain."""

import asyncio
import socket
from collections.abc import Awaitable, Callable, Sequence
from dataclasses import dataclass
from typing import NoReturn

from kcore.env.net import connect_or_close
from kcore.ip import family_of
from knode.network.dns.corefile import MACHINE

PORT = 53
FORWARDS_MAX = 256
"""Most forwarded queries in flight. Clients share them fairly."""
TRY_S = 2.0
"""How long each name server may take before the next one is asked."""
ROUNDS = 2
"""How often each name server is asked."""
LATE_S = 0.5
"""A server whose answer takes longer is probed. The delay may also be the fault of the name's own servers."""
PROBE_S = 1.0
"""How long a probe may take. With LATE_S it is less than TRY_S, so the next query already avoids a dead server."""
PROBE = bytes.fromhex('4b4c 0100 0001 0000 0000 0000 00 0002 0001')
"""A recursive query for the name servers of the root zone, with which CoreDNS checks health too."""
HEAD_BYTES = 12
DATAGRAM_BYTES_MAX = 65_535
FAILURES = (OSError, asyncio.IncompleteReadError)

Connect = Callable[[str, int, socket.SocketKind], Awaitable[socket.socket]]
"""Gives a non-blocking socket that is connected to an address and port. Raises OSError."""


class Unanswered(Exception):
    """No server had an answer."""


async def dial(host: str, port: int, kind: socket.SocketKind) -> socket.socket:
    """Connect to a name server from the machine's network. Raises OSError."""
    sock = socket.socket(family_of(host).domain, kind | socket.SOCK_NONBLOCK)
    return await connect_or_close(sock, host, port)


@dataclass(frozen=True, slots=True)
class _Upstream:
    """A name server, and how it is reached. A firewall may pass only one of UDP and TCP."""

    server: str
    connect: Connect
    stream: bool

    async def ask(self, query: bytes, timeout_s: float) -> bytes:
        """Raises FAILURES, of which TimeoutError is one."""
        host, _, port = self.server.partition('#')
        how, kind = (_over_tcp, socket.SOCK_STREAM) if self.stream else (_over_udp, socket.SOCK_DGRAM)
        async with asyncio.timeout(timeout_s):
            return await how(await self.connect(host, int(port or PORT), kind), query)


class DnsForwarder:
    """Sends queries to other name servers. It tries them in turn, and those that have failed a probe last."""

    def __init__(self, servers: Callable[[], list[str]], connect: Connect = dial) -> None:
        """servers: returns entries like `address` or `address#port`. Each query calls it, as a machine may move.

        connect: reaches the servers of stub domains, which may be in the cluster.
        """
        self._servers = servers
        self._connect = connect
        self._silent: set[_Upstream] = set()
        self._doubted: dict[_Upstream, None] = {}
        """The servers whose probe is due or under way."""
        self._has_doubts = asyncio.Event()

    async def ask(self, query: bytes, *, stream: bool, servers: Sequence[str] = (MACHINE,)) -> bytes:
        """Forward a query and return the answer's bytes. stream: use TCP, as the client did. Raises Unanswered."""
        upstreams: list[_Upstream] = []
        for given in servers:
            if given == MACHINE:
                upstreams += [_Upstream(one, dial, stream) for one in self._servers()]
            else:
                upstreams.append(_Upstream(given, self._connect, stream))
        for upstream in filter(self._silent.__contains__, upstreams):
            self._doubt(upstream)  # it may be back, and know names that the others lack
        for upstream in sorted(upstreams, key=self._silent.__contains__) * ROUNDS:
            late = asyncio.get_running_loop().call_later(LATE_S, self._doubt, upstream)
            try:
                return await upstream.ask(query, TRY_S)
            except FAILURES:
                continue
            finally:
                late.cancel()
        raise Unanswered('no name server answers')

    def _doubt(self, upstream: _Upstream) -> None:
        self._doubted[upstream] = None
        self._has_doubts.set()

    async def run(self) -> NoReturn:
        """Probe the servers that are in doubt, until cancelled. Without queries nothing is sent."""
        while True:
            await self._has_doubts.wait()
            self._has_doubts.clear()
            await asyncio.gather(*map(self._probe, list(self._doubted)))

    async def _probe(self, upstream: _Upstream) -> None:
        try:
            await upstream.ask(PROBE, PROBE_S)
        except FAILURES:
            self._silent.add(upstream)
        else:
            self._silent.discard(upstream)
        del self._doubted[upstream]


async def _over_udp(sock: socket.socket, query: bytes) -> bytes:
    """The first answer that has the query's id. Only the server can reach the connected socket."""
    loop = asyncio.get_running_loop()
    with sock:
        sock.send(query)
        while True:
            answer = await loop.sock_recv(sock, DATAGRAM_BYTES_MAX)
            if len(answer) >= HEAD_BYTES and answer[:2] == query[:2]:
                return answer


async def _over_tcp(sock: socket.socket, query: bytes) -> bytes:
    reader, writer = await asyncio.open_connection(sock=sock)
    try:
        writer.write(len(query).to_bytes(2) + query)
        length = int.from_bytes(await reader.readexactly(2))
        return await reader.readexactly(length)
    finally:
        writer.close()
