"""Connects to a backend. Only the cluster's own Services have further backends to try; see `Route.order`."""

import socket
from collections.abc import Callable

from kcore.env.readiness import ERROR, WRITABLE, ReadinessWatcher
from knode.network.proxy.end import End
from knode.network.proxy.model import Backend
from knode.network.proxy.relay import SocketEnd
from knode.network.proxy.remote import Nowhere
from knode.network.proxy.sockets import IN_PROGRESS, is_connected
from knode.network.proxy.work import Work

FAILOVER_S = 5.0
"""The time after which a silent backend is given up, if there is another."""


class Dial:
    """Calls `then` with a connection to the first backend that answers, or with None if none does."""

    __slots__ = ('_client', '_order', '_patience_s', '_server', '_then', '_unable', '_work', 'backend')

    def __init__(
        self,
        client: str,
        order: list[Backend],
        work: Work,
        then: Callable[[End | None, Backend], None],
        patience_s: float,
        *,
        unable: Callable[[], None] | None = None,
    ) -> None:
        """client: the address that backends shall see. patience_s: how long the last backend may be silent.

        unable: is called in the place of `then` if this agent has no socket to dial with, which is no backend's fault.
        """
        self._unable = unable
        self._client = client
        self._order = order
        self._work = work
        self._then = then
        self._patience_s = patience_s
        self._next()

    @property
    def _wait_s(self) -> float:
        return FAILOVER_S if self._order else self._patience_s

    def _next(self) -> None:
        self.backend = backend = self._order.pop(0)
        if backend.through:
            carrier = self._work.remote or Nowhere()
            server = backend.via or backend.address
            carrier.connect(self._client, server, self._wait_s, self._answered, backend.through)
            return
        remote = self._work.carrier_to((backend.via or backend.address)[0])
        if remote:
            remote.connect(self._client, backend.address, self._wait_s, self._answered)
        elif self._work.is_dropped(self._client, 'TCP', backend.address):
            self._work.loop.call_later(self._wait_s, self._answered, None)
        elif real := self._work.real(socket.SOCK_STREAM, self._client, backend.via or backend.address):
            self._server = real
            self._work.toward(socket.SOCK_STREAM, self._client, real, self._connect)
        else:
            self._answered(None)

    def _connect(self, sock: socket.socket | None) -> None:
        if sock is None:  # no descriptors, or no holder: others would fare no better
            if self._unable:
                self._unable()
            else:
                self._then(None, self.backend)
            return
        code = sock.connect_ex(self._server)
        if code and code not in IN_PROGRESS:
            self._fail(sock)
        elif is_connected(sock):  # within one machine the handshake has usually ended already
            self._answered(SocketEnd(sock, self._work))
        else:
            self._wait(sock)

    def _wait(self, sock: socket.socket) -> None:
        def on_events(events: int) -> None:
            timer.cancel()
            watcher.close()
            if events & ERROR:
                self._on_error(sock)
            else:
                self._answered(SocketEnd(sock, self._work))

        def on_timeout() -> None:
            watcher.close()
            self._fail(sock)

        timer = self._work.loop.call_later(self._wait_s, on_timeout)
        watcher = ReadinessWatcher(sock, on_events, WRITABLE)

    def _on_error(self, sock: socket.socket) -> None:
        """Tell a refusal from a backend that has accepted, perhaps answered, and reset already."""
        try:
            sock.recv(1, socket.MSG_PEEK)  # other than SO_ERROR, it leaves an error that is behind data unread
        except ConnectionResetError:
            self._answered(SocketEnd(sock, self._work, was_cut=True))
        except OSError:
            self._fail(sock)
        else:
            self._answered(SocketEnd(sock, self._work))

    def _fail(self, sock: socket.socket) -> None:
        sock.close()
        self._answered(None)

    def _answered(self, end: End | None) -> None:
        if end is None:
            self._work.failed += 1
        if end is None and self._order:
            self._next()
        else:
            self._then(end, self.backend)
