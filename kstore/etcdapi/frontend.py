"""The connections of etcd's API, and the routes of requests that are not gRPC.

etcd's messages and services are loaded for the first call, and the library of metrics for the first scrape.
Source of the guards against web pages: etcd's server/embed/serve.go.
"""

from __future__ import annotations

import asyncio
from collections.abc import Callable
from typing import TYPE_CHECKING
from urllib.parse import parse_qs

from kcore.env import Env
from kcore.env.openfiles import may_serve_client
from kcore.etcd import errors
from kcore.network.exchange import Exchange
from kcore.network.grpc import health
from kcore.network.grpc.calls import Call, ClientState, GrpcServer
from kcore.network.grpc.server import GrpcConnection
from kcore.network.http1 import Http1Connection
from kcore.network.http2.fields import Head
from kcore.tasks import start_detached
from kstore.etcdapi import failures, probes
from kstore.etcdapi.pages import NOT_ALLOWED, NOT_FOUND, Page, PageCall
from kstore.member.connection import IN_RESERVE_S
from kstore.member.member import CONNECTIONS_MAX, Member

if TYPE_CHECKING:
    from kstore.etcdapi.core import EtcdApi, Handler
    from kstore.etcdapi.dispatch import Dispatcher

OnLost = Callable[[Exception | None], None]
type Wrap = Callable[[str, Handler], Handler]
"""Takes the name of a method and its handler, and returns the handler to use."""
GRPC_OVERHEAD_BYTES = 512 * 1024
"""A message may be this much larger than a write, as in etcd."""
TLS_BUFFER_BYTES = 64 * 1024
QUERY_BYTES_MAX = 4096
METRICS = b'text/plain; version=0.0.4; charset=utf-8'
_OF_HEALTH = frozenset({health.CHECK, health.WATCH})
_CORS = (
    (b'access-control-allow-methods', b'POST, GET, OPTIONS, PUT, DELETE'),
    (b'access-control-allow-headers', b'accept, content-type, authorization'),
)


class Frontend:
    """Serves a member's HTTP/1.1 and HTTP/2 connections: gRPC, the JSON gateway, health and metrics."""

    def __init__(self, member: Member, env: Env, wrap: Wrap) -> None:
        self._member = member
        self._env = env
        self._wrap = wrap
        self.config = member.config
        most = self.config.max_request_bytes + GRPC_OVERHEAD_BYTES
        self.server = GrpcServer(self._serve_call, failures.status_of, errors.REQUEST_TOO_MANY_REQUESTS, most)
        self.server.ping_interval_s = self.config.grpc_keepalive_interval_s
        self.server.ping_timeout_s = self.config.grpc_keepalive_timeout_s
        self.connections: dict[_Http1 | _Http2, OnLost] = {}
        self._is_draining = False
        self._api: EtcdApi | None = None
        self._dispatcher: Dispatcher | None = None

    def accept(self, transport: asyncio.Transport, first: bytes, on_lost: OnLost) -> None:
        if transport.get_extra_info('sslcontext') is not None:
            transport.set_write_buffer_limits(TLS_BUFFER_BYTES)  # at 0, TLS reports even an empty buffer as full
        connection = _Http2(transport, self) if first.startswith(b'PRI') else _Http1(self, has_api=True)
        if isinstance(connection, _Http1):
            transport.set_protocol(connection)
            connection.connection_made(transport)
        self.connections[connection] = on_lost
        connection.data_received(first)
        if self._is_draining:
            connection.close_gracefully()

    def probe_connection(self) -> asyncio.Protocol:
        """A connection that gets only health and metrics."""
        return _Http1(self, has_api=False)

    def drain(self) -> None:
        """Send the clients away. Each connection closes once its calls are answered."""
        self._is_draining = True
        for connection in tuple(self.connections):
            connection.close_gracefully()

    @property
    def has_clients(self) -> bool:
        return any(isinstance(connection, _Http2) or connection.has_api for connection in self.connections)

    def close(self) -> None:
        for connection in tuple(self.connections):
            connection.transport.abort()
            connection.connection_lost(None)
        if self._api is not None:
            self._api.close()

    def lost(self, connection: _Http1 | _Http2, error: Exception | None) -> None:
        on_lost = self.connections.pop(connection, None)
        if on_lost:
            on_lost(error)

    def serve(self, client: ClientState, exchange: Exchange, head: Head, *, has_api: bool) -> None:
        """Serve a request that is not gRPC."""
        path, _, query = head.path[:QUERY_BYTES_MAX].decode(errors='replace').partition('?')
        origin = dict(head.headers).get(b'origin')
        page = self._guard(client, head, origin) if has_api else None
        headers = [*_CORS, (b'access-control-allow-origin', origin)] if has_api and origin and not page else []
        if has_api and head.method == b'OPTIONS':
            page = page or Page(200, b'')
        if has_api and not page and self.config.gateway and path.startswith(('/v3/', '/v3beta/')):
            from kstore.etcdapi.gateway import ROUTES, JsonCall  # noqa: PLC0415

            method = ROUTES.get(path.split('/', 2)[2])
            if method is not None and head.method == b'POST':
                JsonCall(client, exchange, head, method, headers).start(method.path)
                return
            page = Page(404, b'Not Found\n') if method is None else NOT_ALLOWED
        call = PageCall(client, exchange, head, headers)
        if page is not None:
            call.answer(page)
        else:
            call.when_closed(start_detached('page', self._serve_page(call, head, path, query, has_api=has_api)).cancel)

    def _guard(self, client: ClientState, head: Head, origin: bytes | None) -> Page | None:
        """Refuse a request that a web page may have sent without its user's knowledge."""
        hosts = self.config.host_whitelist
        origins = self.config.cors
        if hosts and '*' not in hosts and client.transport.get_extra_info('sslcontext') is None:
            host = head.authority.decode(errors='replace')
            host = host[1:].partition(']')[0] if host.startswith('[') else host.partition(':')[0]
            if host not in hosts:
                return Page(421, b'The Host header is not in --host-whitelist, which prevents DNS rebinding.\n')
        if origin is not None and '*' not in origins and origin.decode(errors='replace') not in origins:
            return Page(403, b'The request comes from a web page whose origin is not in --cors.\n')
        return None

    async def _serve_page(self, call: PageCall, head: Head, path: str, query: str, *, has_api: bool) -> None:
        await call.drain()
        try:
            if path == '/metrics':
                from kstore.etcdapi.metrics import render  # noqa: PLC0415

                page = Page(200, render(self._member, self.server, self._dispatcher, prefixes=not has_api), METRICS)
            elif path == '/debug/pprof/profile' and has_api and self.config.pprof:
                from kstore.etcdapi import profile  # noqa: PLC0415

                page = await profile.page(parse_qs(query))
            else:
                page = await probes.page(self._member, path, parse_qs(query, True), heeds_alarms=has_api)
        except Exception as e:
            call.end(e)
        else:
            call.answer(page if page is NOT_FOUND or head.method in (b'GET', b'HEAD') else NOT_ALLOWED)

    def _serve_call(self, path: bytes, call: Call) -> None:
        if path in _OF_HEALTH:
            answer = call.reply if path == health.CHECK else call.send
            call.on_message = lambda request: answer(health.answer(path, request))
            if path == health.WATCH:
                failures.end_at_stop(call)
            return
        if self._dispatcher is None:
            from kstore.etcdapi import core, dispatch, services  # noqa: PLC0415

            self._api = core.EtcdApi(self._member, self._env)
            handlers = {name: self._wrap(name, handler) for name, handler in services.handlers(self._api).items()}
            self._dispatcher = dispatch.Dispatcher(self._api, handlers)
        self._dispatcher.serve(path, call)


class _Http2(GrpcConnection):
    def __init__(self, transport: asyncio.Transport, frontend: Frontend) -> None:
        super().__init__(transport, frontend.server, frontend.config.max_concurrent_streams)
        self._frontend = frontend

    def on_other_request(self, stream: Exchange, head: Head) -> None:
        self._frontend.serve(self.client, stream, head, has_api=True)

    def connection_lost(self, exc: Exception | None) -> None:
        super().connection_lost(exc)
        self._frontend.lost(self, exc)


class _Http1(Http1Connection):
    def __init__(self, frontend: Frontend, *, has_api: bool) -> None:
        super().__init__()
        self._frontend = frontend
        self.has_api = has_api

    def connection_made(self, transport: asyncio.BaseTransport) -> None:
        super().connection_made(transport)
        self._client = ClientState(self._frontend.server, self.transport)
        self._frontend.connections[self] = lambda _: None
        if len(self._frontend.connections) > CONNECTIONS_MAX or not may_serve_client(transport):
            asyncio.get_running_loop().call_later(IN_RESERVE_S, self.transport.abort)  # enough for a health check

    def on_request(self, exchange: Exchange, head: Head) -> None:
        self._frontend.serve(self._client, exchange, head, has_api=self.has_api)

    def close_gracefully(self) -> None:
        super().close_gracefully()
        self._client.begin_draining()

    def connection_lost(self, exc: Exception | None) -> None:
        super().connection_lost(exc)
        self._frontend.lost(self, exc)
