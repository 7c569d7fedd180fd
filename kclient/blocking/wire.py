"""A long-lived connection that never blocks its user, and that pings its server.

The pings keep a balancer from closing it as idle, and show whether the server is lost. They come from a thread, so
they go on while the user is blocked by its own output. Silence is counted in pings, not by the clock, so a process
that was suspended does not blame the server.
"""

import select
import socket
import ssl
import threading
from collections.abc import Callable
from typing import Any

from kclient.blocking.responses import tcp_of

PING_S = 5.0
"""The interval of the pings. Source: client-go tools/remotecommand/websocket.go."""
TURN_BYTES = 262_144
"""About the most bytes that are read in one turn, so that endless output does not hold up the input."""
_WOULD_BLOCK = (BlockingIOError, ssl.SSLWantReadError, ssl.SSLWantWriteError)


class _Queueing:
    """A socket whose `sendall` queues the bytes for `flush`."""

    def __init__(self, sock: socket.socket) -> None:
        sock.setblocking(False)
        self.socket = sock
        self.recv = sock.recv
        self.unsent = bytearray()
        self.is_writable = True

    def sendall(self, data: bytes) -> None:
        if self.is_writable:
            self.unsent += data

    def flush(self) -> None:
        try:
            while self.unsent:
                del self.unsent[: self.socket.send(self.unsent)]
        except _WOULD_BLOCK:
            return
        except OSError:  # the server has left. Its last messages, or their lack, say why
            self.is_writable = False
            self.unsent.clear()


class Wire:
    def __init__(
        self, sock: socket.socket, ping: Callable[[], bytes], unanswered_max: int, greeting: bytes = b''
    ) -> None:
        """Take over a socket. The server is lost after more than `unanswered_max` intervals without a sign of it."""
        self.is_open = True
        """Whether more bytes can arrive."""
        self._queue = _Queueing(tcp_of(sock))
        self._stream: Any = self._queue
        if self._queue.socket is not sock:  # TLS within TLS, which is to write to the queue too
            self._stream = sock
            self._stream.socket = self._queue
        self._is_drained = False
        """Whether the last read found nothing. Otherwise TLS may hold bytes that `select` does not see."""
        self._unanswered = 0
        self._unanswered_max = unanswered_max
        self._lock = threading.RLock()
        self._closed = threading.Event()
        self.send(greeting)
        threading.Thread(target=self._keep_pinging, args=(ping,), name='pings', daemon=True).start()

    @property
    def can_send(self) -> bool:
        """Whether all earlier bytes have left, and the server still reads."""
        return self._queue.is_writable and not self._queue.unsent

    def send(self, data: bytes) -> None:
        """Send whole frames, or queue them."""
        with self._lock:
            if data and self.is_open:
                self._stream.sendall(data)
                self._queue.flush()

    def wait(self, *others: int, within_s: float = PING_S) -> list[int]:
        """Wait a while for the connection to have work, or for other descriptors. Returns those that are readable."""
        own = [self._queue.socket.fileno()]
        writing = own if self._queue.unsent else []
        timeout_s = min(within_s, PING_S) if self._is_drained else 0
        readable, _, _ = select.select([*own, *others], writing, [], timeout_s)
        self._flush()
        return [other for other in others if other in readable]

    def receive(self) -> bytes:
        """The bytes that have arrived, which may be none. Raises TimeoutError if the server is lost."""
        received = b''
        self._is_drained = False
        with self._lock:
            try:
                while self.is_open and len(received) < TURN_BYTES:
                    data = self._stream.recv(TURN_BYTES)
                    received += data
                    self.is_open = bool(data)
            except _WOULD_BLOCK:
                self._is_drained = True
            except OSError:  # a broken connection ends as a closed one does: the caller misses its last message
                self.is_open = False
            if received:
                self._unanswered = 0
            elif self._is_drained and self._unanswered > self._unanswered_max:
                raise TimeoutError(f'the server has answered no ping for {self._unanswered_max * PING_S:g} s')
        return received

    def close(self) -> None:
        self._closed.set()
        with self._lock:
            self.is_open = False
            self._queue.unsent.clear()
            self._queue.socket.close()

    def _flush(self) -> None:
        with self._lock:
            before = len(self._queue.unsent)
            self._queue.flush()
            if len(self._queue.unsent) < before:  # the server reads, and has not come to the pings yet
                self._unanswered = 0

    def _keep_pinging(self, ping: Callable[[], bytes]) -> None:
        while not self._closed.wait(PING_S):
            with self._lock:
                self._unanswered += 1
                self._flush()
                if self.can_send:
                    self.send(ping())
