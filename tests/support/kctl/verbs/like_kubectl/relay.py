"""A plain HTTP port in front of an API server, which records the requests that pass."""

import io
import json
import select
import socket
import socketserver
import ssl
from collections.abc import Iterator
from contextlib import suppress
from http.client import parse_headers
from typing import Any, NamedTuple
from urllib.parse import parse_qsl, urlsplit

from kapi.schemas import protobuf
from kcore.network.switching import unchunked


class Request(NamedTuple):
    method: str
    path: str
    query: list[tuple[str, str]]
    content_type: str
    body: Any


class Relay(socketserver.ThreadingTCPServer):
    """Passes bytes on, so that streams and WebSockets work. The server ends every watch after a second."""

    def __init__(self, url: str, tls: ssl.SSLContext, token: str) -> None:
        super().__init__(('127.0.0.1', 0), _Connection)
        self.target = urlsplit(url)
        self.tls = tls
        self.token = token
        self.url = f'http://127.0.0.1:{self.server_address[1]}'
        self.requests: list[Request] = []


class _Connection(socketserver.BaseRequestHandler):
    server: Relay

    def handle(self) -> None:
        relay = self.server
        self._pending = b''
        self._upgraded = False
        with socket.create_connection((relay.target.hostname, relay.target.port)) as plain:
            for end in (plain, self.request):
                end.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
            with relay.tls.wrap_socket(plain, server_hostname=relay.target.hostname) as api, suppress(ConnectionError):
                api.setblocking(False)
                while self._pass(api):
                    pass

    def _pass(self, api: ssl.SSLSocket) -> bool:
        """Pass on what either side has sent. False once one of them has closed."""
        poll = select.poll()
        for end in (api, self.request):
            poll.register(end, select.POLLIN)
        if self.request.fileno() in dict(poll.poll()):
            data = self.request.recv(1 << 16)
            if not data:
                return False
            api.setblocking(True)
            api.sendall(data if self._upgraded else b''.join(self._whole_requests(data)))
            api.setblocking(False)
        with suppress(ssl.SSLWantReadError):
            while data := api.recv(1 << 16):
                self.request.sendall(data)
            return False
        return True

    def _whole_requests(self, data: bytes) -> Iterator[bytes]:
        self._pending += data
        while b'\r\n\r\n' in self._pending:
            head, _, rest = self._pending.partition(b'\r\n\r\n')
            first, _, fields = head.partition(b'\r\n')
            headers = parse_headers(io.BytesIO(fields))
            length = int(headers.get('Content-Length', 0))
            is_chunked = 'Transfer-Encoding' in headers
            if len(rest) < length or (is_chunked and not rest.endswith(b'0\r\n\r\n')):
                return
            length = len(rest) if is_chunked else length
            body = rest[:length]
            content = unchunked(body)[0] if is_chunked else body
            self._pending = rest[length:]
            self._upgraded = 'Upgrade' in headers
            method, target, _ = first.decode().split()
            url = urlsplit(target)
            kind = headers.get('Content-Type', '')
            decoded = protobuf.decode(content) if 'protobuf' in kind else json.loads(content or 'null')
            self.server.requests.append(Request(method, url.path, parse_qsl(url.query), kind, decoded))
            first = first.replace(b'watch=true', b'watch=true&timeoutSeconds=1') if b'Seconds' not in first else first
            yield b'\r\n'.join([first, b'Authorization: Bearer ' + self.server.token.encode(), fields, b'', body])
