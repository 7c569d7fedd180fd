"""Parses the authentication challenges of a registry, and words the answers.

Source: distribution/distribution docs/spec/auth/token.md, RFC 6750, RFC 7617.
"""

import base64
import re
from collections.abc import Iterable
from dataclasses import dataclass

from knode.images.registry.keyring import TOKEN_USER, Login

_PART = re.compile(r'([\w-]+)(\s*=\s*(?:"((?:[^"\\]|\\.)*)"|([^\s,]*)))?')
"""Matches a scheme, or a parameter with its quoted or plain value."""


@dataclass(frozen=True, slots=True)
class Challenge:
    """One challenge of a WWW-Authenticate header."""

    scheme: str
    """The scheme in lower case: `bearer`, `basic`."""
    realm: str = ''
    service: str = ''
    scope: str = ''
    error: str = ''


def challenges(headers: Iterable[str]) -> list[Challenge]:
    """Parse the values of WWW-Authenticate. Unknown schemes are left out."""
    found: list[dict[str, str]] = []
    for word, assigned, quoted, plain in _PART.findall(', '.join(headers)):
        if not assigned:
            found.append({'scheme': word.lower()})
        elif found and word.lower() in {'realm', 'service', 'scope', 'error'}:
            found[-1][word.lower()] = re.sub(r'\\(.)', r'\1', quoted) or plain
    return [Challenge(**fields) for fields in found if fields['scheme'] in {'basic', 'bearer'}]


def scopes(challenge: Challenge, repository: str, *, pushing: bool) -> list[str]:
    """The scopes to ask a token service for. A push asks for both rights at once: Harbor gives no second challenge."""
    own = f'repository:{repository}:'
    asked = challenge.scope.split()
    if not repository:  # a login is checked
        return asked
    if pushing:
        return [f'{own}pull,push', *(scope for scope in asked if not scope.startswith(own))]
    return asked or [f'{own}pull']


def grant(login: Login) -> dict[str, str]:
    """The fields with which a login is sent to an OAuth service."""
    if login.username == TOKEN_USER:
        return {'grant_type': 'refresh_token', 'refresh_token': login.password}
    return {'grant_type': 'password', 'username': login.username, 'password': login.password}


def basic(login: Login) -> str:
    text = f'{login.username}:{login.password}'
    return f'Basic {base64.b64encode(text.encode()).decode()}'
