"""Parses the authentication challenges of a registry.

Source: distribution/distribution docs/spec/auth/token.md, RFC 6750, RFC 7617.
"""

from __future__ import annotations

import base64
import re
from collections.abc import Iterable
from dataclasses import dataclass

from knode.images.registry.keyring import Login

_SCHEME = re.compile(r'(?:^|,)\s*([A-Za-z]+)\s+(?=[A-Za-z_]+\s*=)')
_PARAMETER = re.compile(r'([A-Za-z_]+)\s*=\s*(?:"([^"]*)"|([^\s,"]+))')


@dataclass(frozen=True, slots=True)
class Challenge:
    scheme: str
    """The scheme in lower case: `bearer`, `basic`."""
    realm: str = ''
    service: str = ''
    scope: str = ''
    error: str = ''


def challenges(headers: Iterable[str]) -> list[Challenge]:
    """Parse the values of WWW-Authenticate."""
    found = []
    for header in headers:
        starts = list(_SCHEME.finditer(header))
        for n, start in enumerate(starts):
            text = header[start.end() : starts[n + 1].start() if n + 1 < len(starts) else None]
            given = {m[1].lower(): m[2] or m[3] or '' for m in _PARAMETER.finditer(text)}
            known = {k: given[k] for k in ('realm', 'service', 'scope', 'error') if k in given}
            found.append(Challenge(start[1].lower(), **known))
    return found


def basic(login: Login) -> str:
    text = f'{login.username}:{login.password}'
    return f'Basic {base64.b64encode(text.encode()).decode()}'
