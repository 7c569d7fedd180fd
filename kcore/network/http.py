"""Outgoing HTTP for every component: connections from `Env.net`, Go's limits, answers read whole.

aiohttp's defaults differ from those of Go's net/http. It refuses a header over 8,190 bytes, it keeps cookies, and
`content.read(n)` returns only what has arrived. A test keeps those calls out of all other modules.
Source: Go net/http, Transport.MaxResponseHeaderBytes.
"""

from __future__ import annotations

import asyncio
import os
import re
import ssl
import weakref
from collections.abc import Awaitable, Callable, Mapping
from functools import cache, partial
from typing import TYPE_CHECKING, Any

import aiohttp
from aiohttp.client_proto import ResponseHandler
from yarl import URL

from kcore.env import Clock, Env, aiohttp_internals
from kcore.ip import join_address
from kcore.network import trust
from kcore.network.endings import InputEnding, unread
from kcore.network.socks import add_socks
from kcore.network.tls import trouble
from kcore.turns import Turns

if TYPE_CHECKING:
    from aiohttp.client import _RequestContextManager as Request

HEAD_BYTES_MAX = 10 << 20
"""The size limit of an answer's status line and headers together."""
HEADERS_MAX = 10_000
"""A request fails if its answer has more headers."""
HEAD_LIMITS: Mapping[str, Any] = {
    'max_line_size': HEAD_BYTES_MAX,
    'max_field_size': HEAD_BYTES_MAX,
    'max_headers': HEADERS_MAX,
}
"""The limits for aiohttp's parser, where `_Handler` limits the sum of the headers."""
PUBLIC_HEAD_LIMITS: Mapping[str, Any] = {'max_line_size': 64 * 1024, 'max_field_size': 64 * 1024, 'max_headers': 320}
"""The limits with an untested release of aiohttp, where only their product of 20 MiB limits the sum."""
CONNECT_TIMEOUT_S = 5.0
OPENING_PATIENCE_S = 0.5
"""How long a connection that is being opened may delay the opening of the next one."""
_CUT_BODY_ERRORS = ('ContentLengthError', 'TransferEncodingError')
"""aiohttp's errors for a body that has ended early. It does not export them, so they are known by name."""
VERBATIM_OPTIONS: Mapping[str, Any] = {
    'auto_decompress': False,
    'skip_auto_headers': ('Accept', 'Accept-Encoding', 'Content-Type', 'User-Agent'),
}
"""Options of a request that sends only the given headers and leaves the answer's body as it is."""

_HEAD_END = re.compile(rb'(?:\A|\n)\r?\n')
"""An empty line, which may have begun in the data before."""

ProxyFor = Callable[[URL], Awaitable[str]]


class TooLarge(aiohttp.ClientPayloadError):
    """An answer is over a limit; the text names the number."""


def session(
    env: Env,
    *,
    connections: int = 100,
    opening: int = 0,
    idle_s: float = 15.0,
    proxy_for: ProxyFor | None = None,
    **options: Any,
) -> aiohttp.ClientSession:
    """A new session, which the caller closes. Only connecting has a deadline. Needs a running loop.

    connections:  open at once; further requests wait. 0: no limit.
    opening:      connections that are being opened at once. 0: no limit.
    idle_s:       how long an unused connection is kept; 0 closes each after one request.
    proxy_for:    gives the proxy for each URL, also that of a redirect; empty for a direct connection.
    """
    connector = env.net.connector(connections, idle_s)
    head_limits = PUBLIC_HEAD_LIMITS
    if aiohttp_internals.ALLOWED:
        # aiohttp limits each header but not their sum, and has no public way to choose the protocol.
        connector._factory = partial(_Handler, loop=asyncio.get_running_loop())  # type: ignore[assignment]
        head_limits = HEAD_LIMITS
    else:
        _skip_unasked_responses(connector)
    if opening:
        _open_by_turns(connector, Turns(opening, OPENING_PATIENCE_S))
    middlewares: list[Any] = [partial(verified_as_go, env.clock)]
    if proxy_for is not None:
        add_socks(connector)
        middlewares.insert(0, partial(_with_proxy, proxy_for))
    return aiohttp.ClientSession(
        connector=connector,
        timeout=aiohttp.ClientTimeout(total=None, sock_connect=CONNECT_TIMEOUT_S),
        cookie_jar=aiohttp.DummyCookieJar(),
        request_class=_Request,
        middlewares=tuple(middlewares),
        **head_limits,
        **options,
    )


async def _with_proxy[T](
    proxy_for: ProxyFor, request: aiohttp.ClientRequest, send: Callable[[aiohttp.ClientRequest], Awaitable[T]]
) -> T:
    proxy = await proxy_for(request.url)
    if proxy:
        request.proxy = URL(proxy)
    return await send(request)


def _skip_unasked_responses(connector: aiohttp.BaseConnector) -> None:
    """Without `_Handler`: lend no connection again that has got a response while it was idle."""
    connect = connector.connect
    used: weakref.WeakSet[ResponseHandler] = weakref.WeakSet()

    async def unspoiled(req: aiohttp.ClientRequest, traces: Any, timeout: Any) -> aiohttp.connector.Connection:
        while True:
            connection = await connect(req, traces, timeout)
            protocol = connection.protocol
            assert protocol is not None
            if not (protocol in used and protocol.should_close):
                used.add(protocol)
                return connection
            connection.close()

    connector.connect = unspoiled  # type: ignore[method-assign]


def _open_by_turns(connector: aiohttp.BaseConnector, turns: Turns) -> None:
    create = connector._create_connection

    async def in_turn(req: aiohttp.ClientRequest, traces: Any, timeout: Any) -> ResponseHandler:
        async with turns.slot():
            return await create(req, traces, timeout)

    connector._create_connection = in_turn  # type: ignore[method-assign]


class Pool:
    """A session that opens with its first request, for owners that are built outside a running loop."""

    def __init__(self, env: Env, connections: int, **options: Any) -> None:
        """Prepare the session. `connections` and `options` are passed to `session`."""
        self._open = partial(session, env, connections=connections, **options)
        self._session: aiohttp.ClientSession | None = None

    def request(self, method: str, url: str | URL, *, allow_redirects: bool = False, **options: Any) -> Request:
        if self._session is None:
            self._session = self._open()
        return self._session.request(method, url, allow_redirects=allow_redirects, **options)

    async def close(self) -> None:
        if self._session is not None:
            await self._session.close()


async def read_all(answer: aiohttp.ClientResponse, limit: int) -> bytes:
    """The whole body. The limit counts decompressed bytes. Raises TooLarge and other ClientErrors."""
    body = await read_prefix(answer, limit + 1)
    if len(body) > limit:
        raise TooLarge(f'the response exceeds {limit} bytes')
    return body


async def read_prefix(answer: aiohttp.ClientResponse, size: int) -> bytes:
    """The first `size` bytes of the body, or all of a shorter one. Raises ClientError."""
    try:
        return await answer.content.readexactly(size)
    except asyncio.IncompleteReadError as e:  # the regular end; a broken connection is a ClientPayloadError
        return e.partial


def read_after_break(answer: aiohttp.ClientResponse) -> bytes:
    """The unread part of a body that broke off. aiohttp raises the error in its place."""
    if not aiohttp_internals.ALLOWED:
        return b''
    return answer.content._read_nowait(-1)


def failure_text(e: BaseException) -> str:
    """Why a request failed, in Go's form: `dial tcp 10.0.0.1:443: connect: connection refused`."""
    if isinstance(e, aiohttp.ClientConnectorCertificateError):
        return f'tls: failed to verify certificate: {trouble(e.certificate_error) or e.certificate_error}'
    if isinstance(e, aiohttp.ClientConnectorDNSError):
        return f'dial tcp: lookup {e.host}: no such host'
    if isinstance(e, aiohttp.ClientResponseError) and e.request_info.method == 'CONNECT':
        # The error's own text has the proxy's URL, with the password.
        is_refusal = isinstance(e, aiohttp.ClientHttpProxyError)
        return f'the proxy answered {e.status} {e.message}' if is_refusal else 'the proxy did not answer with HTTP'
    if isinstance(e, aiohttp.ClientPayloadError) and type(e.__cause__).__name__ in _CUT_BODY_ERRORS:
        return 'unexpected EOF'
    if not isinstance(e, aiohttp.ClientConnectorError):
        return str(e) or type(e).__name__
    cause = e.os_error
    why = trouble(cause) or (os.strerror(cause.errno).lower() if cause.errno else str(cause))
    stage = 'proxyconnect tcp: ' if isinstance(e, aiohttp.ClientProxyConnectionError) else ''
    return f'{stage}dial tcp {join_address(e.host, str(e.port))}: connect: {why}'


_system_authorities = cache(trust.foreign_client)


class _Request(aiohttp.ClientRequest):
    @property
    def ssl(self) -> ssl.SSLContext | bool | aiohttp.Fingerprint:
        """Replaces aiohttp's default context, which is stricter than Go."""
        given = super().ssl
        uses_tls = self.is_ssl() or (self.proxy is not None and self.proxy.scheme == 'https')
        return _system_authorities() if given is True and uses_tls else given


class _Handler(ResponseHandler):
    """aiohttp's protocol, with four rules of Go's client.

    - Any byte after a complete answer ends the connection, and leaves that answer whole. aiohttp would give a further
      answer to the next request, which may be another user's.
    - The connection ends when the head of an answer grows past HEAD_BYTES_MAX.
    - An answer counts although the upload has failed.
    - A reset does not complete a body that has no length.
    """

    _ending: InputEnding | None = None
    _may_decompress = True
    """Whether the present body is decompressed. Only pauses limit its size."""
    _parses_all = False
    """Whether the parser goes on although the body is not read. No further data can arrive."""
    _ends_with_connection = False
    """Whether the present body has neither a length nor chunks."""
    _head_bytes: int | None = None
    """The size of the response head so far; None while no head is expected."""
    _body: aiohttp.StreamReader | None = None
    """The body of the final answer to the last request; None before its head, and after a switch of protocols."""
    _is_chunked = False
    _after_head_bytes = 0
    _last_bytes = b''
    """The last few of the bytes after the head."""

    def set_response_params(self, **options: Any) -> None:
        self._head_bytes = self._after_head_bytes = 0
        self._body = None
        self._may_decompress = options.get('auto_decompress', True)
        super().set_response_params(**options)

    def feed_data(self, data: Any, size: int = 0) -> None:
        if self._body is not None:  # a further answer
            self.abort()
            return
        message, body = data
        self._may_decompress = self._may_decompress and bool(message.compression)
        self._ends_with_connection = not (message.chunked or 'Content-Length' in message.headers or body.is_eof())
        if message.code >= 200 or message.code == 101:
            self._head_bytes = None
        if message.code >= 200:
            self._body = body
            self._is_chunked = message.chunked
        super().feed_data(data, size)

    def data_received(self, data: bytes) -> None:
        # A head is parsed apart from what follows. At an error, the parser drops all that it has found in the call.
        start = 0
        while self._head_bytes is not None and (end := _HEAD_END.search(data, start)) and end.end() < len(data):
            self._parse(data[start : end.end()])
            if self.exception() is not None:
                return
            start = end.end()
        self._parse(data[start:])

    def _parse(self, data: bytes) -> None:
        body = self._body
        if body is None:
            self._parse_head(data)
        elif not body.is_eof():
            self._after_head_bytes += len(data)
            self._last_bytes = (self._last_bytes + data[-3:])[-3:]
            super().data_received(data)
            if body.is_eof() and self._has_excess(body):
                self.abort()
        elif data:
            self.abort()

    def _has_excess(self, body: aiohttp.StreamReader) -> bool:
        """Whether bytes have followed a complete body. The parser does not report the beginning of a further head."""
        if self._is_chunked:  # the chunks end with an empty line, and an incomplete head does not
            return not self._last_bytes.endswith((b'\n\r\n', b'\n\n'))
        return self._after_head_bytes > body.total_raw_bytes

    def _parse_head(self, data: bytes) -> None:
        super().data_received(data)
        if self._head_bytes is not None:
            self._head_bytes += len(data)
            if self._head_bytes > HEAD_BYTES_MAX and self.transport is not None:
                self.set_exception(TooLarge(f'the response headers exceed {HEAD_BYTES_MAX} bytes'))
                self.transport.abort()

    def connection_made(self, transport: asyncio.BaseTransport) -> None:
        super().connection_made(transport)
        self._ending = InputEnding(transport)

    def set_exception(self, exc: Any, *cause: Any, **options: Any) -> None:
        # The task that uploads may report its failed write before the transport does.
        transport = self.transport
        if transport is not None and transport.is_closing() and self._head_bytes is not None:
            is_plain = transport.get_extra_info('ssl_object') is None
            if is_plain and isinstance(exc, aiohttp.ClientOSError) and (rest := unread(transport)):
                self.data_received(rest)
        super().set_exception(exc, *cause, **options)

    def pause_reading(self) -> None:
        if not self._parses_all:
            super().pause_reading()

    def eof_received(self) -> None:
        if self._ending is not None:
            self._ending.on_eof()
        super().eof_received()

    def connection_lost(self, exc: BaseException | None) -> None:
        ending = self._ending
        if ending is not None and self.transport is not None:  # otherwise this side has closed it
            self._parse_rest(ending.on_lost(exc if isinstance(exc, Exception) else None))
            if ending.is_cut and self._ends_with_connection and self._payload is not None:
                self._payload.set_exception(aiohttp.ClientPayloadError(f'the response broke off: {ending.error}'))
        super().connection_lost(exc)

    def _parse_rest(self, rest: bytes) -> None:
        """Parse the last data, and those that a paused parser holds. It would take the body for incomplete."""
        if rest or self._reading_paused:
            self._parses_all = not self._may_decompress
            self.data_received(rest)
            self.data_received(b'')  # the first call may have met an earlier pause


async def verified_as_go[T](
    clock: Clock, request: aiohttp.ClientRequest, send: Callable[[aiohttp.ClientRequest], Awaitable[T]]
) -> T:
    """Connects again when OpenSSL mistook a valid certificate for a self-signed one. Nothing was sent by then."""
    try:
        return await send(request)
    except aiohttp.ClientConnectorCertificateError as e:
        refusal = e.certificate_error
        if not (isinstance(refusal, trust.SelfIssued) and refusal.trust_if_signed(clock.wall())):
            raise
    return await send(request)
