"""API servers in virtual time that share one store. They keep their histories in real files, and can be killed."""

import asyncio
import base64
import shutil
from collections.abc import Awaitable, Callable
from dataclasses import replace
from functools import wraps
from pathlib import Path
from unittest.mock import patch

from aiohttp import web

from kapi.config import ApiConfig
from kapi.server.service import ApiServer
from kapi.storage import memory
from kapi.storage.encryption import with_encryption
from kapi.storage.urls import open_storage
from kcore import tasks
from kcore.meta.times import format_micro
from kcore.network import http
from kcore.sim import World
from kubeling.testing.world import InlineDisk
from tests.support.damage import WrongClock
from tests.support.kapi.fixtures import Api

MAPS = '/api/v1/namespaces/default/configmaps'


class Server(Api):
    """One API server, and a client of it that is alice unless `headers=user(...)` says otherwise."""

    api: ApiServer

    async def history(self, path: str, **params) -> dict:
        return await self.ask(f'history{path}', **params)

    async def ask(self, route: str, headers: dict | None = None, **params) -> dict:
        reply = await self.get(f'/kubeling/{route}', params=params, headers=headers or {})
        assert reply.status == 200, reply.text
        return reply.json

    async def set(self, name: str, value: str, **options) -> None:
        """Create or change a ConfigMap."""
        body = {'metadata': {'name': name}, 'data': {'v': value}}
        reply = await self.patch(f'{MAPS}/{name}', body, **options)
        if reply.status == 404:
            reply = await self.post(MAPS, body, **options)
        assert reply.status < 300, reply.text

    async def values(self, as_of: str) -> dict[str, str]:
        reply = await self.get(MAPS, params={'asOf': as_of})
        assert reply.status == 200, reply.text
        return {item['metadata']['name']: item['data']['v'] for item in reply.json['items']}


def user(name: str) -> dict[str, str]:
    """The headers that act as a user. alice and bob may do everything, and eve nothing."""
    return {'Authorization': f'Bearer {name}'}


class Site:
    def __init__(self, folder: Path, ca: Path) -> None:
        self.folder = folder
        self.ca = ca
        self.world = World(1)
        self.env = self.world.host('127.0.0.1').env
        self.store = open_storage('memory://', self.env)
        self._running: dict[str, tuple[Server, list[asyncio.Task]]] = {}
        self._ports = iter(range(7000, 8000))
        (folder / 'tokens').write_text('alice,alice,1,"system:masters"\nbob,bob,2,"system:masters"\neve,eve,3\n')
        (folder / 'keys').write_text(f'one {base64.b64encode(bytes(range(32))).decode()}\n')

    def run(self, scenario: Callable[[], Awaitable[None]]) -> None:
        async def main() -> None:
            try:
                await scenario()
            finally:
                for name in list(self._running):
                    await self.stop(name)

        self.world.run(main())

    async def start(self, name: str = 'a', clock_error_s: float = 0.0, **settings) -> Server:
        host = self.world.host(name)
        port = next(self._ports)
        unused = self.folder / 'tokens'
        env = replace(host.env, disk=InlineDisk(), clock=WrongClock(host.env.clock, clock_error_s))
        config = ApiConfig(
            storage='kstore://shared',
            tls_cert=unused,
            tls_key=unused,
            client_ca=self.ca,
            token_auth_file=unused,
            require_default_account=False,
            **{'history_dir': self.folder / name, 'encryption_key_file': self.folder / 'keys', **settings},
        )
        server = Server(f'http://{name}:{port}', http.session(self.env, headers=user('alice') | {'User-Agent': 'app'}))
        api = server.api = ApiServer(config, env, with_encryption(self.store, config.encryption_key_file, env))
        await api.cache.start()
        running = [host.start(api.cache.run())]
        await api.bootstrap()
        running += [host.start(loop()) for key, loop in api.background().items() if key == 'history']
        await env.net.listen(web.Server(api.handle, access_log=None, keepalive_timeout=1e9), name, port)
        self._running[name] = server, running
        await asyncio.sleep(1)
        return server

    async def stop(self, name: str = 'a') -> None:
        server, running = self._running.pop(name)
        await server.session.close()
        await tasks.stop(*running)
        await server.api.close()

    async def kill(self, name: str = 'a') -> None:
        """Kill a server, leaving its files as they are at this moment."""
        shutil.copytree(self.folder / name, self.folder / 'killed')
        await self.stop(name)
        shutil.rmtree(self.folder / name)
        (self.folder / 'killed').rename(self.folder / name)

    def compact(self) -> None:
        """Make the store forget all old revisions."""
        with patch.object(memory, 'LOG_EVENTS_MAX', 0):
            self.store._forget()

    async def moment(self) -> str:
        """The current time as text, with a second without writes before and after it."""
        await asyncio.sleep(1)
        now = format_micro(self.env.clock.wall())
        await asyncio.sleep(1)
        return now

    def files(self, name: str = 'a') -> list[Path]:
        return sorted((self.folder / name).glob('*.sqlite'))


def virtual(scenario: Callable[..., Awaitable[None]]) -> Callable[..., None]:
    """Turns an async test with the fixture `site` into one that runs in the site's time."""

    @wraps(scenario)
    def test(site: Site, **fixtures) -> None:
        site.run(lambda: scenario(site, **fixtures))

    return test
