"""The proxies of the environment, read as Go reads them, so that a setting for Docker and kubectl works here too.

Source: golang.org/x/net/http/httpproxy.
"""

from __future__ import annotations

import os

from yarl import URL

from kcore.ip import ip_address, ip_range
from knode.images.registry.hosts import is_local

SOCKS = frozenset(('socks5', 'socks5h'))
"""The URL schemes of SOCKS proxies. With either, the proxy resolves the names."""
SOCKS_PORT = 1080


def proxy_of(url: URL) -> URL | None:
    """The proxy from HTTP_PROXY, HTTPS_PROXY and NO_PROXY, with its port. Loopback addresses never use one."""
    text = _variable(f'{url.scheme}_proxy')
    exempt = (entry.strip().lower() for entry in _variable('no_proxy').split(','))
    if not text or is_local(url.host or '') or any(_exempts(entry, url) for entry in exempt if entry):
        return None
    try:
        proxy = URL(text if '://' in text else f'http://{text}')
        return proxy.with_port(proxy.port or SOCKS_PORT)
    except ValueError:  # Go ignores it too
        return None


def _variable(name: str) -> str:
    return os.environ.get(name.upper()) or os.environ.get(name, '')


def _exempts(entry: str, url: URL) -> bool:
    """Whether an entry of NO_PROXY matches: `*`, a network, an address, a domain, or `.domain` for those below it."""
    name, colon, port = entry.rpartition(':')
    if not colon or (':' in name and not name.endswith(']')):  # the colons are those of an IPv6 address
        name = entry
        port = ''
    if port not in {'', str(url.port)}:
        return False
    host = url.raw_host or ''
    try:
        return ip_address(host) in ip_range(name.strip('[]'), strict=False)
    except ValueError:
        return name in {'*', host} or host.endswith('.' + name.removeprefix('*.').removeprefix('.'))
