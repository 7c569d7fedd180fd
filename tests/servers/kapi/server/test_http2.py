"""The API server over HTTP/2, with httpx as its client, and with raw frames for a client that misbehaves."""

import asyncio
import contextlib
import ssl
from collections.abc import AsyncIterator
from typing import Any

import aiohttp
import httpx
import orjson
import pytest
from aiohttp import web

from kapi.app import tls_context
from kapi.flow.turns import READS_OF_FLOW, LoopBudget
from kapi.server.http2 import HANDLERS_MAX
from kapi.server.listener import Listener
from kapi.server.negotiation import JSON, PROTOBUF
from kcore import tasks
from kcore.network.http2 import fields, frames
from kcore.network.http2.frames import Code, frame
from kcore.network.served_request import UNREAD_BYTES_MAX, HttpRequest
from kcore.network.streamed import Streamed
from tests.lab.waiting import until

CM = '/api/v1/namespaces/default/configmaps'


def client_tls(authority: Any) -> ssl.SSLContext:
    tls = ssl.create_default_context(cafile=authority.directory / 'ca.crt')
    tls.load_cert_chain(*authority.issue('user-admin-system-masters', 'admin', 'system:masters'))
    tls.set_alpn_protocols(['h2'])
    return tls


class Raw:
    def __init__(self, reader: asyncio.StreamReader, writer: asyncio.StreamWriter) -> None:
        self._reader = reader
        self.write = writer.write

    def get(self, number: int, path: str = '/') -> None:
        head = [(b':method', b'GET'), (b':scheme', b'https'), (b':path', path.encode())]
        self.write(frames.header_frames(number, fields.encode(head), end=True))

    def reset(self, number: int) -> None:
        self.write(frame(frames.RST_STREAM, 0, number, bytes(4)))

    async def next(self, kind: int) -> tuple[int, bytes]:
        """Stream and payload of the next frame of this type."""
        while True:
            first, _, number = frames.HEAD.unpack(await self._reader.readexactly(9))
            payload = await self._reader.readexactly(first >> 8)
            if first & 0xFF == kind:
                return number, payload


@contextlib.asynccontextmanager
async def raw(authority: Any, port: int, window: int = frames.FIRST_WINDOW) -> AsyncIterator[Raw]:
    reader, writer = await asyncio.open_connection('127.0.0.1', port, ssl=client_tls(authority))
    writer.write(frames.PREFACE + frames.settings({frames.INITIAL_WINDOW_SIZE: window}))
    try:
        async with asyncio.timeout(20):
            yield Raw(reader, writer)
    finally:
        writer.transport.abort()


@contextlib.asynccontextmanager
async def listening(world: Any, answer: Any, **options: Any) -> AsyncIterator[tuple[Listener, int]]:
    listener = Listener(answer, **options)
    tls = tls_context(world.config, world.server.env)
    with contextlib.closing(await world.server.env.net.listen(listener, '127.0.0.1', 0, tls=tls)) as server:
        yield listener, server.address[1]
    await listener.shutdown(0)


async def test_one_connection_serves_a_watch_and_every_kind_of_request_beside_it(world: Any, authority: Any) -> None:
    async with (
        httpx.AsyncClient(base_url=world.base, verify=client_tls(authority), http2=True, timeout=20) as client,
        client.stream('GET', f'{CM}?watch=1&fieldSelector=metadata.name=big') as watch,
    ):
        big = {'metadata': {'name': 'big'}, 'data': {'a': 'x' * 900_000}}
        made = await client.post(CM, json=big | {'more': 1})
        assert (made.http_version, made.status_code, made.json()['data']) == ('HTTP/2', 201, big['data'])
        assert made.headers['warning'] == '299 - "unknown field \\"more\\""'
        assert orjson.loads(await anext(watch.aiter_lines()))['object'] == made.json()
        plain = await client.get(f'{CM}/big', headers={'Accept-Encoding': 'identity', 'Audit-Id': 'a'})
        assert (plain.json(), plain.headers['audit-id']) == (made.json(), 'a')
        listed = await client.get(CM)
        assert (listed.headers['content-encoding'], listed.json()['items'][0]['data']) == ('gzip', big['data'])
        assert (await client.head('/version')).content == b''
        assert (await client.post(CM, content=bytes(4 << 20))).status_code == 413
        assert (await client.get('/version', headers={b'a': b'\xff'})).status_code == 400
        review = await client.post('/apis/authentication.k8s.io/v1/selfsubjectreviews', json={})
        assert review.json()['status']['userInfo']['username'] == 'admin'
        assert review.extensions['network_stream'] is watch.extensions['network_stream']


@pytest.mark.parametrize('offers_http2', [True, False])
async def test_a_user_with_a_thousand_groups_is_served_on_each_protocol(
    world: Any, authority: Any, offers_http2: bool
) -> None:
    groups = [f'team-{number}' for number in range(1000)]
    headers = [('Impersonate-User', 'u'), *(('Impersonate-Group', group) for group in groups)]
    async with (
        listening(world, world.server.handle) as (_, port),
        httpx.AsyncClient(verify=client_tls(authority), http2=offers_http2, timeout=20) as client,
    ):
        url = f'https://127.0.0.1:{port}/apis/authentication.k8s.io/v1/selfsubjectreviews'
        review = await client.post(url, json={}, headers=headers)
    assert review.json()['status']['userInfo']['groups'] == [*groups, 'system:authenticated']
    assert review.http_version == ('HTTP/2' if offers_http2 else 'HTTP/1.1')


@pytest.mark.parametrize(('small_group', 'names'), [(16, 'abc'), (0, 'abcdefg')], ids=['alone', 'in rounds'])
@pytest.mark.both_loops
async def test_a_watch_ends_when_it_is_reset_or_too_slow_and_its_connection_stays(
    world: Any, api: Any, authority: Any, monkeypatch: Any, *, small_group: int, names: str
) -> None:
    monkeypatch.setattr('kapi.storage.watchers.SMALL_GROUP', small_group)
    monkeypatch.setattr('kapi.storage.watchers.WATCH_BUFFER_EVENTS_MAX', 1)
    watchers = world.server.cache.resource('/registry/configmaps/').hub
    async with raw(authority, int(world.base.rpartition(':')[2]), window=0) as client:
        for number in (1, 3):
            client.get(number, f'{CM}?watch=1')
            await client.next(frames.HEADERS)
        client.reset(1)
        await until(lambda: len(watchers) == 1)
        for name in names:
            await api.post(CM, {'metadata': {'name': name}})
        assert await client.next(frames.RST_STREAM) == (3, Code.INTERNAL_ERROR.to_bytes(4))
        client.get(5, '/version')
        assert (await client.next(frames.HEADERS))[0] == 5


@pytest.mark.parametrize('version', ['HTTP/1.1', 'HTTP/2'])
async def test_members_of_a_large_group_get_the_bytes_that_a_single_watcher_gets(
    world: Any, api: Any, authority: Any, monkeypatch: Any, version: str
) -> None:
    monkeypatch.setattr('kapi.storage.watchers.SMALL_GROUP', 1)
    forms = [JSON, PROTOBUF, *(f'{media};as=PartialObjectMetadata;g=meta.k8s.io;v=v1' for media in (JSON, PROTOBUF))]
    start = f'{CM}?watch=1&resourceVersion={world.server.cache.revision}'
    options = {'base_url': world.base, 'verify': client_tls(authority), 'http2': version == 'HTTP/2', 'timeout': 20}
    async with httpx.AsyncClient(**options) as client:

        async def watch(form: str, query: str) -> httpx.Response:
            return await client.send(client.build_request('GET', start + query, headers={'Accept': form}), stream=True)

        alone = [await watch(form, f'&labelSelector=!no{number}') for number, form in enumerate(forms)]
        grouped = [await watch(form, '') for form in forms * 2]
        reading = asyncio.gather(*(reply.aread() for reply in (*alone, *grouped)))
        for number, size in enumerate([1, 20_000, 200_000, 1]):
            await api.post(CM, {'metadata': {'name': f'n{number}'}, 'data': {'a': 'x' * size}})
        await asyncio.gather(*(api.delete(f'{CM}/n{number}') for number in range(4)))
        await world.server.cache.fresh()
        await until(lambda: sum(world.server.metrics.watch_events.values()) == 8 * 3 * len(forms))
        world.server.cache.end_watches()
        bodies = await reading
        expected = bodies[: len(forms)]
        assert bodies == expected * 3
        assert ([body.count(b'DELETED') for body in expected], grouped[0].http_version) == ([4] * 4, version)


async def test_http2_handlers_are_bounded_take_turns_and_finish_at_a_shutdown(world: Any, authority: Any) -> None:
    turns = LoopBudget(lambda: 0)
    go = asyncio.Event()
    began = []

    async def answer(request: HttpRequest) -> web.Response:
        began.append(turns.backlog())
        await go.wait()
        return web.Response(text='late')

    async with listening(world, answer, turns=turns) as (listener, port), raw(authority, port) as client:
        for batch in (range(1, 200, 2), range(201, 400, 2)):
            for number in batch:
                client.get(number)
            await until(lambda batch=batch: len(began) == batch.stop // 2)
            for number in set(batch) - {399}:
                client.reset(number)
        assert (len(began), began[READS_OF_FLOW]) == (HANDLERS_MAX, True)
        client.get(401)
        assert await client.next(frames.RST_STREAM) == (401, Code.REFUSED_STREAM.to_bytes(4))
        stopping = asyncio.create_task(listener.shutdown(20))
        await client.next(frames.GOAWAY)
        go.set()
        assert await client.next(frames.DATA) == (399, b'late')
        await stopping


async def test_an_unread_response_and_then_the_idle_connection_time_out(world: Any, authority: Any) -> None:
    async def answer(request: HttpRequest) -> web.Response:
        listener._http2.idle_s = 0  # only now, or the connection could be idle before its request
        return web.Response(text='unread')

    async with listening(world, answer) as (listener, port), raw(authority, port, window=0) as client:
        client.get(1)
        assert (await client.next(frames.RST_STREAM))[0] == 1
        listener._sweeping.cancel()
        listener._sweep()
        assert await client.next(frames.GOAWAY) == (0, (1).to_bytes(4) + Code.NO_ERROR.to_bytes(4))


async def test_a_full_server_gives_each_connection_an_even_share(world: Any, authority: Any) -> None:
    async def answer(request: HttpRequest) -> web.StreamResponse:
        await Streamed().prepare(request)
        await asyncio.Event().wait()
        raise AssertionError

    async with listening(world, answer, connections_max=4) as (_, port):
        for served in (4, 2):
            async with raw(authority, port) as client:
                for number in range(1, 2 * served, 2):
                    client.get(number)
                    assert (await client.next(frames.HEADERS))[0] == number
                client.get(99)
                assert await client.next(frames.RST_STREAM) == (99, Code.REFUSED_STREAM.to_bytes(4))


async def test_the_event_of_a_write_is_sent_before_its_answer(world: Any, api: Any, authority: Any) -> None:
    await api.post(CM, {'metadata': {'name': 'a'}})
    async with raw(authority, int(world.base.rpartition(':')[2])) as client:
        client.get(1, f'{CM}?watch=1')
        await client.next(frames.DATA)
        head = [(b':method', b'PUT'), (b':scheme', b'https'), (b':path', f'{CM}/a'.encode())]
        client.write(frames.header_frames(3, fields.encode(head), end=False))
        client.write(frame(frames.DATA, frames.END_STREAM, 3, b'{"metadata":{"name":"a"},"data":{"a":"b"}}'))
        assert [(await client.next(frames.DATA))[0] for _ in range(2)] == [1, 3]


@pytest.mark.parametrize('method', ['GET', 'HEAD', 'POST'])
async def test_a_handler_sees_and_answers_on_http2_as_aiohttp_does_on_http1(world, authority, method):
    seen = []

    async def answer(request):
        names = ('method', 'scheme', 'host', 'remote', 'path', 'raw_path', 'rel_url', 'content_length', 'can_read_body')
        seen.append({name: getattr(request, name) for name in names})
        seen[-1]['body'] = b''.join([chunk async for chunk in request.content.iter_any()])
        query = request.rel_url.query
        head = {'status': int(query['status']), 'headers': [('Warning', 'a'), ('Warning', 'b')]}
        if query['body'] != 'streamed':
            return web.Response(body=query['body'].encode(), **head)
        response = Streamed(**head)
        await response.prepare(request)
        if method != 'HEAD':
            await response.write(b'a')
            await response.write_eof(b'b')
        return response

    async def ask(client, url):
        reply = await client.request(method, url, content=b'abc' if method == 'POST' else None)
        headers = {name: reply.headers.get(name) for name in ('content-type', 'content-length', 'warning')}
        assert 'date' in reply.headers
        return seen.pop(), reply.status_code, headers, reply.content

    async with (
        listening(world, answer) as (_, port),
        httpx.AsyncClient(verify=client_tls(authority), timeout=20) as http1,
        httpx.AsyncClient(verify=client_tls(authority), timeout=20, http1=False, http2=True) as http2,
    ):
        for status, body in [(200, 'whole'), (200, 'streamed'), (301, ''), (204, ''), (304, 'whole')]:
            url = f'https://127.0.0.1:{port}/a%2Fb?status={status}&body={body}'
            assert await ask(http2, url) == await ask(http1, url)


async def test_a_body_larger_than_the_window_is_relayed_by_aiohttps_client(world, authority):
    async def answer(request):
        if request.raw_path == '/echo':
            return web.Response(body=await request.content.read())
        await until(lambda: request.content.total_bytes > UNREAD_BYTES_MAX)
        tls = client_tls(authority)
        tls.set_alpn_protocols(['http/1.1'])
        async with aiohttp.request('POST', f'https://{request.host}/echo', data=request.content, ssl=tls) as echo:
            return web.Response(body=await echo.read())

    body = bytes(range(251)) * 10_000
    async with (
        listening(world, answer) as (_, port),
        httpx.AsyncClient(verify=client_tls(authority), timeout=20, http1=False, http2=True) as client,
    ):
        assert (await client.post(f'https://127.0.0.1:{port}/', content=body)).content == body


@pytest.mark.both_loops
async def test_a_reset_in_the_middle_of_a_body_is_an_error_for_its_reader(world, authority):
    read = asyncio.Queue()

    async def answer(request):
        try:
            async for chunk in request.content.iter_any():
                read.put_nowait(chunk)
        except ConnectionResetError:
            read.put_nowait('reset')
        return web.Response()

    async with listening(world, answer) as (_, port), raw(authority, port) as client:
        head = [(b':method', b'PUT'), (b':scheme', b'https'), (b':path', b'/')]
        client.write(frames.header_frames(1, fields.encode(head), end=False) + frame(frames.DATA, 0, 1, b'half'))
        assert await read.get() == b'half'
        client.reset(1)
        assert await read.get() == 'reset'


async def test_a_client_that_expects_100_continue_gets_it_before_the_response(world: Any, authority: Any) -> None:
    head = [(b':method', b'POST'), (b':scheme', b'https'), (b':path', CM.encode())]
    head += [(b'content-type', b'application/json'), (b'expect', b'100-continue')]
    async with raw(authority, int(world.base.rpartition(':')[2])) as client:
        client.write(frames.header_frames(1, fields.encode(head), end=False))
        _, block = await client.next(frames.HEADERS)
        assert block.endswith(fields.encode([(b':status', b'100')]))
        client.write(frame(frames.DATA, frames.END_STREAM, 1, b'{"metadata": {"name": "asked"}}'))
        _, body = await client.next(frames.DATA)
        assert orjson.loads(body)['metadata']['name'] == 'asked'


@pytest.mark.parametrize('protocol', ['h2', 'http/1.1'])
@pytest.mark.both_loops
async def test_a_write_that_waits_for_the_store_is_cancelled_when_its_client_leaves(
    world: Any, authority: Any, monkeypatch: pytest.MonkeyPatch, protocol: str
) -> None:
    waits = asyncio.Event()
    cancelled = asyncio.Event()

    async def create(*_: object, **__: object) -> None:
        waits.set()
        try:
            await asyncio.Event().wait()
        finally:
            cancelled.set()

    async with asyncio.timeout(20):  # well before the request's own deadline
        async with httpx.AsyncClient(
            base_url=world.base, verify=client_tls(authority), http2=protocol == 'h2'
        ) as client:
            monkeypatch.setattr(world.server.cache, 'create', create)
            await tasks.first(client.post(CM, json={'metadata': {'name': 'late'}}), waits.wait())
        await cancelled.wait()
