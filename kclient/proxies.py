"""The proxy on the way to a server: the kubeconfig's `proxy-url`, else that of the environment.

Source: client-go tools/clientcmd/api/v1/types.go (Cluster.ProxyURL), golang.org/x/net/http/httpproxy.
"""

from __future__ import annotations

import os
from urllib.parse import urlsplit

from kclient.errors import ConfigError
from kcore.ip import IPAddress, ip_address, ip_range


def proxy_for(server: str, chosen: str = '') -> str:
    """URL of the proxy, empty where there is none. Raises ConfigError for a kind that is not supported."""
    found = chosen or _of_environment(server)
    if not found:
        return ''
    url = found if '://' in found else f'http://{found}'
    if urlsplit(url).scheme != 'http' or not urlsplit(url).hostname:
        raise ConfigError(f'the proxy {found} cannot be used: only http:// proxies are supported')
    return url.rstrip('/')


def _of_environment(server: str) -> str:
    """HTTPS_PROXY or HTTP_PROXY, unless the host is this machine or one of NO_PROXY."""
    parts = urlsplit(server)
    found = _variable(f'{parts.scheme}_proxy')
    return '' if not found or _spared(parts.hostname or '', parts.port) else found


def _variable(name: str) -> str:
    return os.environ.get(name.upper()) or os.environ.get(name) or ''


def _spared(host: str, port: int | None) -> bool:
    address = _address(host)
    if host == 'localhost' or (address is not None and address.is_loopback):
        return True
    return any(_matches(rule, host, port, address) for rule in _variable('no_proxy').lower().split(',') if rule.strip())


def _matches(rule: str, host: str, port: int | None, address: IPAddress | None) -> bool:
    """Whether a NO_PROXY rule matches.

    A rule is `*`, a network, an address, or a domain with its subdomains (`.domain`: only those), and may have a port.
    """
    rule = rule.strip()
    if rule == '*':
        return True
    if address is not None and '/' in rule:
        try:
            return address in ip_range(rule, strict=False)
        except ValueError:
            return False
    name, colon, number = rule.rpartition(':')
    if colon and number.isdigit() and _address(rule) is None:
        if port != int(number):
            return False
        rule = name
    if address is not None:
        return _address(rule.strip('[]')) == address
    below = rule.removeprefix('*')
    return host == below or host.endswith(below if below.startswith('.') else f'.{below}')


def _address(text: str) -> IPAddress | None:
    try:
        return ip_address(text)
    except ValueError:
        return None
