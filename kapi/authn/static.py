"""Tokens from a file (`token,user,uid,"group,group"` a line) and bootstrap tokens from Secrets of kube-system.

Comparison takes the same time wherever two tokens differ. Source: plugin/pkg/auth/authenticator/token/{tokenfile,
bootstrap}.
"""

import base64
import codecs
import hashlib
import hmac
import re
from collections.abc import Iterator
from pathlib import Path
from typing import Any

import structlog

from kapi.authn.user import AUTHENTICATED, User, authenticated
from kapi.configfile import warn_of_ignored
from kapi.storage.cache import Cache
from kcore import textfile
from kcore.bad_setting import BadSetting
from kcore.contracts.jointoken import TOKEN_PATTERN
from kcore.env import Env
from kcore.meta.times import parse_time

log = structlog.get_logger('kapi.authn')

BOOTSTRAP_TYPE = 'bootstrap.kubernetes.io/token'
BOOTSTRAPPERS = 'system:bootstrappers'
_EXTRA_GROUP = re.compile(r'system:bootstrappers:[a-z0-9:-]{0,255}[a-z0-9]')
_CSV_FIELD = re.compile(r'(?:"(?P<quoted>(?:[^"]|"")*+)"|(?P<plain>[^",\n]*+))(?P<end>[,\n])')


class BadTokenFile(BadSetting):
    """A token file that cannot be used; the text names the line."""


class StaticTokens:
    def __init__(self, path: Path, env: Env) -> None:
        """Read the token file. Raises BadTokenFile."""
        self._users: dict[bytes, User] = {}
        try:
            content = env.disk.read(path)
            text = textfile.decode(content, 'the file')
            if content.startswith(codecs.BOM_UTF8):  # as in Kubernetes
                text = f'\ufeff{text}'
                log.warning('a byte order mark counts as a part of the first token', file=str(path))
            for token, name, uid, *rest in _records(text, path):
                groups = tuple(rest[0].split(',')) if rest else ()
                self._users[hashlib.sha256(token.encode()).digest()] = authenticated(User(name, groups, uid))
        except (OSError, ValueError) as e:
            raise BadTokenFile(f'--token-auth-file {path}: {e}') from None

    async def user_of(self, token: str) -> User | None:
        return self._users.get(hashlib.sha256(token.encode()).digest())


def _records(text: str, path: Path) -> Iterator[list[str]]:
    """The records of a token file, read as Go reads CSV. Python's reader lets a stray quote pass. Raises ValueError."""
    text = f'{text}\n'.replace('\r\n', '\n')
    record: list[str] = []
    tokens: set[str] = set()
    position = 0
    line = 1
    while position < len(text):
        field = _CSV_FIELD.match(text, position)
        if field is None:
            raise ValueError(f'line {line}: a quote is not closed, or stands inside a field')
        is_empty_line = not record and field[0] == '\n'
        if not is_empty_line:
            record.append(field['plain'] if field['quoted'] is None else field['quoted'].replace('""', '"'))
        if record and field['end'] == '\n':
            if len(record) < 3:
                raise ValueError(f'line {line}: token,user,uid expected')
            if any(record[4:]):
                warn_of_ignored(path, f'line {line}: several groups must be in one pair of quotes, or the first counts')
            if record[0] and record[0] in tokens:
                warn_of_ignored(path, f'line {line}: the token is repeated, and its last line counts')
            tokens.add(record[0])
            yield record
            record = []
        position = field.end()
        line += field[0].count('\n')


class BootstrapTokens:
    """Tokens with which a new node introduces itself: Secret `bootstrap-token-<id>`."""

    def __init__(self, cache: Cache, env: Env) -> None:
        self._cache = cache
        self._env = env

    async def user_of(self, token: str) -> User | None:
        match = TOKEN_PATTERN.fullmatch(token)
        if match is None:
            return None
        entry = self._cache.peek(f'/registry/secrets/kube-system/bootstrap-token-{match[1]}')
        if entry is None or entry.obj.get('type') != BOOTSTRAP_TYPE or 'deletionTimestamp' in entry.obj['metadata']:
            return None
        data = _plain(entry.obj)
        good = (
            hmac.compare_digest(data.get('token-secret', '').encode(), match[2].encode())
            and data.get('token-id') == match[1]
        )
        if not good or data.get('usage-bootstrap-authentication') != 'true' or self._expired(data):
            return None
        listed = data.get('auth-extra-groups')
        extra = listed.split(',') if listed else []
        if not all(map(_EXTRA_GROUP.fullmatch, extra)):
            return None
        return User(f'system:bootstrap:{match[1]}', (*sorted({BOOTSTRAPPERS, *extra}), AUTHENTICATED))

    def _expired(self, data: dict[str, str]) -> bool:
        until = data.get('expiration')
        if not until:
            return False
        try:
            return parse_time(until) <= self._env.clock.wall()
        except ValueError:
            return True


def _plain(secret: dict[str, Any]) -> dict[str, str]:
    return {
        key: base64.b64decode(value or '').decode(errors='replace') for key, value in (secret.get('data') or {}).items()
    }
