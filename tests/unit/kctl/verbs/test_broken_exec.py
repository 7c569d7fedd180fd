"""`kctl exec` on a connection that ends after each of its messages, and through a proxy."""

import asyncio
from types import SimpleNamespace

import pytest
from aiohttp import web
from aiohttp.test_utils import RawTestServer

from kclient.blocking.errors import Unreachable
from kclient.blocking.http import Http
from kclient.kubeconfig import ClientConfig
from kctl.verbs.lib.streams import PROTOCOLS, Streams, connect
from tests.support.proxies import FAR, running_proxy

POD = {'metadata': {'name': 'p', 'namespace': 'default'}}
OUTPUT = [b'', b'one ', b'two']
MESSAGES = [*(b'\1' + data for data in OUTPUT), b'\3{"status": "Success"}']


@pytest.mark.parametrize('is_orderly', [True, False], ids=['closed', 'broken'])
@pytest.mark.parametrize('count', range(len(MESSAGES) + 1))
async def test_a_command_succeeds_only_if_its_outcome_has_arrived_and_its_output_is_kept_anyway(count, is_orderly):
    async def serve(request):
        socket = web.WebSocketResponse(protocols=PROTOCOLS)
        await socket.prepare(request)
        for message in MESSAGES[:count]:
            await socket.send_bytes(message)
        if not is_orderly:
            request.transport.close()
        return socket

    written = []
    async with RawTestServer(serve) as server:
        url = f'http://127.0.0.1:{server.port}'
        session = SimpleNamespace(http=Http(ClientConfig((url,)), ()))
        running = asyncio.to_thread(connect, session, POD, 'c', Streams(write=written.append), ['true'])
        if count == len(MESSAGES):
            assert await running == 0
        else:
            with pytest.raises(Unreachable, match='without the outcome'):
                await running
    assert written == OUTPUT[:count]


async def test_a_command_is_reached_through_a_socks_proxy():
    async def serve(request):
        socket = web.WebSocketResponse(protocols=PROTOCOLS)
        await socket.prepare(request)
        await socket.send_bytes(MESSAGES[-1])
        return socket

    async with RawTestServer(serve) as server, running_proxy() as proxy:
        config = ClientConfig((f'http://{FAR}:{server.port}',), proxy=f'socks5://{proxy.address}')
        session = SimpleNamespace(http=Http(config, ()))
        assert await asyncio.to_thread(connect, session, POD, 'c', Streams(), ['true']) == 0
        assert proxy.tunnels == [f'{FAR}:{server.port}']
