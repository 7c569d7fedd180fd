"""`etcd://host[:port],…[/prefix][?parameter=value&…]`. No error repeats a part that could be a password."""

import re
from dataclasses import dataclass
from pathlib import Path
from urllib.parse import SplitResult, parse_qsl

PORT = 2379
PREFIX = '/kubeling'
FILES = ('ca', 'cert', 'key', 'password_file')
PARAMETERS = (*FILES, 'user', 'compact', 'create', 'deadline_s')
NEEDS = {'cert': 'ca', 'key': 'cert', 'user': 'password_file', 'password_file': 'user'}
_ENDPOINT = re.compile(r'(\[[0-9a-fA-F:]+\]|[-\w]{1,63}(?:\.[-\w]{1,63})*\.?)(?::(\d{1,5}))?', re.ASCII)


@dataclass(frozen=True, slots=True, kw_only=True)
class Settings:
    endpoints: tuple[tuple[str, int], ...]
    prefix: str
    user: str
    compact: str
    create: bool
    deadline_s: float
    ca: Path | None = None
    cert: Path | None = None
    key: Path | None = None
    password_file: Path | None = None


def parse(url: SplitResult) -> Settings:
    """Parse an etcd URL. Raises ValueError."""
    query = dict(parse_qsl(url.query, keep_blank_values=True))
    if '@' in ''.join((url.netloc, url.path, url.fragment, *query)) or 'password' in query:
        raise ValueError('process lists would show a password in the URL; use ?user=NAME&password_file=FILE')
    endpoints = tuple(map(_endpoint, url.netloc.split(',')))
    for name, value in query.items():
        if name not in PARAMETERS:
            raise ValueError(f'etcd:// has no parameter {name!r}; there are {", ".join(PARAMETERS)}')
        if not value:
            raise ValueError(f'the parameter {name} is empty')
        if NEEDS.get(name, name) not in query:
            raise ValueError(f'the parameter {name} needs the parameter {NEEDS[name]}')
    prefix = url.path.rstrip('/')
    compact = query.get('compact', 'auto')
    deadline = query.get('deadline_s', '10')
    if '/registry' in prefix:
        raise ValueError('the prefix must not contain /registry, where other clusters keep their objects')
    if compact not in ('auto', 'always', 'never'):
        raise ValueError(f'compact must be auto, always or never, not {compact!r}')
    create = query.get('create', 'true')
    if create not in ('true', 'false'):
        raise ValueError(f'create must be true or false, not {create!r}')
    if not re.fullmatch(r'\d+(\.\d+)?', deadline) or not float(deadline):
        raise ValueError(f'deadline_s must be a positive number, not {deadline!r}')
    return Settings(
        endpoints=endpoints,
        prefix=prefix or PREFIX,
        user=query.get('user', ''),
        compact=compact,
        create=create == 'true',
        deadline_s=float(deadline),
        **{name: Path(query[name]) for name in FILES if name in query},
    )


def _endpoint(text: str) -> tuple[str, int]:
    found = _ENDPOINT.fullmatch(text)
    port = int(found[2] or PORT) if found else 0
    if found is None or not 0 < port < 65536:
        raise ValueError('the members of etcd are written as etcd://HOST[:PORT],HOST[:PORT]')
    return found[1].strip('[]'), port
