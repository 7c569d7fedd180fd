"""One TLS server on loopback that plays all webhooks, aggregated servers and identity providers of an API server."""

import contextlib
import json
import ssl
import sys
import threading
from collections.abc import Callable, Iterator, Mapping
from dataclasses import dataclass, field
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer
from typing import Any

from kubeling.cluster.pki.certificates import Authority
from kubeling.cluster.pki.credentials import Leaf

SERVICE = {'namespace': 'default', 'name': 'provider'}
"""A Service for which the provider's certificate is valid too."""


@dataclass(frozen=True, slots=True)
class Received:
    """A request that the provider got."""

    method: str
    target: str
    """The path with its query."""
    headers: dict[str, list[str]]
    """The values of each header, by its name in lower case."""
    body: Any
    """The decoded JSON, or else text."""


@dataclass(frozen=True, slots=True)
class Reply:
    """A response of the provider. Bytes are sent unchanged, and other bodies are encoded as JSON."""

    body: Any
    code: int = 200
    headers: Mapping[str, str] = field(default_factory=lambda: {'Content-Type': 'application/json'})


Route = Callable[[Received], Reply]


class Provider(ThreadingHTTPServer):
    """Responds by its `routes`, and records the requests."""

    def __init__(self, authority: Authority) -> None:
        super().__init__(('127.0.0.1', 0), _Handler)
        names = ('127.0.0.1', 'localhost', '{name}.{namespace}.svc'.format(**SERVICE))
        tls = ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER)
        tls.load_cert_chain(*authority.ensure(Leaf('provider', 'provider', serves=names)))
        self.socket = tls.wrap_socket(self.socket, server_side=True, do_handshake_on_connect=False)
        self.address = f'127.0.0.1:{self.server_port}'
        self.url = f'https://{self.address}'
        self.routes: dict[str, Route] = {}
        """The function for each first segment of a path, such as `tokens` for `/tokens/a?b`. Others get 404."""
        self._received: list[Received] = []
        self._failure: BaseException | None = None

    def respond(self, received: Received) -> Reply:
        self._received.append(received)
        route = self.routes.get(received.target.partition('?')[0].split('/')[1])
        return route(received) if route else Reply(b'not found', 404, {'Content-Type': 'text/plain'})

    def take(self) -> list[Received]:
        """The requests since the last call. Raises what a route has raised, since that is a bug of the twin."""
        if self._failure:
            raise self._failure
        taken, self._received = self._received, []
        return taken

    def handle_error(self, request: object, client_address: object) -> None:
        if not isinstance(sys.exception(), OSError):  # An API server may drop a connection at any time.
            self._failure = sys.exception()


class _Handler(BaseHTTPRequestHandler):
    protocol_version = 'HTTP/1.1'
    disable_nagle_algorithm = True
    wbufsize = -1  # The head and the body leave in one packet.
    server: Provider

    def _serve(self) -> None:
        body: Any = self._body().decode(errors='replace')
        with contextlib.suppress(ValueError):
            body = json.loads(body)
        headers = {name.lower(): self.headers.get_all(name, []) for name in self.headers}
        reply = self.server.respond(Received(self.command, self.path, headers, body))
        data = reply.body if isinstance(reply.body, bytes) else json.dumps(reply.body).encode()
        self.send_response_only(reply.code)
        for name, value in {**reply.headers, 'Content-Length': str(len(data))}.items():
            self.send_header(name, value)
        self.end_headers()
        self.wfile.write(data)

    do_GET = do_POST = do_PUT = do_PATCH = do_DELETE = _serve

    def _body(self) -> bytes:
        if self.headers.get('Transfer-Encoding') != 'chunked':
            return self.rfile.read(int(self.headers.get('Content-Length', 0)))
        chunks: list[bytes] = []
        while not chunks or chunks[-1]:
            chunks.append(self.rfile.read(int(self.rfile.readline(), 16)))
            self.rfile.readline()
        return b''.join(chunks)


@contextlib.contextmanager
def providing(authority: Authority) -> Iterator[Provider]:
    """Run a provider whose certificate that CA has signed."""
    with Provider(authority) as provider:
        thread = threading.Thread(target=provider.serve_forever, kwargs={'poll_interval': 0.1})
        thread.start()
        try:
            yield provider
        finally:
            provider.shutdown()
            thread.join()
