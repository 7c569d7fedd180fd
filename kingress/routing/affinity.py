"""Keeps related requests with one endpoint, by a cookie or by a hash of the request."""

import hashlib
import re
from collections.abc import Callable, Sequence
from dataclasses import dataclass
from functools import partial

from kingress.routing.messages import Filter, Request, Response, lines_of
from kingress.routing.table import Address
from kingress.routing.variables import Text, cookie

_PINNED = b'at-'
"""The start of an affinity that names an endpoint."""
_SESSION = re.compile(rb'([\w-]{1,64})(?:\.(\w{1,16}))?').fullmatch


def candidates(endpoints: Sequence[Address], affinity: bytes, count: int) -> Sequence[Address]:
    """The endpoint that an affinity names, or else `count` endpoints by rendezvous hashing."""
    named = [one for one in endpoints if _pin(one) == affinity] if affinity.startswith(_PINNED) else ()
    return named or sorted(endpoints, key=partial(_digest, affinity), reverse=True)[:count]


def _digest(salt: bytes, address: Address) -> str:
    return hashlib.sha256(salt + repr(address).encode()).hexdigest()


def _pin(address: Address) -> bytes:
    return _PINNED + _digest(b'', address)[:32].encode()


def hashed(key: Text) -> Filter:
    """Affinity by a text with variables. All requests for which it is empty share an endpoint, too."""

    def assign(request: Request) -> None:
        request.affinity = b'#' + key(request)

    return assign


@dataclass(frozen=True, slots=True, kw_only=True)
class SessionCookie:
    """A filter for affinity by a cookie. Its value is the affinity, and for a canary also a dot and its tag."""

    name: bytes
    attributes: bytes
    path: bytes
    is_secure: bool
    """Whether the cookie has `Secure` even without TLS."""
    is_persistent: bool
    """Whether the cookie names its endpoint, so that new endpoints take over no session."""
    new_id: Callable[[], str]
    tag: bytes = b''
    """The canary whose requests the filter gets; empty for the main backend."""

    def tag_of(self, request: Request) -> bytes | None:
        """The tag of the request's session; None if it has none."""
        found = _SESSION(cookie(self.name, request))
        return (found[2] or b'') if found else None

    def __call__(self, request: Request) -> None:
        sent = cookie(self.name, request)
        found = _SESSION(sent)
        request.affinity = found[1] if found else self.new_id().encode()
        request.after += (partial(self._set, request, sent),)

    def _set(self, request: Request, sent: bytes, response: Response) -> None:
        value = _pin(request.endpoint) if self.is_persistent else request.affinity
        value += b'.' + self.tag if self.tag else b''
        if value != sent and not response.is_own:
            secure = b'; Secure' if request.tls or self.is_secure else b''
            line = b'%b=%b; Path=%b%b; HttpOnly%b' % (self.name, value, self.path, self.attributes, secure)
            response.headers += lines_of([(b'set-cookie', line)])
