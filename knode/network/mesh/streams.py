"""A TCP connection or a UDP flow over a link. Both agents use the same class for their end."""

from __future__ import annotations

import contextlib
import socket
from collections.abc import Callable

from knode.network.mesh.frames import WINDOW_BYTES, BadFrame, Kind
from knode.network.mesh.link import Link
from knode.network.proxy.sockets import abort
from knode.network.proxy.work import Work


class _End:
    def __init__(self, link: Link, number: int) -> None:
        self._link = link
        self._number = number
        link.streams[number] = self

    def receive(self, kind: int, payload: bytes) -> None:
        raise NotImplementedError

    @property
    def open(self) -> bool:
        return self._number in self._link.streams

    def close(self) -> None:
        """Reset the other end."""
        if self._leave():
            self._send(Kind.RESET)

    def _leave(self) -> bool:
        return self._link.streams.pop(self._number, None) is not None

    def _send(self, kind: Kind, payload: bytes = b'') -> None:
        self._link.send(kind, self._number, payload)


class Stream(_End):
    """Relays between a link and a socket. Bytes that arrive before `attach` are kept."""

    def __init__(self, link: Link, number: int, work: Work) -> None:
        super().__init__(link, number)
        self.on_answer: Callable[[bool], None] | None = None
        """Called once, when the other agent has connected to its pod or failed to."""
        self._work = work
        self._sock: socket.socket | None = None
        self._credit = WINDOW_BYTES
        self._pending = bytearray()
        self._delivered = 0
        """Bytes for which no credit has been sent yet."""
        self._end_received = self._end_delivered = self._end_sent = self._waiting = False

    def attach(self, sock: socket.socket, client: str) -> None:
        """Start relaying to a connected socket, which the caller has already counted in `work.connections`."""
        self._sock = sock
        sock.setblocking(False)
        sock.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
        self._work.relays.add(self, client)
        self._work.loop.add_reader(sock.fileno(), self._readable, sock)
        self._deliver(sock)
        if not self.open:
            self.abort()

    def abort(self) -> None:
        self.close()
        self._release(abort)

    def receive(self, kind: int, payload: bytes) -> None:
        sock = self._sock
        if kind in (Kind.DATA, Kind.END):
            self._pending += payload
            self._end_received |= kind == Kind.END
            if len(self._pending) > WINDOW_BYTES:
                raise BadFrame(f'a stream exceeds its window of {WINDOW_BYTES} bytes')
            if sock is not None and not self._waiting:
                self._deliver(sock)
        elif kind == Kind.CREDIT and any(payload[:4]):
            if sock is not None and not self._credit:
                self._work.loop.add_reader(sock.fileno(), self._readable, sock)
            self._credit += int.from_bytes(payload[:4])
        elif kind == Kind.OPENED:
            self._answer(opened=True)
        elif kind == Kind.RESET:
            self._leave()
            if not (self._end_received and self._end_sent):  # else all bytes are here, and only the link is lost
                self._release(abort)
            self._answer(opened=False)

    def _answer(self, *, opened: bool) -> None:
        answer = self.on_answer
        self.on_answer = None
        if answer is not None:
            answer(opened)

    def _readable(self, sock: socket.socket) -> None:
        view = self._work.scratch[: self._credit]
        try:
            read = sock.recv_into(view)
        except BlockingIOError:
            return
        except OSError:
            self.abort()
            return
        self._credit -= read
        self._work.bytes += read
        self._send(Kind.DATA if read else Kind.END, bytes(view[:read]))
        if not read or not self._credit:
            self._work.loop.remove_reader(sock.fileno())
        if not read:
            self._end_sent = True
            self._finish()

    def _deliver(self, sock: socket.socket) -> None:
        try:
            sent = sock.send(self._pending) if self._pending else 0
        except BlockingIOError:
            sent = 0
        except OSError:
            self.abort()
            return
        del self._pending[:sent]
        self._work.bytes += sent
        self._delivered += sent
        if self._delivered >= WINDOW_BYTES // 4:
            self._send(Kind.CREDIT, self._delivered.to_bytes(4))
            self._delivered = 0
        if self._pending and not self._waiting:
            self._work.loop.add_writer(sock.fileno(), self._deliver, sock)
        elif self._waiting and not self._pending:
            self._work.loop.remove_writer(sock.fileno())
        self._waiting = bool(self._pending)
        if self._end_received and not self._pending:
            with contextlib.suppress(OSError):  # the socket was reset, as reading will find
                sock.shutdown(socket.SHUT_WR)
            self._end_delivered = True
            self._finish()

    def _finish(self) -> None:
        if self._end_sent and self._end_delivered:
            self._leave()
            self._release(socket.socket.close)

    def _release(self, close: Callable[[socket.socket], None]) -> None:
        sock = self._sock
        self._sock = None
        if sock is not None:
            self._work.loop.remove_reader(sock.fileno())
            self._work.loop.remove_writer(sock.fileno())
            close(sock)
            self._work.connections -= 1
            self._work.relays.discard(self)


class Channel(_End):
    """Carries the datagrams of one UDP flow over a link. They are dropped while the link is congested."""

    def __init__(
        self, link: Link, number: int, received: Callable[[memoryview], None], refused: Callable[[], None]
    ) -> None:
        super().__init__(link, number)
        self._received = received
        self._refused = refused

    def send(self, data: memoryview) -> None:
        if not self._link.congested:
            self._send(Kind.DATA, bytes(data))

    def receive(self, kind: int, payload: bytes) -> None:
        if kind == Kind.DATA:
            self._received(memoryview(payload))
        elif kind == Kind.RESET:
            self._leave()
            self._refused()
