"""Finds a pod's listening ports. They are read when its counters change, which is cheap to check.

Source: linux/inet_diag.h, sock_diag.h.
"""

import contextlib
import os
import re
import socket
import struct
from collections.abc import Sequence
from functools import cache

import structlog

from kcore.ip import FAMILIES, IPV4, IPV6, family_of, pack_address
from knode.network.netns.netlink import NETLINK_SOCK_DIAG, Message, Netlink, attributes
from knode.network.netns.owners import SOCK_DIAG_BY_FAMILY, TCP_LISTEN

log = structlog.get_logger('knode.netns')

UNCONNECTED = 7
"""The kernel's state of a UDP socket that accepts any peer."""
_TCP = ('TCP', socket.IPPROTO_TCP, TCP_LISTEN)
_UDP = ('UDP', socket.IPPROTO_UDP, UNCONNECTED)
KINDS = (_TCP, _UDP)
SKV6ONLY = 11
CLIENT_PORTS = 32768
"""The kernel's ephemeral ports begin here. A UDP socket on such a port is a client that waits for answers."""
STAT_BYTES_MAX = 4096
_REQUEST = struct.Struct('=BBBxIH46x')
_SOCKET = struct.Struct('>4xH2x16s48x')
_COUNTERS = re.compile(rb'(?:used?|:) +(\d+)')
"""Matches the counters of sockets in use and of bytes received.

The first alone could miss a closed listener beside a new connection. Other counters of sockstat are the machine's, and
change all the time.
"""
Port = tuple[str, int]


def _request(family: int, protocol: int, state: int, port: int = 0) -> Message:
    """The sock_diag request for sockets in this state at a local port; port 0 matches all."""
    return Message(SOCK_DIAG_BY_FAMILY, _REQUEST.pack(family, protocol, 0, 1 << state, socket.htons(port)))


def has_listener(ip: str, port: int, kind: socket.SocketKind = socket.SOCK_STREAM) -> bool:
    """Whether a socket of this process's network listens at exactly this address. Raises OSError."""
    _, protocol, state = _UDP if kind == socket.SOCK_DGRAM else _TCP
    with contextlib.closing(Netlink.open(NETLINK_SOCK_DIAG)) as netlink:
        found = netlink.dump(_request(IPV4.domain, protocol, state, port))
    return (port, IPV4.pack(ip) + bytes(12)) in map(_SOCKET.unpack_from, found)


@cache
def _report_missing(protocol: str) -> None:
    option = 'CONFIG_INET_UDP_DIAG' if protocol == 'UDP' else 'CONFIG_INET_DIAG'
    log.warning("the machine reaches pods' ports only by Services", protocol=protocol, err=f'the kernel lacks {option}')


class Listening:
    """Watches the listening ports of one pod."""

    def __init__(self, address: str, counts: Sequence[int], sock: socket.socket) -> None:
        """counts: descriptors of the pod's sockstat, sockstat6 and dev. sock: a NETLINK_SOCK_DIAG socket in the pod."""
        self._counts = counts
        self._netlink = Netlink(sock)
        self._before: list[list[bytes]] = []
        own = pack_address(address)
        self._is_ipv4 = family_of(address) is IPV4
        spellings = (own + bytes(12), bytes(10) + b'\xff\xff' + own) if self._is_ipv4 else (own,)
        self._reached = {bytes(16), *spellings}
        """Local addresses, as the kernel writes them, of sockets that answer at the pod's address."""

    def changed(self, *, anyway: bool = False) -> frozenset[Port] | None:
        """Return all listening ports if a counter has changed since the last call, or if `anyway`. Raises OSError."""
        counts = [_COUNTERS.findall(os.pread(fd, STAT_BYTES_MAX, 0)) for fd in self._counts]
        if counts == self._before and not anyway:
            return None
        self._before = counts
        return frozenset(
            (name, port)
            for name, protocol, state in KINDS
            for family in (FAMILIES if self._is_ipv4 else (IPV6,))
            for body in self._sockets(name, _request(family.domain, protocol, state))
            if (port := self._port(body)) and (name == 'TCP' or port < CLIENT_PORTS)
        )

    def _sockets(self, protocol: str, request: Message) -> list[bytes]:
        try:
            return self._netlink.dump(request)
        except FileNotFoundError:
            _report_missing(protocol)
            return []

    def _port(self, body: bytes) -> int:
        """The port of a reported socket; 0 if the socket does not answer at the pod's address."""
        port, address = _SOCKET.unpack_from(body)
        only_ipv6 = attributes(body[_SOCKET.size :]).get(SKV6ONLY, b'\0') != b'\0'
        return 0 if (only_ipv6 and self._is_ipv4) or address not in self._reached else int(port)

    def close(self) -> None:
        for fd in self._counts:
            os.close(fd)
        self._netlink.close()
