"""Outgoing HTTP: whole answers, limits, error texts, and no other way to make a request."""

import asyncio
import re
from pathlib import Path

import aiohttp
import pytest
from aiohttp import web

from kcore.env import Env, aiohttp_internals
from kcore.network import http
from kcore.network.http import failure_text
from tests.support.ports import free_port
from tests.support.wire import awkward_json, server

pytestmark = pytest.mark.both_loops


async def test_a_refused_connection_is_reported_in_the_words_of_go():
    port = free_port()
    async with aiohttp.ClientSession() as session:
        with pytest.raises(aiohttp.ClientConnectorError) as failed:
            await session.get(f'http://127.0.0.1:{port}/')
    assert failure_text(failed.value) == f'dial tcp 127.0.0.1:{port}: connect: connection refused'


def test_other_connection_failures_keep_their_own_message():
    assert failure_text(OSError('no words for it')) == 'no words for it'
    assert failure_text(TimeoutError()) == 'TimeoutError'


async def get(handle, limit=100) -> bytes:
    async with (
        server(handle) as port,
        http.session(Env.real()) as session,
        session.get(f'http://127.0.0.1:{port}') as answer,
    ):
        return await http.read_all(answer, limit)


async def test_an_answer_is_read_whole_up_to_a_limit_on_its_decompressed_size():
    async def handle(request):
        return await awkward_json(request, 'x' * 999_998)

    assert len(await get(handle, 1_000_000)) == 1_000_000
    with pytest.raises(http.TooLarge, match='exceeds 999999 bytes'):
        await get(handle, 999_999)


async def test_an_answer_that_breaks_off_is_an_error():
    async def handle(request):
        request.transport.write(b'HTTP/1.1 200 OK\r\nContent-Length: 9\r\n\r\n123')
        request.transport.close()
        return web.Response()

    with pytest.raises(aiohttp.ClientPayloadError):
        await get(handle)


def with_headers(count):
    async def handle(_):
        return web.Response(body=bytes(2 << 20), headers={f'X-{n}': 'x' * 10_000 for n in range(count)})

    return handle


async def test_with_an_untested_aiohttp_the_number_of_headers_limits_their_total(monkeypatch):
    monkeypatch.setattr(aiohttp_internals, 'ALLOWED', False)
    assert len(await get(with_headers(300), 2 << 20)) == 2 << 20
    with pytest.raises(aiohttp.ClientResponseError, match='Too many headers'):
        await get(with_headers(400))


@pytest.mark.needs('tested-aiohttp')
async def test_the_limit_on_headers_applies_to_their_total_and_not_to_the_body():
    assert len(await get(with_headers(1_000), 2 << 20)) == 2 << 20
    with pytest.raises(http.TooLarge, match='response headers exceed 10485760 bytes'):
        await get(with_headers(1_100))


def test_no_component_goes_around_the_shared_client_or_the_listeners_of_its_env():
    root = Path(http.__file__).parents[2]
    around = re.compile(r'(ClientSession|TCPConnector|TCPSite|create_default_context|content\.read)\(')
    files = [p for p in root.glob('k*/**/*.py') if 'agnhost' not in p.parts]  # agnhost runs inside containers
    found = {str(p.relative_to(root)) for p in files if around.search(p.read_text())}
    assert found == {'kcore/network/http.py', 'kcore/env/net.py'}


def test_no_module_imports_an_internal_name_of_aiohttp():
    """The import would fail on a release without that name, although such a release never uses it."""
    root = Path(http.__file__).parents[2]
    imports = re.compile(r'^from aiohttp\.(?!abc|typedefs)(.*)', re.MULTILINE)
    found = {line for path in root.glob('k*/**/*.py') for line in imports.findall(path.read_text())}
    assert found == {'client_proto import ResponseHandler', 'http import HttpProcessingError'}


async def test_the_client_of_probes_and_proxies_takes_header_lines_that_end_with_lf_alone():
    async def answer(reader, writer):
        await reader.readuntil(b'\r\n\r\n')
        writer.write(b'HTTP/1.1 200 OK\nX-A: 1\nContent-Length: 2\n\nok')
        writer.close()

    backend = await asyncio.start_server(answer, '127.0.0.1', 0)
    url = f'http://127.0.0.1:{backend.sockets[0].getsockname()[1]}/'
    async with backend, http.session(Env.real()) as session, session.get(url) as response:
        assert (response.headers['X-A'], await response.read()) == ('1', b'ok')


async def test_a_malformed_head_is_an_error_although_a_good_response_follows_it():
    async def answer(reader, writer):
        await reader.readuntil(b'\r\n\r\n')
        writer.write(b'HTTP/1.1 two OK\r\n\r\nHTTP/1.1 200 OK\r\nContent-Length: 2\r\n\r\nok')
        writer.close()

    backend = await asyncio.start_server(answer, '127.0.0.1', 0)
    async with backend, http.session(Env.real()) as session:
        with pytest.raises(aiohttp.ClientResponseError, match='two'):
            await session.get(f'http://127.0.0.1:{backend.sockets[0].getsockname()[1]}/')
