"""UDP listeners. Each client has a flow, which stays with one endpoint and has its own socket toward it."""

import contextlib
import socket
from collections.abc import Callable, Mapping
from dataclasses import dataclass
from functools import partial
from random import Random

import structlog

from kcore.env.readiness import ReadinessWatcher, watch_readable
from kcore.ip import family_of
from kcore.shares import Shares
from kcore.tasks import start_detached
from kingress.proxy.pool import BackendPool
from kingress.proxy.streams import choose_backend
from kingress.routing.table import Address, Backend, PortSite

log = structlog.get_logger('kingress.proxy')

IDLE_S = 30
"""A flow ends when neither side has sent anything for this long, as in the Service proxy."""
DATAGRAM_BYTES_MAX = 65_535
READ_AT_ONCE = 64
"""The most datagrams taken from one socket before others have their turn, or kept while a flow connects."""


@dataclass(slots=True, eq=False)
class _Port:
    sock: socket.socket
    site: PortSite

    def reply(self, peer: Address, data: bytes) -> None:
        with contextlib.suppress(OSError):  # the buffer is full, and datagrams may be lost
            self.sock.sendto(data, peer)


class _Flow:
    """The datagrams between one client and one endpoint."""

    def __init__(self, pool: BackendPool, backend: Backend, address: Address, reply: Callable[[bytes], None]) -> None:
        self._pool = pool
        self.backend = backend
        self.address = address
        self._reply = reply
        self._sock: socket.socket | None = None
        self._watcher: ReadinessWatcher | None = None
        self._waiting: list[bytes] = []
        self.idle_s = 0
        self.is_closed = False
        self._task = start_detached('flow', self._connect())

    async def _connect(self) -> None:
        try:
            self._sock = await self._pool.dial(*self.address, socket.SOCK_DGRAM)
        except OSError as e:
            self._fail(e)
            return
        self._watcher = watch_readable(self._sock, partial(self._read, self._sock))
        waiting, self._waiting = self._waiting, []
        for data in waiting:
            self.send(data)

    def send(self, data: bytes) -> None:
        self.idle_s = 0
        if self._sock is None:
            if len(self._waiting) < READ_AT_ONCE:
                self._waiting.append(data)
            return
        try:
            self._sock.send(data)
        except BlockingIOError:
            return
        except OSError as e:
            self._fail(e)

    def _read(self, sock: socket.socket) -> None:
        self.idle_s = 0
        try:
            for _ in range(READ_AT_ONCE):
                self._reply(sock.recv(DATAGRAM_BYTES_MAX))
        except BlockingIOError:
            return
        except OSError as e:
            self._fail(e)

    def _fail(self, error: OSError) -> None:
        """End the flow, so that the client's next datagram goes to another endpoint."""
        log.debug('datagram not relayed', service=self.backend.service, err=str(error))
        self._pool.shun(self.address)
        self.close()

    def close(self) -> None:
        self.is_closed = True
        self._task.cancel()
        if self._watcher is not None:
            self._watcher.close()
        if self._sock is not None:
            self._sock.close()
            self._sock = None


class Datagrams:
    """The proxy's UDP sockets. Processes share a port, and the kernel keeps a client with one of them."""

    def __init__(self, pool: BackendPool, rng: Random, flows_max: int, true_client: Callable[[str], str]) -> None:
        """flows_max: beyond it, the client with the most flows loses the one in which it has been silent longest."""
        self._pool = pool
        self._rng = rng
        self.flows_max = flows_max
        self._true_client = true_client
        self._ports: dict[Address, _Port] = {}
        self._watchers: dict[Address, ReadinessWatcher] = {}
        self.flows: dict[tuple[_Port, Address], _Flow] = {}
        self._shares = Shares[tuple[_Port, Address]]()

    def serve(self, sites: Mapping[Address, PortSite]) -> dict[Address, OSError]:
        """Switch to these sites. Returns the addresses that cannot be bound."""
        for address in self._ports.keys() - sites.keys():
            port = self._ports.pop(address)
            port.site = PortSite()
            self._watchers.pop(address).close()
            port.sock.close()
        failed = {}
        for address, site in sites.items():
            try:
                if address not in self._ports:
                    self._listen(address, site)
                self._ports[address].site = site
            except OSError as e:
                failed[address] = e
        for (port, peer), flow in [*self.flows.items()]:
            backends = port.site.stream.backends if port.site.stream else ()
            is_routed = any((one.service, one.port) == (flow.backend.service, flow.backend.port) for one in backends)
            if not is_routed or not port.site.admits(self._true_client(peer[0])):
                self._end((port, peer))
        return failed

    def _listen(self, address: Address, site: PortSite) -> None:
        with contextlib.ExitStack() as on_error:
            sock = on_error.enter_context(socket.socket(family_of(address[0]).domain, socket.SOCK_DGRAM))
            sock.setblocking(False)
            sock.setsockopt(socket.SOL_SOCKET, socket.SO_REUSEPORT, 1)
            sock.bind(address)
            on_error.pop_all()
        self._ports[address] = port = _Port(sock, site)
        self._watchers[address] = watch_readable(sock, partial(self._read, port))
        log.info('listening', address=address[0], port=address[1], protocol='UDP')

    def _read(self, port: _Port) -> None:
        for _ in range(READ_AT_ONCE):
            try:
                data, peer = port.sock.recvfrom(DATAGRAM_BYTES_MAX)
            except BlockingIOError:
                return
            key = port, peer
            if key in self.flows and self.flows[key].is_closed:
                self._end(key)
            flow = self.flows.get(key) or self._begin(port, peer)
            if flow is not None:
                self._shares.touch(key)
                flow.send(data)

    def _begin(self, port: _Port, peer: Address) -> _Flow | None:
        client = self._true_client(peer[0])
        if port.site.stream is None or not port.site.admits(client):
            return None
        backend = choose_backend(port.site.stream, client, self._rng)
        address = self._pool.choose(backend, b'', ()) if backend else None
        if backend is None or address is None:
            return None
        if len(self.flows) >= self.flows_max:
            self._end(self._shares.longest_idle(client))
        flow = self.flows[port, peer] = _Flow(self._pool, backend, address, partial(port.reply, peer))
        self._shares.add((port, peer), client)
        return flow

    def _end(self, key: tuple[_Port, Address]) -> None:
        self._shares.discard(key)
        self.flows.pop(key).close()

    def tick(self) -> None:
        """End the flows that are idle, or whose endpoint is gone. Call it once a second."""
        for key, flow in [*self.flows.items()]:
            flow.idle_s += 1
            if flow.idle_s >= IDLE_S or flow.address not in self._pool.endpoints(flow.backend):
                self._end(key)
