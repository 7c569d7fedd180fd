"""Join tokens (`abcdef.0123456789abcdef`) and what they sign: the cluster's description in kube-public/cluster-info.

Source: cluster-bootstrap/token/{api,jws}.
"""

import base64
import hashlib
import hmac
import re
from dataclasses import dataclass, field

TOKEN_PATTERN = re.compile(r'([a-z0-9]{6})\.([a-z0-9]{16})')
SIGNATURE_PREFIX = 'jws-kubeconfig-'
"""Prefix of the ConfigMap's entries; the token's first half follows."""
_LONG = re.compile(
    rf'(?P<bearer>{TOKEN_PATTERN.pattern})(:(?P<ca>[0-9a-f]{{16}}):(?P<end>\d{{1,11}})(:(?P<key>[0-9a-f]{{32}}))?)?'
)


@dataclass(frozen=True, slots=True)
class JoinToken:
    """A join token, `BEARER[:AUTHORITY:EXPIRES[:KEY]]`. Authority and expiry only help to explain a rejection."""

    bearer: str = field(repr=False)
    """The bootstrap token."""
    authority: str = ''
    """Fingerprint of the cluster's certificate authority."""
    expires: int = 0
    """The expiry in Unix time; 0 for never or unknown."""
    key: str = field(default='', repr=False)
    """In a server's token, the key that decrypts the cluster's shared keys. It is never sent or stored."""

    @property
    def id(self) -> str:
        return self.bearer.partition('.')[0]

    @property
    def text(self) -> str:
        return (
            f'{self.bearer}:{self.authority}:{self.expires}:{self.key}'.rstrip(':') if self.authority else self.bearer
        )

    @staticmethod
    def parse(text: str) -> JoinToken | None:
        m = _LONG.fullmatch(text)
        return JoinToken(m['bearer'], m['ca'] or '', int(m['end'] or 0), m['key'] or '') if m else None


def detached_signature(content: str, token_id: str, secret: str) -> str:
    """A JWS (HS256) without its payload: `header..signature`."""
    header = _url(f'{{"alg":"HS256","kid":"{token_id}"}}'.encode())
    signed = hmac.new(secret.encode(), f'{header}.{_url(content.encode())}'.encode(), hashlib.sha256).digest()
    return f'{header}..{_url(signed)}'


def is_signed_by(content: str, signature: str, token: str) -> bool:
    """Whether the holder of `token` has signed `content`."""
    match = TOKEN_PATTERN.fullmatch(token)
    return match is not None and hmac.compare_digest(detached_signature(content, *match.groups()), signature)


def _url(data: bytes) -> str:
    return base64.urlsafe_b64encode(data).rstrip(b'=').decode('ascii')
