"""Traffic from pods with network namespaces to Services, the host and external addresses.

The kernel holds a connection's first packet until the other side has answered: so a pod is refused when, and only when,
the other side refuses. Then the connection is accepted under the original destination address, and its bytes are
relayed.
"""

import asyncio
import socket
from collections.abc import Callable
from dataclasses import replace
from functools import partial

from kcore.contracts.nat64 import is_translated, to_ipv4_if_nat64
from kcore.env.readiness import watch_readable
from kcore.ip import IPV4, IPV4_LOOPBACK_PREFIX, IPV6, family_of
from kcore.shares import Shares
from knode.network.netns.aliases import client_of
from knode.network.netns.outlet import Outlet
from knode.network.netns.queue import Packet
from knode.network.proxy.choice import Choice
from knode.network.proxy.datagrams import Datagrams
from knode.network.proxy.dial import Dial
from knode.network.proxy.end import End
from knode.network.proxy.model import MACHINE, MACHINE_IPV6, Address, Backend, Frontend, Target
from knode.network.proxy.relay import Relay, SocketEnd
from knode.network.proxy.route import Route
from knode.network.proxy.sockets import Then, abort
from knode.network.proxy.tcp import Acceptor, join
from knode.network.proxy.work import Work

CONNECT_S = 60.0
"""The time after which a silent server counts as unreachable. The pod may have given up before."""
ACCEPTED_S = 10.0
"""A pod that has not finished its handshake within this time counts as gone."""
HELD_MAX = 16
"""Unanswered attempts of one pod while half of the agent's connections are in use. TCP repeats a dropped one."""
CLOSED = {
    IPV4: (MACHINE, *map(IPV4.range, ('0.0.0.0/8', '169.254.0.0/16', '224.0.0.0/3'))),
    IPV6: (
        MACHINE_IPV6,
        *map(IPV6.range, ('f000::/5', 'f800::/6', 'fd00:ec2::/32', 'fd20:ce::/32', 'fdff:a9fe::/32', 'fe00::/7')),
    ),
}
"""Ranges that pods cannot reach through the host: its loopback, link-local, clouds' metadata, multicast, reserved."""

Known = Callable[[Frontend], Route | None]
Egress = Callable[[Frontend, str, Backend], bool]
"""Tells whether NetworkPolicies allow a connection, given the address dialled, the pod's address and a backend."""
Between = Callable[[Address, Address, Then], None]


def may_reach(address: str, machine: str = '') -> bool:
    """Whether pods may dial an address. Of the translated ones these are the cluster's own, and that of `machine`."""
    if is_translated(address):
        address = to_ipv4_if_nat64(address)
        if address != machine and not address.startswith(IPV4_LOOPBACK_PREFIX):
            return False
    family = family_of(address)
    ip = family.address(address)
    return not any(ip in network for network in CLOSED[family])


class Gate:
    """Relays the traffic that leaves the pod network, after checking its destination."""

    def __init__(
        self, outlet: Outlet, between: Between, known: Known, work: Work, egress: Egress | None = None
    ) -> None:
        """between: see Datagrams. known: returns the route of a Service's frontend, or None for any other address."""
        self._outlet = outlet
        self._known = known
        self._work = work
        self._egress = egress
        self._held = Shares[tuple[Address, Address]]()
        """The client and server of each held SYN packet."""
        self._answered: dict[tuple[Address, Address], tuple[End, str, asyncio.TimerHandle]] = {}
        """Connections to servers whose clients are about to be accepted, each with its destination and deadline."""
        self._acceptor = Acceptor(outlet.listener, work, self._take)
        self._datagrams = Datagrams(outlet.datagrams, between, partial(self._route, 'UDP'), work)
        self._watcher = watch_readable(outlet.queue.fileno(), self._on_queued)

    def close(self) -> None:
        self._watcher.close()
        self._outlet.queue.close()
        self._acceptor.close()
        self._datagrams.close()
        for ends in [*self._answered]:
            self._forget(ends)

    def follow(self, frontend: Frontend, route: Route | None) -> None:
        """Use this route for a Service's frontend from now on."""
        self._datagrams.follow(frontend, self._guarded(frontend, route))

    def _guarded(self, frontend: Frontend, route: Route | None) -> Route | None:
        return replace(route, permits=partial(self._egress, frontend)) if route and self._egress else route

    def _route(self, protocol: str, server: Address) -> Route | None:
        """The route for pods that dial this address; None if they can reach nothing there."""
        frontend = Frontend(protocol, *server)
        found = self._known(frontend)
        if found is None and may_reach(server[0], self._work.address):
            found = Route(Target('', '', (Backend(*server),)), Choice())
        return self._guarded(frontend, found)

    def _on_queued(self) -> None:
        for packet in self._outlet.queue.packets():
            ends = packet.client, packet.server
            if ends in self._held:  # sent again
                self._outlet.queue.drop(packet)
            elif ends in self._answered:  # sent again because the listener was full; the server shall see it once
                self._outlet.queue.accept(packet)
            else:
                self._try(packet)

    def _try(self, packet: Packet) -> None:
        route = self._route('TCP', packet.server)
        work = self._work
        client = client_of(packet.client[0])
        crowded = work.connections > work.connections_max // 2 and self._held.count(client) >= HELD_MAX
        if crowded or (route is not None and route.forbids(client)):
            self._outlet.queue.drop(packet)
            return
        order = route.order(client, work) if route else []
        if route is None or not order or not work.has_capacity(client, route.target.destination):
            work.refused += 1
            self._outlet.refuse(packet)
            return
        work.connections += 1
        self._held.add((packet.client, packet.server), client)
        Dial(route.source(client), order, work, partial(self._open, packet, route.target.destination), CONNECT_S)

    def _open(self, packet: Packet, destination: str, server_end: End | None, _backend: Backend) -> None:
        ends = packet.client, packet.server
        self._held.discard(ends)
        if server_end is None:
            self._work.connections -= 1
            self._outlet.refuse(packet)
            return
        self._answered[ends] = server_end, destination, self._work.loop.call_later(ACCEPTED_S, self._forget, ends)
        self._outlet.queue.accept(packet)

    def _forget(self, ends: tuple[Address, Address]) -> None:
        server_end, _, timer = self._answered.pop(ends)
        timer.cancel()
        server_end.abort()
        self._work.connections -= 1

    def _take(self, sock: socket.socket, client: Address) -> None:
        server: Address = sock.getsockname()[:2]
        answered = self._answered.pop((client, server), None)
        if answered:
            server_end, destination, timer = answered
            timer.cancel()
            Relay(SocketEnd(sock, self._work), server_end, client[0], destination, self._work)
            return
        route = self._route('TCP', server)
        if route:  # its first packet passed without being queued
            join(sock, client_of(client[0]), route, self._work)
        else:
            abort(sock)
