"""The identity of the user who sent a request."""

import re
from collections.abc import Iterable, Mapping
from dataclasses import dataclass, field, replace
from urllib.parse import unquote

MASTERS_GROUP = 'system:masters'
AUTHENTICATED = 'system:authenticated'
UNAUTHENTICATED = 'system:unauthenticated'
CREDENTIAL_ID = 'authentication.kubernetes.io/credential-id'
_BAD_ESCAPE = re.compile(r'%(?![0-9a-f]{2})')


@dataclass(frozen=True, slots=True)
class User:
    name: str
    groups: tuple[str, ...] = ()
    uid: str = ''
    extra: Mapping[str, tuple[str, ...]] = field(default_factory=dict, hash=False)

    def info(self) -> dict[str, object]:
        """The UserInfo object of reviews and admission."""
        found: dict[str, object] = {'username': self.name} if self.name else {}
        if self.groups:
            found['groups'] = list(self.groups)
        if self.uid:
            found['uid'] = self.uid
        if self.extra:
            found['extra'] = {k: list(v) for k, v in self.extra.items()}
        return found


ANONYMOUS = User('system:anonymous', (UNAUTHENTICATED,))
API_SERVER_USER = User('system:apiserver', (MASTERS_GROUP, AUTHENTICATED))
"""The user of the API server's own writes, such as those of the bootstrap objects."""


def authenticated(user: User) -> User:
    """The user with the group `system:authenticated`, unless it has that already, or is marked as anonymous."""
    if user.name == ANONYMOUS.name or AUTHENTICATED in user.groups or UNAUTHENTICATED in user.groups:
        return user
    return replace(user, groups=(*user.groups, AUTHENTICATED))


def extra_in_headers(headers: Mapping[str, str], prefixes: Iterable[str]) -> dict[str, tuple[str, ...]]:
    """A user's extra values in the headers with these prefixes. A key with a malformed escape stays as it is."""
    extra: dict[str, list[str]] = {}
    for prefix in map(str.lower, prefixes):
        for header, value in headers.items():
            if header.lower().startswith(prefix):
                key = header.lower().removeprefix(prefix)
                extra.setdefault(key if _BAD_ESCAPE.search(key) else unquote(key), []).append(value)
    return {key: tuple(values) for key, values in extra.items()}
