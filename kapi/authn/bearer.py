"""Bearer tokens: where a request has them, the order of their authenticators, and the cache of the results.

Source: apiserver pkg/authentication/{request/bearertoken,request/websocket,token/union,token/cache}.
"""

import hashlib
from collections.abc import Sequence
from itertools import chain

from kapi.authn.identity import BadToken, TokenAuthenticator, TokenInfo
from kapi.authn.jws import from_base64url
from kcore.env import Clock
from kcore.network.served_request import HttpRequest

WEBSOCKET_PREFIX = 'base64url.bearer.authorization.k8s.io.'
EXTRA_SPACE = 'the provided Authorization header contains extra space before the bearer token, and is ignored'
CACHED_MAX = 4_096
"""The most results in a token cache; the oldest is evicted first."""
CACHED_BYTES_MAX = 64 * 1024 * 1024
"""About the most memory of their users. A webhook may name any number of groups."""
_TEXT_BYTES = 64


class TokenUnion:
    """Authenticators in order. The first that accepts a token wins, also after another has rejected it."""

    def __init__(self, authenticators: Sequence[TokenAuthenticator]) -> None:
        self._authenticators = tuple(authenticators)

    async def authenticate_token(self, token: str, audiences: Sequence[str]) -> TokenInfo | None:
        errors = []
        for authenticator in self._authenticators:
            try:
                found = await authenticator.authenticate_token(token, audiences)
            except BadToken as e:
                errors.append(str(e))
                continue
            if found is not None:
                return found
        if errors:
            raise BadToken(', '.join(errors))
        return None


class TokenCache:
    """Remembers which tokens an authenticator accepted, and which it did not know. Errors are not cached."""

    def __init__(self, inner: TokenAuthenticator, clock: Clock, *, accepted_s: float, unknown_s: float) -> None:
        self._inner = inner
        self._clock = clock
        self._accepted_s = accepted_s
        self._unknown_s = unknown_s
        self._results: dict[bytes, tuple[float, TokenInfo | None]] = {}
        """Each result with its expiry. The keys are hashes, so that no token outlasts its request in memory."""
        self._size = 0

    async def authenticate_token(self, token: str, audiences: Sequence[str]) -> TokenInfo | None:
        key = hashlib.sha256(repr((token, *audiences)).encode()).digest()
        cached = self._results.get(key)
        if cached is not None and cached[0] > self._clock.monotonic():
            return cached[1]
        found = await self._inner.authenticate_token(token, audiences)
        self._forget(key)
        ttl_s = self._unknown_s if found is None else self._accepted_s
        if ttl_s:
            self._size += _size_of(found)
            while self._results and (len(self._results) >= CACHED_MAX or self._size > CACHED_BYTES_MAX):
                self._forget(next(iter(self._results)))
            self._results[key] = self._clock.monotonic() + ttl_s, found
        return found

    def _forget(self, key: bytes) -> None:
        if key in self._results:
            self._size -= _size_of(self._results.pop(key)[1])


def _size_of(found: TokenInfo | None) -> int:
    if found is None:
        return 0
    user = found.user
    texts = [user.name, user.uid, *user.groups, *user.extra, *chain.from_iterable(user.extra.values())]
    return sum(map(len, texts)) + _TEXT_BYTES * len(texts)


def header_token(authorization: str, warnings: list[str]) -> str:
    """The token in an Authorization header, which is its second word. Any other header counts as no credentials."""
    words = authorization.strip().split(' ', 2)
    if len(words) < 2 or words[0].lower() != 'bearer':
        return ''
    if not words[1]:
        warnings.append(EXTRA_SPACE)
    return words[1]


def websocket_token(request: HttpRequest) -> str:
    """The token among a WebSocket's subprotocols, where browsers put it because they cannot set a header.

    Raises BadToken.
    """
    headers = request.headers
    if headers.get('Upgrade', '').lower() != 'websocket' or 'upgrade' not in headers.get('Connection', '').lower():
        return ''
    protocols = [name.strip() for header in headers.getall('Sec-WebSocket-Protocol', ()) for name in header.split(',')]
    encoded = [name.removeprefix(WEBSOCKET_PREFIX) for name in protocols if name.startswith(WEBSOCKET_PREFIX)]
    if len(encoded) > 1:
        raise BadToken('several subprotocols have a token')
    if not any(encoded):
        return ''
    if len(protocols) == 1:  # the response must name one, and must not repeat the token
        raise BadToken('the subprotocol with the token is the only one')
    try:
        return from_base64url(encoded[0]).decode()
    except ValueError:
        raise BadToken('the token of the subprotocol is not UTF-8 in base64url') from None
