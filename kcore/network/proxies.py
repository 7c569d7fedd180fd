"""The proxies of the environment, read as Go reads them, so that a setting for Docker and kubectl works here too.

Source: golang.org/x/net/http/httpproxy.
"""

import os
from typing import NamedTuple
from urllib.parse import urlsplit

from kcore.ip import ip_range, is_loopback, parse_ip, unmapped

SOCKS_SCHEMES = frozenset(('socks5', 'socks5h'))
"""The URL schemes of SOCKS proxies. With either, the proxy resolves the names."""
PROXY_PORTS = {'http': 80, 'https': 443, **dict.fromkeys(SOCKS_SCHEMES, 1080)}
"""The default port of each scheme that a proxy can have."""


class Proxies(NamedTuple):
    """The URLs of the proxies for http and https, each empty if there is none, and the entries of NO_PROXY."""

    http: str = ''
    https: str = ''
    exempt: tuple[str, ...] = ()

    @classmethod
    def of_environment(cls) -> Proxies:
        entries = (entry.strip().lower() for entry in _variable('no_proxy').split(','))
        return cls(_proxy_url('http_proxy'), _proxy_url('https_proxy'), tuple(filter(None, entries)))

    def proxy_for(self, scheme: str, host: str, port: int | None) -> str:
        """The URL of the proxy for a server; empty if there is none. Loopback addresses never use one."""
        proxy = self.https if scheme == 'https' else self.http
        port = port or PROXY_PORTS.get(scheme)
        if not proxy or is_loopback(host) or any(_exempts(entry, host, port) for entry in self.exempt):
            return ''
        return proxy


def _variable(name: str) -> str:
    return os.environ.get(name.upper()) or os.environ.get(name, '')


def _proxy_url(variable: str) -> str:
    """The URL in a variable, which may lack its scheme. Go ignores one that it cannot parse."""
    text = _variable(variable)
    url = text if '://' in text else f'http://{text}'
    try:
        parts = urlsplit(url)
        return url if parts.hostname and parts.port != 0 else ''
    except ValueError:
        return ''


def _exempts(entry: str, host: str, port: int | None) -> bool:
    """Whether an entry of NO_PROXY matches: `*`, a network, an address, a domain, or `.domain` for those below it."""
    if entry == '*':
        return True
    name, colon, only_port = entry.rpartition(':')
    if not colon or (':' in name and not name.endswith(']')):  # the colons are those of an IPv6 address
        name = entry
        only_port = ''
    if only_port not in {'', str(port)}:
        return False
    address = parse_ip(host)
    if address is None:
        return host == name or host.endswith('.' + name.removeprefix('*.').removeprefix('.'))
    try:
        return unmapped(address) in ip_range(name.strip('[]'), strict=False)
    except ValueError:
        return False
