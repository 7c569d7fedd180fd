"""Requests and responses, independent of the HTTP version."""

from __future__ import annotations

from collections.abc import Awaitable, Callable, Collection, Iterable, Mapping, Sequence
from dataclasses import dataclass, field
from http import HTTPStatus
from typing import NamedTuple

Header = tuple[bytes, bytes]
UNKNOWN = -1
"""The length of a message without Content-Length."""
HOP_BY_HOP = frozenset(
    b'connection keep-alive proxy-connection te transfer-encoding upgrade http2-settings content-length'.split()
)
"""Headers about one connection or its framing (RFC 9110, 7.6.1). They are never in `Message.headers`."""
TOKEN = rb"[!#$%&'*+.^_`|~0-9A-Za-z-]+"
VALUE = rb'[^\x00-\x08\x0a-\x1f\x7f]*'
METHODS = frozenset(b'GET HEAD POST PUT DELETE CONNECT OPTIONS TRACE PATCH'.split())
STEPS_MAX = 5_000_000
"""The work of finding one request's rule. A step is one instruction of RE2 for one byte, about 6 ns."""


class Origin(NamedTuple):
    """The port of a Gateway, which supplies the defaults of redirects."""

    scheme: str = 'http'
    port: int = 80
    served: Callable[[int], int] = int
    """Maps a port of the Gateway to the number at which it is served."""


NO_ORIGIN = Origin()


@dataclass(slots=True, eq=False)
class Message:
    headers: list[Header] = field(default_factory=list)
    body: bytes = b''
    """The part of the body that has been received and not yet passed on."""
    length: int = UNKNOWN
    ended: bool = False
    """All of the body has been received."""
    trailers: Sequence[Header] = ()
    upgrade: bytes = b''
    """The protocol to switch to."""

    def header(self, name: bytes) -> bytes | None:
        """All values of a header, joined. `name` is in lower case."""
        values = [value for key, value in self.headers if key.lower() == name]
        return b','.join(values) if values else None

    def remove(self, names: Collection[bytes]) -> None:
        """Remove the headers with these names, which are in lower case."""
        self.headers = [header for header in self.headers if header[0].lower() not in names]


@dataclass(slots=True, eq=False)
class Response(Message):
    status: int = 200


@dataclass(slots=True, eq=False)
class Request(Message):
    method: bytes = b'GET'
    target: bytes = b'/'
    """Path and query as the backend gets them."""
    path: bytes = b'/'
    """The decoded and normalised path, which rules are matched against."""
    authority: bytes = b''
    client: str = ''
    tls: bool = False
    version: str = '1.1'
    keep_alive: bool = True
    expects_continue: bool = False
    wants_trailers: bool = False
    after: tuple[Callable[[Response], None], ...] = ()
    """Changes that filters want in the response."""
    affinity: bytes = b''
    """Requests with the same value go to the same endpoint."""
    origin: Origin = NO_ORIGIN
    prefix: bytes = b''
    """The path prefix of the route that matched."""
    variables: Mapping[bytes, bytes] = field(default_factory=dict)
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


Filter = Callable[[Request], Response | Awaitable[Response | None] | None]
"""Changes a request, or returns the response that ends it."""


class Malformed(Exception):
    """A message breaks the protocol or a limit. The text is for the client."""

    def __init__(self, text: str, status: int = 400) -> None:
        super().__init__(text)
        self.status = status


def host_of(authority: bytes) -> bytes:
    """The host name of an authority, in lower case, without port and final dot."""
    host = authority if authority.endswith(b']') else authority.rsplit(b':', 1)[0]
    return host.lower().removesuffix(b'.')


def answer(status: int, text: str = '', headers: Iterable[Header] = ()) -> Response:
    """A response of the proxy itself."""
    response = Response([(b'server', b'kubeling'), *headers], ended=True, status=status)
    if text:
        response.headers += (b'content-type', b'text/plain; charset=utf-8'), (b'x-content-type-options', b'nosniff')
        response.body = f'{status} {HTTPStatus(status).phrase}: {text}\n'.encode()
    response.length = len(response.body)
    return response
