"""Asks the kernel which user has the other end of a local TCP connection. Source: sock_diag(7)."""

import socket
import struct
from contextlib import closing
from typing import Any

from kcore.ip import family_of
from knode.network.netns.netlink import NETLINK_SOCK_DIAG, Message, Netlink

SOCK_DIAG_BY_FAMILY = 20
TCP_LISTEN = 10
"""The kernel's state of a listening TCP socket."""
_QUERY = struct.Struct('=BBxxI2s2s16s16s4xq')
_ANSWER = struct.Struct('=xB62xII')
_ALL_STATES = 0xFFFFFFFF
_NO_COOKIE = -1
Endpoint = tuple[Any, ...]
"""A socket address: host and port, and more for IPv6."""


def socket_of(local: Endpoint, remote: Endpoint) -> tuple[int, int] | None:
    """The state and the user of the TCP socket with these ends, or else of a listener at `local`. Raises OSError.

    None if no process has it open: the kernel then may report root as its user.
    """
    family = family_of(local[0])
    ports = (port.to_bytes(2) for _, port, *_ in (local, remote))
    hosts = (family.pack(host) for host, *_ in (local, remote))
    query = _QUERY.pack(family.domain, socket.IPPROTO_TCP, _ALL_STATES, *ports, *hosts, _NO_COOKIE)
    sock = socket.socket(socket.AF_NETLINK, socket.SOCK_RAW | socket.SOCK_NONBLOCK, NETLINK_SOCK_DIAG)
    with closing(sock):
        netlink = Netlink(sock)
        netlink.send(Message(SOCK_DIAG_BY_FAMILY, query))
        for kind, body in netlink.received():
            if kind == SOCK_DIAG_BY_FAMILY:
                state, user, inode = _ANSWER.unpack_from(body)
                return (state, user) if inode else None
    return None
