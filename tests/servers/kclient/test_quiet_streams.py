"""What `kctl` keeps open pings its server, so it outlasts a balancer's idle time and notices a lost server."""

import asyncio
import contextlib
import ssl
from dataclasses import replace
from types import SimpleNamespace

import aiohttp
import pytest
from aiohttp import web
from aiohttp.test_utils import RawTestServer

from kapi.server.listener import Listener
from kclient.blocking import http2
from kclient.blocking.errors import Unreachable
from kclient.blocking.http import Http
from kclient.blocking.websocket import WebSocket
from kclient.errors import ApiError
from kclient.kubeconfig import ClientConfig
from kcore.env.net import RealNetwork
from kcore.network import switching
from kcore.network.served_request import StreamRequest
from kcore.network.streamed import Streamed
from kctl.verbs.lib.tunnel import Tunnel
from kctl.verbs.proxy.relay import ApiRelay
from knode.server.streams.upgraded import SpdyConnection
from tests.lab.waiting import until

PINGS = 20
"""More than any client lets pass without an answer."""
LARGE = bytes(range(256)) * 40_000


class Way:
    """A TCP balancer. It counts what its clients send, and can begin to drop everything."""

    def __init__(self, port):
        self._port = port
        self.segments = 0
        self.drops = False
        self.writers = []

    async def serve(self, reader, writer):
        back, forth = await asyncio.open_connection('127.0.0.1', self._port)
        self.writers += writer, forth
        await asyncio.gather(self._copy(reader, forth, 1), self._copy(back, writer, 0))

    async def _copy(self, reader, writer, weight):
        with contextlib.closing(writer), contextlib.suppress(ConnectionError):
            while data := await reader.read(1 << 20):
                self.segments += weight
                if not self.drops:
                    writer.write(data)

    async def until_pinged(self):
        enough = self.segments + PINGS
        await until(lambda: self.segments >= enough)


class Quiet:
    """A server whose answers are silent between `first` and `last`, until `goes_on` is set."""

    def __init__(self):
        self.goes_on = asyncio.Event()
        self.requests = []

    async def answer(self, request):
        self.requests.append(request)
        if request.path == '/exec':
            socket = web.WebSocketResponse()
            await socket.prepare(request)
            async for message in socket:
                await socket.send_bytes(message.data)
            return socket
        if request.path == '/portforward':
            duplex = await switching.take_over(request, [('Connection', 'Upgrade'), ('Upgrade', 'SPDY/3.1')])
            with contextlib.closing(duplex):
                assert [frame async for frame in SpdyConnection(duplex).frames()] == []
            return switching.UpgradedResponse()
        if request.path == '/large':
            return web.Response(body=LARGE, headers={'X-Long': 'x' * 40_000})
        if request.path == '/refused':
            return web.Response(status=403, text='not for you')
        if request.path == '/unknown':
            return web.Response(status=401, text='who are you')
        response = Streamed()
        if request.path != '/late':
            await response.prepare(request)
            await response.write(b'first')
        await self.goes_on.wait()
        await response.prepare(request)
        await response.write(b'last')
        return response


@pytest.fixture
async def quiet(authority, monkeypatch):
    """The server with the `way` to it, and a blocking `client`."""
    for name in ('kclient.blocking.wire', 'kctl.verbs.lib.tunnel'):
        monkeypatch.setattr(f'{name}.PING_S', 0.03)
    made = Quiet()
    made.listener = Listener(made.answer)
    made.tls = ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER)
    made.tls.load_cert_chain(*authority.issue('server', 'kubernetes'))
    made.tls.set_alpn_protocols(['h2', 'http/1.1'])
    with contextlib.closing(await RealNetwork().listen(made.listener, '127.0.0.1', 0, tls=made.tls)) as server:
        made.way = Way(server.address[1])
        async with await asyncio.start_server(made.way.serve, '127.0.0.1', 0) as balancer:
            url = f'https://127.0.0.1:{balancer.sockets[0].getsockname()[1]}'
            config = ClientConfig((url,), (authority.directory / 'ca.crt').read_bytes())
            made.client = Http(config, [('Impersonate-Group', 'a'), ('Impersonate-Group', 'b')])
            yield made
            made.goes_on.set()
            made.listener.abort()
            for writer in made.way.writers:
                writer.transport.abort()
    await made.listener.shutdown(0.01)


def in_thread(function, *args, **options):
    return asyncio.ensure_future(asyncio.to_thread(function, *args, **options))


def next_message(socket):
    while not (messages := [*socket.arrived()]):
        socket.wait()
    return messages


@pytest.mark.parametrize('is_read', [True, False], ids=['waiting', 'blocked by its output'])
async def test_a_silent_stream_is_pinged_and_goes_on(quiet, is_read):
    stream = quiet.client.stream('/log')
    assert await in_thread(next, stream) == b'first'
    rest = in_thread(list, stream) if is_read else None
    await quiet.way.until_pinged()
    quiet.goes_on.set()
    assert await (rest or in_thread(list, stream)) == [b'last']
    assert quiet.requests[0].headers.getall('Impersonate-Group') == ['a', 'b']


async def test_the_wait_for_a_late_answer_is_pinged_and_has_its_limit(quiet):
    with pytest.raises(Unreachable, match='timed out'):
        await in_thread(quiet.client.wait_for, '/late', {}, within_s=0.1)
    waiting = in_thread(quiet.client.wait_for, '/late', {}, within_s=60)
    await quiet.way.until_pinged()
    assert not waiting.done()
    quiet.goes_on.set()
    await waiting


@pytest.mark.parametrize(
    ('fault', 'error'),
    [
        (lambda quiet: setattr(quiet.way, 'drops', True), 'answered no ping'),
        (lambda quiet: quiet.listener.abort(), 'unexpected EOF'),
        (lambda quiet: quiet.requests[0].transport.abort(), 'unexpected EOF'),
    ],
    ids=['dropped', 'closed', 'reset'],
)
async def test_a_stream_fails_when_its_server_is_lost(quiet, fault, error):
    stream = quiet.client.stream('/log')
    assert await in_thread(next, stream) == b'first'
    fault(quiet)
    with pytest.raises(Unreachable, match=error):
        await in_thread(list, stream)


@pytest.mark.parametrize('protocol', ['h2', 'http/1.1'])
async def test_both_protocols_deliver_large_answers_and_refusals(quiet, protocol):
    quiet.tls.set_alpn_protocols([protocol])
    assert len(LARGE) > 2 * http2.WINDOW
    assert await in_thread(b''.join, quiet.client.stream('/large', body=b'')) == LARGE
    with pytest.raises(ApiError, match='not for you'):
        await in_thread(list, quiet.client.stream('/refused'))
    assert [(one.method, isinstance(one, StreamRequest)) for one in quiet.requests] == [
        (method, protocol == 'h2') for method in ('POST', 'GET')
    ]


async def test_a_stream_through_an_https_proxy_that_knows_http2_is_pinged(quiet):
    async def tunnel(reader, writer):
        chosen.append(writer.get_extra_info('ssl_object').selected_alpn_protocol())
        await reader.readuntil(b'\r\n\r\n')
        writer.write(b'HTTP/1.1 200 OK\r\n\r\n')
        await quiet.way.serve(reader, writer)

    chosen = []
    async with await asyncio.start_server(tunnel, '127.0.0.1', 0, ssl=quiet.tls) as proxy:
        url = f'https://127.0.0.1:{proxy.sockets[0].getsockname()[1]}'
        reading = in_thread(b''.join, Http(replace(quiet.client.config, proxy=url), ()).stream('/log'))
        await quiet.way.until_pinged()
        quiet.goes_on.set()
        assert await reading == b'firstlast'
    assert chosen == [None]


async def test_a_stream_is_asked_for_again_with_renewed_credentials_after_a_401(quiet):
    quiet.client.renew = lambda was_refused=False: was_refused
    with pytest.raises(ApiError, match='who are you'):
        await in_thread(list, quiet.client.stream('/unknown'))
    assert len(quiet.requests) == 2


async def test_a_stream_ends_at_the_time_limit_of_its_client(quiet, monkeypatch):
    times = iter([0, 0, 61, 61])
    monkeypatch.setattr('kclient.blocking.http.RealClock', lambda: SimpleNamespace(monotonic=times.__next__))
    quiet.client.timeout_s = 60
    with pytest.raises(Unreachable, match='timed out'):
        await in_thread(list, quiet.client.stream('/log'))


async def test_a_silent_exec_is_pinged_until_its_server_is_lost(quiet):
    with contextlib.closing(await in_thread(WebSocket, quiet.client, '/exec', {}, ())) as socket:
        waiting = in_thread(next_message, socket)
        await quiet.way.until_pinged()
        socket.send(b'echo')
        assert await waiting == [b'echo']
        quiet.way.drops = True
        with pytest.raises(Unreachable, match='lost the connection: the server has answered no ping'):
            await in_thread(next_message, socket)


async def test_a_silent_port_forward_is_pinged_until_its_server_is_lost(quiet):
    tunnel = await Tunnel.open(quiet.client.config, quiet.client.server, (), '/portforward')
    running = asyncio.ensure_future(tunnel.run())
    await quiet.way.until_pinged()
    assert not running.done()
    quiet.way.drops = True
    await running


async def test_a_port_forward_whose_upgrade_gets_no_answer_fails(quiet, monkeypatch):
    monkeypatch.setattr('kctl.verbs.lib.tunnel.ANSWER_S', 0.1)
    with pytest.raises(Unreachable, match='port-forward: timed out'):
        await Tunnel.open(quiet.client.config, quiet.client.server, (), '/late')


@contextlib.asynccontextmanager
async def proxy_to(quiet):
    client = SimpleNamespace(config=quiet.client.config, server=quiet.client.server, headers=quiet.client.headers)
    relay = ApiRelay(client, appends_server_path=False)

    async def forward(request):
        return await relay.forward(request, request.raw_path)

    async with (
        relay.connections(),
        RawTestServer(forward) as proxy,
        aiohttp.ClientSession(proxy.make_url('/'), skip_auto_headers=['Accept-Encoding']) as session,
    ):
        yield session


@pytest.mark.parametrize('path', ['/pods?watch=true', '/log?follow=true', '/api/v1/watch/pods'])
async def test_a_silent_stream_through_the_proxy_is_pinged_until_its_server_is_lost(quiet, monkeypatch, path):
    monkeypatch.setattr('kcore.network.shared_route.PING_S', 0.1)
    monkeypatch.setattr(f'{__name__}.PINGS', 3)
    async with proxy_to(quiet) as session, session.get(path) as answer:
        assert await answer.content.readany() == b'first'
        await quiet.way.until_pinged()
        headers = quiet.requests[0].headers
        assert (headers.getall('Impersonate-Group'), headers.get('Accept-Encoding')) == (['a', 'b'], None)
        quiet.way.drops = True
        with pytest.raises(aiohttp.ClientPayloadError):
            await answer.read()


@pytest.mark.parametrize('protocol', ['h2', 'http/1.1'])
async def test_a_stream_through_the_proxy_ends_whole_with_either_protocol(quiet, protocol):
    quiet.tls.set_alpn_protocols([protocol])
    quiet.goes_on.set()
    async with proxy_to(quiet) as session, session.get('/log?follow=true') as answer:
        assert await answer.read() == b'firstlast'
