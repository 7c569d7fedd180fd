"""Requests and responses, independent of the HTTP version."""

import re
from collections.abc import Awaitable, Callable, Collection, Iterable, Mapping
from http import HTTPStatus
from types import MappingProxyType
from typing import NamedTuple

Header = tuple[bytes, bytes]
UNKNOWN_LENGTH = -1
"""The length of a message without Content-Length."""
HOP_BY_HOP = frozenset(
    b'connection keep-alive proxy-connection te transfer-encoding upgrade http2-settings content-length'.split()
)
"""Headers about one connection or its framing (RFC 9110, 7.6.1). They are never in `Message.headers`."""
TOKEN_PATTERN = rb"[!#$%&'*+.^_`|~0-9A-Za-z-]+"
VALUE = rb'[^\x00-\x08\x0a-\x1f\x7f]*'
METHODS = frozenset(b'GET HEAD POST PUT DELETE CONNECT OPTIONS TRACE PATCH'.split())
STEPS_MAX = 5_000_000
"""The most work to find one request's rule. A step is one instruction of RE2 for one byte, about 6 ns."""
_LINES = re.compile(rb'([^:]++):[\t ]*+([^\r]*+)\r\n').findall
_COLON = b': '.join
_CRLF = b'\r\n'.join


class GatewayOrigin(NamedTuple):
    """The port of a Gateway or of localhost, which supplies the defaults of redirects."""

    scheme: str = 'http'
    port: int = 80
    served: Callable[[int], int] = int
    """Maps a port of the Gateway to the number at which it is served."""
    domain: bytes = b''
    """The end of the second name that each host has at this port; empty if they have none."""


NO_ORIGIN = GatewayOrigin()


class Verifier(NamedTuple):
    """How a TLS handshake verifies client certificates."""

    authorities: bytes
    """The trusted certificates, as PEM."""
    revocations: bytes = b''
    """The authorities' revocation lists, as PEM."""
    depth: int = 8
    """The most intermediate authorities in a chain."""
    strict: bool = False
    """Whether the handshake fails without a valid certificate."""


class ClientCertificate(NamedTuple):
    """The result of a handshake that has asked for a client certificate."""

    verifier: Verifier
    pem: bytes = b''
    """The certificate, percent-encoded; empty if the client has sent none."""
    subject: bytes = b''
    issuer: bytes = b''
    errors: tuple[str, ...] = ()


class Message:
    """An HTTP request or response. Its defaults are class attributes, which saves a constructor's work."""

    headers: bytes = b''
    """Valid header lines as in HTTP/1.1, each with its CRLF."""
    body: bytes = b''
    """The part of the body that has been received and not yet passed on."""
    length: int = UNKNOWN_LENGTH
    ended: bool = False
    """Whether the whole body has been received."""
    trailers: bytes = b''
    upgrade: bytes = b''
    """The protocol to switch to."""

    def values(self, name: bytes) -> list[bytes]:
        """The values of the headers with this name, which is in lower case."""
        lines = self.headers
        key = b'\n%b:' % name
        lower = b'\n' + lines.lower()
        values = []
        at = 0
        while at := lower.find(key, at) + 1:
            values.append(lines[at + len(name) : lines.index(b'\r', at)].lstrip(b'\t '))
        return values

    def header(self, name: bytes) -> bytes | None:
        """All values of a header, joined. `name` is in lower case."""
        values = self.values(name)
        return b','.join(values) if values else None

    def remove(self, names: Collection[bytes]) -> None:
        """Remove the headers with these names, which are in lower case."""
        lines = self.headers.splitlines(keepends=True)
        self.headers = b''.join([line for line in lines if line.partition(b':')[0].lower() not in names])


class Response(Message):
    status: int = 200
    explanation: str = ''
    """The reason for a response of the proxy itself."""
    is_own: bool = False


class Request(Message):
    method: bytes = b'GET'
    target: bytes = b'/'
    """Path and query as the backend gets them."""
    path: bytes = b'/'
    """The decoded and normalised path, which rules are matched against."""
    authority: bytes = b''
    id: bytes = b''
    """The client's own X-Request-ID."""
    client: str = ''
    tls: bool = False
    certificate: ClientCertificate | None = None
    is_subrequest: bool = False
    is_http10: bool = False
    is_http2: bool = False
    leaves_root: bool = False
    """Whether the client's path had more `..` than segments to remove."""
    expects_continue: bool = False
    wants_trailers: bool = False
    after: tuple[Callable[[Response], None], ...] = ()
    """Changes that filters want in the response."""
    affinity: bytes = b''
    """Requests with the same value go to the same endpoint."""
    endpoint: tuple[str, int] = ('', 0)
    """The endpoint that was chosen last."""
    origin: GatewayOrigin = NO_ORIGIN
    prefix: bytes = b''
    """The path prefix of the route that matched."""
    variables: Mapping[bytes, bytes] = MappingProxyType({})
    """The variables of the rule that matched, and the groups of its regular expression."""
    steps: int = 0

    def spend(self, steps: int) -> None:
        """Charge matching work to the request.

        Past the limit it raises Malformed, so that no other rule gets the request.
        """
        self.steps += steps
        if self.steps > STEPS_MAX:
            raise Malformed('the request is too long to be matched against the rules of this host')

    @property
    def host(self) -> bytes:
        return host_of(self.authority)

    @property
    def query(self) -> bytes:
        """The query with its question mark; empty if there is none."""
        return b''.join(self.target.partition(b'?')[1:])


class Slot(NamedTuple):
    """A request's place among a limited number of requests in flight."""

    release: Callable[[], None]


FilterResult = Response | Slot | Awaitable[Response | None] | None
Filter = Callable[[Request], FilterResult]
"""Changes a request, or returns the response that ends it. At most one filter of a rule returns a slot."""


class Malformed(Exception):
    """A message breaks the protocol or a limit. The text is for the client."""

    def __init__(self, text: str, status: int = 400) -> None:
        super().__init__(text)
        self.status = status


def host_of(authority: bytes) -> bytes:
    """The host name of an authority, in lower case, without port and final dot."""
    host = authority if authority.endswith(b']') else authority.rsplit(b':', 1)[0]
    return host.lower().removesuffix(b'.')


def lines_of(fields: Iterable[Header]) -> bytes:
    text = _CRLF(map(_COLON, fields))
    return text + b'\r\n' if text else b''


def fields_of(lines: bytes) -> list[Header]:
    """Header lines as HTTP/2 has them: with names in lower case, and without spaces around the values."""
    return [(name.lower(), value.rstrip()) for name, value in _LINES(lines)]


def answer(status: int, text: str = '', headers: Iterable[Header] = ()) -> Response:
    """A response of the proxy itself."""
    response = Response()
    response.status = status
    response.headers = lines_of([(b'server', b'kubeling'), *headers])
    response.ended = response.is_own = True
    response.explanation = text
    if text:
        response.headers += b'content-type: text/plain; charset=utf-8\r\nx-content-type-options: nosniff\r\n'
        response.body = f'{status} {HTTPStatus(status).phrase}: {text}\n'.encode()
    response.length = len(response.body)
    return response
