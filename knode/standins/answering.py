"""HTTP/1.1 for the stand-ins that answer each request with a short text, on the standard library's handler."""

import socket
from collections.abc import Callable
from contextlib import suppress
from http.server import BaseHTTPRequestHandler
from typing import Any, NoReturn

from knode.standins.sockets import accept

Answer = tuple[int, bytes]
"""A status and a body."""
Request = BaseHTTPRequestHandler
BODY_BYTES_MAX = 1 << 20
IDLE_S = 60.0
"""How long a silent connection is kept."""


def serve_http(server: socket.socket, answer: Callable[[Request], Answer], *, keep_alive: bool) -> NoReturn:
    """Serve requests of any method on a listening socket. Their bodies are dropped."""

    class Handler(BaseHTTPRequestHandler):
        protocol_version = 'HTTP/1.1'
        timeout = IDLE_S
        disable_nagle_algorithm = True
        wbufsize = -1  # the head and the body leave together

        def __getattr__(self, name: str) -> Callable[[], None]:
            if not name.startswith('do_'):
                raise AttributeError(name)
            return self._respond

        def handle_expect_100(self) -> bool:
            super().handle_expect_100()
            self.wfile.flush()
            return True

        def _respond(self) -> None:
            length = int(self.headers.get('Content-Length', '0'))
            self.rfile.read(max(0, min(length, BODY_BYTES_MAX)))
            has_more_body = length > BODY_BYTES_MAX or 'Transfer-Encoding' in self.headers
            status, body = answer(self)
            self.send_response_only(status)
            self.send_header('Content-Type', 'text/plain; charset=utf-8')
            self.send_header('Content-Length', str(len(body)))
            goes_on = keep_alive and not (self.close_connection or has_more_body)
            self.send_header('Connection', 'keep-alive' if goes_on else 'close')
            self.end_headers()
            if self.command != 'HEAD':
                self.wfile.write(body)

        def log_message(self, format: str, *args: object) -> None:
            """Log nothing: each stand-in has its own format."""

    def serve(connection: socket.socket, peer: Any) -> None:
        with connection, suppress(OSError, ValueError):  # the peer is gone, or does not speak HTTP
            Handler(connection, peer, None)  # type: ignore[arg-type]  # it needs nothing of a server

    accept(server, serve)
