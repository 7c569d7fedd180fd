"""A loopback HTTP server that passes a browser's requests to the API server, with the kubeconfig's credentials.

A browser does not trust the cluster's certificate authority and cannot read a kubeconfig. It sends this process's
random token instead. There is no cookie, so other pages and other users of the machine cannot use it.
"""

import asyncio
import base64
import contextlib
import os
import re
import secrets
from collections.abc import AsyncIterator

import aiohttp
from aiohttp import web
from multidict import CIMultiDict, MultiMapping
from yarl import URL

from kclient.blocking.errors import CommandError
from kclient.blocking.http import Headers
from kclient.errors import Timeout, Unavailable, failure
from kclient.kubeconfig import ClientConfig
from kclient.transport import Call, HttpTransport
from kcore import __version__
from kcore.env import Env
from kcore.network import switching
from kcore.network.http import CONNECT_TIMEOUT_S
from kcore.network.serving import serving_app
from kctl.verbs.lib.routed import network_to

HOST, USUAL_PORT = '127.0.0.1', 8440
"""The gateway's default address. A fixed port lets the browser keep its settings and its cache between runs."""
USER_AGENT = f'kubeling-dashboard/{__version__}'
BODY_BYTES_MAX = 4 * 2**20
"""The size limit of a request body. It is above the API server's own limit."""
CODE_S = 120.0
"""The lifetime of the one-time code for the token. The browser's command line holds only this code."""
PUBLIC = re.compile(r'/(ui|swagger-ui)(/[\w-]+)*(/|\.\w+)?', re.ASCII)
"""Matches the paths of static files. It allows no dot segments or escapes, so a path cannot lead elsewhere."""
PASSED_ON = frozenset({'accept', 'content-type', 'if-none-match', 'sec-websocket-key', 'sec-websocket-version'})
NOT_PASSED_BACK = frozenset({'connection', 'content-encoding', 'content-length', 'set-cookie', 'transfer-encoding'})
TOKEN_PROTOCOL = 'base64url.bearer.authorization.k8s.io.'  # noqa: S105 — a prefix


class Gateway:
    """The local HTTP proxy through which a browser reaches the API server."""

    def __init__(self, config: ClientConfig, acting_as: Headers = ()) -> None:
        """acting_as:  impersonation headers, in place of the kubeconfig's."""
        self.token = secrets.token_urlsafe(24)
        self._env = Env.real()
        self._acting_as = acting_as or config.acting_as
        self._transport = HttpTransport(config, self._env, USER_AGENT)
        self._code = ''
        self._code_ends = 0.0

    def new_code(self) -> str:
        """A one-time code that is exchanged for the token.

        It goes on the browser's command line, which others can read.
        """
        self._code = secrets.token_urlsafe(24)
        self._code_ends = self._env.clock.monotonic() + CODE_S
        return self._code

    @contextlib.asynccontextmanager
    async def listening(self, port: int | None) -> AsyncIterator[str]:
        """Serve within the block, and yield the base URL. Raises CommandError."""
        try:
            async with contextlib.AsyncExitStack() as stack:
                try:
                    _, bound = await stack.enter_async_context(self._serving(USUAL_PORT if port is None else port))
                except OSError as e:
                    if port is not None:
                        raise CommandError(f'unable to listen on port {port}: {os.strerror(e.errno or 0)}') from None
                    _, bound = await stack.enter_async_context(self._serving(0))
                yield f'http://{HOST}:{bound}'
        finally:
            await self._transport.close()

    def _serving(self, port: int) -> contextlib.AbstractAsyncContextManager[tuple[str, int]]:
        app = web.Application(client_max_size=BODY_BYTES_MAX)
        app.add_routes([web.post('/ui/session', self._redeem), web.route('*', '/{path:.*}', self._handle)])
        return serving_app(self._env.net, app, f'{HOST}:{port}', shutdown_timeout=0.1, handler_cancellation=True)

    async def _redeem(self, request: web.Request) -> web.Response:
        code = await request.read()
        if self._env.clock.monotonic() >= self._code_ends or not secrets.compare_digest(code, self._code.encode()):
            return _unauthorized()
        self._code_ends = 0.0
        return web.json_response({'token': self.token})

    async def _handle(self, request: web.Request) -> web.StreamResponse:
        if request.raw_path == '/':
            return web.Response(status=302, headers={'Location': '/ui/'})
        public = request.method == 'GET' and PUBLIC.fullmatch(request.rel_url.raw_path)
        if not public and not self._has_token(request.headers):
            return _unauthorized()
        headers = CIMultiDict((k, v) for k, v in request.headers.items() if k.lower() in PASSED_ON)
        headers.extend(self._acting_as)
        try:
            if request.headers.get('Upgrade', '').lower() == 'websocket':
                return await self._tunnel(request, headers)
            return await self._relay(request, headers)
        except (Unavailable, Timeout, OSError, switching.UpgradeError) as e:
            return _refusal(503, 'ServiceUnavailable', f'The API server does not answer: {e}')

    def _has_token(self, headers: MultiMapping[str]) -> bool:
        in_protocol = TOKEN_PROTOCOL.encode() + base64.urlsafe_b64encode(self.token.encode()).rstrip(b'=')
        return any(
            secrets.compare_digest(given.encode(errors='replace'), wanted)
            for given in (headers.get('Authorization', ''), *_protocols(headers))
            for wanted in (f'Bearer {self.token}'.encode(), in_protocol)
        )

    async def _relay(self, request: web.Request, headers: CIMultiDict[str]) -> web.StreamResponse:
        call = Call(request.method, request.rel_url.raw_path_qs, body=await request.read() or None, headers=headers)
        async with await self._transport.send(call) as answer:
            kept = [(k, v) for k, v in answer.headers.items() if k.lower() not in NOT_PASSED_BACK]
            response = web.StreamResponse(status=answer.status, headers=kept)
            try:
                await response.prepare(request)
                async for chunk in answer.content.iter_any():
                    await response.write(chunk)
            except aiohttp.ClientError, ConnectionError:
                if request.transport is not None:  # without the final chunk, so the browser sees the break
                    request.transport.abort()
            return response

    async def _tunnel(self, request: web.Request, headers: CIMultiDict[str]) -> web.StreamResponse:
        config = self._transport.config
        server = URL(self._transport.server)
        protocols = ', '.join(p for p in _protocols(request.headers) if not p.startswith(TOKEN_PROTOCOL))
        headers.update(
            {
                'Host': server.raw_authority,
                'User-Agent': USER_AGENT,
                'Connection': 'Upgrade',
                'Upgrade': 'websocket',
                'Sec-WebSocket-Protocol': protocols,
            }
        )
        if config.token:
            headers['Authorization'] = f'Bearer {config.token}'
        address = switching.Address(server.host or '', server.port or 0)  # the network adds TLS
        target = server.raw_path.rstrip('/') + request.rel_url.raw_path_qs
        async with network_to(self._transport.server, config) as network:
            async with asyncio.timeout(6 * CONNECT_TIMEOUT_S):
                answer = await switching.dial_upgrade(network, address, ('GET', target), headers.items())
            with contextlib.closing(answer.connection):
                if answer.status != 101:
                    return web.Response(status=answer.status)  # a browser does not show the body to the page
                await switching.join(await switching.take_over(request, answer.headers.items()), answer.connection)
        return switching.UpgradedResponse()


def _protocols(headers: MultiMapping[str]) -> list[str]:
    return [name.strip() for name in headers.get('Sec-WebSocket-Protocol', '').split(',')]


def _unauthorized() -> web.Response:
    return _refusal(401, 'Unauthorized', 'Open the link that kctl dashboard printed.')


def _refusal(code: int, reason: str, message: str) -> web.Response:
    return web.json_response(failure(code, reason, message), status=code)
