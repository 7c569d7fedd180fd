"""The network of an `Env`: listeners for servers, connections for clients. See also `simulated.net`.

A blocking command needs an `Env` too, so asyncio is imported only by the coroutines.
"""

from __future__ import annotations

import contextlib
import errno
import socket
import ssl
from collections.abc import Callable, Sequence
from typing import TYPE_CHECKING, Any, Protocol

from kcore.env.openfiles import raise_open_files
from kcore.ip import is_loopback

if TYPE_CHECKING:
    import asyncio

    from aiohttp import BaseConnector

    from kcore.env.accepting import RealServer

type ProtocolFactory = Callable[[], asyncio.Protocol]
BACKLOG = 1_024
"""The connections that may wait to be accepted. The kernel drops further ones."""
PROBES = {'TCP_KEEPIDLE': 4, 'TCP_KEEPINTVL': 2, 'TCP_KEEPCNT': 3}
_NO_SUCH_FAMILY = (errno.EAFNOSUPPORT, errno.EADDRNOTAVAIL)
"""Errors for one address of a name such as localhost, on a machine without IPv6."""
SILENCE_S = 10
"""A connection fails when the other machine has acknowledged nothing for this long."""


async def connect_or_close(sock: socket.socket, host: str, port: int) -> socket.socket:
    """Connect a non-blocking socket and return it. It is closed if that fails or is cancelled. Raises OSError."""
    import asyncio  # noqa: PLC0415

    try:
        await asyncio.get_running_loop().sock_connect(sock, (host, port))
    except BaseException:
        sock.close()
        raise
    return sock


def keep_alive(sock: socket.socket, host: str = '', *, backpressure: bool = False) -> None:
    """Make a connection fail when the other machine falls silent. Accepted connections inherit this from a listener.

    host:          a loopback address needs no probes.
    backpressure:  the other side may stop reading for long. A user timeout would end such a connection, so only
                   probes are used. Source: tcp(7), TCP_USER_TIMEOUT.
    """
    if is_loopback(host):
        return
    sock.setsockopt(socket.SOL_SOCKET, socket.SO_KEEPALIVE, 1)
    for name, value in {**PROBES, 'TCP_USER_TIMEOUT': 0 if backpressure else SILENCE_S * 1000}.items():
        if hasattr(socket, name):  # macOS lacks some
            sock.setsockopt(socket.IPPROTO_TCP, getattr(socket, name), value)


def _client_socket(found: tuple[int, int, int, str, tuple[Any, ...]]) -> socket.socket:
    """Create a client socket with keep-alive for a result of getaddrinfo."""
    sock = socket.socket(*found[:3])
    keep_alive(sock, found[4][0])
    return sock


async def _listening_sockets(host: str, port: int, *, shared: bool = False) -> list[socket.socket]:
    """A non-blocking socket for each address of the host. Raises OSError with the address in its text."""
    import asyncio  # noqa: PLC0415

    raise_open_files()
    flags = socket.AI_PASSIVE
    try:
        found = socket.getaddrinfo(host or None, port, type=socket.SOCK_STREAM, flags=flags | socket.AI_NUMERICHOST)
    except socket.gaierror:  # only a name needs a thread
        found = await asyncio.get_running_loop().getaddrinfo(host, port, type=socket.SOCK_STREAM, flags=flags)
    sockets: list[socket.socket] = []
    with contextlib.ExitStack() as on_error:
        for family, _, _, _, address in dict.fromkeys(found):
            try:
                sock = socket.create_server(address, family=family, backlog=BACKLOG, reuse_port=shared)
            except OSError as e:
                if e.errno not in _NO_SUCH_FAMILY or (not sockets and address == found[-1][4]):
                    raise
                continue
            sockets.append(on_error.enter_context(sock))
            sock.setblocking(False)
            sock.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
            keep_alive(sock, host, backpressure=True)
        on_error.pop_all()
    return sockets


class Server(Protocol):
    """A listening socket."""

    @property
    def address(self) -> tuple[str, int]: ...

    def close(self) -> None: ...


class Incoming(Protocol):
    """An accepted connection from which nothing has been read. Call either `serve` or `close`."""

    async def serve(self, factory: ProtocolFactory, tls: ssl.SSLContext, handshake_s: float) -> None:
        """Do the handshake and hand the connection to a protocol. Raises OSError after closing it."""

    def close(self) -> None: ...


class Acceptor(Server, Protocol):
    """A listening socket whose owner decides when to take the next connection."""

    async def accept(self) -> Incoming:
        """Wait for the next connection. Raises OSError."""


class Network(Protocol):
    """TCP as asyncio protocols: no streams, so that a busy connection costs one callback a segment.

    A listener closes new connections at once while the process is short of descriptors (`kcore.env.openfiles`).
    """

    async def listen(
        self, factory: ProtocolFactory, host: str, port: int, *, tls: ssl.SSLContext | None = None
    ) -> Server:
        """Serve connections at this address with new protocols.

        Raises OSError (EADDRINUSE) with the address in the text.
        """

    async def connect(
        self, factory: ProtocolFactory, host: str, port: int, *, tls: ssl.SSLContext | None = None
    ) -> tuple[asyncio.Transport, asyncio.Protocol]: ...

    async def bind(self, host: str, port: int, *, shared: bool = False) -> Sequence[Acceptor]:
        """One acceptor for each address of the host. Raises OSError.

        shared: other processes of this user may bind the port too, and Linux spreads new connections over them.
        Source: socket(7), SO_REUSEPORT.
        """

    def connector(self, connections: int, idle_s: float) -> BaseConnector:
        """The connection pool of one HTTP client; see `kcore.network.http.session`."""


class RealNetwork:
    async def listen(
        self, factory: ProtocolFactory, host: str, port: int, *, tls: ssl.SSLContext | None = None
    ) -> RealServer:
        from kcore.env.accepting import RealServer  # noqa: PLC0415

        return RealServer(await _listening_sockets(host, port), factory, tls)

    async def connect(
        self, factory: ProtocolFactory, host: str, port: int, *, tls: ssl.SSLContext | None = None
    ) -> tuple[asyncio.Transport, asyncio.Protocol]:
        import asyncio  # noqa: PLC0415

        loop = asyncio.get_running_loop()
        name = host if tls is not None else None
        transport, protocol = await loop.create_connection(factory, host, port, ssl=tls, server_hostname=name)
        raw = transport.get_extra_info('socket')
        if raw is not None:
            with contextlib.suppress(OSError):
                raw.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
                keep_alive(raw, host)
        return transport, protocol

    async def bind(self, host: str, port: int, *, shared: bool = False) -> Sequence[Acceptor]:
        from kcore.env.acceptor import RealAcceptor  # noqa: PLC0415

        return [RealAcceptor(sock) for sock in await _listening_sockets(host, port, shared=shared)]

    def connector(self, connections: int, idle_s: float) -> BaseConnector:
        from aiohttp import TCPConnector  # noqa: PLC0415 — slow to import, and most commands of kctl do without

        return TCPConnector(**pool_options(connections, idle_s))


def pool_options(connections: int, idle_s: float) -> dict[str, Any]:
    """The arguments of aiohttp's `TCPConnector`."""
    return {
        'limit': connections,
        'force_close': not idle_s,
        'keepalive_timeout': idle_s or None,
        'socket_factory': _client_socket,
    }
