"""The interfaces between an exchange and its two sides, each an HTTP/1.1 connection or an HTTP/2 stream."""

from itertools import product
from typing import Protocol

from kingress.routing.messages import HOP_BY_HOP, Malformed, Message, Request, Response

HEAD_BYTES_MAX = 64 * 1024
"""A request with a larger head gets 431, and such a response becomes 502."""
FORWARDING = frozenset(
    b'forwarded x-forwarded-for x-forwarded-host x-forwarded-port x-forwarded-proto x-forwarded-scheme x-real-ip '
    b'x-scheme proxy'.split()
)
"""Headers that a client may not send to a backend. `Proxy` would become a CGI program's HTTP_PROXY."""
NOT_FROM_CLIENTS = frozenset(
    name.replace(b'-', b'%c') % separators
    for name in HOP_BY_HOP | FORWARDING | {b'host', b'expect'}
    for separators in product(b'-_', repeat=name.count(b'-'))
)
"""The forwarding headers in every spelling, since CGI does not tell `-` from `_` (RFC 3875, 4.1.18)."""


class Peer[M: Message](Protocol):
    """Either side of an exchange: the client or the backend."""

    def begin(self, message: M) -> None:
        """Send the head and the present `body`, and the end if the message has ended."""

    def send(self, message: M) -> None:
        """Send the present `body`, and the end if the message has ended."""

    def throttle(self, on: bool) -> None:
        """Stop or resume receiving."""

    def abort(self) -> None:
        """End at once, in a way that shows that the message is incomplete."""


Upstream = Peer[Request]


class Downstream(Peer[Response], Protocol):
    """The client's side of an exchange."""

    def invite(self) -> None:
        """Send 100 Continue."""


class Caller(Protocol):
    """An exchange as its backend sees it."""

    def on_response(self, response: Response) -> None:
        """Called when the response's head, or more of its body, has arrived."""

    def on_backend_lost(self, why: str, *, unprocessed: bool = False) -> None:
        """Called when the backend is lost. unprocessed: it has certainly not acted on the request."""

    def on_backend_full(self, full: bool) -> None:
        """Called when the backend's send buffer has filled or drained."""


def too_large() -> Malformed:
    return Malformed(f'the headers exceed the limit of {HEAD_BYTES_MAX} bytes', 431)
