"""The URLs by which etcd's flags and its Cluster service name the addresses of a member."""

import re

_HOST = r'\[[0-9a-fA-F:.]{2,45}\]|(?:[\w-]{1,63}\.){0,20}[\w-]{1,63}\.?'
_URL = re.compile(rf'https?://(?:{_HOST}):(\d{{1,5}})', re.ASCII)


def check_url(url: str) -> str:
    """Return `url` if it is `http://HOST:PORT` or `https://HOST:PORT`, and raise ValueError otherwise."""
    found = _URL.fullmatch(url)
    if found is None or int(found[1]) > 65535:
        raise ValueError(f'{url!r} is not http://HOST:PORT or https://HOST:PORT')
    return url


def address_of(url: str) -> str:
    """The `HOST:PORT` of a checked URL."""
    return url.partition('://')[2]


def is_secure(url: str) -> bool:
    return url.startswith('https:')
