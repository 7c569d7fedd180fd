"""A signed JSON Web Token in compact form, as service accounts and identity providers have it. Source: RFC 7515."""

import base64
import re
from collections.abc import Iterable
from dataclasses import dataclass
from typing import Any

import jwt
import orjson

from kapi.authn.identity import BadToken
from kapi.authn.keys import PublicKey, pyjwk
from kapi.config import OIDC_ALGORITHMS
from kcore import gostruct
from kcore.meta.objects import Obj

_BASE64URL = re.compile(r'[A-Za-z0-9_-]*')


@dataclass(frozen=True, slots=True)
class _Header:
    alg: str = ''
    kid: str = ''


@dataclass(frozen=True, slots=True)
class _Issuer:
    iss: str = ''


@dataclass(frozen=True, slots=True)
class Jws:
    """A token that is parsed, but not verified."""

    text: str
    algorithm: str
    key_id: str
    issuer: str
    claims: Obj

    @staticmethod
    def parse(text: str) -> Jws | None:
        """The token; None for text that is no JWT."""
        try:
            head, payload, _signature = text.split('.', 3)
            header = gostruct.read_json(_Header, from_base64url(head))
            claims = orjson.loads(from_base64url(payload))
            issuer = gostruct.read(_Issuer, claims, any_case=True).iss
        except ValueError:
            return None
        return Jws(text, header.alg, header.kid, issuer, claims or {})

    def is_signed_by(self, keys: Iterable[PublicKey]) -> bool:
        """Whether one of the keys made the signature. The header can choose neither HMAC nor `none`."""
        if self.algorithm not in OIDC_ALGORITHMS:
            return False
        for key in keys:
            try:
                jwt.api_jws.decode(self.text, pyjwk(key, self.algorithm), [self.algorithm])
            except jwt.PyJWTError:
                continue
            return True
        return False


def from_base64url(text: str) -> bytes:
    """Decode base64url without padding. Raises ValueError, also for characters that Python would skip."""
    if not _BASE64URL.fullmatch(text):
        raise ValueError('is not base64url')
    return base64.urlsafe_b64decode(text + '==')


def read_claim[T](kind: type[T], value: Any, what: str, *, any_case: bool = False) -> T:
    """A claim, or all claims, as a value of this type. Raises BadToken, whose text begins with `what`."""
    try:
        return gostruct.read(kind, value, any_case=any_case)
    except gostruct.Mismatch as e:
        raise BadToken(f'{what}: {e}') from None


def read_strings(value: Any, what: str) -> tuple[str, ...]:
    """A claim that is a string or a list of strings. Raises BadToken."""
    return (value,) if isinstance(value, str) else read_claim(tuple[str, ...], value, what)


def shown_list(texts: Iterable[str]) -> str:
    """A list as upstream's errors show it: `["a" "b"]`."""
    return f'[{" ".join(orjson.dumps(text).decode() for text in texts)}]'
