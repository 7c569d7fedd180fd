"""A small registry on loopback, in a thread, with the behaviour and the faults of real ones."""

import base64
import json
import re
from collections.abc import Callable
from contextlib import ExitStack
from dataclasses import dataclass, field
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer
from typing import Any, Self
from urllib.parse import parse_qs, urlsplit

from tests.support.registry.content import Content, digest_of
from tests.support.servers import serving

_PATH = re.compile(r'/v2/(?P<name>.+)/(?P<kind>manifests|blobs)/(?P<target>[^/]+)')


@dataclass
class Manners:
    """How the registry treats its clients."""

    login: tuple[str, str] = ('', '')
    """The user and password that the registry requires."""
    auth: str = ''
    """The authentication scheme: `basic`, or `token` with the registry's own `/token` service."""
    cut_after: int = 0
    """Bytes of a blob after which the connection breaks off, once for each request that begins at 0."""
    blobs_elsewhere: str = ''
    """Base URL of another server that blobs are redirected to."""
    moved_to: str = ''
    """Base URL of another registry that all requests are redirected to."""
    answers: list[tuple[int, dict[str, str]]] = field(default_factory=list)
    """Status and headers of the next answers, whatever is asked for. Status 0 closes the connection instead."""


class RegistryServer:
    """A registry server on a thread. Use it in a `with` block, and add images with `content.image`."""

    def __init__(self, content: Content | None = None, port: int = 0) -> None:
        self.content = content or Content()
        self.manners = Manners()
        self.requests: list[tuple[str, dict[str, str]]] = []
        """The path and headers of each request received."""
        self.sent: list[str] = []
        """The path of each GET that was answered with a manifest or a blob."""
        self.serving_blob: Callable[[str], object] = lambda digest: None
        """Called before each blob is sent. A test can block in it."""
        self._http = ThreadingHTTPServer(('127.0.0.1', port), _Handler)
        self._http.registry = self  # type: ignore[attr-defined]
        self._running = ExitStack()

    @property
    def address(self) -> str:
        return f'127.0.0.1:{self._http.server_address[1]}'

    def __enter__(self) -> Self:
        self._running.enter_context(serving(self._http))
        return self

    def __exit__(self, *_: object) -> None:
        self._running.close()

    def asked(self, kind: str) -> list[str]:
        """Targets of the requests for `blobs` or `manifests`, in order."""
        return [path.rpartition('/')[2].partition('?')[0] for path, _ in self.requests if f'/{kind}/' in path]


class _Handler(BaseHTTPRequestHandler):
    protocol_version = 'HTTP/1.1'
    disable_nagle_algorithm = True

    @property
    def registry(self) -> RegistryServer:
        return self.server.registry  # type: ignore[attr-defined,no-any-return]

    def log_message(self, format: str, *args: object) -> None:
        """Log nothing. Tests look at `requests` instead."""

    def do_GET(self) -> None:
        registry = self.registry
        manners = self.registry.manners
        registry.requests.append((self.path, dict(self.headers)))
        if manners.answers:
            status, headers = manners.answers.pop(0)
            if not status:
                self.close_connection = True
                return None
            return self._answer(status, b'{"errors":[{"code":"BUSY","message":"not now"}]}', headers)
        if self.path.startswith('/token'):
            return self._token()
        if not self._welcome():
            realm = f'http://{registry.address}/token'
            wanted = {
                'token': f'Bearer realm="{realm}",service="tests",scope="repository:x:pull"',
                'basic': 'Basic realm="tests"',
            }[manners.auth]
            return self._answer(
                401,
                b'{"errors":[{"code":"UNAUTHORIZED","message":"authentication required"}]}',
                {'WWW-Authenticate': wanted},
            )
        if manners.moved_to:
            return self._answer(307, b'', {'Location': f'{manners.moved_to}{self.path}'})
        found = _PATH.fullmatch(urlsplit(self.path).path)
        if found is None:
            return self._answer(200 if self.path == '/v2/' else 404, b'{}')
        if found['kind'] == 'blobs':
            return self._blob(found['target'])
        media_type, text = registry.content.manifests.get((found['name'], found['target']), ('', b''))
        if not text:
            return self._answer(404, b'{"errors":[{"code":"MANIFEST_UNKNOWN","message":"manifest unknown"}]}')
        return self._answer(200, text, {'Content-Type': media_type, 'Docker-Content-Digest': digest_of(text)})

    do_HEAD = do_GET

    def do_POST(self) -> None:
        """Exchanges a refresh token, which is the password of the login."""
        form = parse_qs(self.rfile.read(int(self.headers['Content-Length'])).decode())
        if (form['grant_type'], form['refresh_token']) != (['refresh_token'], [self.registry.manners.login[1]]):
            return self._answer(401, b'{}')
        return self._answer(200, b'{"access_token": "letmein"}')

    def _welcome(self) -> bool:
        shown = self.headers.get('Authorization', '')
        manners = self.registry.manners
        return not manners.auth or shown == ('Bearer letmein' if manners.auth == 'token' else _basic(*manners.login))

    def _token(self) -> None:
        login = self.registry.manners.login
        if any(login) and self.headers.get('Authorization') != _basic(*login):
            return self._answer(401, b'{"errors":[{"code":"UNAUTHORIZED","message":"wrong password"}]}')
        assert 'scope' in parse_qs(urlsplit(self.path).query)
        return self._answer(200, json.dumps({'token': 'letmein', 'expires_in': 300}).encode())

    def _blob(self, digest: str) -> None:
        self.registry.serving_blob(digest)
        manners = self.registry.manners
        data = self.registry.content.blobs.get(digest)
        if data is None:
            return self._answer(404, b'{}')
        if manners.blobs_elsewhere:
            return self._answer(307, b'', {'Location': f'{manners.blobs_elsewhere}{self.path}'})
        begin = int((self.headers.get('Range') or 'bytes=0-').removeprefix('bytes=').partition('-')[0])
        if begin == 0 and 0 < manners.cut_after < len(data):
            self._answer(200, data[: manners.cut_after], {'Content-Length': str(len(data))})
            self.close_connection = True
            return None
        return self._answer(206 if begin else 200, data[begin:])

    def _answer(self, status: int, body: bytes, headers: dict[str, Any] | None = None) -> None:
        if self.command == 'GET' and status < 300 and _PATH.fullmatch(urlsplit(self.path).path):
            self.registry.sent.append(self.path)
        self.send_response(status)
        for name, value in {'Content-Length': str(len(body)), **(headers or {})}.items():
            self.send_header(name, value)
        self.end_headers()
        if self.command != 'HEAD':
            self.wfile.write(body)


def _basic(user: str, password: str) -> str:
    return f'Basic {base64.b64encode(f"{user}:{password}".encode()).decode()}'
