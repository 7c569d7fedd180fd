"""Opens TLS connections for HTTP/2, which aiohttp does not speak.

The pool of a session opens the TCP connection, and closes it with the session. The handshake is ours, because aiohttp
would keep the bytes that a server sends directly after it. The errors are those of any request.
"""

import asyncio
import ssl
from collections.abc import Callable

import aiohttp
from yarl import URL

from kcore.env import Clock
from kcore.env.faulty_connector import FaultyConnector
from kcore.network.http import CONNECT_TIMEOUT_S, verified_as_go
from kcore.network.route import ServerRoute, parse_url


class Dialled(asyncio.Protocol):
    """A TLS connection on a TCP connection of aiohttp's pool. It holds what arrives until `hand_over`."""

    transport: asyncio.Transport

    def __init__(
        self,
        below: aiohttp.connector.Connection,
        plain: asyncio.Transport,
        over_link: Callable[[asyncio.Protocol], asyncio.Protocol],
    ) -> None:
        self._over_link = over_link
        self._below = below
        self._plain = plain
        self._pooled: asyncio.BaseProtocol | None = plain.get_protocol()
        """aiohttp's protocol, until it has learnt of the connection's end. A pool that closes waits for that."""
        self._receiver: asyncio.Protocol | None = None
        self._early = b''

    async def shake_hands(self, tls: ssl.SSLContext, server_name: str) -> str | None:
        """Start TLS, and return the protocol that the server has chosen. Raises OSError."""
        async with asyncio.timeout(CONNECT_TIMEOUT_S):
            secure = await asyncio.get_running_loop().start_tls(self._plain, self, tls, server_hostname=server_name)
        if secure is None or self._plain.is_closing():
            raise ConnectionResetError
        self.transport = secure
        session: ssl.SSLObject = secure.get_extra_info('ssl_object')
        return session.selected_alpn_protocol()

    def hand_over(self, receiver: asyncio.Protocol) -> None:
        """Let this protocol receive all bytes since the handshake."""
        self._receiver = self._over_link(receiver)
        self._receiver.connection_made(self.transport)
        self._receiver.data_received(self._early)

    def data_received(self, data: bytes) -> None:
        if self._receiver is None:
            self._early += data
        else:
            self._receiver.data_received(data)

    def connection_lost(self, exc: Exception | None) -> None:
        if self._pooled is not None:
            self._pooled.connection_lost(None)
            self._pooled = None
            self._below.close()
        if self._receiver is not None:
            self._receiver.connection_lost(exc)

    def abort(self) -> None:
        """End a connection that was not handed over. An orderly TLS close could outlast the event loop."""
        self._plain.abort()
        self.connection_lost(None)


class Dialer:
    """Opens connections to one server, and offers it HTTP/2."""

    def __init__(
        self, session: aiohttp.ClientSession, clock: Clock, server: str, *, tls: ssl.SSLContext, server_name: str
    ) -> None:
        """Prepare connections to a server's `https` URL. The dialer changes `tls`. Raises InvalidURL."""
        url = parse_url(server)
        host = url.raw_host or ''
        self._tcp = ServerRoute(session, clock, str(URL.build(scheme='http', host=host, port=url.port)), {})
        self._pool = session.connector
        self._address = host, url.port or 0
        self._clock = clock
        self._tls = tls
        self._server_name = (server_name or host).rstrip('.')
        tls.set_alpn_protocols(('h2', 'http/1.1'))

    async def dial(self) -> Dialled | None:
        """A new connection for HTTP/2; None if the server has none. Raises ClientError."""
        return await verified_as_go(self._clock, await self._tcp.model(), self._dial)

    async def _dial(self, model: aiohttp.ClientRequest) -> Dialled | None:
        below = await self._tcp.connect()
        try:
            return await self._secure(below)
        except ssl.SSLCertVerificationError as e:
            raise aiohttp.ClientConnectorCertificateError(model.connection_key, e) from e
        except TimeoutError as e:
            raise aiohttp.ConnectionTimeoutError(f'Connection timeout to host {model.url.authority}') from e
        except OSError as e:
            raise aiohttp.ClientConnectorError(model.connection_key, e) from e

    async def _secure(self, below: aiohttp.connector.Connection) -> Dialled | None:
        plain = below.transport
        if plain is None or plain.is_closing():
            below.close()
            raise ConnectionResetError
        if plain.get_extra_info('socket') is None:  # the simulated network has no TLS
            plain.abort()
            below.close()
            return None
        dialled = Dialled(below, plain, self._over_link)
        chosen = None
        try:
            chosen = await dialled.shake_hands(self._tls, self._server_name)
        finally:
            if chosen != 'h2':
                dialled.abort()
        return dialled if chosen == 'h2' else None

    def _over_link(self, protocol: asyncio.Protocol) -> asyncio.Protocol:
        """Let a connection meet the faults of its network, if that has any."""
        pool = self._pool
        return pool.net.over_link(protocol, *self._address) if isinstance(pool, FaultyConnector) else protocol
