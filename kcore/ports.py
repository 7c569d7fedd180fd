"""Finds out who has a port of this machine, by trying to bind it.

A program that listens on all addresses answers at every address of 127.0.0.0/8, so also at those of a cluster.
"""

import errno
import socket
from _thread import get_native_id

from kcore.ip import IPV4

_FIRST_SPARE = 127 << 24 | 1 << 16
_SPARES = 63 << 16
"""The addresses from 127.1.0.0 on, up to the first that a cluster has."""


def bind_error(kind: int, address: str, port: int, *, shared: bool = False) -> int:
    """The errno that a server would get for binding this IPv4 address; 0 if none. Raises OSError.

    kind: the socket's type. shared: with SO_REUSEPORT, by which the components of a cluster share their ports.
    """
    with socket.socket(IPV4.domain, kind) as sock:
        if kind == socket.SOCK_STREAM:
            sock.setsockopt(socket.SOL_SOCKET, socket.SO_REUSEADDR, 1)
        if shared:
            sock.setsockopt(socket.SOL_SOCKET, socket.SO_REUSEPORT, 1)
        try:
            sock.bind((address, port))
        except OSError as e:
            return e.errno or 0
    return 0


def spare_address() -> str:
    """An unused address, which shows whether a port is free on all addresses.

    Each thread has its own, because the trials of one UDP port at one address would refuse each other.
    """
    return IPV4.unpack((_FIRST_SPARE + get_native_id() % _SPARES).to_bytes(4))


def is_taken(address: str, port: int, protocol: str) -> bool:
    """Whether a program outside the cluster has a port at this address of the machine. Raises OSError."""
    if protocol == 'UDP':  # at the address itself, the trial would catch datagrams
        return bind_error(socket.SOCK_DGRAM, spare_address(), port, shared=True) == errno.EADDRINUSE
    return protocol == 'TCP' and bind_error(socket.SOCK_STREAM, address, port, shared=True) == errno.EADDRINUSE
