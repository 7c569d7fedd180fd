"""Bytes that no request has asked for end a kept connection, so no request gets the response of another."""

import asyncio
import gzip
from contextlib import closing

import pytest

from kclient.blocking.http import Http
from kclient.kubeconfig import ClientConfig
from kcore.env import Env, aiohttp_internals
from kcore.network import http
from kcore.network.route import open_route
from tests.lab.waiting import until
from tests.support.kapi.fixtures import authority
from tests.support.stray import CHUNKED, OK, PLAIN, STRAYS, Straying

__all__ = ['authority']
pytestmark = pytest.mark.both_loops
LARGE = b'x' * 3_000_000
PACKED = gzip.compress(LARGE)
RESPONSES = {
    'length': (PLAIN, b'first'),
    'chunks': (CHUNKED, b'first'),
    'empty': (b'HTTP/1.1 204 No Content\r\n\r\n', b''),
    'large': (OK + b'Content-Length: %d\r\n\r\n%b' % (len(LARGE), LARGE), LARGE),
    'packed': (OK + b'Content-Encoding: gzip\r\nContent-Length: %d\r\n\r\n%b' % (len(PACKED), PACKED), LARGE),
}


def asking(session, url):
    async def get(path):
        async with session.get(url + path) as answer:
            return await answer.read()

    return get


@pytest.mark.needs('tested-aiohttp')
@pytest.mark.parametrize('stray', ['', *STRAYS])
@pytest.mark.parametrize('response', RESPONSES)
async def test_bytes_in_the_last_segment_of_a_response_end_its_connection_and_leave_it_whole(response, stray):
    sent, body = RESPONSES[response]
    head, end, rest = sent.partition(b'\r\n\r\n')
    rest += STRAYS.get(stray, b'')
    async with Straying(head + end + rest) as server, http.session(Env.real()) as session:
        get = asking(session, server.url)
        assert [await get('/first'), await get('/ann')] == [body, b'/ann']
        assert len(server.writers) == (2 if stray else 1)
        if body:  # aiohttp keeps the connection when the body ends, before it has parsed what follows
            server.first = head + end
            async with session.get(f'{server.url}/first') as answer:
                server.writers[-1].write(rest)
                assert await answer.read() == body
            assert await get('/bob') == b'/bob'
            assert len(server.writers) == (3 if stray else 1)


@pytest.mark.needs('tested-aiohttp')
@pytest.mark.parametrize('stray', STRAYS)
async def test_bytes_on_an_idle_connection_end_it_at_once(stray):
    async with Straying() as server, http.session(Env.real()) as session:
        route = open_route(session, Env.real().clock, server.url)
        for path in ('/ann', '/bob'):
            async with await route.request('GET', path, {}, {}, None) as answer:
                assert await answer.read() == path.encode()
            server.writers[-1].write(STRAYS[stray])
            await until(server.writers[-1].is_closing)


async def test_with_an_untested_aiohttp_a_connection_that_holds_a_response_is_not_used_again(monkeypatch):
    monkeypatch.setattr(aiohttp_internals, 'ALLOWED', False)
    async with Straying(PLAIN[:-1]) as server, http.session(Env.real()) as session:
        get = asking(session, server.url)
        async with session.get(f'{server.url}/first') as answer:
            server.writers[0].write(PLAIN[-1:] + STRAYS['response'])
            assert await answer.read() == b'first'
        assert [await get('/ann'), await get('/bob')] == [b'/ann', b'/bob']
        assert len(server.writers) == 2


@pytest.mark.parametrize('stray', ['', *STRAYS])
@pytest.mark.parametrize('response', ['length', 'chunks', 'empty', 'large'])
@pytest.mark.parametrize('has_tls', [False, True], ids=['plain', 'tls'])
async def test_the_blocking_client_keeps_no_connection_with_bytes_after_a_response(authority, has_tls, response, stray):
    sent, body = RESPONSES[response]
    async with Straying(sent + STRAYS.get(stray, b''), authority if has_tls else None) as server:
        trusted = (authority.directory / 'ca.crt').read_bytes()
        with closing(Http(ClientConfig((server.url,), trusted, server_name='localhost'), ())) as client:
            assert await asyncio.to_thread(client.raw, 'GET', '/first') == body
            assert await asyncio.to_thread(client.raw, 'DELETE', '/ann') == b'/ann'
        assert len(server.writers) == (2 if stray else 1)


async def test_the_blocking_client_does_not_use_a_connection_that_got_bytes_while_it_was_idle():
    async with Straying() as server:
        with closing(Http(ClientConfig((server.url,)), ())) as client:
            assert await asyncio.to_thread(client.raw, 'GET', '/ann') == b'/ann'
            server.writers[0].write(STRAYS['response'])
            assert await asyncio.to_thread(client.raw, 'GET', '/bob') == b'/bob'
