"""OpenID Connect: ID tokens of an identity provider, verified with the keys that it publishes.

The provider's documents are fetched at the first token and again when no known key fits a token, at most every
REFRESH_S. Source: apiserver plugin/pkg/authenticator/token/oidc/oidc.go.
"""

from __future__ import annotations

import asyncio
import contextlib
import json
from collections.abc import Sequence
from dataclasses import dataclass
from functools import lru_cache
from typing import Any

import jwt
import structlog

from kapi.authn.bearer import Identified
from kapi.authn.remote import RemoteClient, RemoteError
from kapi.authn.tokens import TOKEN_BYTES_MAX, BadToken
from kapi.authn.user import AUTHENTICATED, User
from kcore.env import Env
from kcore.meta.objects import Obj

log = structlog.get_logger('kapi.authn.oidc')
REFRESH_S = 10.0
ISSUERS_MAX = 16
"""The most issuers of distributed claims whose keys are cached."""


@dataclass(frozen=True, slots=True)
class OidcSettings:
    issuer: str
    client_id: str
    username_claim: str = 'sub'
    username_prefix: str = ''
    groups_claim: str = ''
    groups_prefix: str = ''
    required_claims: tuple[tuple[str, str], ...] = ()
    algorithms: tuple[str, ...] = ('RS256',)


class Oidc:
    name = 'oidc'

    def __init__(self, settings: OidcSettings, remote: RemoteClient, env: Env) -> None:
        self._settings = settings
        self._remote = remote
        self._env = env
        self._issuer = _Issuer(settings.issuer, remote, env)
        self._claim_issuer = lru_cache(ISSUERS_MAX)(lambda url: _Issuer(url, remote, env))

    async def identify(self, token: str, audiences: Sequence[str]) -> Identified | None:
        if len(token) > TOKEN_BYTES_MAX or _issuer_of(token) not in self._issuer.names:
            return None
        claims = await self._verify(token, self._issuer)
        for claim, value in self._settings.required_claims:
            if claims.get(claim) != value:
                raise BadToken(f'oidc: required claim {claim} is missing or has another value')
        groups = self._settings.groups_claim
        if groups and groups not in claims and '_claim_names' in claims:
            claims[groups] = await self._distributed(claims, groups)
        return Identified(self._user(claims), tuple(audiences))

    async def _distributed(self, claims: Obj, name: str) -> Any:
        """The value of a claim for which a verified token gives a URL; None when it gives none."""
        try:
            label = claims['_claim_names'].get(name)
            source = claims['_claim_sources'][label] if label is not None else {}
            url = source.get('endpoint')
            access = source.get('access_token') or ''
        except (AttributeError, KeyError, TypeError):
            raise BadToken(f'oidc: the source of claim {name} is missing or malformed') from None
        if not url:
            return None
        try:
            token = (await self._remote.fetch('GET', str(url), token=access)).decode(errors='replace').strip()
        except RemoteError as e:
            raise BadToken(f'oidc: distributed claim {name}: {e}') from e
        issuer = _issuer_of(token)
        found = await self._verify(token, self._claim_issuer(issuer)) if issuer else {}
        if name not in found:
            raise BadToken(f'oidc: {url} returned no token with claim {name}')
        return found[name]

    async def _verify(self, token: str, issuer: _Issuer) -> Obj:
        head = jwt.get_unverified_header(token)
        if head.get('alg') not in self._settings.algorithms:
            raise BadToken(f'oidc: algorithm {head.get("alg")} is not accepted')
        claims = await issuer.signed_claims(token, head)
        now = self._env.clock.wall().timestamp()
        if not isinstance(claims.get('exp'), int | float) or claims['exp'] <= now:
            raise BadToken('oidc: token is expired')
        if isinstance(claims.get('nbf'), int | float) and claims['nbf'] > now + 10:
            raise BadToken('oidc: token is not valid yet')
        audience = claims.get('aud')
        if self._settings.client_id not in ([audience] if isinstance(audience, str) else audience or ()):
            raise BadToken('oidc: expected another audience')
        return claims

    def _user(self, claims: Obj) -> User:
        settings = self._settings
        name = claims.get(settings.username_claim)
        if not isinstance(name, str) or not name:
            raise BadToken(f'oidc: claim {settings.username_claim} is missing')
        if settings.username_claim == 'email' and claims.get('email_verified', True) is not True:
            raise BadToken('oidc: email not verified')
        groups = claims.get(settings.groups_claim) if settings.groups_claim else None
        listed = [groups] if isinstance(groups, str) else groups or []
        prefixed = tuple(f'{settings.groups_prefix}{g}' for g in listed if isinstance(g, str))
        if not settings.groups_prefix:
            # A provider must not grant system groups.
            prefixed = tuple(g for g in prefixed if not g.startswith('system:'))
        user = f'{settings.username_prefix}{name}'
        if user.startswith('system:'):
            raise BadToken('oidc: the user name belongs to the system')
        return User(user, (*prefixed, AUTHENTICATED))


def _issuer_of(token: str) -> str:
    """The unverified issuer of a token; empty for text that is not a JWT."""
    try:
        jwt.get_unverified_header(token)
        issuer = jwt.decode(token, options={'verify_signature': False}).get('iss')
    except jwt.PyJWTError:
        return ''
    return issuer if isinstance(issuer, str) else ''


class _Issuer:
    """The published keys of one issuer."""

    def __init__(self, url: str, remote: RemoteClient, env: Env) -> None:
        self._base = url.rstrip('/')
        self.names = (url, self._base)
        self._remote = remote
        self._clock = env.clock
        self._keys: list[jwt.PyJWK] = []
        self._fetched: float | None = None
        self._lock = asyncio.Lock()

    async def signed_claims(self, token: str, head: Obj) -> Obj:
        """The claims of a token, after checking only its signature. Raises BadToken."""
        claims = self._decode(token, head)
        if claims is not None:
            return claims
        async with self._lock:
            now = self._clock.monotonic()
            if self._fetched is None or now - self._fetched >= REFRESH_S:
                self._fetched = now
                await self._fetch()
        claims = self._decode(token, head)
        if claims is None:
            raise BadToken('oidc: the token was signed with an unknown key')
        return claims

    def _decode(self, token: str, head: Obj) -> Obj | None:
        """Decode a token with the key that it names, or with each key if it names none."""
        for key in self._keys:
            if not head.get('kid') or head['kid'] == key.key_id:
                with contextlib.suppress(jwt.PyJWTError, TypeError):  # TypeError: a key for another algorithm
                    return dict(json.loads(jwt.PyJWS().decode(token, key.key, [head['alg']])))
        return None

    async def _fetch(self) -> None:
        try:
            about = await self._remote.call('GET', f'{self._base}/.well-known/openid-configuration')
            if about.get('issuer') not in self.names:
                raise RemoteError(f'the provider calls itself {about.get("issuer")}')
            self._keys = jwt.PyJWKSet.from_dict(await self._remote.call('GET', str(about['jwks_uri']))).keys
        except (RemoteError, jwt.PyJWTError, KeyError) as e:
            log.warning('keys of the identity provider were not fetched', err=str(e))
            raise BadToken('oidc: the identity provider did not answer') from e
