"""Fixtures: a certificate authority, an API server on a real TLS socket, and a small client for it."""

import asyncio
import contextlib
import io
import ssl
import subprocess
import sys
from collections.abc import AsyncIterator, Callable, Iterator
from pathlib import Path
from types import SimpleNamespace
from typing import Any

import aiohttp
import orjson
import pytest
from aiohttp import web

from kapi import requestinfo
from kapi.app import tls_context
from kapi.config import ApiConfig
from kapi.server.listener import Listener, ListeningSockets
from kapi.server.service import ApiServer
from kapi.storage.base import Storage, Versioned
from kapi.storage.urls import open_storage
from kcore import tasks
from kcore.env import Env
from kcore.meta.objects import Obj
from tests.lab.waiting import WITHIN_S
from tests.support.certificates import Authority


@pytest.fixture(scope='session')
def authority(tmp_path_factory: pytest.TempPathFactory) -> Authority:
    return Authority(tmp_path_factory.mktemp('pki'))


class Api:
    """A client of one server as one user: `await api.get(path)` gives a reply with `.status`, `.json`, `.headers`."""

    def __init__(self, base: str, session: aiohttp.ClientSession) -> None:
        self.base = base
        self.session = session

    async def call(self, method: str, path: str, body: Any = None, **kw: Any) -> SimpleNamespace:
        headers = dict(kw.pop('headers', {}))
        if body is not None and not isinstance(body, bytes):
            body = orjson.dumps(body)
        if body is not None:
            headers.setdefault('Content-Type', kw.pop('content_type', 'application/json'))
            body = io.BytesIO(body) if len(body) > 1_000_000 else body
        async with self.session.request(method, self.base + path, data=body, headers=headers, **kw) as reply:
            data = await reply.read()
            is_json = reply.content_type == 'application/json' and data
            found = orjson.loads(data) if is_json else None
            return SimpleNamespace(status=reply.status, json=found, text=data.decode(), headers=reply.headers)

    async def get(self, path: str, **kw: Any) -> SimpleNamespace:
        return await self.call('GET', path, **kw)

    async def post(self, path: str, body: Any, **kw: Any) -> SimpleNamespace:
        return await self.call('POST', path, body, **kw)

    async def put(self, path: str, body: Any, **kw: Any) -> SimpleNamespace:
        return await self.call('PUT', path, body, **kw)

    async def delete(self, path: str, body: Any = None, **kw: Any) -> SimpleNamespace:
        return await self.call('DELETE', path, body, **kw)

    async def patch(self, path: str, body: Any, kind: str = 'merge-patch', **kw: Any) -> SimpleNamespace:
        suffix = 'yaml' if kind == 'apply-patch' else 'json'
        return await self.call('PATCH', path, body, content_type=f'application/{kind}+{suffix}', **kw)

    @contextlib.asynccontextmanager
    async def watch(self, path: str, **kw: Any) -> AsyncIterator[Callable[[], Any]]:
        """Open a watch: `async with api.watch(path) as event: e = await event()`."""
        async with self.session.get(self.base + path, **kw) as reply:
            assert reply.status == 200, await reply.text()

            async def event() -> Obj:
                async with asyncio.timeout(WITHIN_S):
                    line = await reply.content.readline()
                if not line:
                    raise EOFError
                return orjson.loads(line)

            yield event


_DEFAULT_ROLES: dict[tuple[str, ...], list[Versioned]] = {}


async def _with_default_roles(config: ApiConfig, env: Env) -> Storage:
    """A new store with the roles and bindings that one real start wrote. Copying them saves each test 50 ms."""
    release = (config.kubernetes_version, *config.feature_gates)
    if release not in _DEFAULT_ROLES:
        plain = ApiConfig(
            listen=config.listen,
            tls_cert=config.tls_cert,
            tls_key=config.tls_key,
            client_ca=config.client_ca,
            kubernetes_version=config.kubernetes_version,
            feature_gates=config.feature_gates,
        )
        first = ApiServer(plain, Env.real(seed=2), open_storage('memory://', env))  # its seed gives other uids
        await first.cache.start()
        follower = tasks.start_detached('cache', first.cache.run())
        await first.bootstrap()
        _DEFAULT_ROLES[release] = (await first.cache.storage.list('/registry/rbac.authorization.k8s.io/')).items
        await tasks.stop(follower)
        await first.close()
    storage = open_storage('memory://', env)
    for item in _DEFAULT_ROLES[release]:
        await storage.create(item.key, item.value)
    return storage


@contextlib.asynccontextmanager
async def serving(authority: Authority, storage: Any = None, **settings: Any) -> AsyncIterator[SimpleNamespace]:
    env = Env.real(seed=1)
    cert, key = authority.issue('server', 'kubernetes')
    ca = authority.directory / 'ca.crt'
    config = ApiConfig(
        listen='127.0.0.1:0',
        tls_cert=cert,
        tls_key=key,
        **{'client_ca': ca, 'require_default_account': False, **settings},
    )
    server = ApiServer(config, env, storage or await _with_default_roles(config, env))
    await server.cache.start()
    follower = tasks.start_detached('cache', server.cache.run())
    await server.bootstrap()
    listener = Listener(server.handle, turns=server.fairness.loop_budget)
    runner = web.ServerRunner(listener, access_log=None, shutdown_timeout=0.1)
    await runner.setup()
    acceptor = ListeningSockets(listener, tls_context(config, env), server.fairness.loop_budget)
    base = f'https://127.0.0.1:{await acceptor.open(env.net, "127.0.0.1", 0)}'
    accepting = tasks.start_detached('acceptor', acceptor.run())
    await asyncio.sleep(0)  # from here on, the task closes the socket
    async with contextlib.AsyncExitStack() as stack:

        async def user(name: str = '', *groups: str) -> Api:
            tls = ssl.create_default_context(cafile=str(ca))
            if name:
                tls.load_cert_chain(
                    *authority.issue(
                        f'user-{name.replace(":", "-")}-{"-".join(groups).replace(":", "-")}', name, *groups
                    )
                )
            connector = aiohttp.TCPConnector(ssl=tls, limit=0)
            return Api(base, await stack.enter_async_context(aiohttp.ClientSession(connector=connector)))

        yield SimpleNamespace(server=server, base=base, user=user, config=config)
    await tasks.stop(accepting)
    # An orderly close first reads all that the client has sent, which can outlast the test's event loop.
    listener.abort()
    await runner.cleanup()
    await tasks.stop(follower)
    await server.close()


@pytest.fixture(scope='session')
def serve(authority: Authority) -> Callable[..., Any]:
    def start(storage: Any = None, **settings: Any) -> Any:
        return serving(authority, storage, **settings)

    return start


@pytest.fixture
async def world(serve: Callable[..., Any]) -> AsyncIterator[SimpleNamespace]:
    async with serve() as running:
        yield running


@pytest.fixture
async def api(world: SimpleNamespace) -> Api:
    return await world.user('admin', 'system:masters')


@pytest.fixture(scope='module')
def kubeconfig(authority: Any, tmp_path_factory: pytest.TempPathFactory) -> Iterator[Path]:
    """Start an API server process, and yield its kubeconfig."""
    cert, key = authority.issue('server', 'kubernetes')
    admin, admin_key = authority.issue('user-admin-system-masters', 'admin', 'system:masters')
    ca = authority.directory / 'ca.crt'
    command = [sys.executable, '-m', 'kapi', '--listen', '127.0.0.1:0', '--tls-cert', str(cert), '--tls-key', str(key)]
    command += ['--client-ca', str(ca), '--require-default-account=false']
    with subprocess.Popen(command, stderr=subprocess.PIPE, text=True) as process:
        assert process.stderr is not None
        line = next(text for text in process.stderr if '"serving"' in text)
        address = line.partition('"address": "')[2].partition('"')[0]
        config = {
            'apiVersion': 'v1',
            'kind': 'Config',
            'current-context': 'c',
            'clusters': [{'name': 'c', 'cluster': {'server': f'https://{address}', 'certificate-authority': str(ca)}}],
            'users': [{'name': 'u', 'user': {'client-certificate': str(admin), 'client-key': str(admin_key)}}],
            'contexts': [{'name': 'c', 'context': {'cluster': 'c', 'user': 'u'}}],
        }
        path = tmp_path_factory.mktemp('kube') / 'config'
        path.write_bytes(orjson.dumps(config))
        try:
            yield path
        finally:
            process.terminate()
            process.stderr.read()


@pytest.fixture
def env() -> Env:
    return Env.real(seed=1)


def fill_in_flight(server: ApiServer, method: str, user: str = 'admin') -> None:
    """Count as many requests of this user as the server lets be in flight, or 1,000 if it has no limit."""
    info = requestinfo.of(method, '/api/v1/namespaces')
    for _ in range(server.in_flight.limits['readOnly' if method == 'GET' else 'mutating'] or 1_000):
        server.in_flight.enter(info, user, is_limited=True)
