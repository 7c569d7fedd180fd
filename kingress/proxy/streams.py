"""Connections whose bytes go to a backend unread: TCP, and TLS that is passed through or terminated."""

import asyncio
import contextlib
import socket
from random import Random

import structlog

from kcore.contracts.balancer import INGRESS_CLIENT
from kcore.network.relay import TransparentEnd, relay_until_closed
from kcore.tasks import start_detached
from kingress.proxy.session import IDLE_S, ListenerState
from kingress.routing.table import ENDPOINTS_TRIED_MAX, Address, Backend, RuleLimits, StreamRoute

log = structlog.get_logger('kingress.proxy')

HANDSHAKE_S = 20.0
"""A connection whose TLS handshake takes longer is closed."""


def choose_backend(stream: StreamRoute, client: str, rng: Random) -> Backend | None:
    """Pick a backend by weight; None if the client is to be refused.

    The proxy itself is refused: an endpoint that leads back to it would use up all connections.
    """
    if not stream.backends or client == INGRESS_CLIENT or not all(admits(client) for admits in stream.guards):
        return None
    [backend] = rng.choices(stream.backends, [one.weight for one in stream.backends])
    return backend if backend.service else None


class Relay:
    """A client's connection with that to its backend. It has no idle timeout while its listener is open."""

    def __init__(self, listener: ListenerState, sock: socket.socket, client: str, stream: StreamRoute) -> None:
        self._listener = listener
        self._left_s: int | None = None
        listener.connections.add(self)
        self._task = start_detached('relay', self._run(sock, client, stream))
        self._task.add_done_callback(lambda _: listener.connections.discard(self))

    async def _run(self, sock: socket.socket, client: str, stream: StreamRoute) -> None:
        backend = choose_backend(stream, client, self._listener.rng)
        if backend is None:
            sock.close()
            return
        tls = self._listener.tls if stream.terminates else None
        down = TransparentEnd()
        with contextlib.ExitStack() as cleanup:
            try:
                await asyncio.get_running_loop().connect_accepted_socket(
                    lambda: down, sock, ssl=tls, ssl_handshake_timeout=HANDSHAKE_S if tls else None
                )
                cleanup.callback(down.reset)
                up = await self._connect(backend)
                cleanup.callback(up.reset)
            except OSError as e:
                log.debug('connection not relayed', client=client, service=backend.service, err=str(e))
                return
            await relay_until_closed(down, up)

    async def _connect(self, backend: Backend) -> TransparentEnd:
        pool = self._listener.pool
        tried: list[Address] = []
        error: OSError = ConnectionError('no endpoint is ready')
        for _ in range(ENDPOINTS_TRIED_MAX):
            address = pool.choose(backend, b'', tried)
            if address is None:
                break
            tried.append(address)
            try:
                return await pool.connect(address, backend.wire, TransparentEnd, RuleLimits().connect_s)
            except OSError as e:
                error = e
        raise error

    def tick(self) -> None:
        if self._left_s is not None:
            self._left_s -= 1
            if self._left_s <= 0:
                self.abort()

    def drain(self) -> None:
        self._left_s = IDLE_S

    def abort(self) -> None:
        self._task.cancel()
