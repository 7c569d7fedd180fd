"""Connects to a backend, trying each in order until one accepts."""

from __future__ import annotations

import socket
from collections.abc import Callable

from knode.network.proxy.model import Backend
from knode.network.proxy.remote import Nowhere, Sink
from knode.network.proxy.sockets import IN_PROGRESS
from knode.network.proxy.work import Work

CONNECT_S = 5.0
"""The time after which a silent backend is given up for the next one."""


class Dial:
    """Calls `then` with a socket connected to the first backend that answers, or with None if none does."""

    __slots__ = ('_client', '_order', '_patience_s', '_server', '_then', '_work', 'backend')

    def __init__(
        self,
        client: str,
        order: list[Backend],
        work: Work,
        then: Callable[[Sink | None, Backend], None],
        patience_s: float = CONNECT_S,
    ) -> None:
        """client: the address that backends shall see."""
        self._client = client
        self._order = order
        self._work = work
        self._then = then
        self._patience_s = patience_s
        self._next()

    def _next(self) -> None:
        self.backend = backend = self._order.pop(0)
        if backend.through:
            carrier = self._work.remote or Nowhere()
            server = backend.via or backend.address
            carrier.connect(self._client, server, self._patience_s, self._carried, backend.through)
            return
        remote = self._work.carrier_to((backend.via or backend.address)[0])
        if remote:
            remote.connect(self._client, backend.address, self._patience_s, self._carried)
        elif self._work.is_dropped(self._client, 'TCP', backend.address):
            self._work.loop.call_later(self._patience_s, self._fail, None)
        else:
            self._server = self._work.real(socket.SOCK_STREAM, backend.via or backend.address)
            self._work.toward(socket.SOCK_STREAM, self._client, self._server, self._connect)

    def _carried(self, sink: Sink | None) -> None:
        if sink is None:
            self._fail(None)
        else:
            self._then(sink, self.backend)

    def _connect(self, sink: socket.socket | None) -> None:
        if sink is None:  # no descriptors: others would fare no better
            self._then(None, self.backend)
            return
        code = sink.connect_ex(self._server)
        if code == 0:
            self._then(sink, self.backend)
        elif code in IN_PROGRESS:
            self._wait(sink)
        else:
            self._fail(sink)

    def _wait(self, sink: socket.socket) -> None:
        loop = self._work.loop
        fd = sink.fileno()

        def done(*, late: bool = False) -> None:
            timer.cancel()
            loop.remove_writer(fd)
            if late or sink.getsockopt(socket.SOL_SOCKET, socket.SO_ERROR):
                self._fail(sink)
            else:
                self._then(sink, self.backend)

        timer = loop.call_later(self._patience_s, lambda: done(late=True))
        loop.add_writer(fd, done)

    def _fail(self, sink: socket.socket | None) -> None:
        if sink is not None:
            sink.close()
        self._work.failed += 1
        if self._order:
            self._next()
        else:
            self._then(None, self.backend)
