"""`kctl exec` on a connection that ends after each of its messages, with unusual frames, and through a proxy."""

import asyncio
import random
import ssl
from functools import partial
from types import SimpleNamespace

import pytest
from aiohttp import web
from aiohttp.test_utils import RawTestServer

from kclient.blocking.errors import CommandError, Unreachable
from kclient.blocking.http import Http
from kclient.kubeconfig import ClientConfig
from kctl.verbs.lib.streams import CHUNK, PROTOCOLS, Streams, connect
from tests.support.certificates import Authority
from tests.support.proxies import FAR, Proxy, running_proxy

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


@pytest.mark.parametrize(('command', 'subresource'), [(['ls', '-l'], 'exec'), ([], 'attach')])
async def test_a_command_is_executed_and_without_one_the_main_program_is_attached(command, subresource):
    async def serve(request):
        asked.append((request.path, request.query['container'], request.query.getall('command', [])))
        socket = web.WebSocketResponse(protocols=PROTOCOLS)
        await socket.prepare(request)
        await socket.send_bytes(MESSAGES[-1])
        return socket

    asked = []
    async with RawTestServer(serve) as server:
        session = SimpleNamespace(http=Http(ClientConfig((f'http://127.0.0.1:{server.port}',)), ()))
        assert await asyncio.to_thread(connect, session, POD, 'c', Streams(), command) == 0
    assert asked == [(f'/api/v1/namespaces/default/pods/p/{subresource}', 'c', command)]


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


async def run(config, streams):
    session = SimpleNamespace(http=Http(config, ()))
    return await asyncio.to_thread(connect, session, POD, 'c', streams, ['cat'])


async def cat(request):
    """Echo the input, and read no more of it while the output waits."""
    socket = web.WebSocketResponse(protocols=PROTOCOLS)
    await socket.prepare(request)
    while (message := await socket.receive_bytes()) != b'\xff\0':
        await socket.send_bytes(b'\1' + message[1:])
    await socket.send_bytes(MESSAGES[-1])
    return socket


@pytest.mark.parametrize('way', ['plain', 'tls', 'tls within tls'])
async def test_a_program_that_echoes_a_large_input_blocks_neither_end(tmp_path, way):
    authority = Authority(tmp_path)
    tls = ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER)
    tls.load_cert_chain(*authority.issue('server', 'server'))
    sizes = [1, 124, 125, 65_534, 65_535, *[CHUNK] * 60]  # with the channel, the limits of each form of a length
    pieces = list(map(random.Random(0).randbytes, sizes))
    written = []
    server = RawTestServer(cat)
    await server.start_server(ssl=None if way == 'plain' else tls)
    async with server, await asyncio.start_server(Proxy().serve, '127.0.0.1', 0, ssl=tls) as proxy:
        through = f'https://127.0.0.1:{proxy.sockets[0].getsockname()[1]}' if way == 'tls within tls' else ''
        config = ClientConfig(
            (f'{server.scheme}://127.0.0.1:{server.port}',), authority.file.read_bytes(), proxy=through
        )
        assert await run(config, Streams(stdin=True, read=partial(next, iter(pieces), b''), write=written.append)) == 0
    assert list(map(hash, written)) == list(map(hash, pieces))


async def test_fragments_are_joined_and_a_ping_between_them_is_answered():
    async def serve(request):
        socket = web.WebSocketResponse(protocols=PROTOCOLS, autoping=False)
        await socket.prepare(request)
        request.transport.write(b'\x81\2\1t' + b'\x02\2\1a' + b'\x89\2hi' + b'\x8a\0' + b'\x80\1b')
        answers.append(await socket.receive())
        await socket.send_bytes(MESSAGES[-1])
        return socket

    answers = []
    written = []
    async with RawTestServer(serve) as server:
        assert await run(ClientConfig((f'http://127.0.0.1:{server.port}',)), Streams(write=written.append)) == 0
    assert written == [b'ab']
    assert [(answer.type, answer.data) for answer in answers] == [(web.WSMsgType.PONG, b'hi')]


@pytest.mark.parametrize(
    ('status', 'error', 'text'),
    [
        (403, CommandError, '^unable to upgrade connection: not for you$'),
        (200, CommandError, '^unable to upgrade connection: not for you$'),
        (101, Unreachable, '^unable to connect to the container: .* not that of a WebSocket$'),
    ],
)
async def test_an_answer_that_opens_no_websocket_is_reported(status, error, text):
    async def serve(request):
        return web.Response(status=status, text='not for you')

    async with RawTestServer(serve) as server:
        with pytest.raises(error, match=text):
            await run(ClientConfig((f'http://127.0.0.1:{server.port}',)), Streams())
