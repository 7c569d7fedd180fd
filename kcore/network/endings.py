"""Makes the end of a transport's connection as exact as that of a socket, for relays.

The transports of asyncio and uvloop lose data there, or misreport it:

- After a failed write they close the socket, although it holds unread data, such as the answer to an upload.
- uvloop 0.21 reports a reset as an orderly end if it arrives together with data.
- uvloop's TLS drops what it has received while reading was paused.
- Closing a socket with unread input resets the connection, and the kernel drops what it has not sent yet.
"""

import asyncio
import contextlib
import errno
import os
import socket
import ssl
import struct
import sys
from collections.abc import Callable
from typing import Any, cast

from kcore.env.faulty import FaultyNetwork
from kcore.env.net import Network, RealNetwork

READ_BYTES = 256 * 1024
STALL_S = 30.0
"""How long the end of a connection waits for a receiver that takes none of the remaining data."""
POLL_MIN_S = 0.001
POLL_MAX_S = 0.25
_SIOCOUTQNSD = 0x894B
_TCP_CLOSE = 7
_RESET_ON_CLOSE = struct.pack('ii', 1, 0)


class InputEnding:
    """How a transport's input has ended. Its protocol calls `on_eof` and `on_lost`."""

    def __init__(self, transport: asyncio.BaseTransport) -> None:
        self._transport = transport
        self._tls: ssl.SSLObject | None = transport.get_extra_info('ssl_object')
        self._is_orderly = False
        self.error: Exception | None = None
        """Why the connection has failed, in either direction."""

    @property
    def is_cut(self) -> bool:
        """Whether the input broke off. A write fails with EPIPE if the other side had ended its own in order."""
        return not (self._is_orderly or self.error is None or isinstance(self.error, BrokenPipeError))

    def on_eof(self) -> None:
        """Find out whether the reported end is a reset."""
        self.check_socket()
        self._is_orderly = not self.is_cut

    def check_socket(self) -> None:
        """Take the error that the socket holds for its next read or write."""
        if self._tls is None and self.error is None:
            self.error = _pending_error(self._transport)

    def on_lost(self, exc: Exception | None) -> bytes:
        """Return what was received, but not reported. The transport closes its socket after `connection_lost`."""
        self.error = self.error or exc
        if self._tls is not None:
            return self._decrypt_rest(self._tls)
        return unread(self._transport) if isinstance(exc, OSError) else b''

    def _decrypt_rest(self, tls: ssl.SSLObject) -> bytes:
        rest = bytearray()
        with contextlib.suppress(ssl.SSLError):  # no further record is complete
            with contextlib.suppress(ssl.SSLZeroReturnError):
                while text := tls.read(READ_BYTES):
                    rest += text
            self._is_orderly = True  # close_notify
        return bytes(rest)


def _pending_error(transport: asyncio.BaseTransport) -> OSError | None:
    sock = transport.get_extra_info('socket')
    code = sock.getsockopt(socket.SOL_SOCKET, socket.SO_ERROR) if sock is not None else 0
    return OSError(code, os.strerror(code)) if code else None


def unread(transport: asyncio.BaseTransport) -> bytes:
    """Take what the kernel holds for a plain transport that has failed."""
    rest = bytearray()
    with contextlib.suppress(OSError):  # the error follows the data
        sock = transport.get_extra_info('socket')
        if sock is not None:
            with sock.dup() as own:  # a transport's socket refuses to read
                while data := own.recv(READ_BYTES):
                    rest += data
    return bytes(rest)


def unsent_bytes(transport: asyncio.WriteTransport) -> int:
    """How much the transport and the kernel have yet to send; 0 if the connection is over, or has no socket."""
    if transport.is_closing() or (sock := transport.get_extra_info('socket')) is None:
        return 0
    if sys.platform != 'linux' or sock.family == socket.AF_UNIX:
        return transport.get_write_buffer_size()
    import fcntl  # noqa: PLC0415 — Windows lacks it

    [state] = sock.getsockopt(socket.IPPROTO_TCP, socket.TCP_INFO, 1)
    if state == _TCP_CLOSE:  # a transport does not notice a reset while it does not read
        return 0
    in_kernel = int.from_bytes(fcntl.ioctl(sock.fileno(), _SIOCOUTQNSD, bytes(4)), sys.byteorder)
    return transport.get_write_buffer_size() + in_kernel


async def until_sent(transport: asyncio.WriteTransport) -> None:
    """Wait until all written data have left this machine, or the receiver has taken none for STALL_S.

    The protocol must go on reading meanwhile: the other side may read only after it has written.
    """
    if not transport.is_closing() and transport.get_extra_info('ssl_object'):
        await asyncio.sleep(0)  # the loops' TLS does not count the buffer below it, so that is moved to the kernel
    pause_s = POLL_MIN_S
    stalled_s = 0.0
    before = 0
    while (left := unsent_bytes(transport)) and stalled_s < STALL_S:
        stalled_s = stalled_s + pause_s if left == before else 0.0
        before = left
        await asyncio.sleep(pause_s)  # no event tells that the kernel has sent everything
        pause_s = min(2 * pause_s, POLL_MAX_S)


def close_in_order(transport: asyncio.WriteTransport) -> None:
    """Close a connection so that the other side reads an orderly end, even if input is unread."""
    if transport.is_closing():
        return
    sock = transport.get_extra_info('socket')
    is_plain = sock is not None and transport.get_extra_info('ssl_object') is None
    if is_plain and not transport.get_write_buffer_size():
        # uvloop's `write_eof` takes effect too late. The call fails if the connection has just ended.
        with contextlib.suppress(OSError), sock.dup() as own:
            own.shutdown(socket.SHUT_WR)
    transport.close()


def reset(transport: asyncio.WriteTransport) -> None:
    """End a connection at once, so that the other side reads an error."""
    if not transport.is_closing() and (sock := transport.get_extra_info('socket')) is not None:
        with contextlib.suppress(OSError):  # the connection has just ended
            sock.setsockopt(socket.SOL_SOCKET, socket.SO_LINGER, _RESET_ON_CLOSE)
    transport.abort()


class _BelowTls(asyncio.BufferedProtocol):
    """Stands between a TCP transport and the loop's TLS, which thus gets all data and the true end."""

    def __init__(self, tcp: asyncio.Transport) -> None:
        self._tls = cast(asyncio.BufferedProtocol, tcp.get_protocol())
        self._tcp = tcp
        self._ending = InputEnding(tcp)

    def get_buffer(self, sizehint: int) -> Any:
        return self._tls.get_buffer(sizehint)

    def buffer_updated(self, nbytes: int) -> None:
        self._tls.buffer_updated(nbytes)

    def pause_writing(self) -> None:
        self._tls.pause_writing()

    def resume_writing(self) -> None:
        self._tls.resume_writing()

    def eof_received(self) -> bool | None:
        self._ending.on_eof()
        if not self._ending.is_cut:
            return self._tls.eof_received()
        self._tcp.abort()
        return None

    def connection_lost(self, exc: Exception | None) -> None:
        rest = memoryview(self._ending.on_lost(exc))
        while rest:
            buffer = memoryview(self.get_buffer(len(rest)))
            size = min(len(buffer), len(rest))
            buffer[:size] = rest[:size]
            self.buffer_updated(size)
            rest = rest[size:]
        self._tls.connection_lost(self._ending.error)


class _Recorder(asyncio.Protocol):
    """Keeps the events of a connection for a protocol that has no transport yet."""

    def __init__(self) -> None:
        self.events: list[Callable[[asyncio.Protocol], object]] = []

    def data_received(self, data: bytes) -> None:
        self.events.append(lambda protocol: protocol.data_received(data))

    def eof_received(self) -> None:
        self.events.append(lambda protocol: protocol.eof_received())

    def connection_lost(self, exc: Exception | None) -> None:
        self.events.append(lambda protocol: protocol.connection_lost(exc))


async def _start_tls(
    tcp: asyncio.Transport, protocol: asyncio.Protocol, context: ssl.SSLContext, server_name: str
) -> asyncio.Transport:
    """Connect a protocol through TLS on a new connection. Raises OSError, after closing that."""
    early = _Recorder()
    try:
        loop = asyncio.get_running_loop()
        secure = None if tcp.is_closing() else await loop.start_tls(tcp, early, context, server_hostname=server_name)
        if secure is None or (tcp.is_closing() and tcp.get_protocol() is None):
            raise ConnectionResetError(errno.ECONNRESET, os.strerror(errno.ECONNRESET))
    except BaseException:
        tcp.close()
        raise
    tcp.set_protocol(_BelowTls(tcp))
    secure.set_protocol(protocol)
    protocol.connection_made(secure)
    for event in early.events:
        event(protocol)
    return secure


async def connect_socket(
    sock: socket.socket, protocol: asyncio.Protocol, tls: ssl.SSLContext | None = None, server_name: str = ''
) -> asyncio.Transport:
    """Connect a protocol to a client's socket. `InputEnding` then also sees what happens below TLS. Raises OSError."""
    first = asyncio.Protocol() if tls else protocol
    tcp, _ = await asyncio.get_running_loop().create_connection(lambda: first, sock=sock)
    return await _start_tls(tcp, protocol, tls, server_name) if tls else tcp


async def connect(
    net: Network, protocol: asyncio.Protocol, host: str, port: int, tls: ssl.SSLContext | None
) -> asyncio.Transport:
    """Connect a protocol to a server. `InputEnding` then also sees what happens below TLS. Raises OSError."""
    if isinstance(net, FaultyNetwork):  # a relay needs the loop's own transport, so only the opening meets the faults
        await net.until_dialled(host, port, has_tls=tls is not None)
        net = RealNetwork()
    if tls is None or type(net) is not RealNetwork:  # the others simulate TLS, or leave it to another process
        return (await net.connect(lambda: protocol, host, port, tls=tls))[0]
    tcp, _ = await net.connect(asyncio.Protocol, host, port)
    return await _start_tls(tcp, protocol, tls, host)
