"""Every server on aiohttp limits the bytes of a request's head, and mistakes nothing else for a head."""

import asyncio
import contextlib
from collections.abc import AsyncIterator

import aiohttp
import pytest
from aiohttp import web

from kapi.server.listener import Listener
from kcore.env.net import RealNetwork
from kcore.network import request_heads
from kcore.network.request_heads import HEAD_BYTES_MAX
from kcore.network.serving import serving_app
from tests.lab.waiting import until

pytestmark = pytest.mark.both_loops

Client = tuple[asyncio.StreamReader, asyncio.StreamWriter]
POST = b'POST / HTTP/1.1\r\nHost: x\r\n'
LONG_HEADER = b'Long: %b\r\n' % (b'x' * 1016)


async def answer(request: web.BaseRequest) -> web.StreamResponse:
    """Answer with the number of groups and the size of the body. On a WebSocket, send the size of each message."""
    if request.path == '/socket':
        socket = web.WebSocketResponse()
        await socket.prepare(request)
        async for message in socket:
            await socket.send_json(len(message.data))
        return socket
    if request.path == '/until-paused':
        await until(lambda: not request.transport.is_reading())
    try:
        size = sum([len(part) async for part in request.content.iter_any()])
    except ConnectionError:
        size = None
    return web.Response(text=f'{len(request.headers.getall("Group", ()))} groups, {size} bytes!')


@pytest.fixture(params=['application', 'api-server'])
async def port(request: pytest.FixtureRequest) -> AsyncIterator[int]:
    if request.param == 'application':
        app = web.Application()
        app.router.add_route('*', '/{path:.*}', answer)
        async with serving_app(RealNetwork(), app, '127.0.0.1:0', shutdown_timeout=0.1) as address:
            yield address[1]
    else:
        listener = Listener(answer, request_s=3600, keepalive_timeout=3600)
        with contextlib.closing(await RealNetwork().listen(listener, '127.0.0.1', 0)) as server:
            yield server.address[1]
        await listener.shutdown(0.1)


@pytest.fixture
async def client(port: int) -> AsyncIterator[Client]:
    reader, writer = await asyncio.open_connection('127.0.0.1', port)
    yield reader, writer
    writer.transport.abort()


async def test_thousands_of_headers_are_served(client: Client):
    reader, writer = client
    writer.write(POST + b'Group: developers\r\n' * 5000 + b'Connection: close\r\n\r\n')
    assert b'5000 groups' in await reader.read()


async def test_a_head_that_ends_just_beyond_the_limit_gets_431(client: Client, monkeypatch: pytest.MonkeyPatch):
    monkeypatch.setattr(request_heads, 'HEAD_BYTES_MAX', len(LONG_HEADER))  # so that the head arrives in one read
    reader, writer = client
    writer.write(POST + LONG_HEADER + b'\r\n')
    assert b' 431 ' in await reader.readline()


@pytest.mark.parametrize(
    'start',
    [
        POST,
        POST + b'Transfer-Encoding: chunked\r\n\r\n0\r\n',
        b'GET /until-paused HTTP/1.1\r\nHost: x\r\nUpgrade: websocket\r\n\r\n' + POST,
    ],
    ids=['headers', 'trailers', 'behind a running request'],
)
async def test_endless_headers_end_the_connection(client: Client, start: bytes, monkeypatch: pytest.MonkeyPatch):
    monkeypatch.setattr(request_heads, 'OVERFLOW_S', 0.01)
    reader, writer = client
    writer.write(start + LONG_HEADER * 4000)
    with pytest.raises(ConnectionError):
        await asyncio.wait_for(reader.read(), 20)


@pytest.mark.parametrize(('count', 'size'), [(1, 3_000_000), (30, 100_000)])
async def test_bodies_that_wait_behind_a_running_request_are_served(client: Client, count: int, size: int):
    """The bodies exceed twice the limit, because uvloop reads up to the limit before the first request begins."""
    reader, writer = client
    writer.write(b'GET /until-paused HTTP/1.1\r\nHost: x\r\n\r\n')
    writer.write((POST + b'Content-Length: %d\r\n\r\n' % size + bytes(size)) * count)
    await reader.readuntil(b'!')
    for _ in range(count):
        assert b' %d bytes' % size in await reader.readuntil(b'!')


async def test_a_websocket_takes_more_than_a_head(port: int):
    async with aiohttp.ClientSession() as session, session.ws_connect(f'http://127.0.0.1:{port}/socket') as socket:
        for _ in range(3):
            await socket.send_bytes(bytes(HEAD_BYTES_MAX))
            assert await socket.receive_json(timeout=20) == HEAD_BYTES_MAX
