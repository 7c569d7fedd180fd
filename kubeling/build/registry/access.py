"""Who may use the registry without a login: programs of the cluster's owner and of root, but no web page.

The kernel names the user of the client's socket. Root is admitted because it can read the files anyway, and because
Docker's daemon pushes as root. Source: sock_diag(7); Fetch Metadata Request Headers (W3C).
"""

import asyncio
import os
import re
from collections.abc import Callable, Mapping, Sequence
from typing import cast

import structlog

from knode.network.netns.owners import TCP_LISTEN, Endpoint, socket_of
from knode.node.localhost import is_below_localhost
from kubeling.build.registry.errors import Refusal

log = structlog.get_logger('kctl.registry')

LOCALHOST = ('127.0.0.1', '::1')
STRANGER_S = 1.0
"""How long another user's connection may stay open to get its refusal."""
_NAMES = ('localhost', '127.0.0.1', '[::1]')


def client_user(client: Endpoint | None, server: Endpoint) -> int | None:
    """The user at the other end of a connection; None if it is unknown, or if an agent relays it to localhost.

    Any other address of the registry is meant for pods. They count as the user of their agent.
    """
    if not client or (server[0] in LOCALHOST and client[0] not in LOCALHOST):
        return None
    try:
        found = socket_of(client, server)
    except OSError as e:
        log.warning('the user of a connection is unknown', err=str(e))
        return None
    return found[1] if found and found[0] != TCP_LISTEN else None


class Guard(asyncio.Protocol):
    """Hands a connection of the owner or of root to the HTTP server. Another one never reaches the parser."""

    def __init__(self, admit: Callable[[], asyncio.Protocol]) -> None:
        self._admit = admit

    def connection_made(self, transport: asyncio.BaseTransport) -> None:
        self._transport = cast('asyncio.Transport', transport)
        if client_user(transport.get_extra_info('peername'), transport.get_extra_info('sockname')) in {0, os.geteuid()}:
            protocol = self._admit()
            transport.set_protocol(protocol)
            protocol.connection_made(transport)
        else:
            self._timer = asyncio.get_running_loop().call_later(STRANGER_S, self._refuse)

    def data_received(self, data: bytes) -> None:
        self._refuse()

    def connection_lost(self, exc: Exception | None) -> None:
        self._timer.cancel()

    def _refuse(self) -> None:
        body = Refusal(403, 'DENIED', 'this registry serves only the user who started its cluster').body
        head = b'HTTP/1.1 403 Forbidden\r\nContent-Type: application/json\r\nConnection: close\r\nContent-Length: %d'
        if not self._transport.is_closing():
            self._transport.write(head % len(body) + b'\r\n\r\n' + body)
            self._transport.close()


def refuse_pages(headers: Mapping[str, str], names: Sequence[str] = ()) -> None:
    """Raise Refusal for a request that a web page has made in the owner's browser, also by DNS rebinding."""
    if 'Origin' in headers or headers.get('Sec-Fetch-Site', 'none') != 'none':
        raise Refusal(403, 'DENIED', 'this registry does not serve web pages')
    allowed = (*names, *_NAMES)
    name = re.sub(r':\d+\Z', '', headers.get('Host', '')).lower()
    if name not in allowed and not is_below_localhost(name):
        raise Refusal(403, 'DENIED', f'this registry answers only to the names {", ".join(allowed)}')
