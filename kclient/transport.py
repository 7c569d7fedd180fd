"""HTTP connections to several servers of the same cluster.

A request goes to the server that answered last. When a connection cannot be made the next server is tried at once:
nothing was sent, so every method may move on. When a connection breaks later, only reads move on; a write may have
happened, and the caller gets Unavailable. `Retry-After` on 429 and 503 is honoured for every method, since the server
says that it did nothing. `kclient.failover` leaves a server that hangs. After a 401, a request is repeated once if
there are new credentials.
"""

import asyncio
import math
import ssl
from collections.abc import Awaitable, Callable, Mapping
from dataclasses import dataclass, field, replace
from functools import partial
from typing import NoReturn

import aiohttp
from multidict import CIMultiDict

from kclient import causes
from kclient.errors import ConfigError, Timeout, Unavailable, failure
from kclient.failover import Failover, Response
from kclient.kubeconfig import ClientConfig
from kclient.proxies import proxy_for
from kclient.servers import without_login
from kcore.contracts.causes import CAUSE_HEADER
from kcore.env import Env
from kcore.loggers import LibraryLogger
from kcore.network import http
from kcore.network.deadlines import Deadline, Deadlines
from kcore.network.dialer import Dialer
from kcore.network.route import ServerRoute, open_route
from kcore.network.shared_route import SharedRoute
from kcore.network.socks import add_socks

log = LibraryLogger('kclient.transport')

CONNECTIONS_MAX = 100
"""The most open connections in one pool; further requests wait."""
OPENING_MAX = 4
"""The most concurrent TLS handshakes of a pool. A server does them in order, so a burst would delay new clients."""
WATCHES = 'watches'
"""The name of the connection pool for watches. It has no limit, because watches keep a connection for minutes."""
PROBES = 'probes'
"""The name of the connection pool for health probes, which must not wait behind the requests that hang."""
IDLE_S = 60.0
"""How long an idle connection is kept: a new one costs as much as several requests. API servers close after 90 s."""
RETRIES_MAX = 8
"""Attempts after the first one of a request, over all servers."""
RETRY_AFTER_CAP_S = 10.0
"""Longest pause that a server's `Retry-After` can impose."""
RELOAD_S = 1.0
"""How often, at most, a request looks whether the credentials' files have changed."""
READS = frozenset({'GET', 'HEAD', 'OPTIONS'})
FAILED = '<error>'
"""The status code label of an unanswered request, as in client-go."""


@dataclass(slots=True)
class Call:
    """One HTTP request, without its server."""

    method: str
    path: str
    params: Mapping[str, str] = field(default_factory=dict)
    body: bytes | None = None
    headers: Mapping[str, str] = field(default_factory=dict)
    deadline_s: float | None = 30.0
    """The deadline for the whole request up to its headers, pauses included; None for no limit."""
    lane: str = ''
    """The name of the connection pool to use."""


@dataclass(slots=True)
class Answer:
    """The outcome of one attempt to send a Call."""

    call: Call
    host: str
    """`address:port` of the server."""
    code: str
    """HTTP status, or FAILED."""
    seconds: float
    """The time until the response's headers came."""
    attempt: int
    """The number of the attempt, from 0."""


Observer = Callable[[Answer], None]


class HttpTransport:
    """Sends requests with keep-alive, TLS, failover and retries. Safe for concurrent use on one event loop."""

    def __init__(
        self, config: ClientConfig, env: Env, user_agent: str, observe: Observer = lambda answer: None
    ) -> None:
        """`observe` is called for every attempt, on any server."""
        self.config = config
        """The configuration, as its files were when a request last checked them."""
        self._env = env
        self._observe = observe
        self._headers = {'User-Agent': user_agent, 'Accept': 'application/json'}
        if not config.compression:
            self._headers['Accept-Encoding'] = 'identity'
        self._tls: ssl.SSLContext | None = None
        self._looked = env.clock.monotonic()
        self._renewal = asyncio.Lock()
        """Held while credentials are fetched, so that concurrent requests share one run of an exec plugin."""
        self._failed_at = -math.inf
        """When they last could not be fetched."""
        self.connections_max: dict[str, int] = {}
        """The pools with another limit than CONNECTIONS_MAX."""
        self._sessions: dict[str, aiohttp.ClientSession] = {}
        self._routes: dict[tuple[str, str], ServerRoute] = {}
        """The prepared route for requests, by connection pool and server."""
        self._watch_routes: dict[str, SharedRoute] = {}
        """The prepared route for watches, by server."""
        self._deadlines = Deadlines()
        self._failover = Failover(config.failover_servers, self._probe, self._deadlines)
        self._closed = False

    @property
    def server(self) -> str:
        """The server that the next request goes to."""
        return self._failover.server

    def _check_open(self) -> None:
        if self._closed:
            raise Unavailable(failure(503, 'ServiceUnavailable', 'the client is closed'))

    def _route(self, lane: str, server: str) -> ServerRoute:
        self._check_open()
        route = self._routes.get((lane, server))
        if route is None:
            config = self.config
            route = self._routes[lane, server] = open_route(
                self._session(lane),
                self._env.clock,
                server,
                tls=self._tls,
                server_name=config.server_name,
                proxy=proxy_for(server, config.proxy),
            )
        return route

    def _watch_route(self) -> SharedRoute:
        plain = self._route(WATCHES, self.server)
        if self.server not in self._watch_routes:
            self._watch_routes[self.server] = SharedRoute(self._dialer(), plain)
        return self._watch_routes[self.server]

    def _dialer(self) -> Dialer | None:
        """The dialer of HTTP/2 connections to the current server; None without TLS, or through a proxy."""
        is_direct = self.server.startswith('https:') and not proxy_for(self.server, self.config.proxy)
        tls = self.config.ssl_context() if is_direct else None
        if tls is None:
            return None
        return Dialer(
            self._session(WATCHES), self._env.clock, self.server, tls=tls, server_name=self.config.server_name
        )

    def _session(self, lane: str) -> aiohttp.ClientSession:
        if not self._sessions:
            self._tls = self.config.ssl_context()
        if lane not in self._sessions:  # made late: needs a running loop, and must not be shared over a fork
            limit, opening = (
                (0, 0) if lane == WATCHES else (self.connections_max.get(lane, CONNECTIONS_MAX), OPENING_MAX)
            )
            self._sessions[lane] = http.session(
                self._env, connections=limit, opening=opening, idle_s=IDLE_S, headers=self._headers
            )
            connector = self._sessions[lane].connector
            assert connector is not None
            add_socks(connector)
        return self._sessions[lane]

    async def _refresh(self) -> None:
        """Take over new credentials, if the files have changed or those of an exec plugin have expired."""
        origin = self.config.origin
        if origin is None:
            return
        now = self._env.clock.monotonic()
        if now - self._looked >= RELOAD_S:
            self._looked = now
            await self._replace(self.config, self.config.current)
        elif origin.is_expired(self._env):
            await self._replace(self.config, self.config.renewed)

    async def _cures(self, response: Response, used: ClientConfig) -> bool:
        """Renew the credentials after a 401, and return whether the request is worth repeating."""
        try:
            await self._replace(used, partial(used.renewed, was_refused=True))
        except BaseException:
            response.release()
            raise
        return self.config != used

    async def _replace(self, old: ClientConfig, fetch: Callable[[Env], ClientConfig]) -> None:
        """Replace a configuration, unless another request has done so. A failure leaves the old one in place."""
        async with self._renewal:
            if self.config is not old or old.origin is None or self._env.clock.monotonic() < self._failed_at + RELOAD_S:
                return
            try:  # a plugin takes its time
                fresh = await self._env.disk.offload(fetch, self._env) if old.origin.plugin else fetch(self._env)
                if fresh is old:
                    return
                if replace(fresh, token=old.token) != old:  # a new token needs no new connections
                    self._tls = fresh.ssl_context()
                    self._routes = {}
                    self._watch_routes = {}
                    self._failover.set_servers(fresh.failover_servers)
            except ConfigError as e:
                self._failed_at = self._env.clock.monotonic()
                log.warning('credentials were not read anew', err=str(e))
                return
            self.config = fresh
            log.info('credentials were read anew', file=str(old.origin.path))

    async def close(self) -> None:
        self._closed = True
        if not self._deadlines.due:  # a request that is still under way keeps its deadline
            self._deadlines.close()
        sessions = self._sessions
        self._sessions = {}
        await asyncio.gather(self._failover.close(), *(session.close() for session in sessions.values()))

    async def send(self, call: Call) -> aiohttp.ClientResponse:
        """Send a request, with retries, and return the final response. The caller reads or releases its body.

        Raises Unavailable (no server reachable, or a write's connection broke) and Timeout (the deadline passed).
        """
        return await self._send(call, self._once)

    async def send_watch(self, call: Call) -> Response:
        """Like `send`, for a GET whose answer lasts long. Such answers share HTTP/2 connections, as in client-go."""
        return await self._send(call, self._watch_once)

    async def _send[R: Response](self, call: Call, once: Callable[[Call], Awaitable[R]]) -> R:
        self._check_open()  # the loop of its deadlines may have ended too
        first = self.server
        answers = self._failover.answers
        try:
            with Deadline(self._deadlines, math.inf if call.deadline_s is None else call.deadline_s):
                return await self._attempts(call, once)
        except TimeoutError:
            text = (
                f'{call.method} {call.path}: no answer from {without_login(self.server)} within {call.deadline_s:g} s'
            )
            if self._failover.answers == answers:  # otherwise only this request is slow
                self._failover.skip(first)
            raise Timeout(failure(504, 'Timeout', text)) from None

    async def _probe(self, server: str, path: str) -> bool:
        """Whether a server answers a health path without a failure of its own."""
        headers = self._headers_of(Call('GET', path))
        try:
            async with await self._route(PROBES, server).request('GET', path, {}, headers, None) as response:
                return response.status < 500
        except aiohttp.ClientError, Unavailable:
            return False

    async def _attempts[R: Response](self, call: Call, once: Callable[[Call], Awaitable[R]]) -> R:
        attempt = 0
        is_renewed = False
        while True:
            await self._refresh()
            asked = self.server
            config = self.config
            try:
                response = await self._observed(call, once, attempt)
            except aiohttp.ClientError as e:
                self._failover.skip(asked)
                never_sent = isinstance(e, aiohttp.ClientConnectorError)
                if attempt >= RETRIES_MAX or not (never_sent or call.method in READS):
                    _give_up(call, e)
                if attempt + 1 >= len(self.config.servers):
                    if never_sent and len(self.config.servers) == 1:
                        _give_up(call, e)
                    await asyncio.sleep(min(0.05 * 2**attempt, 1.0) * (1 + self._env.rng.random()))
            else:
                pause = _retry_after(response)
                if response.status == 401 and not is_renewed and await self._cures(response, config):
                    is_renewed = True
                    pause = 0.0
                if pause is None or attempt >= RETRIES_MAX:
                    return response
                response.release()
                await asyncio.sleep(min(pause, RETRY_AFTER_CAP_S) * (1 + 0.1 * self._env.rng.random()))
            attempt += 1

    async def _observed[R: Response](self, call: Call, once: Callable[[Call], Awaitable[R]], attempt: int) -> R:
        monotonic = self._env.clock.monotonic
        host = self.server.partition('://')[2].rpartition('@')[2]
        code = FAILED
        began = monotonic()
        try:
            response = await self._failover.monitored(once(call))
            code = str(response.status)
            return response
        finally:
            self._observe(Answer(call, host, code, monotonic() - began, attempt))

    async def _once(self, call: Call) -> aiohttp.ClientResponse:
        route = self._route(call.lane, self.server)
        return await route.request(call.method, call.path, call.params, self._headers_of(call), call.body)

    async def _watch_once(self, call: Call) -> Response:
        return await self._watch_route().get(call.path, call.params, self._headers_of(call))

    def _headers_of(self, call: Call) -> CIMultiDict[str]:
        """The headers of a request beyond those of its session."""
        headers = CIMultiDict(() if 'Impersonate-User' in call.headers else self.config.acting_as)
        if self.config.token:
            headers['Authorization'] = f'Bearer {self.config.token}'
        cause = causes.CURRENT.get()
        if call.method not in READS and cause is not None:
            headers[CAUSE_HEADER] = cause.header()
        headers.extend(call.headers)
        return headers


def _give_up(call: Call, e: aiohttp.ClientError) -> NoReturn:
    """Raise Unavailable. An error about a proxy's response is not its cause, since that has the proxy's password."""
    status = failure(503, 'ServiceUnavailable', f'{call.method} {call.path}: {http.failure_text(e)}')
    raise Unavailable(status) from (None if isinstance(e, aiohttp.ClientResponseError) else e)


def _retry_after(response: Response) -> float | None:
    """Seconds to wait before asking again; None when the answer is final."""
    if response.status not in (429, 503):
        return None
    try:
        return max(0.0, float(response.headers.get('Retry-After', '')))
    except ValueError:
        return None
