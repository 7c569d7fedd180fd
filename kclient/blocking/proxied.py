"""Blocking connections through an HTTP, HTTPS or SOCKS proxy."""

import base64
import http.client
import socket
import ssl
from typing import cast
from urllib.parse import SplitResult, unquote, urlsplit

from kcore.ip import join_address
from kcore.network.proxies import PROXY_PORTS, SOCKS_SCHEMES
from kcore.network.trust import foreign_client


def through(
    proxy: str,
    address: tuple[str, int],
    tls: ssl.SSLContext | None,
    server_name: str,
    within_s: float,
    *,
    proxy_tls: ssl.SSLContext | None,
) -> socket.socket:
    """A connection to the address, with TLS if a context is given. Raises OSError, whose text has no password.

    proxy_tls:  for an HTTPS proxy, which Go too judges by the server's authorities. It must not offer HTTP/2.
    """
    url = urlsplit(proxy)
    if url.scheme != 'http':
        return _through_other(url, address, tls, server_name, within_s, proxy_tls=proxy_tls)
    way = http.client.HTTPConnection(url.hostname or '', url.port or PROXY_PORTS['http'], timeout=within_s)
    headers = {}
    if url.username is not None:
        who = f'{unquote(url.username)}:{unquote(url.password or "")}'
        headers['Proxy-Authorization'] = f'Basic {base64.b64encode(who.encode()).decode()}'
    way.set_tunnel(*address, headers)
    try:
        way.connect()
    except (OSError, http.client.HTTPException) as e:
        way.close()
        raise _failure(url, e) from None
    return tls.wrap_socket(way.sock, server_hostname=server_name) if tls else way.sock


def _through_other(
    url: SplitResult,
    address: tuple[str, int],
    tls: ssl.SSLContext | None,
    server_name: str,
    within_s: float,
    *,
    proxy_tls: ssl.SSLContext | None,
) -> socket.socket:
    from python_socks import ProxyError, ProxyType  # noqa: PLC0415 — few machines have such a proxy
    from python_socks.sync.v2 import Proxy  # noqa: PLC0415

    is_socks = url.scheme in SOCKS_SCHEMES
    proxy = Proxy(
        ProxyType.SOCKS5 if is_socks else ProxyType.HTTP,
        url.hostname or '',
        url.port or PROXY_PORTS[url.scheme],
        unquote(url.username or '') or None,
        unquote(url.password or '') or None,
        rdns=True,
        proxy_ssl=None if is_socks else proxy_tls or foreign_client(),
    )
    try:
        stream = proxy.connect(*address, timeout=within_s)
    except (OSError, ProxyError) as e:
        raise _failure(url, e) from None
    try:
        stream = stream.start_tls(server_name, tls) if tls else stream
    except BaseException:
        stream.close()
        raise
    return cast('socket.socket', stream.socket)  # TLS within TLS is no socket, but has all that http.client calls


def _failure(url: SplitResult, e: Exception) -> OSError:
    """The error for a proxy's failure. It has none of the subclasses, which would put the blame on the server."""
    why = e.verify_message if isinstance(e, ssl.SSLCertVerificationError) else e
    return OSError(f'proxy {join_address(url.hostname or "", url.port or PROXY_PORTS[url.scheme])}: {why}')
