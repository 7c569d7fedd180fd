"""Responses of `http.client` that account for the bytes after their end."""

import contextlib
import http.client
import io
import select
import socket


class WithoutReadAhead(http.client.HTTPResponse):
    """A response that leaves the bytes after its head in the socket."""

    def __init__(self, sock: socket.socket, method: str) -> None:
        super().__init__(sock, method=method)
        self.fp = io.BufferedReader(self.fp.detach(), 1)


class OnKeptConnection(http.client.HTTPResponse):
    """A response that ends its connection if further bytes have come with it. No request has asked for those."""

    def __init__(self, sock: socket.socket, method: str) -> None:
        super().__init__(sock, method=method)
        self.fp = _Reader(self.fp.detach(), sock)


class _Reader(io.BufferedReader):
    def __init__(self, raw: io.RawIOBase, sock: socket.socket) -> None:
        super().__init__(raw)
        self._socket = sock

    def close(self) -> None:
        """Look for bytes that this buffer or TLS has read ahead, since `is_spent` cannot see them."""
        with contextlib.suppress(OSError, ValueError):  # nothing has come, or all is closed already
            timeout_s = self._socket.gettimeout()
            self._socket.settimeout(0)
            try:
                has_more = bool(self.peek(1))
            finally:
                self._socket.settimeout(timeout_s)
            if has_more:
                tcp_of(self._socket).shutdown(socket.SHUT_RDWR)
        super().close()


def tcp_of(sock: socket.socket) -> socket.socket:
    """The socket itself, or for TLS within TLS the one that leads to the proxy."""
    return getattr(sock, 'socket', sock)


def is_spent(kept: socket.socket) -> bool:
    """Whether an idle connection is readable: it has ended, or has bytes that no request has asked for."""
    waiting = select.poll()
    waiting.register(kept, select.POLLIN)
    return bool(waiting.poll(0))
