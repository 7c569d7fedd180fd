"""The proxy on the way to a server: the kubeconfig's `proxy-url`, else that of the environment.

Source: client-go tools/clientcmd/api/v1/types.go (Cluster.ProxyURL).
"""

from urllib.parse import urlsplit

from kclient.errors import ConfigError
from kcore.network.proxies import PROXY_PORTS, Proxies


def proxy_for(server: str, chosen: str = '') -> str:
    """URL of the proxy, empty where there is none. Raises ConfigError for a kind that is not supported."""
    found = chosen or _of_environment(server)
    if not found:
        return ''
    url = found if '://' in found else f'http://{found}'
    try:
        parts = urlsplit(url)
        is_usable = parts.scheme in PROXY_PORTS and parts.hostname and parts.port != 0
    except ValueError:  # its text has a part of the URL, which may be the password
        is_usable = False
    if not is_usable:
        setting = "the kubeconfig's proxy-url" if chosen else 'the proxy of the environment'
        raise ConfigError(f'{setting} must be an http://, https:// or socks5:// URL') from None
    return url.rstrip('/')


def _of_environment(server: str) -> str:
    """HTTPS_PROXY or HTTP_PROXY, unless the host is this machine or one of NO_PROXY."""
    parts = urlsplit(server)
    return Proxies.of_environment().proxy_for(parts.scheme, parts.hostname or '', parts.port)
