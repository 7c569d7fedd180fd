"""Service account tokens: JSON Web Tokens that name an account, an audience, an expiry, and what they are bound to.

Pure but for the clock: `issue` signs claims, `check` takes a token apart and refuses what is not ours, not now or not
for this audience. Whether the account and the bound object still exist is asked by `service_account.py`.
Source, also of the texts: pkg/serviceaccount/{jwt,claims,legacy}.go.
"""

import math
from collections.abc import Sequence
from dataclasses import dataclass, field
from typing import Annotated, Any

import jwt

from kapi.authn.identity import BadToken, intersection
from kapi.authn.jws import Jws, read_claim, read_strings, shown_list
from kapi.authn.keys import KeySet, KeySource
from kapi.authn.user import AUTHENTICATED, CREDENTIAL_ID, User
from kcore.ages import SKEW_S
from kcore.env import Env
from kcore.meta.objects import Obj

SERVICE_ACCOUNTS_GROUP = 'system:serviceaccounts'
PRIVATE = 'kubernetes.io'
LEGACY_ISSUER = 'kubernetes/serviceaccount'
LEGACY = 'kubernetes.io/serviceaccount'
LEEWAY_S = 60
"""A token stays valid this long after its expiry, and after the deletion time of its account or bound object."""
EXTENDED_S = 365 * 86_400
"""The lifetime of an extended token, which keeps programs working that never read their token again."""
VERIFIED_BYTES_MAX = 16 * 1024
"""A longer token is verified at each use, and not cached."""
VERIFIED_MAX = 4_096
"""The most tokens whose verified claims are cached; the oldest is evicted first."""


@dataclass(frozen=True, slots=True)
class _Reference:
    name: str = ''
    uid: str = ''


@dataclass(frozen=True, slots=True)
class _Private:
    namespace: str = ''
    serviceaccount: _Reference = _Reference()
    pod: _Reference | None = None
    secret: _Reference | None = None
    node: _Reference | None = None
    warnafter: float = 0


@dataclass(frozen=True, slots=True)
class _Payload:
    iss: str = ''
    sub: str = ''
    aud: Any = None
    exp: float = math.inf
    nbf: float = 0
    iat: float = 0
    jti: str = ''
    private: Annotated[_Private, PRIVATE] = _Private()
    legacy_namespace: Annotated[str, f'{LEGACY}/namespace'] = ''
    legacy_secret: Annotated[str, f'{LEGACY}/secret.name'] = ''
    legacy_account: Annotated[str, f'{LEGACY}/service-account.name'] = ''
    legacy_uid: Annotated[str, f'{LEGACY}/service-account.uid'] = ''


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
    subject: str
    audiences: tuple[str, ...]
    """The token's audiences. One that has none is valid for those of the API server."""
    secret: str = ''
    """The name of the Secret that holds a legacy token."""
    bound: tuple[BoundObject, ...] = ()
    begins: float = -math.inf
    expires: float = math.inf
    warn_after: float = 0
    """The time at which an extended token would have expired."""


@dataclass(slots=True)
class TokenIssuer:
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

    def issue(
        self,
        account: Obj,
        audiences: Sequence[str],
        lifetime_s: int,
        bound: Sequence[BoundObject] = (),
        *,
        extended: bool = False,
        token_id: str = '',
    ) -> str:
        """A token for a ServiceAccount object. An extended one outlasts its lifetime, but its use is then audited."""
        now = int(self.env.clock.wall().timestamp())
        meta = account['metadata']
        private: Obj = {
            'namespace': meta['namespace'],
            'serviceaccount': {'name': meta['name'], 'uid': meta['uid']},
            **{b.kind.lower(): {'name': b.name, 'uid': b.uid} if b.uid else {'name': b.name} for b in bound},
        }
        if extended:
            private['warnafter'] = now + lifetime_s
        claims = {
            'aud': list(audiences),
            'exp': now + (EXTENDED_S if extended else lifetime_s),
            'iat': now,
            'nbf': now,
            'iss': self.issuer,
            'jti': token_id or self.env.new_uid(),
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

    def check(self, token: str, audiences: Sequence[str]) -> tuple[Claims, tuple[str, ...]] | None:
        """A valid token's claims, and those of `audiences` that it has; None for another issuer's. Raises BadToken."""
        self._with(self.source.current())
        claims = self._verified.get(token) or self._verify(token)
        if claims is None:
            return None
        listed = claims.audiences or self.audiences
        shared = listed if listed == audiences else intersection(audiences, listed)
        if not shared:
            target = f'the target audiences {shown_list(audiences)}'
            raise BadToken(f'token audiences {shown_list(listed)} is invalid for {target}')
        now = self.env.clock.wall().timestamp()
        if now + SKEW_S < claims.begins:  # the clock of the issuing server may be ahead
            raise BadToken('service account token is not valid yet')
        if now - LEEWAY_S > claims.expires:
            raise BadToken('service account token has expired')
        return claims, shared

    def _verify(self, text: str) -> Claims | None:
        token = Jws.parse(text)
        if token is None or token.issuer not in {self.issuer, LEGACY_ISSUER}:
            return None
        # An unknown key may be the newest, with which another server began to sign a moment ago.
        keys = self._with(self.source.current(now=token.key_id not in self.keys.verifiers))
        candidates = [verifier.key for verifier in keys.verifiers.values() if token.key_id in {'', verifier.id}]
        if not token.is_signed_by(candidates):
            raise BadToken('invalid signature' if candidates else 'invalid signature, no keys found')
        payload = read_claim(_Payload, token.claims, 'invalid claims')
        if payload.iss != token.issuer:  # that was found in any case of its name
            raise BadToken(f'token issuer "{payload.iss}" is invalid')
        audiences = read_strings(payload.aud, 'invalid claims: aud')
        if token.claims.get('aud', '') is None or (isinstance(payload.aud, list) and None in payload.aud):
            raise BadToken('invalid claims: aud: must not be null')
        claims = _legacy(payload, audiences) if payload.iss == LEGACY_ISSUER else _bound(payload, audiences)
        if len(text) <= VERIFIED_BYTES_MAX:
            if len(self._verified) >= VERIFIED_MAX:
                self._verified.pop(next(iter(self._verified)))
            self._verified[text] = claims
        return claims


def _bound(payload: _Payload, audiences: tuple[str, ...]) -> Claims:
    private = payload.private
    extra: dict[str, tuple[str, ...]] = {CREDENTIAL_ID: (f'JTI={payload.jti}',)} if payload.jti else {}
    for kind, reference in (('pod', private.pod), ('node', private.node)):
        if reference and reference.name:
            extra[f'authentication.kubernetes.io/{kind}-name'] = (reference.name,)
            if reference.uid:
                extra[f'authentication.kubernetes.io/{kind}-uid'] = (reference.uid,)
    # The node of a pod's token is reported but not checked: the pod is gone when its node is.
    checked = {'Secret': private.secret, 'Pod': private.pod, 'Node': None if private.pod else private.node}
    account = private.serviceaccount
    return Claims(
        private.namespace,
        account.name,
        _user(private.namespace, account.name, account.uid, extra),
        payload.sub,
        audiences,
        bound=tuple(BoundObject(kind, one.name, one.uid) for kind, one in checked.items() if one),
        begins=max(payload.nbf, payload.iat),
        expires=payload.exp,
        warn_after=private.warnafter,
    )


def _legacy(payload: _Payload, audiences: tuple[str, ...]) -> Claims:
    user = _user(payload.legacy_namespace, payload.legacy_account, payload.legacy_uid, {})
    if not payload.legacy_secret:
        raise BadToken('secretName claim is missing')
    if payload.sub != user.name:
        raise BadToken('sub claim is invalid')
    return Claims(payload.legacy_namespace, payload.legacy_account, user, payload.sub, audiences, payload.legacy_secret)


def _user(namespace: str, name: str, uid: str, extra: dict[str, tuple[str, ...]]) -> User:
    return User(
        f'system:serviceaccount:{namespace}:{name}',
        (SERVICE_ACCOUNTS_GROUP, f'{SERVICE_ACCOUNTS_GROUP}:{namespace}', AUTHENTICATED),
        uid,
        extra,
    )
