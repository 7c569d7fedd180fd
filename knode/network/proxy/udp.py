"""UDP through the proxy: a flow for each client of a frontend, with a socket of its own toward its backend.

A flow ends with its backend, and after half a minute of silence; its client's next datagram begins another. If the
name server of an agent refuses a flow's first datagram, the next one gets it; see `Route.order`.

No flow is refused at the limit. The client with the most loses its longest-idle one, which is usually over: a client
cannot tell the proxy that it has closed a socket.
"""

import contextlib
import socket
from collections.abc import Callable
from functools import partial
from typing import Protocol

from kcore.env.readiness import ReadinessWatcher, watch_readable
from knode.network.netns.aliases import client_of
from knode.network.proxy.first_datagrams import FirstDatagrams
from knode.network.proxy.model import Address, Backend
from knode.network.proxy.remote import Nowhere, RemoteChannel
from knode.network.proxy.route import Route
from knode.network.proxy.work import Work

IDLE_S = 30.0
"""A flow ends when neither side has sent anything for that long."""
SILENT_FLOW_CHECK_S = 10.0
DATAGRAMS_MAX = 64
"""Datagrams taken from one socket before others have their turn."""


class UdpPort:
    """A UDP frontend, with a flow for each client."""

    def __init__(
        self,
        address: Address,
        route: Route,
        work: Work,
        sock: socket.socket | None = None,
        on_unused: Callable[[], object] = lambda: None,
    ) -> None:
        """sock: a socket of another network namespace that is already bound to the address. Raises OSError.

        on_unused: is called when a flow has ended or was refused.
        """
        self._on_unused = on_unused
        self._route = route
        self._work = work
        self._sock = sock or work.listeners.udp(address)
        self._flows: dict[Address, Flow] = {}
        self._watcher = watch_readable(self._sock, self.read)
        self._sweep = work.loop.call_later(SILENT_FLOW_CHECK_S, self._end_silent)
        self._sweep.cancel()

    def follow(self, route: Route) -> None:
        """Use this route from now on, and end the flows whose backend is no longer in it."""
        self._route = route
        backends = set(route.target.backends) if self._flows else set()
        for flow in [f for f in self._flows.values() if f.backend not in backends]:
            self.drop(flow)

    @property
    def idle(self) -> bool:
        """Whether the port has no flows."""
        return not self._flows

    def close(self) -> None:
        self._sweep.cancel()
        for flow in [*self._flows.values()]:
            self.drop(flow)
        self._watcher.close()
        self._sock.close()

    def drop(self, flow: Flow) -> None:
        if self._flows.pop(flow.client, None) is not None:
            self._work.flows -= 1
            flow.close()
            self._on_unused()

    def reply(self, data: memoryview, client: Address) -> None:
        with contextlib.suppress(OSError):  # full, or the client is gone: datagrams may be lost
            self._sock.sendto(data, client)

    def read(self) -> None:
        """Pass on the datagrams that have arrived."""
        view = self._work.scratch
        for _ in range(DATAGRAMS_MAX):
            try:
                read, client = self._sock.recvfrom_into(view)
            except BlockingIOError:
                return
            except OSError:  # what became of an earlier reply
                continue
            self.receive(view[:read], client[:2])

    def receive(self, data: memoryview, client: Address) -> None:
        flow = self._flows.get(client) or self._begin(client)
        if flow is None:
            self._work.refused += 1
            self._on_unused()
            return
        self._flows[client] = flow
        self._work.bytes += len(data)
        flow.send(data)

    def _begin(self, client: Address) -> Flow | None:
        route = self._route
        work = self._work
        order = route.order(work.shown(client[0]), work)
        source = route.source(client[0]), client[1]
        flow = Flow(self, source, order, work, route.target.destination) if order else None
        if flow is None or flow.closed:
            return None
        if not self._flows:
            self._sweep.cancel()
            self._sweep = work.loop.call_later(SILENT_FLOW_CHECK_S, self._end_silent)
        work.flows += 1
        return flow

    def _end_silent(self) -> None:
        before = self._work.now() - IDLE_S
        for flow in [f for f in self._flows.values() if f.seen < before]:
            self.drop(flow)
        if self._flows:
            self._sweep = self._work.loop.call_later(SILENT_FLOW_CHECK_S, self._end_silent)


class Origin(Protocol):
    """The client's side of a flow."""

    def reply(self, data: memoryview, client: Address) -> None: ...

    def drop(self, flow: Flow) -> None: ...


class Flow:
    """One client's datagrams to one backend, and its answers."""

    __slots__ = (
        '_first',
        '_order',
        '_port',
        '_server',
        '_sock',
        '_watcher',
        '_work',
        'backend',
        'client',
        'closed',
        'seen',
    )

    def __init__(self, port: Origin, client: Address, order: list[Backend], work: Work, destination: str) -> None:
        """The flow is `closed` at once if there are no descriptors, or no backend can be reached."""
        self._port = port
        self.client = client
        self._order = order
        self._work = work
        self._first = FirstDatagrams()
        """Kept until there is a socket. If there is another backend to try, they are kept until one is answered."""
        self._watcher: ReadinessWatcher | None = None
        self._sock: socket.socket | RemoteChannel | None = None
        self.closed = False
        work.add_flow(self, client[0], destination)
        self._next()

    def _next(self) -> None:
        self.seen = self._work.now()
        self.backend = backend = self._order.pop(0)
        server = backend.via or backend.address
        remote = (self._work.remote or Nowhere()) if backend.through else self._work.carrier_to(server[0])
        if remote is None and self._work.is_dropped(self._work.shown(self.client[0]), 'UDP', server):
            self._refused()
            return
        if remote is None:
            if real := self._work.real(socket.SOCK_DGRAM, self.client[0], server):
                self._server = real
                self._work.toward(socket.SOCK_DGRAM, self.client[0], real, self._connect)
            else:
                self._refused()
            return
        channel = remote.channel(client_of(self.client[0]), server, self._answered, self._refused, backend.through)
        if channel:
            self._use(channel)
        else:
            self._refused()

    def _connect(self, sock: socket.socket | None) -> None:
        if self.closed or sock is None or sock.connect_ex(self._server):
            if sock is not None:
                sock.close()
            self.abort()
            return
        self._watcher = watch_readable(sock, partial(self._readable, sock))
        self._use(sock)

    def _use(self, sock: socket.socket | RemoteChannel) -> None:
        self._sock = sock
        for data in self._first.take():
            self.send(memoryview(data))

    def _touch(self) -> None:
        self.seen = self._work.now()
        self._work.flowing.touch(self)

    def send(self, data: memoryview) -> None:
        self._touch()
        if self._order or self._sock is None:
            self._first.keep(data)
        if self._sock is None:
            return
        try:
            self._sock.send(data)
        except BlockingIOError:
            return
        except OSError:
            self._refused()

    def close(self) -> None:
        self.closed = True
        self._work.flowing.discard(self)
        self._let_go()

    def abort(self) -> None:
        self.close()
        self._port.drop(self)

    def _let_go(self) -> None:
        if self._watcher is not None:
            self._watcher.close()
        if self._sock is not None:
            self._sock.close()
            self._sock = None

    def _readable(self, sock: socket.socket) -> None:
        view = self._work.scratch
        for _ in range(DATAGRAMS_MAX):
            try:
                read = sock.recv_into(view)
            except BlockingIOError:
                return
            except OSError:
                self._refused()
                return
            self._answered(view[:read])

    def _answered(self, data: memoryview) -> None:
        if self._order:  # the flow stays with this backend
            self._order = []
            self._first.take()
        self._touch()
        self._work.bytes += len(data)
        self._port.reply(data, self.client)

    def _refused(self) -> None:
        """Handle a backend's refusal: end the flow, or send the unanswered datagrams to the next backend."""
        self._work.failed += 1
        if not self._order:
            self.abort()
            return
        self._let_go()
        self._next()
