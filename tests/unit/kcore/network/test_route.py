"""A route sends the same bytes as aiohttp's session, and ends a request as the session does."""

import asyncio
import contextlib
import itertools
import re

import aiohttp
import pytest
from multidict import CIMultiDict

from kcore.env import Env
from kcore.network import http
from kcore.network.route import open_route

pytestmark = [pytest.mark.both_loops, pytest.mark.usefixtures('aiohttp_way')]

OK = b'HTTP/1.1 200 OK\r\nContent-Length: 2\r\n\r\nok'


@contextlib.asynccontextmanager
async def scripted(answers):
    """A server that gives these answers in turn, and closes after any but OK. Yields its address and the requests."""
    requests = []

    class Script(asyncio.Protocol):
        data = b''

        def connection_made(self, transport):
            self.transport = transport
            stack.callback(transport.close)

        def data_received(self, data):
            self.data += data
            head, ended, body = self.data.partition(b'\r\n\r\n')
            length = re.search(rb'Content-Length: (\d+)', head)
            if ended and len(body) >= int(length[1] if length else 0):
                line, *headers = head.split(b'\r\n')
                requests.append((line, sorted(headers, key=lambda header: header.partition(b':')[0]), body))
                self.data = b''
                answer = next(answers)
                self.transport.write(answer)
                if answer != OK:
                    self.transport.close()

    with contextlib.ExitStack() as stack:
        server = await asyncio.get_running_loop().create_server(Script, '127.0.0.1', 0)
        stack.callback(server.close)
        yield f'127.0.0.1:{server.sockets[0].getsockname()[1]}', requests


@pytest.mark.parametrize(
    ('server', 'proxy'), [('http://{}', ''), ('http://me:pw@{}/prefix', ''), ('http://127.0.0.9:1', 'http://me:pw@{}')]
)
async def test_a_route_sends_the_same_requests_as_a_session(server, proxy):
    env = Env.real()
    async with (
        scripted(itertools.repeat(OK)) as (address, requests),
        http.session(env, headers={'Accept': 'a', 'User-Agent': 'u'}) as session,
    ):
        server = server.format(address)
        proxy = proxy.format(address)
        route = open_route(session, env.clock, server, proxy=proxy)
        for method, (path, params), headers, body in itertools.product(
            ('GET', 'post', 'DELETE'),
            (('/a b/%2F/ü/../c', {}), ('/a?x=1#f', {'y': 'a=b,c in (d)+é'})),
            ({}, CIMultiDict([('Accept', 'b'), ('Group', 'one'), ('Group', 'twö'), ('Content-Type', 't')])),
            (None, b'data'),
        ):
            options = {'params': params, 'headers': headers, 'data': body, 'proxy': proxy or None}
            theirs = await (await session.request(method, server + path, **options)).read()
            ours = await (await route.request(method, path, params, headers, body)).read()
            assert (ours, requests.pop()) == (theirs, requests.pop())


@pytest.mark.parametrize('method', ['GET', 'HEAD', 'PUT', 'POST'])
@pytest.mark.parametrize(
    'answers',
    [
        [b'', OK],
        [b'', b''],
        [b'garbage\r\n\r\n'],
        [b'HTTP/1.1 200 OK\r\nContent-Length: 9\r\n\r\nshort'],
        [b'HTTP/1.0 200 OK\r\n\r\nuntil the end'],
        [b'HTTP/1.1 103 Early\r\n\r\nHTTP/1.1 302 Found\r\nLocation: /b\r\nLong: %b\r\n\r\n' % (b'x' * 20_000)],
    ],
    ids=['closed once', 'closed twice', 'garbage', 'cut off', 'no length', 'interim and long'],
)
async def test_a_route_ends_a_request_as_a_session_does(method, answers):
    async def outcome(send):
        async with scripted(iter(answers)) as (address, requests), http.session(env) as session:
            try:
                async with await send(session, f'http://{address}') as answer:
                    return answer.status, await answer.read(), len(requests)
            except aiohttp.ClientError as e:
                return type(e), len(requests)

    env = Env.real()
    theirs = await outcome(lambda session, url: session.request(method, url, allow_redirects=False))
    assert (
        await outcome(lambda session, url: open_route(session, env.clock, url).request(method, '/', {}, {}, None))
        == theirs
    )


async def test_a_header_cannot_add_a_line_and_its_connection_is_released():
    env = Env.real()
    async with scripted(iter([OK])) as (address, requests), http.session(env, connections=1) as session:
        route = open_route(session, env.clock, f'http://{address}')
        with pytest.raises(ValueError, match='injection'):
            await route.request('GET', '/', {}, {'Name': 'a\r\nOther: b'}, None)
        assert await (await route.request('GET', '/', {}, {}, None)).read() == b'ok'
        assert len(requests) == 1


async def test_a_large_body_is_sent_whole_also_when_its_request_is_repeated():
    env = Env.real()
    body = bytes(2 << 20)
    async with scripted(iter([OK, b'', OK])) as (address, requests), http.session(env) as session:
        route = open_route(session, env.clock, f'http://{address}')
        for _ in range(2):
            assert await (await route.request('PUT', '/', {}, {}, body)).read() == b'ok'
    assert [len(sent) for _, _, sent in requests] == [len(body)] * 3
