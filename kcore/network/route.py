"""Many requests to one server, on the connections of a session of `kcore.network.http`.

`ClientSession.request` works out the host, proxy, credentials, cookies and default headers for each request, and sends
the body from a task of its own. That was a tenth of the controller manager's CPU. A `QuickRoute` works them out once.
It needs the internals of aiohttp, which still opens and keeps the connections, and parses the answers.
"""

import asyncio
import io
import ssl
from collections.abc import Mapping
from typing import Any, NoReturn

import aiohttp
from multidict import CIMultiDict, CIMultiDictProxy
from yarl import URL

from kcore import tasks
from kcore.env import Clock, aiohttp_internals
from kcore.network.http import HEAD_LIMITS, verified_as_go

IDEMPOTENT = frozenset({'GET', 'HEAD', 'OPTIONS', 'TRACE', 'PUT', 'DELETE'})
"""The HTTP methods that are retried once on a broken connection, which the server may just have closed.

Source: RFC 9112, 9.3.1.
"""
PLAIN_BODY_BYTES_MAX = 1 << 20
"""aiohttp's session warns about a larger body that is given as bytes."""
_WITHOUT_BODY = frozenset({'GET', 'HEAD', 'OPTIONS', 'TRACE'})
_WITH_TYPE = frozenset({'POST', 'PUT', 'PATCH'})
_BROKEN = aiohttp.ClientOSError, aiohttp.ServerDisconnectedError, aiohttp.ClientConnectionResetError


def open_route(
    session: aiohttp.ClientSession,
    clock: Clock,
    server: str,
    *,
    tls: ssl.SSLContext | None = None,
    server_name: str = '',
    proxy: str = '',
) -> ServerRoute:
    """Prepare requests to one server. Needs a running loop. Raises InvalidURL."""
    options = {'ssl': tls or True, 'server_hostname': server_name or None, 'proxy': parse_url(proxy) if proxy else None}
    kind = QuickRoute if aiohttp_internals.ALLOWED else ServerRoute
    return kind(session, clock, server, options)


class _Unsent(Exception):
    """Carries a prepared request out of its session, which has no other public way to make one."""


async def _withhold(request: aiohttp.ClientRequest, send: object) -> NoReturn:
    raise _Unsent(request)


class ServerRoute:
    """Sends requests to one server through the session. `options` are arguments of `ClientSession.request`."""

    def __init__(self, session: aiohttp.ClientSession, clock: Clock, server: str, options: Mapping[str, Any]) -> None:
        assert session.connector is not None
        self._connector = session.connector
        self._clock = clock
        self._loop = asyncio.get_running_loop()
        self._session = session
        self._server = server
        self._options = options
        self._is_absolute = parse_url(server).scheme == 'http' and options.get('proxy') is not None
        """Whether the request line has the whole URL, as a proxy needs it."""
        self._model: aiohttp.ClientRequest | None = None

    async def request(
        self, method: str, path: str, params: Mapping[str, str], headers: Mapping[str, str], body: bytes | None
    ) -> aiohttp.ClientResponse:
        """Send a request, and follow no redirect. The caller reads or releases the body. Raises ClientError."""
        # aiohttp 3.14.1 would repeat a request with a bare BytesIO from its end, and so with an empty body.
        data = aiohttp.BytesIOPayload(io.BytesIO(body)) if body and len(body) > PLAIN_BODY_BYTES_MAX else body
        with tasks.inlined_subtasks(awaited=False):
            return await self._session.request(
                method,
                self._server + path,
                params=params,
                headers=headers,
                data=data,
                allow_redirects=False,
                **self._options,
            )

    async def model(self) -> aiohttp.ClientRequest:
        """A request that is never sent. It selects the pooled connections, and has the headers of all requests."""
        if self._model is None:
            try:
                await self._session.get(self._server, middlewares=(_withhold,), **self._options)
            except _Unsent as e:
                [self._model] = e.args
        assert self._model is not None
        return self._model

    def url(self, path: str, params: Mapping[str, str]) -> URL:
        """The URL of a request. Raises InvalidURL."""
        url = parse_url(self._server + path)
        return url.extend_query(params) if params else url

    async def connect(self) -> aiohttp.connector.Connection:
        """An idle or a new connection, which the caller releases or closes. Raises ClientError."""
        return await verified_as_go(self._clock, self._model or await self.model(), self._connect)

    async def _connect(self, model: aiohttp.ClientRequest) -> aiohttp.connector.Connection:
        try:
            return await self._connector.connect(model, [], self._session.timeout)
        except TimeoutError as e:
            raise aiohttp.ConnectionTimeoutError(f'Connection timeout to host {self._server}') from e
        except aiohttp.ClientError:
            raise
        except OSError as e:
            raise aiohttp.ClientOSError(*e.args) from e

    def headers(self, method: str, given: Mapping[str, str], body: bytes | None) -> CIMultiDict[str]:
        """All headers of a request. Call `connect` or `model` first."""
        assert self._model is not None
        headers = self._model.headers.copy()  # after connecting, which adds the proxy's credentials
        headers.update(given)
        if body is not None or method not in _WITHOUT_BODY:
            headers['Content-Length'] = str(len(body or b''))
        if body is not None or method in _WITH_TYPE:
            headers.setdefault('Content-Type', 'application/octet-stream')
        return headers


class QuickRoute(ServerRoute):
    """Sends the same requests, with the parts that they have in common prepared once."""

    async def request(
        self, method: str, path: str, params: Mapping[str, str], headers: Mapping[str, str], body: bytes | None
    ) -> aiohttp.ClientResponse:
        method = method.upper()
        url = self.url(path, params)
        may_repeat = method in IDEMPOTENT
        while True:
            connection = await self.connect()
            try:
                return await self._exchange(connection, method, url, self.headers(method, headers, body), body)
            except BaseException as e:
                connection.close()
                if not (may_repeat and isinstance(e, _BROKEN)):
                    raise
                may_repeat = False

    async def _exchange(
        self,
        connection: aiohttp.connector.Connection,
        method: str,
        url: URL,
        headers: CIMultiDict[str],
        body: bytes | None,
    ) -> aiohttp.ClientResponse:
        protocol = connection.protocol
        assert protocol is not None
        protocol.set_response_params(skip_payload=method == 'HEAD', read_until_eof=True, **HEAD_LIMITS)
        writer = aiohttp.http.StreamWriter(protocol, self._loop)
        target = url.with_user(None).with_fragment(None) if self._is_absolute else url.raw_path_qs
        await writer.write_headers(f'{method} {target} HTTP/1.1', headers)
        if body:
            await writer.write(body, drain=False)  # a server may answer before it has read all
        writer.set_eof()
        response = aiohttp.ClientResponse(
            method,
            url,
            writer=None,
            continue100=None,
            timer=aiohttp.helpers.TimerNoop(),
            traces=[],
            loop=self._loop,
            request_info=aiohttp.RequestInfo(url, method, CIMultiDictProxy(headers), url),
            session=self._session,
            stream_writer=writer,
        )
        try:
            return await response.start(connection)
        except BaseException:
            response.close()
            raise


def parse_url(text: str) -> URL:
    """Parse a URL with a host. Raises InvalidURL."""
    try:
        url = URL(text)
    except ValueError as e:
        raise aiohttp.InvalidURL(text) from e
    if not url.raw_host:
        raise aiohttp.InvalidURL(text)
    return url
