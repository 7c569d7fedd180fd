"""An OpenID Connect provider: its discovery document, its keys, and the checks that every ID token must pass.

The discovery document is fetched once. The keys are fetched again when none fits a token, unless their response may
still be cached. Source: github.com/coreos/go-oidc, which upstream uses.
"""

import asyncio
import math
import re
from collections.abc import Sequence
from dataclasses import dataclass, field
from typing import Annotated, Any

import jwt
import structlog
from jwt.algorithms import ECAlgorithm, RSAAlgorithm

from kapi.authn.identity import BadToken, intersection
from kapi.authn.jws import Jws, read_claim, read_strings, shown_list
from kapi.authn.keys import PublicKey
from kapi.authn.remote import RemoteClient, RemoteError
from kcore import gostruct
from kcore.env import Clock

log = structlog.get_logger('kapi.authn.oidc')
DISCOVERY_RETRY_S = 10.0
NOT_BEFORE_LEEWAY_S = 60
KEYS_LEEWAY_S = 30
"""Cached keys may be fetched again this long before their `max-age` ends."""
FETCH_BURST = 30
"""After so many fetches of the keys in quick succession, forged tokens can cause only one a second."""
_VERIFY = 'oidc: verify token'
_MALFORMED = f'{_VERIFY}: oidc: failed to unmarshal claims'
_MAX_AGE = re.compile(r'\bmax-age=([0-9]{1,10})')


@dataclass(frozen=True, slots=True)
class _Discovery:
    issuer: str = ''
    jwks_uri: Annotated[str, 'jwks_uri'] = ''
    # These are not used, but upstream refuses a document in which they have another type.
    authorization_endpoint: Annotated[str, 'authorization_endpoint'] = ''
    token_endpoint: Annotated[str, 'token_endpoint'] = ''
    userinfo_endpoint: Annotated[str, 'userinfo_endpoint'] = ''
    algorithms: Annotated[tuple[str, ...], 'id_token_signing_alg_values_supported'] = ()


@dataclass(frozen=True, slots=True)
class _Jwk:
    """A JSON Web Key. Source: RFC 7517 and RFC 7518, 6."""

    kty: str = ''
    kid: str = ''
    alg: str = ''
    use: str = ''
    crv: str = ''
    n: str = ''
    e: str = ''
    x: str = ''
    y: str = ''
    d: str = ''

    def public_key(self) -> PublicKey | None:
        """The key; None for a valid one that verifies no ID token. Raises ValueError, PyJWTError."""
        if self.d or self.kty == 'oct' or (self.kty, self.crv) == ('OKP', 'Ed25519'):
            return None
        algorithm = RSAAlgorithm if self.kty == 'RSA' else ECAlgorithm
        key = algorithm.from_jwk({'kty': self.kty, 'crv': self.crv, 'n': self.n, 'e': self.e, 'x': self.x, 'y': self.y})
        assert isinstance(key, PublicKey), 'the private members were left out'
        return key


@dataclass(frozen=True, slots=True)
class _JwkSet:
    keys: tuple[_Jwk, ...] = ()


@dataclass(frozen=True, slots=True)
class ClaimSource:
    """Where a distributed claim is served."""

    endpoint: str = ''
    access_token: Annotated[str, 'access_token'] = ''


@dataclass(frozen=True, slots=True)
class IdToken:
    """The standard claims. Those with two possible types are checked where they are used."""

    sub: str = ''
    aud: Any = None
    exp: Any = None
    iat: Any = None
    nbf: Any = None
    nonce: str = ''
    at_hash: Annotated[str, 'at_hash'] = ''
    claim_names: Annotated[dict[str, str], '_claim_names'] = field(default_factory=dict)
    claim_sources: Annotated[dict[str, ClaimSource], '_claim_sources'] = field(default_factory=dict)


class Provider:
    def __init__(self, url: str, remote: RemoteClient, clock: Clock, discovery_url: str = '') -> None:
        self._url = url
        self._discovery_url = discovery_url or f'{url.removesuffix("/")}/.well-known/openid-configuration'
        self._remote = remote
        self._clock = clock
        self._keys_url: str | None = None
        self._keys: list[tuple[str, PublicKey]] = []
        self._next_fetch_at = -math.inf
        self._fetches = 0
        self._lock = asyncio.Lock()

    async def discover(self) -> str:
        """The URL of the keys, from the discovery document. Raises RemoteError."""
        if self._keys_url is None:
            response = await self._remote.get(self._discovery_url)
            try:
                document = gostruct.read_json(_Discovery, response.body, any_case=True)
            except gostruct.Mismatch as e:
                raise RemoteError(f'{self._discovery_url}: {e}') from None
            if document.issuer != self._url:
                raise RemoteError(f'the provider calls itself "{document.issuer}", and not "{self._url}"')
            self._keys_url = document.jwks_uri
        return self._keys_url

    async def verify(self, token: Jws, audiences: Sequence[str], algorithms: Sequence[str]) -> IdToken:
        """Check a token that names this issuer. Raises BadToken."""
        claims = _standard_claims(token, audiences, self._clock.wall().timestamp())
        if token.algorithm not in algorithms:
            expected = f'expected {shown_list(algorithms)} got "{token.algorithm}"'
            raise BadToken(f'{_VERIFY}: oidc: id token signed with unsupported algorithm, {expected}')
        if not self._has_signed(token):
            await self._refresh()
            if self._keys_url is None:
                raise BadToken('oidc: authenticator not initialized')
            if not self._has_signed(token):
                raise BadToken(f'{_VERIFY}: failed to verify signature: failed to verify id token signature')
        return claims

    def _has_signed(self, token: Jws) -> bool:
        return token.is_signed_by(key for key_id, key in self._keys if token.key_id in {'', key_id})

    async def _refresh(self) -> None:
        """Fetch the keys. Concurrent requests share one fetch, and a failure leaves the old keys in use."""
        fetches_before = self._fetches
        async with self._lock:
            if self._fetches != fetches_before or self._clock.monotonic() < self._next_fetch_at:
                return
            try:
                pause_s = await self._fetch_keys()
            except (RemoteError, ValueError, jwt.PyJWTError) as e:
                log.warning('keys of the identity provider were not fetched', issuer=self._url, err=str(e))
                pause_s = DISCOVERY_RETRY_S if self._keys_url is None else 0
            now = self._clock.monotonic()
            self._next_fetch_at = now + pause_s if pause_s > 0 else max(self._next_fetch_at, now - FETCH_BURST) + 1
            self._fetches += 1

    async def _fetch_keys(self) -> float:
        """Replace the keys, and return the seconds for which they are not to be fetched again."""
        response = await self._remote.get(await self.discover())
        keys = [(jwk.kid, jwk.public_key()) for jwk in gostruct.read_json(_JwkSet, response.body).keys]
        self._keys = [(key_id, key) for key_id, key in keys if key is not None]
        max_age = _MAX_AGE.search(response.headers.get('Cache-Control', ''))
        return int(max_age[1]) - KEYS_LEEWAY_S if max_age else 0


def _standard_claims(token: Jws, audiences: Sequence[str], now: float) -> IdToken:
    claims = read_claim(IdToken, token.claims, _MALFORMED, any_case=True)
    expires, begins, _issued = map(_seconds, (claims.exp, claims.nbf, claims.iat))
    if token.claims.get('iat', 0) is None:  # upstream takes a missing one, but not null
        raise BadToken(f'{_MALFORMED}: iat: must be a number')
    if not all(source and source in claims.claim_sources for source in claims.claim_names.values()):
        raise BadToken(f'{_VERIFY}: oidc: source does not exist')
    listed = read_strings(claims.aud, _MALFORMED)
    if not intersection(audiences, listed):
        expected = f'in {shown_list(sorted(audiences))}' if len(audiences) > 1 else f'"{audiences[0]}"'
        raise BadToken(f'{_VERIFY}: oidc: expected audience {expected} got {shown_list(listed)}')
    if expires < now:
        raise BadToken(f'{_VERIFY}: oidc: token is expired')
    if begins > now + NOT_BEFORE_LEEWAY_S:
        raise BadToken(f'{_VERIFY}: oidc: current time before the nbf (not before) time')
    return claims


def _seconds(claim: Any) -> int:
    """A time in whole seconds. Some providers put the number in quotes. Raises BadToken."""
    try:
        seconds = gostruct.read_json(float, claim) if isinstance(claim, str) else gostruct.read(float, claim)
        return gostruct.read(int, int(seconds))
    except gostruct.Mismatch:
        raise BadToken(f'{_MALFORMED}: exp, nbf and iat must be numbers') from None
