"""A listening socket of the real network, whose owner decides when to take the next connection."""

import asyncio
import os
import socket
import ssl
from collections.abc import Callable
from concurrent.futures import ThreadPoolExecutor

from kcore.env.accepting import handshake_limit_s
from kcore.env.openfiles import may_accept
from kcore.env.tlsserver import serve as serve_tls

HANDSHAKE_THREADS = max(1, min(4, (os.cpu_count() or 1) - 1))
"""The number of threads for TLS handshakes. One processor is left to the event loop."""


class RealIncoming:
    def __init__(self, sock: socket.socket, threads: ThreadPoolExecutor) -> None:
        self._socket = sock
        self._threads = threads

    async def serve(self, factory: Callable[[], asyncio.Protocol], tls: ssl.SSLContext, handshake_s: float) -> None:
        async with asyncio.timeout(handshake_limit_s(self._socket, handshake_s)):
            await serve_tls(self._socket, factory, tls, self._threads)

    def close(self) -> None:
        self._socket.close()


class RealAcceptor:
    def __init__(self, sock: socket.socket) -> None:
        self._socket = sock
        self.address: tuple[str, int] = sock.getsockname()[:2]
        self._threads = ThreadPoolExecutor(HANDSHAKE_THREADS, 'handshake')

    async def accept(self) -> RealIncoming:
        while not may_accept(connection := await self._next()):
            connection.close()
            await asyncio.sleep(0)  # asyncio's loop accepts a waiting client without a pause
        return RealIncoming(connection, self._threads)

    async def _next(self) -> socket.socket:
        return (await asyncio.get_running_loop().sock_accept(self._socket))[0]

    def close(self) -> None:
        self._threads.shutdown(wait=False)
        self._socket.close()
