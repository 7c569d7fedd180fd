"""Accepts links from other agents, and connects their streams to this node's pods and ingress proxy only."""

import asyncio
import socket
import ssl
from collections.abc import Callable
from functools import partial

import structlog

from kcore.contracts.users import NODE_USER, NODES_GROUP
from knode.network.mesh.frames import Kind, Open
from knode.network.mesh.link import Link
from knode.network.mesh.offers import Offers
from knode.network.mesh.streams import Channel, Stream
from knode.network.proxy.dial import Dial
from knode.network.proxy.end import End
from knode.network.proxy.model import Address, Backend, Frontend
from knode.network.proxy.relay import Relay
from knode.network.proxy.udp import Flow
from knode.network.proxy.work import Work
from knode.node.callers import certificate_user

log = structlog.get_logger('knode.mesh')

HANDSHAKE_S = 10.0
CONNECT_S = 60.0
"""The timeout for connecting to a pod. The dialling agent gives up sooner."""


def node_of(transport: asyncio.BaseTransport) -> str:
    """The node that the client certificate names; empty for other users."""
    user = certificate_user(transport)
    if user and NODES_GROUP in user.groups and user.name.startswith(NODE_USER):
        return user.name.removeprefix(NODE_USER)
    return ''


class Listener:
    """Accepts the links that other agents dial."""

    def __init__(
        self,
        work: Work,
        offers: Offers,
        *,
        is_node: Callable[[str], bool],
        is_pod: Callable[[str], bool],
        identify: Callable[[asyncio.BaseTransport], str] = node_of,
        admit: Callable[[str, Open], Open | None] = lambda node, request: request,
        is_ingress: Callable[[Frontend], bool] = lambda frontend: False,
    ) -> None:
        """is_node: whether the cluster has a node of this name. is_pod: whether this node has a pod at this address.

        admit:  translates a node's request; None refuses it.
        is_ingress:  whether this machine's ingress proxy listens at this frontend.
        """
        self.identify = identify
        self.admit = admit
        self._is_ingress = is_ingress
        self.work = work
        self.offers = offers
        self.is_node = is_node
        self._is_pod = is_pod
        self.links: set[Inbound] = set()
        self.leaving = False
        self._server: asyncio.Server | None = None
        offers.on_change = partial(self._broadcast, Kind.OFFER)

    async def start(self, sock: socket.socket, tls: ssl.SSLContext) -> None:
        """Accept links on this socket. `tls` must require client certificates."""
        self._server = await self.work.loop.create_server(
            partial(Inbound, self), sock=sock, ssl=tls, ssl_handshake_timeout=HANDSHAKE_S
        )

    def serves(self, request: Open) -> bool:
        protocol = 'UDP' if request.udp else 'TCP'
        return self._is_pod(request.server[0]) or self._is_ingress(Frontend(protocol, *request.server))

    def review(self) -> None:
        """End the links of deleted nodes, also if a new machine has taken the name."""
        for link in self.links:
            link.review()

    async def leave(self) -> None:
        """Accept no more links, and return when the other agents have dialled the successor."""
        self._stop_listening()
        self._broadcast(Kind.LEAVING)
        for link in [*self.links]:
            await link.replaced.wait()

    def close(self) -> None:
        self._stop_listening()
        for link in self.links:
            link.abort()

    def _stop_listening(self) -> None:
        self.leaving = True
        if self._server is not None:
            self._server.close()

    def _broadcast(self, kind: Kind, payload: bytes = b'') -> None:
        for link in self.links:
            link.send(kind, 0, payload)


class Inbound(Link):
    """A link that another agent has dialled."""

    def __init__(self, listener: Listener) -> None:
        super().__init__()
        self._listener = listener
        self._work = listener.work
        self.node = ''
        self.replaced = asyncio.Event()
        """Set when the other agent will open no more streams on this link."""

    def connection_made(self, transport: asyncio.BaseTransport) -> None:
        super().connection_made(transport)
        user = certificate_user(transport)
        listener = self._listener
        self.node = listener.identify(transport)
        if listener.leaving or not listener.is_node(self.node):
            log.info('link refused', user=user.name if user else '', leaving=listener.leaving)
            self.abort()
            return
        listener.links.add(self)
        for offer in listener.offers:
            self.send(Kind.OFFER, 0, offer)
        self.send(Kind.READY)

    def review(self) -> None:
        listener = self._listener
        if self._transport and self.connected and not listener.is_node(listener.identify(self._transport)):
            self.abort()

    def connection_lost(self, exc: Exception | None) -> None:
        self._listener.links.discard(self)
        self.replaced.set()
        super().connection_lost(exc)

    def control(self, kind: int, stream: int, payload: bytes) -> None:
        if kind == Kind.OPEN:
            self._open(stream, Open.decode(payload))
        elif kind == Kind.LEAVING:
            self.replaced.set()

    def _open(self, number: int, asked: Open) -> None:
        work = self._work
        request = self._listener.admit(self.node, asked)
        if (
            request is None
            or not self._listener.serves(request)
            or not (request.udp or work.has_capacity(request.client, request.server[0]))
        ):
            work.refused += 1
            self.send(Kind.RESET, number)
        elif request.udp:
            _InboundFlow(self, number, request, work)
        else:
            work.connections += 1
            answered = partial(self._answered, Stream(self, number), number, request.client)
            Dial(request.client, [Backend(*request.server)], work, answered, CONNECT_S)

    def _answered(self, stream: Stream, number: int, client: str, pod_end: End | None, backend: Backend) -> None:
        if pod_end is None:
            self._work.connections -= 1
            stream.close()
            return
        self.send(Kind.OPENED, number)
        Relay(stream, pod_end, client, backend.ip, self._work)


class _InboundFlow:
    """Joins a channel and a flow to a pod. The dialling agent ends it when it is idle."""

    def __init__(self, link: Link, number: int, request: Open, work: Work) -> None:
        self._work = work
        work.flows += 1
        self._counted = True
        self._channel = Channel(link, number, self._received, lambda: self.drop(self._flow))
        self._flow = Flow(self, (request.client, 0), [Backend(*request.server)], work, request.server[0])

    def _received(self, data: memoryview) -> None:
        self._flow.send(data)

    def reply(self, data: memoryview, client: Address) -> None:
        self._channel.send(data)

    def drop(self, flow: Flow) -> None:
        if self._counted:
            self._counted = False
            self._work.flows -= 1
            flow.close()
            self._channel.close()
