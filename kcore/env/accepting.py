"""Listening sockets that accept connections only outside the reserve of descriptors (`kcore.env.openfiles`).

The event loop's own servers cannot: they give a connection's descriptor to nobody before its TLS handshake is done.
"""

import asyncio
import contextlib
import errno
import socket
import ssl
from collections.abc import Callable, Sequence
from functools import partial

from kcore.env.openfiles import client_descriptors, may_accept, may_serve_client
from kcore.env.readiness import READABLE, watch_readable

ACCEPTS_MAX = 64
"""The most connections that a listening socket accepts in one turn of the loop."""
RETRY_S = 0.2
"""Accepting pauses this long when the process has run out of descriptors or memory."""
CLIENT_LEFT = frozenset({errno.ECONNABORTED, errno.EPROTO, errno.ECONNRESET})
"""Errors of `accept` that mean the client has left. Any other is the server's own."""
RESERVE_S = 2.0
"""How long a connection in the reserve may take for its TLS handshake, and how often it is checked for idleness."""
HANDSHAKE_S = 60.0
"""The time for other handshakes, as on asyncio's own servers."""


def handshake_limit_s(connection: socket.socket, usual_s: float) -> float:
    return usual_s if connection.fileno() < client_descriptors() else RESERVE_S


def shed_when_idle(transport: asyncio.Transport, is_busy: Callable[[], object]) -> bool:
    """If a new connection lies in the reserve, end it as soon as it is found idle. Returns whether it lies there.

    So clients that only hold connections leave room for probes and peers.
    """
    if may_serve_client(transport):
        return False
    shed(transport, is_busy, RESERVE_S)
    return True


def shed(transport: asyncio.Transport, is_busy: Callable[[], object], every_s: float) -> None:
    """End a connection at the first check that finds it idle. An orderly close would wait for its client."""
    loop = asyncio.get_running_loop()

    def check() -> None:
        if not transport.is_closing() and (is_busy() or transport.get_write_buffer_size()):
            loop.call_later(every_s, check)
        else:
            transport.abort()

    loop.call_later(every_s, check)


class RealServer:
    """Serves the connections of some listening sockets with new protocols, and owns those sockets."""

    def __init__(
        self, sockets: Sequence[socket.socket], factory: Callable[[], asyncio.Protocol], tls: ssl.SSLContext | None
    ) -> None:
        self.address: tuple[str, int] = sockets[0].getsockname()[:2]
        self._factory = factory
        self._tls = tls
        self._loop = asyncio.get_running_loop()
        self._watchers = {sock: watch_readable(sock, partial(self._accept, sock)) for sock in sockets}
        self._arrived: set[socket.socket] = set()
        """Connections that are accepted, but not yet owned by a transport."""
        self._starting: set[asyncio.Task[None]] = set()

    def close(self) -> None:
        """Stop listening. Connections that have reached their protocol stay open."""
        for sock, watcher in self._watchers.items():
            watcher.close()
            sock.close()
        for task in self._starting:
            task.cancel()
        for connection in self._arrived:
            connection.close()

    def _accept(self, listening: socket.socket) -> None:
        for _ in range(ACCEPTS_MAX):
            try:
                connection, _ = listening.accept()
            except OSError as e:
                if not isinstance(e, BlockingIOError) and e.errno not in CLIENT_LEFT:
                    watcher = self._watchers[listening]
                    watcher.want(0)
                    self._loop.call_later(RETRY_S, watcher.want, READABLE)
                return
            if not may_accept(connection):
                connection.close()
                continue
            self._arrived.add(connection)
            task = self._loop.create_task(self._start(connection), name='accept')
            self._starting.add(task)
            task.add_done_callback(self._starting.discard)

    async def _start(self, connection: socket.socket) -> None:
        self._arrived.discard(connection)
        limit_s = handshake_limit_s(connection, HANDSHAKE_S) if self._tls else None
        with contextlib.suppress(OSError):  # the client has left or failed the handshake; the transport has closed
            await self._loop.connect_accepted_socket(
                self._factory, connection, ssl=self._tls, ssl_handshake_timeout=limit_s
            )
