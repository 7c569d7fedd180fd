"""Service account tokens: JSON Web Tokens that name an account, an audience, an expiry, and what they are bound to.

Pure but for the clock: `issue` signs claims, `check` takes a token apart and refuses what is not ours, not now or not
for this audience. Whether the account and the bound object still exist is asked by `service_account.py`.
Algorithms are never taken from the token: each key has one. Source: pkg/serviceaccount/claims.go.
"""

from __future__ import annotations

import math
from collections.abc import Sequence
from dataclasses import dataclass, field

import jwt

from kapi.authn.keys import KeySet, KeySource
from kapi.authn.user import AUTHENTICATED, CREDENTIAL_ID, User
from kcore.ages import SKEW_S
from kcore.env import Env
from kcore.meta.objects import Obj

GROUP = 'system:serviceaccounts'
PRIVATE = 'kubernetes.io'
LEGACY_ISSUER = 'kubernetes/serviceaccount'
LEGACY = 'kubernetes.io/serviceaccount'
TOKEN_BYTES_MAX = 16 * 1024
"""A longer token is refused unread."""
VERIFIED_MAX = 4_096
"""The most tokens whose verified claims are cached; the oldest is evicted first."""


class BadToken(Exception):
    """The token names this cluster's issuer but is invalid; the text is for the log and for TokenReview."""


@dataclass(frozen=True, slots=True)
class BoundObject:
    """The Pod, Secret or Node whose deletion invalidates a token."""

    kind: str
    name: str
    uid: str


@dataclass(frozen=True, slots=True)
class Claims:
    """The claims of a token with a valid signature."""

    namespace: str
    account: str
    user: User
    bound: tuple[BoundObject, ...]
    audiences: list[str] | None = None
    """The token's audiences. None for the token of a Secret, which is valid for all audiences and at all times."""
    begins: float = -math.inf
    expires: float = math.inf


@dataclass(slots=True)
class Tokens:
    """Issues and checks service account tokens. All API servers with the same keys and issuer agree."""

    source: KeySource
    issuer: str
    audiences: tuple[str, ...]
    """The API server's own audiences, which are also the default of a token request."""
    env: Env
    _verified: dict[str, Claims] = field(default_factory=dict)
    _believed: KeySet | None = None
    """The keys with which the tokens in `_verified` were checked."""

    @property
    def keys(self) -> KeySet:
        return self._with(self.source.current())

    def _with(self, keys: KeySet) -> KeySet:
        if keys is not self._believed:  # a key that was taken away takes its tokens along
            self._verified.clear()
            self._believed = keys
        return keys

    def issue(self, account: Obj, audiences: Sequence[str], lifetime_s: int, bound: Sequence[BoundObject] = ()) -> str:
        """A token for a ServiceAccount object."""
        now = int(self.env.clock.wall().timestamp())
        meta = account['metadata']
        private: Obj = {
            'namespace': meta['namespace'],
            'serviceaccount': {'name': meta['name'], 'uid': meta['uid']},
            **{b.kind.lower(): {'name': b.name, 'uid': b.uid} for b in bound},
        }
        claims = {
            'aud': list(audiences),
            'exp': now + lifetime_s,
            'iat': now,
            'nbf': now,
            'iss': self.issuer,
            'jti': self.env.new_uid(),
            'sub': f'system:serviceaccount:{meta["namespace"]}:{meta["name"]}',
            PRIVATE: private,
        }
        return self._sign(claims)

    def issue_legacy(self, account: Obj, secret_name: str) -> str:
        """Issue a token that never expires, for a Secret of type service-account-token.

        It is valid while the Secret exists.
        """
        meta = account['metadata']
        return self._sign(
            {
                'iss': LEGACY_ISSUER,
                'sub': f'system:serviceaccount:{meta["namespace"]}:{meta["name"]}',
                f'{LEGACY}/namespace': meta['namespace'],
                f'{LEGACY}/secret.name': secret_name,
                f'{LEGACY}/service-account.name': meta['name'],
                f'{LEGACY}/service-account.uid': meta['uid'],
            }
        )

    def _sign(self, claims: Obj) -> str:
        keys = self.keys
        signer = keys.signer
        return jwt.encode(claims, keys.signing, algorithm=signer.algorithm, headers={'kid': signer.id})

    def ours(self, token: str) -> bool:
        """Whether the token names one of our issuers. The token is not verified."""
        if token in self._verified:
            return True
        if len(token) > TOKEN_BYTES_MAX or token.count('.') != 2:
            return False
        try:
            claims = jwt.decode(token, options={'verify_signature': False})
        except jwt.PyJWTError:
            return False
        return claims.get('iss') in {self.issuer, LEGACY_ISSUER}

    def check(self, token: str, audiences: Sequence[str]) -> tuple[Claims, tuple[str, ...]]:
        """Verify a token. Returns its claims, and those of `audiences` that it has. Raises BadToken if it has none."""
        self._with(self.source.current())
        claims = self._verified.get(token)
        if claims is None:
            signed = self._verify(token)
            claims = _legacy(signed) if signed.get('iss') == LEGACY_ISSUER else self._bound(signed)
            if len(self._verified) >= VERIFIED_MAX:
                self._verified.pop(next(iter(self._verified)))
            self._verified[token] = claims
        listed = claims.audiences
        if listed is None:
            return claims, tuple(audiences)
        now = self.env.clock.wall().timestamp()
        if now >= claims.expires:
            raise BadToken('service account token has expired')
        if now + SKEW_S < claims.begins:  # the clock of the issuing server may be ahead
            raise BadToken('service account token is not valid yet')
        shared = tuple(filter(listed.__contains__, audiences))
        if not shared:
            raise BadToken(f'token audiences {listed} is invalid for the target audiences {list(audiences)}')
        return claims, shared

    def _verify(self, token: str) -> Obj:
        try:
            name = str(jwt.get_unverified_header(token).get('kid'))
            # An unknown key may be the newest, with which another server began to sign a moment ago.
            key = self.keys.verifiers.get(name) or self._with(self.source.current(now=True)).verifiers.get(name)
            if key is None:
                raise BadToken('the token was signed with an unknown key')
            # Times are checked by hand, against the clock that we were given.
            off = {'verify_exp': False, 'verify_nbf': False, 'verify_iat': False, 'verify_aud': False}
            found: Obj = jwt.decode(token, key.key, algorithms=[key.algorithm], options=off)  # type: ignore[arg-type]
        except jwt.PyJWTError as e:
            raise BadToken(f'invalid bearer token: {type(e).__name__}') from None
        return found

    def _bound(self, claims: Obj) -> Claims:
        if not all(isinstance(claims.get(key), int | float) for key in ('exp', 'nbf', 'iat')):
            raise BadToken('the token lacks exp, nbf or iat')
        private = claims.get(PRIVATE)
        listed = claims.get('aud')
        if isinstance(listed, str):
            listed = [listed]
        if claims.get('iss') != self.issuer or not isinstance(private, dict) or not isinstance(listed, list):
            raise BadToken('the token was not issued by this cluster')
        account = private.get('serviceaccount') or {}
        if claims.get('sub') != f'system:serviceaccount:{private.get("namespace")}:{account.get("name")}':
            raise BadToken('subject and claims differ')
        bound = tuple(
            BoundObject(kind, str(private[kind.lower()].get('name')), str(private[kind.lower()].get('uid')))
            for kind in ('Pod', 'Secret', 'Node')
            if isinstance(private.get(kind.lower()), dict)
        )
        extra: dict[str, tuple[str, ...]] = {CREDENTIAL_ID: (f'JTI={claims["jti"]}',)} if claims.get('jti') else {}
        for holder in bound:
            if holder.kind in {'Pod', 'Node'}:
                extra[f'authentication.kubernetes.io/{holder.kind.lower()}-name'] = (holder.name,)
                extra[f'authentication.kubernetes.io/{holder.kind.lower()}-uid'] = (holder.uid,)
        namespace = str(private['namespace'])
        name = str(account.get('name'))
        user = _user(namespace, name, str(account.get('uid')), extra)
        return Claims(namespace, name, user, bound, listed, max(claims['nbf'], claims['iat']), claims['exp'])


def _legacy(claims: Obj) -> Claims:
    def at(name: str) -> str:
        return str(claims.get(f'{LEGACY}/{name}') or '')

    namespace = at('namespace')
    account = at('service-account.name')
    if claims.get('sub') != f'system:serviceaccount:{namespace}:{account}' or not at('secret.name'):
        raise BadToken('subject and claims differ')
    user = _user(namespace, account, at('service-account.uid'), {})
    return Claims(namespace, account, user, (BoundObject('Secret', at('secret.name'), ''),))


def _user(namespace: str, name: str, uid: str, extra: dict[str, tuple[str, ...]]) -> User:
    return User(f'system:serviceaccount:{namespace}:{name}', (GROUP, f'{GROUP}:{namespace}', AUTHENTICATED), uid, extra)
