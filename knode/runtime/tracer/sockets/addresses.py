"""Translates between the addresses that a traced pod sees and the real ones of `knode.node.linux.loopback`."""

import errno
import os
import socket
from collections.abc import Mapping
from typing import Any

from kcore.ip import IPV4, IPV4_LOOPBACK_PREFIX, IPV6, family_of
from kcore.ports import bind_error, spare_address
from kcore.tracing.system import failure
from knode.node.linux import loopback
from knode.node.linux.host import monotonic
from knode.node.linux.loopback import AddressMap, AddressMarks, Endpoint

ANY = '0.0.0.0'  # noqa: S104
LOCALHOST = '127.0.0.1'
WILDCARDS = {ANY: (LOCALHOST,), '::': (LOCALHOST, '::1')}
"""The addresses of localhost at which a socket answers if it is bound to a wildcard address."""
DISCARD_PORT = 9
DNS_PORT = 53
REMEMBERED_S = 0.02
"""How long the real port of a dialled endpoint is used again. To find it takes four sockets, which cost more than the
connection. It changes only when a pod starts, or when a program of the machine takes the port or gives it up."""
_OUTSIDERS = ('127.0.', '127.255.255.')
"""The real addresses of the machine's programs and of the cluster's components begin so."""


def localhost_for(host: str) -> str:
    """`127.0.0.1` or `::1` if a connection to the host stays inside the pod; else empty."""
    if host in {'::', '::1'}:
        return '::1'
    return LOCALHOST if host == ANY or host.startswith('127.0.') else ''


def _is_closed(host: str) -> bool:
    """Whether an IPv4 address is in 0.0.0.0/8, link-local, multicast or reserved. Pods reach none of these."""
    return host.startswith(('0.', '169.254.')) or IPV4.pack(host)[0] >= 224


def _from_outside(kind: int, real: Endpoint) -> Endpoint:
    """Lead to the machine's outer address where a program would answer on all addresses. Raises OSError.

    Such a program may trust every client of 127.0.0.0/8.
    """
    address, port = real
    if loopback.owner_of(address) in loopback.OF_CLUSTER or not bind_error(kind, spare_address(), port):
        return real
    outer = loopback.outer_address()
    if not outer:
        raise failure(errno.ECONNREFUSED)
    return outer, port


class PodView:
    """The network as one pod sees it. In all methods, `kind` is the socket's type.

    A socket that the pod binds to a wildcard address is really bound to the pod's address. Connections to that port of
    localhost are then led there.
    """

    def __init__(self, settings: Mapping[str, Any]) -> None:
        """settings: see `TracedNetwork.settings`. A build's step has only `offline` or `name_servers`."""
        self._offline = settings.get('offline', False)
        self.address: str = settings.get('address') or f'127.95.254.{os.getpid() % 256}'
        self._name_servers: Mapping[str, str] = settings.get('name_servers', {})
        """The machine's name servers, by the address that stands for each."""
        self.gateway: str = settings.get('gateway', LOCALHOST)
        self.map = AddressMap(settings.get('block', 0), settings.get('ranges', ()))
        self.real = self.map.real(self.address)
        self.localhosts = loopback.localhosts(self.real)
        self.is_node = settings.get('is_node', False)
        self._names = {real: name for name, real in self.localhosts.items()}
        self._marks = AddressMarks()
        self._bound: dict[tuple[int, Endpoint], str] = {}
        """The address that the pod has asked for, by the kind and the real endpoint of the last socket bound there."""
        self._forwarded: set[str] = set()
        """The ports of localhost that a wildcard socket serves, as names of marks."""
        self._ports: dict[Endpoint, int] = {}
        """The port that each real endpoint with a substitute port stands for."""
        self._dialled: dict[tuple[int, str, int], Endpoint] = {}
        self._dialled_until = 0.0
        self._mark_addresses()

    def _mark_addresses(self) -> None:
        for address in (self.real, *self._names):
            self._marks.add(address)

    def _forwarding(self, kind: int, localhost: str, port: int) -> str:
        return f'{self.real}/{kind:d}/{port}/{localhost}'

    def place(self, kind: int, asked: Endpoint, *, only_ipv6: bool = False) -> Endpoint:
        """The real endpoint for a socket that the pod binds. Raises OSError as bind(2) would."""
        host, port = asked
        if host == self.address or (host in WILDCARDS and not only_ipv6):
            real = self.real
        elif localhost_for(host):
            real = self.localhosts[localhost_for(host)]
        elif kind == socket.SOCK_DGRAM and family_of(host).address(host).is_multicast:
            real = self.localhosts['::1']  # the group has no other member
        else:
            raise failure(errno.EADDRNOTAVAIL)
        if not port:
            return real, 0
        self._mark_addresses()  # a pod that had the address before may have held the marks until now
        return self._at(kind, real, port)

    def overlaps(self, kind: int, asked: Endpoint, real: str) -> bool:
        """Whether a port would be bound on both a wildcard address and localhost, which the kernel cannot notice."""
        host, port = asked
        if real == self.real:
            others = [self.localhosts[name] for name in WILDCARDS.get(host, ())]
        else:
            others = [self.real] if self._is_forwarded(kind, self._names[real], port) else []
        return any(self._is_taken(kind, other, port) for other in others)

    def _is_taken(self, kind: int, address: str, port: int) -> bool:
        return bool(port) and bind_error(kind, *self._at(kind, address, port)) == errno.EADDRINUSE

    def note_bound(self, kind: int, asked: Endpoint, real: Endpoint) -> None:
        """Record a socket that the kernel has bound."""
        host, port = asked
        self._bound[kind, real] = host
        if port and port != real[1]:
            self._marks.add(loopback.moved_mark(kind, real[0], port))
        if port and kind == socket.SOCK_STREAM:  # port forwarding asks
            (self._marks.add if host == self.address else self._marks.discard)(loopback.exact_mark(real))
        for name, address in self.localhosts.items():
            mark = self._forwarding(kind, name, port or real[1])
            if real[0] == self.real and name in WILDCARDS.get(host, ()) and not self._is_taken(kind, address, port):
                self._forwarded.add(mark)
                if self.is_node and port:  # the pods on a node's network share its localhost
                    self._marks.add(mark)
            elif real[0] in {self.real, address}:
                self._forwarded.discard(mark)
                self._marks.discard(mark)

    def _is_forwarded(self, kind: int, localhost: str, port: int) -> bool:
        mark = self._forwarding(kind, localhost, port)
        return mark in self._forwarded or (self.is_node and loopback.is_marked(mark))

    def _at(self, kind: int, address: str, port: int) -> Endpoint:
        real = address, self.map.real_port(kind, address, port)
        if real[1] != port:
            self._ports[real] = port
        return real

    def _recently_at(self, kind: int, address: str, port: int) -> Endpoint:
        """Like `_at`, but the answer may be REMEMBERED_S old."""
        now = monotonic()
        if now > self._dialled_until:
            self._dialled = {}
            self._dialled_until = now + REMEMBERED_S
        key = kind, address, port
        return self._dialled.get(key) or self._dialled.setdefault(key, self._at(*key))

    def destination(self, kind: int, dialled: Endpoint) -> Endpoint | None:
        """The real endpoint for one that the pod dials; None if it is outside the cluster. Raises OSError."""
        host, port = dialled
        if port == DNS_PORT and host in self._name_servers:
            return self._name_servers[host], port
        localhost = localhost_for(host)
        if localhost:
            is_forwarded = self._is_forwarded(kind, localhost, port)
            return self._recently_at(kind, self.real if is_forwarded else self.localhosts[localhost], port)
        if self._offline or family_of(host) is IPV6:
            raise failure(errno.ENETUNREACH)
        real = self.map.real(host)
        if real.startswith(IPV4_LOOPBACK_PREFIX):
            return _from_outside(kind, self._recently_at(kind, real, port))
        if not _is_closed(real):
            return None
        if kind == socket.SOCK_STREAM:
            raise failure(errno.ECONNREFUSED)
        return self._at(kind, self.localhosts['::1'], DISCARD_PORT)

    def source_for(self, host: str) -> str:
        """The real address from which the pod connects to a host of the cluster."""
        return self.localhosts.get(localhost_for(host), self.real)

    def peer(self, real: Endpoint) -> Endpoint:
        """The endpoint that the pod sees for a real peer. No peer outside the pod is shown as localhost."""
        host = real[0]
        if family_of(host) is IPV6:
            return real
        shown = self.map.shown(host)
        if host not in self._names and shown.startswith(IPV4_LOOPBACK_PREFIX if self.map.ranges else _OUTSIDERS):
            return self.gateway, real[1]
        return self._names.get(host, shown), self._ports.get(real, real[1])

    def own_name(self, kind: int, real: Endpoint, peer: Endpoint | None) -> Endpoint:
        """The endpoint that the pod sees for one of its sockets. peer: as the pod sees it; None if unconnected."""
        host, port = self.peer(real)
        if peer is not None:
            return localhost_for(peer[0]) or self.address, port
        return self._bound.get((kind, real), host), port
