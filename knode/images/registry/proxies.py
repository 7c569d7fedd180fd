"""The proxy of the environment for a registry."""

from yarl import URL

from kcore.network.proxies import PROXY_PORTS, Proxies


def proxy_of(url: URL) -> URL | None:
    """The proxy from HTTP_PROXY, HTTPS_PROXY and NO_PROXY, with its port. Loopback addresses never use one."""
    text = Proxies.of_environment().proxy_for(url.scheme, url.raw_host or '', url.port)
    if not text:
        return None
    proxy = URL(text)
    return proxy.with_port(proxy.port or PROXY_PORTS['socks5'])
