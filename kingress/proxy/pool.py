"""The choice of an endpoint, and the kept-alive connections to each."""

import asyncio
import socket
import sys
from collections.abc import Awaitable, Callable, Collection, Sequence
from functools import partial

from kcore.env import openfiles
from kcore.network.endings import connect_socket
from kingress.proxy.backend_tls import check_names, client_context
from kingress.proxy.http1 import Outbox
from kingress.proxy.http1_backend import Http1Backend
from kingress.proxy.http2_backend import STREAMS_MAX, Http2Backend
from kingress.proxy.peers import Caller, Upstream
from kingress.routing.affinity import candidates
from kingress.routing.table import Address, Backend, BackendProtocol

IDLE_S = 4
"""How long an idle connection is kept: less than Node.js and Apache do (5 s), so no request meets one as it closes."""
SHUNNED_S = 3
"""After a failed connect, other endpoints are preferred for this long."""
Dial = Callable[[str, int, socket.SocketKind], Awaitable[socket.socket]]
"""A function that connects to a host and port. It raises OSError."""
Lookup = Callable[[str, str], Sequence[Address]]
"""A function that returns the usable endpoints for a Service and a port name."""


class NoRoom(OSError):
    """No further connection to a backend may be opened. That is no fault of its endpoint."""


class _Connections:
    """The open connections to one endpoint."""

    def __init__(self) -> None:
        self.idle: dict[Http1Backend, int] = {}
        self.shared: list[Http2Backend] = []
        self.all: list[Http1Backend | Http2Backend] = []

    def busy(self) -> int:
        """The connections and streams that carry a request."""
        exclusive = sum(isinstance(one, Http1Backend) and not one.transport.is_closing() for one in self.all)
        return exclusive - len(self.idle) + sum(len(one.streams) for one in self.shared)

    def busy_at_most(self) -> int:
        return len(self.all) + STREAMS_MAX * len(self.shared)


class BackendPool:
    """Chooses endpoints, and keeps the open connections to them."""

    def __init__(self, lookup: Lookup, dial: Dial) -> None:
        self._lookup = lookup
        self.dial = dial
        self.share_max = sys.maxsize
        """The most requests in flight to one backend, so that one which hangs leaves connections for the others."""
        self._connections: dict[tuple[Address, BackendProtocol], _Connections] = {}
        self.outbox = Outbox()
        self._turns: dict[tuple[str, str], int] = {}
        self._shunned: dict[Address, int] = {}

    def endpoints(self, backend: Backend) -> Sequence[Address]:
        return (backend.external,) if backend.external else self._lookup(backend.service, backend.port)

    def shun(self, address: Address) -> None:
        self._shunned[address] = SHUNNED_S

    def choose(self, backend: Backend, affinity: bytes, tried: Collection[Address]) -> Address | None:
        """Pick an endpoint by round robin, among those of `affinity` if it is set; None if all have been tried."""
        found = self.endpoints(backend)
        if tried or self._shunned:
            found = [address for address in found if address not in tried]
            found = [address for address in found if address not in self._shunned] or found
        if len(found) < 2:
            return found[0] if found else None
        if affinity:
            found = candidates(found, affinity, backend.spread)
            if len(found) == 1:
                return found[0]
        key = backend.service, backend.port
        self._turns[key] = turn = self._turns.get(key, 0) + 1
        return found[turn % len(found)]

    def forget(self, service: str) -> None:
        self._turns = {key: turn for key, turn in self._turns.items() if key[0] != service}

    def take(self, address: Address, wire: BackendProtocol, caller: Caller) -> Upstream | None:
        """An upstream on an open connection to the endpoint; None if no connection is free."""
        known = self._connections.get((address, wire))
        if known is None:
            return None
        while known.idle:
            connection = known.idle.popitem()[0]
            if not connection.transport.is_closing():
                connection.caller = caller
                return connection
        for shared in known.shared:
            if shared.has_capacity:
                return shared.open(caller)
        return None

    def check_share(self, backend: Backend) -> None:
        """Raise NoRoom if a backend has its share. Call this only for a new connection: it may count them all."""
        known = [*filter(None, (self._connections.get((address, backend.wire)) for address in self.endpoints(backend)))]
        if all(sum(map(count, known)) >= self.share_max for count in (_Connections.busy_at_most, _Connections.busy)):
            raise NoRoom(f'the backend has its limit of {self.share_max} requests in flight')

    async def connect[P: asyncio.Protocol](
        self, address: Address, wire: BackendProtocol, factory: Callable[[], P], timeout_s: float
    ) -> P:
        """Connect a new protocol to an endpoint, with TLS if the wire has it. Raises OSError."""
        if not openfiles.may_open_for_client():
            raise NoRoom('the proxy is near its limit of open files')
        trust = wire.trust
        tls = client_context(wire) if wire.tls else None
        name = trust.server_name if trust else address[0]
        try:
            async with asyncio.timeout(timeout_s or None):
                sock = await self.dial(*address, socket.SOCK_STREAM)
                protocol = factory()
                transport = await connect_socket(sock, protocol, tls, name)
            if trust and trust.names:
                check_names(transport, trust.names)
        except OSError:
            self.shun(address)
            raise
        return protocol

    async def open(self, address: Address, wire: BackendProtocol, caller: Caller, timeout_s: float) -> Upstream:
        """An upstream on a new connection to the endpoint. Raises OSError."""
        connection = await self.connect(address, wire, partial(_connection, wire, self.outbox), timeout_s)
        if connection.transport.is_closing() or (isinstance(connection, Http2Backend) and not connection.has_capacity):
            connection.transport.abort()
            self.shun(address)
            raise ConnectionResetError('closed at once')
        known = self._connections.setdefault((address, wire), _Connections())
        known.all.append(connection)
        if isinstance(connection, Http2Backend):
            known.shared.append(connection)
            return connection.open(caller)
        connection.caller = caller
        connection.idle = known.idle
        return connection

    def tick(self) -> None:
        """Age the idle connections and the shunned endpoints. Call it once a second."""
        self._shunned = {address: left - 1 for address, left in self._shunned.items() if left}
        for key, known in [*self._connections.items()]:
            for connection in [*known.idle]:
                known.idle[connection] += 1
                if known.idle[connection] >= IDLE_S:
                    connection.abort()
            for shared in known.shared:
                shared.tick()
                if shared.idle_s >= IDLE_S:
                    shared.close()
            known.shared = [shared for shared in known.shared if not shared.transport.is_closing()]
            known.all = [one for one in known.all if not one.transport.is_closing()]
            if not known.all:
                del self._connections[key]

    def close(self) -> None:
        for known in self._connections.values():
            for connection in known.all:
                connection.transport.abort()


def _connection(wire: BackendProtocol, outbox: Outbox) -> Http1Backend | Http2Backend:
    return Http2Backend(tls=wire.tls) if wire.http2 else Http1Backend(outbox)
