"""The proxy of the environment for a registry."""

from yarl import URL

from kcore.network.proxies import PROXY_PORTS, Proxies
from knode.node.localhost import is_below_localhost


def proxy_of(url: URL) -> URL | None:
    """The proxy from HTTP_PROXY, HTTPS_PROXY and NO_PROXY, with its port. Localhost never uses one."""
    text = Proxies.of_environment().proxy_for(url.scheme, url.raw_host or '', url.port)
    if not text or is_below_localhost(url.raw_host or ''):
        return None
    proxy = URL(text)
    return proxy.with_port(proxy.port or PROXY_PORTS['socks5'])
