"""Passes a request of `kctl proxy` to the API server, and its answer back as it arrives.

Source: Go net/http/httputil (ReverseProxy), client-go transport/round_trippers.go, apimachinery pkg/util/proxy.
"""

import asyncio
import ssl
from collections.abc import AsyncIterator
from contextlib import asynccontextmanager, closing
from dataclasses import dataclass

import aiohttp
from aiohttp import web
from multidict import CIMultiDict, MultiMapping
from yarl import URL

from kclient.blocking.errors import CommandError, Unreachable
from kclient.blocking.http import Headers, Http
from kclient.errors import ConfigError
from kclient.kubeconfig import ClientConfig
from kclient.proxies import proxy_for
from kcore.contracts.causes import CAUSE_HEADER
from kcore.env import Env
from kcore.network import http, switching
from kcore.network.dialer import Dialer
from kcore.network.route import open_route
from kcore.network.shared_route import SharedRoute, StreamResponse
from kcore.network.streamed import Relayed
from kctl.verbs.lib.routed import NotConnected, network_to
from kctl.verbs.lib.session import warn

HOP_BY_HOP = (
    'Connection', 'Keep-Alive', 'Proxy-Authenticate', 'Proxy-Authorization', 'Proxy-Connection', 'TE', 'Trailer',
    'Transfer-Encoding', 'Upgrade',
)  # fmt: skip
REFUSAL_BYTES_MAX = 1 << 20
"""A longer error of the server to an upgrade is cut."""


@dataclass(frozen=True, slots=True)
class _Access:
    """The credentials for one request."""

    config: ClientConfig
    tls: ssl.SSLContext | None
    headers: Headers


def plain_answer(status: int, text: str) -> web.Response:
    return web.Response(status=status, text=f'{text}\n', headers={'X-Content-Type-Options': 'nosniff'})


class ApiRelay:
    """The way to the API servers of a client, whose credentials it takes anew for each request."""

    _web: aiohttp.ClientSession
    _streams: aiohttp.ClientSession
    """The session of the HTTP/2 connections."""

    def __init__(self, client: Http, *, appends_server_path: bool) -> None:
        self._client = client
        self._appends_server_path = appends_server_path
        self._access = _Access(client.config, client.config.ssl_context(), ())
        self._renewal = asyncio.Lock()
        self._refused: _Access | None = None
        """The credentials that last got a 401. As in kubectl, the next request renews them."""
        self._routes: dict[str, tuple[ClientConfig, SharedRoute]] = {}
        """The HTTP/2 connections to each server, with the configuration that they were made for."""
        self._first_choice = client.server
        """The server to ask first. It changes when that one cannot be reached."""

    @asynccontextmanager
    async def connections(self) -> AsyncIterator[None]:
        """`forward` works within this block."""
        async with (
            http.session(Env.real(), connections=0, proxy_for=self._proxy_for) as self._web,
            http.session(Env.real(), connections=0, **http.VERBATIM_OPTIONS) as self._streams,
        ):
            yield

    async def _proxy_for(self, url: URL) -> str:
        return proxy_for(str(url.origin()), self._access.config.proxy)

    async def forward(self, request: web.Request, target: str) -> web.StreamResponse:
        """target: the path and the query, escaped."""
        try:
            return await self._ask_servers(request, target)
        except (OSError, aiohttp.ClientError, switching.UpgradeError, ConfigError, CommandError, Unreachable) as e:
            problem = str(e) or type(e).__name__
            warn(f'error: {request.method} {target.partition("?")[0]}: {problem}')
            return plain_answer(500, problem)

    def _current_access(self) -> _Access:
        if self._refused is not None and self._refused.config is self._client.config:
            self._refused = None
            self._client.renew(was_refused=True)
        headers = tuple(one for one in self._client.headers if one[0] != CAUSE_HEADER)  # a pod would get it
        config = self._client.config
        return _Access(config, self._access.tls if config is self._access.config else config.ssl_context(), headers)

    async def _ask_servers(self, request: web.Request, target: str) -> web.StreamResponse:
        async with self._renewal:  # it may run a program, which must not hold up the open streams
            access = self._access = await asyncio.to_thread(self._current_access)
        headers = _outgoing_headers(request, access.headers)
        send = self._upgrade if _asks_for_upgrade(request) else self._exchange
        problems = []
        for server in sorted(access.config.servers, key=lambda server: server != self._first_choice):
            base = server.rstrip('/') if self._appends_server_path else str(URL(server).origin())
            try:
                response = await send(request, access, base, target, headers)
            except NotConnected as e:
                problems.append(str(e))
                self._first_choice = _after(server, access.config.servers)
                continue
            if response.status == 401 and not request.headers.get('Authorization'):
                self._refused = access
            return response
        raise Unreachable(f'unable to connect to the server: {problems[0]}')

    async def _exchange(
        self, request: web.Request, access: _Access, base: str, target: str, headers: CIMultiDict[str]
    ) -> web.StreamResponse:
        url = URL(base + target, encoded=True)
        try:
            answer = await self._follow(request, access, url, headers) or await self._web.request(
                request.method,
                url,
                headers=headers,
                data=request.content if request.body_exists else None,
                allow_redirects=False,
                ssl=access.tls or True,
                server_hostname=access.config.server_name or None,
                **http.VERBATIM_OPTIONS,
            )
        except (aiohttp.ClientConnectorError, aiohttp.ConnectionTimeoutError) as e:
            raise NotConnected(http.failure_text(e)) from None
        with closing(answer):  # a connection whose answer is complete is back in the pool by then
            response = Relayed(status=answer.status, headers=_end_to_end(answer.headers))
            try:
                await response.prepare(request)
                while chunk := await answer.content.readany():
                    await response.write(chunk)
            except aiohttp.ClientError, ConnectionError:
                if request.transport is not None:  # without the final chunk, so that the client sees the break
                    request.transport.abort()
            return response

    async def _follow(
        self, request: web.Request, access: _Access, url: URL, headers: CIMultiDict[str]
    ) -> StreamResponse | None:
        """Send a watch or the request for a followed log by HTTP/2, which has pings. None if that is not possible."""
        config = access.config
        server = str(url.origin())
        is_endless = 'watch' in request.query or 'follow' in request.query or '/watch/' in request.path
        is_direct = url.scheme == 'https' and not proxy_for(server, config.proxy)
        if not (is_endless and is_direct and request.method == 'GET') or request.body_exists:
            return None
        if server not in self._routes or self._routes[server][0] is not config:
            clock = Env.real().clock
            tls = config.ssl_context()
            assert tls is not None
            dialer = Dialer(self._streams, clock, server, tls=tls, server_name=config.server_name)
            self._routes[server] = config, SharedRoute(dialer, open_route(self._streams, clock, server))
        return await self._routes[server][1].get_shared(url, headers)

    async def _upgrade(
        self, request: web.Request, access: _Access, base: str, target: str, headers: CIMultiDict[str]
    ) -> web.StreamResponse:
        server = URL(base)
        own = {'Host': server.raw_authority, 'Connection': 'Upgrade', 'Upgrade': request.headers['Upgrade']}
        address = switching.Address(
            server.host or '', server.port or 0, access.tls if server.scheme == 'https' else None
        )
        line = request.method, server.raw_path.rstrip('/') + target
        async with network_to(base, access.config) as network:
            answer = await switching.dial_upgrade(network, address, line, [*own.items(), *headers.items()])
            with closing(answer.connection):
                if answer.status == 101:
                    await switching.join(await switching.take_over(request, answer.headers.items()), answer.connection)
                    return switching.UpgradedResponse()
                # The connection is not handed to the client, whose further requests would pass no filter.
                if answer.status < 400:
                    raise switching.UpgradeError(f'invalid upgrade response: status code {answer.status}')
                body = b'' if request.method == 'HEAD' else await answer.body(REFUSAL_BYTES_MAX)
        answer.headers.popall('Content-Length', None)
        response = web.Response(status=answer.status, headers=_end_to_end(answer.headers), body=body)
        response.force_close()
        return response


def _after(server: str, servers: tuple[str, ...]) -> str:
    return servers[(servers.index(server) + 1) % len(servers)]


def _options_of(headers: MultiMapping[str]) -> list[str]:
    return [name.strip().lower() for value in headers.getall('Connection', ()) for name in value.split(',')]


def _asks_for_upgrade(request: web.Request) -> bool:
    """Some clients offer HTTP/2 in every request, also with a body. Such requests are passed on without the offer."""
    is_offered = 'upgrade' in _options_of(request.headers) and request.headers.get('Upgrade', 'h2c') != 'h2c'
    return is_offered and not request.body_exists


def _end_to_end(headers: MultiMapping[str]) -> CIMultiDict[str]:
    kept = CIMultiDict(headers)
    for name in (*HOP_BY_HOP, *_options_of(headers)):
        kept.popall(name, None)
    return kept


def _outgoing_headers(request: web.Request, own: Headers) -> CIMultiDict[str]:
    """The client's headers, and ours where it has none. Its Impersonate-User stands in for all our impersonation."""
    headers = _end_to_end(request.headers)
    headers.popall('Host', None)
    headers.popall('Expect', None)  # it has been answered here
    impersonates = bool(headers.get('Impersonate-User'))  # an empty header counts as none
    for name, value in own:
        if not name.startswith('Impersonate-'):
            if not headers.get(name):
                headers[name] = value
        elif impersonates:
            continue
        elif name in ('Impersonate-User', 'Impersonate-Uid'):
            headers[name] = value
        else:
            headers.add(name, value)
    if request.remote:  # a Unix socket has none
        headers['X-Forwarded-For'] = ', '.join([*headers.getall('X-Forwarded-For', ()), request.remote])
    return headers
