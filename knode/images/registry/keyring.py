"""Registry credentials, and how they are matched to image names.

Source: pkg/credentialprovider (keyring.go, config.go).
"""

from __future__ import annotations

import base64
import binascii
import hashlib
import re
from collections.abc import Iterable, Mapping
from dataclasses import dataclass, field, replace
from fnmatch import fnmatchcase
from typing import Any

import orjson
import structlog

from knode.images.reference import DOCKER_HUB

log = structlog.get_logger('knode.images')

HUB_KEY = 'index.docker.io'
"""Where `docker login` without a host stores its credentials."""
TOKEN_USER = '<token>'  # noqa: S105 — a user name
"""Marks a login whose password is an OAuth refresh token."""
BEARER_USER = '<bearer>'
"""Marks a login whose password is a token for the registry itself."""


@dataclass(frozen=True, slots=True)
class Login:
    """The credentials for an image registry."""

    username: str
    password: str = field(repr=False)
    marks: tuple[str, ...] = field(default=(), repr=False, compare=False)
    """The identifiers of a pod's login: its Secret's uid and its hash. Only pods with one may use what it pulls."""
    file: str = field(default='', compare=False)
    """The configuration file from which a login of the machine's user comes; empty for a pod's login."""


@dataclass(frozen=True, slots=True)
class Keyring:
    """Logins by `host[:port][/path]`, in the order in which they are tried."""

    entries: tuple[tuple[str, Login], ...] = ()

    def __add__(self, other: Keyring) -> Keyring:
        return Keyring(self.entries + other.entries)

    def logins(self, name: str) -> tuple[Login, ...]:
        """The logins for an image name without tag, most specific first. Several allow for rotation."""
        found = [login for key, login in self.entries if _matches(key, name)]
        if not found and name.startswith(f'{DOCKER_HUB}/'):
            found = [login for key, login in self.entries if key == HUB_KEY]
        return tuple(dict.fromkeys(found))


def of_config(auths: Any) -> Keyring:
    """The `auths` of a config.json, or a whole .dockercfg. Malformed entries are skipped."""
    if not isinstance(auths, Mapping):
        return Keyring()
    found = [(_key(str(where)), login) for where, entry in auths.items() if (login := _login(entry)) is not None]
    return Keyring(tuple(sorted(found, key=lambda e: e[0], reverse=True)))


def of_secrets(secrets: Iterable[Mapping[str, Any]], *, marked: bool = False) -> Keyring:
    """The logins in Secrets of the types kubernetes.io/dockerconfigjson and kubernetes.io/dockercfg."""
    keys = {'kubernetes.io/dockerconfigjson': '.dockerconfigjson', 'kubernetes.io/dockercfg': '.dockercfg'}
    whole = Keyring()
    for secret in secrets:
        key = keys.get(secret.get('type', ''), '')
        try:
            config = orjson.loads(base64.b64decode((secret.get('data') or {}).get(key) or b'e30='))
        except (ValueError, binascii.Error):
            log.warning('image pull secret is not a docker configuration', secret=secret['metadata']['name'])
            continue
        if key == '.dockerconfigjson':
            config = config.get('auths') if isinstance(config, Mapping) else None
        entries = of_config(config).entries
        uid = secret['metadata'].get('uid', '')
        whole += Keyring(tuple((where, _marked(login, uid)) for where, login in entries) if marked else entries)
    return whole


def _marked(login: Login, uid: str) -> Login:
    digest = hashlib.sha256(repr((login.username, login.password)).encode()).hexdigest()
    return replace(login, marks=(f'secret:{uid}', f'sha256:{digest}'))


def _login(entry: Any) -> Login | None:
    if not isinstance(entry, Mapping):
        return None
    token = entry.get('registrytoken')
    if token:
        return Login(BEARER_USER, str(token))
    token = entry.get('identitytoken')
    if token:
        return Login(TOKEN_USER, str(token))
    auth = entry.get('auth')
    if auth:
        try:
            username, colon, password = base64.b64decode(_padded(str(auth))).decode().partition(':')
        except (ValueError, binascii.Error):
            return None
        return Login(username, password.rstrip('\0')) if colon else None
    username = str(entry.get('username') or '')
    password = str(entry.get('password') or '')
    return Login(username, password) if username or password else None


def _padded(text: str) -> str:
    return text + '=' * (-len(text) % 4)


def _key(where: str) -> str:
    """Normalize a registry key, so that `https://index.docker.io/v1/` becomes the host alone."""
    key = re.sub(r'^https?://', '', where)
    return re.sub(r'^([^/]*)/v[12]/', r'\1/', key).rstrip('/')


def _matches(key: str, name: str) -> bool:
    """Whether a keyring entry matches an image.

    Globs apply to parts of the host; the path is a literal prefix, the port literal.
    """
    key_host, _, key_path = key.partition('/')
    host, _, path = name.partition('/')
    key_host, _, key_port = key_host.partition(':')
    host, _, port = host.partition(':')
    patterns = key_host.split('.')
    parts = host.split('.')
    if key_port != port or len(patterns) != len(parts) or not path.startswith(key_path):
        return False
    return all(fnmatchcase(part, pattern) for part, pattern in zip(parts, patterns, strict=True))
