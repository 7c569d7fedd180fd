"""Sockets that the agents of one machine listen on together, and sockets to backends that keep the client's address.

All agents bind the same address with SO_REUSEPORT: the kernel gives each connection to one of them, and to the others
when one dies. Where one has to see everything (affinity, flows of datagrams), a filter of one instruction makes the
kernel give all to the first of the group and, when that dies, to another. No privilege is needed for either.
"""

import bisect
import contextlib
import ctypes
import errno
import fcntl
import socket
import struct
import sys
from collections.abc import Callable

from kcore.ip import IPV4, IPV4_LOOPBACK_PREFIX, Family, family_of
from kcore.ports import bind_error, spare_address
from knode.network.netns.listening import has_listener
from knode.network.proxy.model import Address
from knode.node.linux.loopback import OF_CLUSTER, UNKNOWN_CLIENT, outer_address, owner_of

Then = Callable[[socket.socket | None], None]
BACKLOG = 1024
"""The connections that may wait to be accepted. The kernel drops further ones."""
PRIVILEGED_PORTS = 1024
SO_ATTACH_REUSEPORT_CBPF = 51
SO_DETACH_REUSEPORT_BPF = 68
IP_BIND_ADDRESS_NO_PORT = 24
RETURN_ZERO = struct.pack('=HBBI', 0x06, 0, 0, 0)
"""The BPF instruction `BPF_RET | BPF_K, 0`, which selects the first socket of the group."""
SIOCOUTQNSD = 0x894B
PROBE_AFTER_S = 60
_RESET_ON_CLOSE = struct.pack('ii', 1, 0)
_ORDERLY_CLOSE = struct.pack('ii', 0, 0)
IN_PROGRESS = frozenset({errno.EINPROGRESS, errno.EWOULDBLOCK})


class _Program(ctypes.Structure):
    """The kernel's struct sock_fprog."""

    _fields_ = (('length', ctypes.c_ushort), ('instructions', ctypes.c_void_p))


def listen_tcp(address: Address, sock: socket.socket | None = None) -> socket.socket:
    """A shared listening TCP socket. Raises OSError (EACCES, EADDRINUSE, EADDRNOTAVAIL).

    sock: a socket of another network namespace to use.
    """
    sock = _bound(socket.SOCK_STREAM, address, sock)
    try:
        sock.listen(BACKLOG)
    except OSError:
        sock.close()
        raise
    return sock


def listen_udp(address: Address, sock: socket.socket | None = None) -> socket.socket:
    """Bind a shared UDP socket. The first socket of the group gets all flows. Raises OSError as `listen_tcp` does."""
    sock = _bound(socket.SOCK_DGRAM, address, sock)
    gather(sock, on=True)
    return sock


def _bound(kind: socket.SocketKind, address: Address, sock: socket.socket | None = None) -> socket.socket:
    sock = sock or socket.socket(family_of(address[0]).domain, kind | socket.SOCK_NONBLOCK)
    try:
        if kind == socket.SOCK_STREAM:
            sock.setsockopt(socket.SOL_SOCKET, socket.SO_REUSEADDR, 1)
        sock.setsockopt(socket.SOL_SOCKET, socket.SO_REUSEPORT, 1)
        sock.bind(address)
    except OSError:
        sock.close()
        raise
    return sock


def gather(sock: socket.socket, *, on: bool) -> None:
    """Turn on or off the filter that gives all traffic to the first socket of this SO_REUSEPORT group."""
    if not on:
        with contextlib.suppress(OSError):  # ENOENT: another member of the group was faster
            sock.setsockopt(socket.SOL_SOCKET, SO_DETACH_REUSEPORT_BPF, 0)
        return
    code = ctypes.create_string_buffer(RETURN_ZERO)
    program = _Program(1, ctypes.addressof(code))
    sock.setsockopt(socket.SOL_SOCKET, SO_ATTACH_REUSEPORT_CBPF, bytes(program))


def socket_for_backend(kind: socket.SocketKind, client: str, backend: str) -> socket.socket:
    """Create a socket for dialling a backend. A loopback backend sees a loopback client, or else UNKNOWN_CLIENT."""
    if not backend.startswith(IPV4_LOOPBACK_PREFIX):
        return from_source(kind, '', family_of(backend))
    return from_source(kind, client if client.startswith(IPV4_LOOPBACK_PREFIX) else UNKNOWN_CLIENT)


def for_pods(kind: socket.SocketKind, server: Address, outer: str = '') -> Address:
    """What to dial for a pod that asks for an address on the machine's network which is no pod's. Raises OSError.

    A program that listens on all addresses may trust every client of 127.0.0.0/8. So it is dialled at an outer address,
    by default the machine's first. It is not reached in the place of a pod or a Service.
    """
    ip, port = server
    if not ip.startswith(IPV4_LOOPBACK_PREFIX) or not reaches_wildcard(kind, server):
        return server
    outer = '' if owner_of(ip) in OF_CLUSTER else outer or outer_address()
    if not outer:
        raise ConnectionRefusedError(errno.ECONNREFUSED, 'another program of the machine has the port')
    return outer, port


def reaches_wildcard(kind: socket.SocketKind, server: Address) -> bool:
    """Whether a program that listens on all addresses may answer at a loopback address. Raises OSError."""
    if not bind_error(kind, spare_address(), server[1]):
        return False
    try:
        return not has_listener(*server, kind)
    except OSError:  # a kernel without sock_diag
        return True


def reserve(address: Address) -> socket.socket:
    """Keep other programs from a TCP port without listening there, so that clients are refused. Raises OSError."""
    with contextlib.ExitStack() as on_error:
        sock = on_error.enter_context(socket.socket(IPV4.domain))
        sock.setsockopt(socket.SOL_SOCKET, socket.SO_REUSEPORT, 1)  # SO_REUSEADDR would let any program in
        sock.bind(address)
        on_error.pop_all()
    return sock


def from_source(kind: socket.SocketKind, source: str, family: Family | None = None) -> socket.socket:
    """Create a socket bound to `source`, an address of this machine; if empty, the kernel chooses. Raises OSError."""
    sock = socket.socket((family or family_of(source)).domain, kind | socket.SOCK_NONBLOCK)
    try:
        if source:
            sock.setsockopt(socket.IPPROTO_IP, IP_BIND_ADDRESS_NO_PORT, 1)
            sock.bind((source, 0))
    except OSError:
        sock.close()
        raise
    return sock


def has_address(ip: str) -> bool:
    """Whether this machine has the IP address."""
    try:
        from_source(socket.SOCK_DGRAM, ip).close()
    except OSError:
        return False
    return True


def abort(sock: socket.socket) -> None:
    """Close with a reset instead of an orderly end."""
    with contextlib.suppress(OSError):
        sock.setsockopt(socket.SOL_SOCKET, socket.SO_LINGER, _RESET_ON_CLOSE)
    sock.close()


def is_connected(sock: socket.socket) -> bool:
    """Whether the handshake has ended, and the connection has not."""
    try:
        sock.getpeername()
    except OSError:
        return False
    return True


def prepare_to_relay(sock: socket.socket) -> None:
    """Make a connected socket send at once, and reset its peer when it is closed.

    So the peers of an agent that is killed get a reset, and do not take a part of a stream for all of it.
    """
    sock.setblocking(False)
    sock.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
    sock.setsockopt(socket.SOL_SOCKET, socket.SO_LINGER, _RESET_ON_CLOSE)


def allow_orderly_close(sock: socket.socket) -> None:
    """Let the kernel deliver the rest and end the connection when the socket is closed."""
    sock.setsockopt(socket.SOL_SOCKET, socket.SO_LINGER, _ORDERLY_CLOSE)


def probe_peer(sock: socket.socket) -> None:
    """Give an idle socket an error once its peer's kernel has forgotten the connection."""
    sock.setsockopt(socket.IPPROTO_TCP, socket.TCP_KEEPIDLE, PROBE_AFTER_S)
    sock.setsockopt(socket.SOL_SOCKET, socket.SO_KEEPALIVE, 1)


def unsent_bytes(sock: socket.socket) -> int:
    """What the kernel has taken for a TCP socket and not sent yet. The end of the direction counts as a byte."""
    try:
        answer = fcntl.ioctl(sock, SIOCOUTQNSD, bytes(4))
    except OSError:  # an emulated kernel may lack the request
        return 0
    return int.from_bytes(answer, sys.byteorder)


def lowest_port(ip: str) -> int:
    """The lowest port that this process has the privilege to bind; 0: it may bind all."""

    def permitted(port: int) -> bool:
        try:
            may_listen((ip, port))
        except OSError as e:
            return e.errno != errno.EACCES
        return True

    return 0 if permitted(1) else bisect.bisect(range(PRIVILEGED_PORTS), False, lo=1, key=permitted)


def may_listen(address: Address) -> None:
    """Raise the OSError that listening at the address would raise, without taking any other listener's traffic."""
    _bound(socket.SOCK_STREAM, address).close()
