"""A drawn case, and the placeholders in it for what differs between two servers: keys, uids, addresses and the time."""

from collections.abc import Sequence
from dataclasses import dataclass, field
from typing import Any

from kcore.meta.objects import Obj

Headers = Sequence[tuple[str, Any]]
SPACE = 'work'
"""The namespace of most objects."""
CORE = f'/api/v1/namespaces/{SPACE}'
WHO_AM_I = '/apis/authentication.k8s.io/v1/selfsubjectreviews'
REVIEWS = '/apis/authorization.k8s.io/v1'
SHORT_WATCH = 'timeoutSeconds=1'
PROVIDER = '<provider>'
"""In any text, this stands for the provider's URL."""
ABSENT = '<absent>'
"""A field with this value is left out."""


@dataclass(frozen=True)
class Certificate:
    """A client certificate."""

    name: str
    groups: tuple[str, ...] = ()
    issuer: str = 'client'
    """The CA: `client`, `proxy` or `foreign`."""
    intermediate: str = ''
    """Whether an intermediate CA signs it, and is `sent` with it or `withheld`."""
    usage: str = 'client'
    uids: tuple[str, ...] = ()
    days_left: int = 1


@dataclass(frozen=True)
class Jwt:
    """A signed token."""

    key: str
    """`accounts`, `provider` or `foreign`."""
    claims: Obj


@dataclass(frozen=True)
class Bearer:
    """The value of the header Authorization."""

    token: str | Jwt
    form: str = 'Bearer {}'


@dataclass(frozen=True)
class FromNow:
    """A Unix time."""

    seconds: int


@dataclass(frozen=True)
class UidOf:
    """The uid of an object that the setup has created."""

    plural: str
    name: str


@dataclass(frozen=True)
class SigningRequest:
    """The PEM of a certificate signing request, in base64."""

    name: str


ADMIN = Certificate('admin', ('system:masters',))
PROXY = Certificate('proxy', issuer='proxy')


@dataclass(frozen=True)
class Case:
    """One request, and what the webhooks respond while it is served."""

    method: str
    target: str
    body: Any = None
    headers: Headers = ()
    certificate: Certificate | None = None
    responses: Obj = field(default_factory=dict)
    """By route: fields that replace those of the received review, or an HTTP code, or the bytes of the body."""

    def __str__(self) -> str:
        certificate = {ADMIN: 'as admin', PROXY: 'by the proxy', None: ''}.get(self.certificate, self.certificate)
        parts = (self.method, self.target, certificate, self.headers, self.body, self.responses)
        return ' '.join(str(part) for part in parts if part)


def as_user(name: str, groups: Sequence[str], method: str, target: str, body: Any = None) -> Case:
    """A request through the front proxy, which needs no handshake for each user. A write is a dry run."""
    separator = '&' if '?' in target else '?'
    if method in {'POST', 'PUT', 'PATCH', 'DELETE'} and not target.endswith('reviews'):
        target += separator + 'dryRun=All'
    elif '/watch/' in target or 'watch=1' in target:
        target += separator + SHORT_WATCH
    return Case(method, target, body, [('X-Remote-User', name), *(('X-Remote-Group', g) for g in groups)], PROXY)


def named(name: str, **fields: Any) -> Obj:
    return {'metadata': {'name': name}, **fields}
