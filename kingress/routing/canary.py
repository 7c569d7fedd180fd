"""Decides whether a request goes to a canary: by its session, then a header, then a cookie, then by chance.

Source: kubernetes/ingress-nginx, rootfs/etc/nginx/lua/balancer.lua.
"""

from dataclasses import dataclass
from random import Random

from kingress.routing.affinity import SessionCookie
from kingress.routing.messages import Request
from kingress.routing.patterns import Matcher
from kingress.routing.variables import cookie

_WISHES = {b'always': True, b'never': False}


@dataclass(frozen=True, slots=True, kw_only=True)
class CanaryPolicy:
    """The `canary-*` annotations of one Ingress. Empty names and values are not set."""

    header: bytes
    value: bytes
    pattern: Matcher | None
    cookie: bytes
    share: float
    session: SessionCookie | None = None
    """The main Ingress's session cookie, with the tag of this canary."""

    def __call__(self, request: Request, rng: Random) -> bool:
        """Whether the canary gets the request. Raises Malformed."""
        if self.session and (tag := self.session.tag_of(request)) in {b'', self.session.tag}:
            return bool(tag)
        wish = self._by_header(request)
        if wish is None and self.cookie:
            wish = _WISHES.get(cookie(self.cookie, request))
        return rng.random() < self.share if wish is None else wish

    def _by_header(self, request: Request) -> bool | None:
        values = request.values(self.header) if self.header else []
        if not values:
            return None
        sent = b', '.join(value.rstrip() for value in values)
        if self.value:
            return sent == self.value or None
        if self.pattern:
            return bool(self.pattern(sent, request)) or None
        return _WISHES.get(sent)
