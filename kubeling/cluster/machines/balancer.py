"""A machine's TCP balancer over all API servers, for kubectl, pods and the machine's own components.

TLS passes through. A machine without power closes no connection, so the balancer tests a server with a new connection
when a request stays unanswered. The kernel of a busy server still accepts that. If the test fails, the server's
connections are closed, and their clients reconnect to another server.

The kernel of a frozen server accepts connections too. A handshake that it leaves unanswered is repeated at another
server, where new connections then go. It loses its other connections when the coordinator reports it as unhealthy.
"""

import asyncio
import contextlib
from collections.abc import Collection, Sequence
from typing import NoReturn

import structlog

from kcore.env import Env
from kcore.network.relay import RelayEnd
from kcore.tasks import start
from kubeling.cluster.settings.layout import host_and_port

log = structlog.get_logger('kctl.balancer')

Address = tuple[str, int]
SILENCE_S = 0.2
"""How long a request may be unanswered before its server is tested with a new connection."""
CONNECT_S, LAST_CONNECT_S = 0.4, 5.0
"""The timeouts for connecting to a server, and for a second attempt after all servers have failed."""
HANDSHAKE_PERIODS = 5
"""After so many periods of SILENCE_S without a first answer on a connection, its server becomes the last choice."""
TESTS_MAX = 25
"""Most tests of a server for one unanswered request. The input of an `exec` may never get an answer."""


class _ServerEnd(RelayEnd):
    def __init__(self, balancer: Balancer, address: Address) -> None:
        super().__init__()
        self._balancer = balancer
        self.address = address
        self.hello: bytes | None = b''
        """What the client has sent of its TLS handshake; None once the server has answered."""

    def data_received(self, data: bytes) -> None:
        self.hello = None
        self._balancer.unanswered.pop(self, None)
        super().data_received(data)

    def connection_lost(self, exc: Exception | None) -> None:
        self._balancer.unanswered.pop(self, None)
        self._balancer.open.discard(self)
        super().connection_lost(exc)


class _ClientEnd(RelayEnd):
    def __init__(self, balancer: Balancer) -> None:
        super().__init__()
        self._balancer = balancer

    def connection_made(self, transport: asyncio.BaseTransport) -> None:
        super().connection_made(transport)
        self._balancer.arrivals.put_nowait(self)

    def data_received(self, data: bytes) -> None:
        if isinstance(self.peer, _ServerEnd):
            self._balancer.unanswered.setdefault(self.peer, 0)
            self._balancer.asked.set()
            if self.peer.hello is not None:
                self.peer.hello += data
        super().data_received(data)

    def start_over(self, hello: bytes) -> None:
        """Drop the server, and send the same bytes to another. Before its answer, TLS carries no request."""
        assert self.peer is not None
        self.peer.peer = None
        self.peer.transport.abort()
        self.peer = None
        self._early = [hello]
        self._balancer.arrivals.put_nowait(self)


class Balancer:
    def __init__(self, env: Env) -> None:
        self._env = env
        self._servers: Sequence[Address] = ()
        self._down: set[Address] = set()
        self._doubted: set[Address] = set()
        """The servers that get new connections only if the others fail. They keep those that they have."""
        self.arrivals: asyncio.Queue[_ClientEnd] = asyncio.Queue()
        self.open: set[_ServerEnd] = set()
        self.unanswered: dict[_ServerEnd, int] = {}
        """Connection → periods of SILENCE_S for which it has waited."""
        self.asked = asyncio.Event()

    def connection(self) -> asyncio.Protocol:
        """Protocol factory of the listening socket."""
        return _ClientEnd(self)

    def update(
        self, servers: Sequence[Address], unhealthy: Collection[Address] = (), doubted: Collection[Address] = ()
    ) -> None:
        """Set the API servers, the preferred one first, and those of them that are unhealthy or may be."""
        self._doubted = set(doubted)
        self._servers = servers
        self._down = set(unhealthy)
        self._close_dead()

    async def run(self) -> NoReturn:
        try:
            async with asyncio.TaskGroup() as group:
                start(group, 'watchdog', self._watchdog())
                while True:
                    start(group, 'connect', self._connect(await self.arrivals.get()))
        finally:
            for end in tuple(self.open):
                end.transport.abort()

    async def _connect(self, client: _ClientEnd) -> None:
        for timeout_s in (CONNECT_S, LAST_CONNECT_S):
            for address in sorted(self._servers, key=lambda server: (server in self._down, server in self._doubted)):
                server = await self._dial(address, timeout_s)
                if server:
                    self.open.add(server)
                    server.attach(client)
                    client.attach(server)
                    return
                self._down.add(address)
        client.transport.abort()

    async def _dial(self, address: Address, timeout_s: float) -> _ServerEnd | None:
        end = _ServerEnd(self, address)
        with contextlib.suppress(OSError):
            async with asyncio.timeout(timeout_s):
                await self._env.net.connect(lambda: end, *address)
            return None if end.transport.is_closing() else end
        return None

    async def _watchdog(self) -> NoReturn:
        while True:
            if not self.unanswered:
                self.asked.clear()
                await self.asked.wait()
            self.unanswered = {end: waited + 1 for end, waited in self.unanswered.items() if waited < TESTS_MAX}
            await asyncio.sleep(SILENCE_S)
            self._move_handshakes()
            await asyncio.gather(*map(self._test, {end.address for end, waited in self.unanswered.items() if waited}))

    def _move_handshakes(self) -> None:
        """Doubt each server with an overdue handshake, and move that if there is a better server."""
        for end, waited in self.unanswered.items():
            if waited >= HANDSHAKE_PERIODS and end.hello and isinstance(end.peer, _ClientEnd):
                self._doubted.add(end.address)
                if set(self._servers) - self._down - self._doubted:
                    end.peer.start_over(end.hello)

    async def _test(self, address: Address) -> None:
        """Test whether a server accepts connections. It gets two attempts, because one packet may be lost."""
        end = await self._dial(address, CONNECT_S) or await self._dial(address, CONNECT_S)
        if end:
            end.transport.close()
        else:
            self._down.add(address)
            self._close_dead()

    def _close_dead(self) -> None:
        """Close the connections to dead servers, unless no server is healthy: then a new connection would not help."""
        healthy = set(self._servers) - self._down
        if healthy and (dead := [end for end in self.open if end.address not in healthy]):
            log.warning('API servers were abandoned', servers=sorted({host_and_port(end.address) for end in dead}))
            for end in dead:
                end.transport.abort()
