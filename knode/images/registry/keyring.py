"""Registry credentials, and how they are matched to image names.

Source: pkg/credentialprovider (keyring.go, config.go).
"""

import base64
import hashlib
import re
from collections.abc import Iterable, Mapping
from dataclasses import dataclass, field, replace
from fnmatch import fnmatchcase
from typing import Any

import orjson

from knode.images.reference import DOCKER_HUB
from knode.images.registry.manifests import folded_keys

HUB_KEY = 'index.docker.io'
"""Where `docker login` without a host stores its credentials."""
TOKEN_USER = '<token>'  # noqa: S105 — a user name
"""Marks a login whose password is an OAuth refresh token."""
BEARER_USER = '<bearer>'
"""Marks a login whose password is a token for the registry itself."""
SECRET_KEYS = {'kubernetes.io/dockerconfigjson': '.dockerconfigjson', 'kubernetes.io/dockercfg': '.dockercfg'}
"""The types of pull secrets, each with the key of its data."""
KEY_SHOWN_MAX = 100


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
    skipped: tuple[str, ...] = ()
    """A sentence for each stored login, or file of logins, that cannot be used. None has a password."""

    def __add__(self, other: Keyring) -> Keyring:
        return Keyring(self.entries + other.entries, self.skipped + other.skipped)

    def logins(self, name: str) -> tuple[Login, ...]:
        """The logins for an image name without tag, most specific first. Several allow for rotation."""
        found = [login for key, login in self.entries if _matches(key, name)]
        if not found and name.startswith(f'{DOCKER_HUB}/'):
            found = [login for key, login in self.entries if key == HUB_KEY]
        return tuple(dict.fromkeys(found))


def of_config(auths: Any, source: str = '', *, tokens: bool = True) -> Keyring:
    """The `auths` of a config.json, or a whole .dockercfg.

    source: the file or Secret, for the sentence about a malformed entry. tokens: read those of Docker's own entries.
    """
    found = []
    skipped = []
    for where, entry in auths.items() if isinstance(auths, Mapping) else ():
        try:
            login = _login(entry, tokens=tokens)
        except ValueError as e:
            skipped.append(
                f'the login for {_key(where).rpartition("@")[2][:KEY_SHOWN_MAX]} in {source} is skipped: {e}'
            )
            continue
        if login is not None:
            found.append((_key(where), login))
    return Keyring(tuple(sorted(found, key=lambda e: e[0], reverse=True)), tuple(skipped))


def keyring_of_secrets(secrets: Iterable[Mapping[str, Any]], *, marked: bool = False) -> Keyring:
    """The logins in a pod's pull secrets."""
    whole = Keyring()
    for secret in secrets:
        own = _of_secret(secret)
        uid = secret['metadata'].get('uid', '')
        entries = tuple((where, _marked(login, uid)) for where, login in own.entries) if marked else own.entries
        whole += Keyring(entries, own.skipped)
    return whole


def _of_secret(secret: Mapping[str, Any]) -> Keyring:
    source = f'the Secret {secret["metadata"].get("name")}'
    key = SECRET_KEYS.get(secret.get('type', ''))
    if key is None:
        return Keyring(skipped=(f'{source} is skipped: its type is not {next(iter(SECRET_KEYS))}',))
    try:
        config = orjson.loads(base64.b64decode((secret.get('data') or {}).get(key) or ''))
    except ValueError:
        return Keyring(skipped=(f'{source} is skipped: its {key} is not JSON',))
    if key == '.dockerconfigjson' and isinstance(config, dict):
        config = folded_keys(config).get('auths')
    found = of_config(config, source, tokens=False)  # a kubelet reads only names and passwords
    return found if found.entries or found.skipped else Keyring(skipped=(f'{source} is skipped: it has no login',))


def _marked(login: Login, uid: str) -> Login:
    digest = hashlib.sha256(repr((login.username, login.password)).encode()).hexdigest()
    return replace(login, marks=(f'secret:{uid}', f'sha256:{digest}'))


def _login(entry: Any, *, tokens: bool) -> Login | None:
    """None for an empty entry, as `docker login` leaves it beside a helper. Raises ValueError."""
    if not isinstance(entry, dict):
        raise ValueError('it is no JSON object')
    entry = folded_keys(entry)
    for name, user in (('registrytoken', BEARER_USER), ('identitytoken', TOKEN_USER)):
        if entry.get(name) and tokens:
            return Login(user, str(entry[name]))
    username = str(entry.get('username') or '')
    password = str(entry.get('password') or '')
    if entry.get('auth'):
        username, password = _decoded(str(entry['auth']))
    if not password and (entry.get('registrytoken') or entry.get('identitytoken')):
        raise ValueError('it has a token in place of a password, which a kubelet does not read')
    return Login(username, password) if username or password else None


def _decoded(auth: str) -> tuple[str, str]:
    """The name and password in the field `auth`. Raises ValueError."""
    try:
        username, colon, password = base64.b64decode(_padded(''.join(auth.split()))).decode().partition(':')
    except ValueError:
        colon = ''
    if not colon:
        raise ValueError('its auth is not the base64 of NAME:PASSWORD')
    return username, password.rstrip('\0')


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
