"""Copies a TCP connection between two sockets in one thread, so that it ends as a direct one does."""

import contextlib
import errno
import fcntl
import select
import socket
import struct

from knode.node.linux import host

CHUNK_BYTES = 65_536
DELIVERY_S = 5.0
"""How long a reset waits for a program that takes none of its peer's last bytes."""
_LOOK_MS = 2
_SIOCOUTQNSD = 0x894B


def reset_on_close(sock: socket.socket, *, on: bool = True) -> None:
    sock.setsockopt(socket.SOL_SOCKET, socket.SO_LINGER, struct.pack('ii', on, 0))


class _Side:
    """One of the two sockets."""

    def __init__(self, sock: socket.socket) -> None:
        self.sock = sock
        self.held = b''
        """What its program has not taken yet."""
        self.has_ended = False
        """Whether its program has ended its direction."""
        sock.setblocking(False)
        sock.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
        reset_on_close(sock)


class _Gone(Exception):
    """The program of a side has reset its connection."""

    def __init__(self, side: _Side, error: OSError | None = None) -> None:
        self.side = side
        self.was_cut = error is not None and error.errno != errno.EPIPE
        """A call has returned the reset. The kernel says so only once, and then shows an end that nobody has sent."""


def join(first: socket.socket, second: socket.socket) -> None:
    """Return when the connection is over. The caller closes both sockets. Raises OSError."""
    one = _Side(first)
    other = _Side(second)
    try:
        while not (one.has_ended and other.has_ended):
            _serve_once(one, other)
    except _Gone as e:
        _deliver_rest(e.side, other if e.side is one else one, was_cut=e.was_cut)
        return
    for sock in (first, second):
        reset_on_close(sock, on=False)


def _serve_once(one: _Side, other: _Side) -> None:
    """Wait until a side is ready, and serve it. Raises _Gone."""
    poll = select.poll()
    pairs = (one, other), (other, one)
    for side, peer in pairs:
        wanted = (0 if side.has_ended or peer.held else select.POLLIN) | (select.POLLOUT if side.held else 0)
        if wanted or not peer.has_ended:  # otherwise its hang-up could be reported without end
            poll.register(side.sock, wanted)
    ready = dict(poll.poll())
    for side, peer in pairs:
        events = ready.get(side.sock.fileno(), 0)
        if events & select.POLLERR:
            raise _Gone(side)
        if events & select.POLLOUT:
            _flush(side)
        if events & select.POLLIN:
            _read(side, peer)


def _read(side: _Side, peer: _Side) -> None:
    try:
        peer.held = side.sock.recv(CHUNK_BYTES)
    except OSError as e:
        raise _Gone(side, e) from e
    if peer.held:
        _flush(peer)
        return
    side.has_ended = True
    with contextlib.suppress(OSError):  # its program has just reset, which the next poll finds
        peer.sock.shutdown(socket.SHUT_WR)


def _flush(side: _Side) -> None:
    try:
        side.held = side.held[side.sock.send(side.held, socket.MSG_NOSIGNAL) :]
    except BlockingIOError:
        return
    except OSError as e:
        raise _Gone(side, e) from e


def _deliver_rest(gone: _Side, peer: _Side, *, was_cut: bool) -> None:
    """Send a program what its peer has sent before its reset. Raises OSError, also after DELIVERY_S."""
    peer.sock.settimeout(DELIVERY_S)
    if peer.held:
        peer.sock.sendall(peer.held, socket.MSG_NOSIGNAL)
    with contextlib.suppress(ConnectionError):  # the reset, behind the data
        while chunk := gone.sock.recv(CHUNK_BYTES):
            peer.sock.sendall(chunk, socket.MSG_NOSIGNAL)
        if not (was_cut or gone.has_ended):
            peer.sock.shutdown(socket.SHUT_WR)
    deadline = host.monotonic() + DELIVERY_S
    failures = select.poll()
    failures.register(peer.sock, 0)
    # A reset discards what the kernel has not sent yet, and no event says that it has sent all.
    while any(fcntl.ioctl(peer.sock, _SIOCOUTQNSD, bytes(4))) and host.monotonic() < deadline:
        if failures.poll(_LOOK_MS):
            return
