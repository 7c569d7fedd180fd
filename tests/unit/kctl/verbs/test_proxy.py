"""The way of `kctl proxy` to its servers."""

import asyncio
from contextlib import asynccontextmanager, closing
from functools import partial
from types import SimpleNamespace

import aiohttp
import pytest
from aiohttp import web
from aiohttp.test_utils import RawTestServer

from kclient.kubeconfig import ClientConfig
from kcore.contracts.causes import CAUSE_HEADER
from kcore.network import switching
from kctl.verbs.proxy.relay import ApiRelay
from tests.support.ports import free_port

pytestmark = pytest.mark.both_loops
WAYS = pytest.mark.parametrize('headers', [{}, {'Connection': 'Upgrade', 'Upgrade': 'tcp'}], ids=['plain', 'upgrade'])


async def echo(request):
    """Refuses, since only an error may answer an upgrade that is not made."""
    return web.Response(status=403, text=f'{request.path} {request.headers.get("Authorization")}')


@asynccontextmanager
async def proxied(*servers, appends=False, **config):
    """A client whose credentials the test may change, and a function that asks through its proxy."""
    client = SimpleNamespace(config=ClientConfig(servers, **config), server=servers[0], headers=())
    relay = ApiRelay(client, appends_server_path=appends)

    async def forward(request):
        return await relay.forward(request, request.raw_path)

    async with relay.connections(), RawTestServer(forward) as proxy, aiohttp.ClientSession() as session:

        async def ask(headers):
            async with session.get(proxy.make_url('/x'), headers=headers) as answer:
                return answer.status, await answer.text()

        yield client, ask


@WAYS
async def test_each_request_has_the_credentials_of_its_moment(headers):
    async with RawTestServer(echo) as api, proxied(f'http://127.0.0.1:{api.port}') as (client, ask):
        for token in ('first', 'renewed'):
            client.headers = (('Authorization', token),)
            assert await ask(headers) == (403, f'/x {token}')


@WAYS
async def test_a_401_renews_the_proxys_credentials_but_not_one_for_a_clients_own(headers):
    async def unauthorized(request):
        return web.Response(status=401, text=request.headers['Authorization'])

    async with RawTestServer(unauthorized) as api, proxied(f'http://127.0.0.1:{api.port}') as (client, ask):
        client.headers = (('Authorization', 'revoked'),)
        client.renew = lambda was_refused: setattr(client, 'headers', (('Authorization', 'renewed'),))
        assert await ask(headers | {'Authorization': 'own'}) == (401, 'own')
        assert [await ask(headers), await ask(headers)] == [(401, 'revoked'), (401, 'renewed')]


@WAYS
async def test_the_next_server_is_asked_if_one_is_down_and_without_any_the_answer_is_500(headers):
    down = f'http://127.0.0.1:{free_port()}'
    async with RawTestServer(echo) as api, proxied(down, f'http://127.0.0.1:{api.port}') as (_, ask):
        assert await ask(headers) == (403, '/x None')
        await api.close()
        status, text = await ask(headers)
    assert status == 500
    assert 'unable to connect to the server' in text


@WAYS
@pytest.mark.parametrize(('appends', 'path'), [(False, '/x'), (True, '/below/x')])
async def test_the_path_of_the_servers_url_is_added_only_on_request(headers, appends, path):
    async with RawTestServer(echo) as api, proxied(f'http://127.0.0.1:{api.port}/below', appends=appends) as (_, ask):
        assert await ask(headers) == (403, f'{path} None')


async def test_an_upgrade_goes_through_the_proxy_of_the_kubeconfig():
    heads = []

    async def tunnel(reader, writer):
        with closing(writer):
            for answer in (switching.head('HTTP/1.1 200 OK', ()), switching.head('HTTP/1.1 403 No', ()) + b'refused'):
                heads.append((await reader.readuntil(b'\r\n\r\n')).decode())
                writer.write(answer)

    async with await asyncio.start_server(tunnel, '127.0.0.1', 0) as way:
        url = f'http://me:word@127.0.0.1:{way.sockets[0].getsockname()[1]}'
        server = f'127.0.0.1:{free_port()}'
        async with proxied(f'http://{server}', proxy=url) as (_, ask):
            assert await ask({'Connection': 'Upgrade', 'Upgrade': 'tcp'}) == (403, 'refused')
    assert heads[0].startswith(f'CONNECT {server} ')
    assert 'Proxy-Authorization: Basic bWU6d29yZA==' in heads[0]
    assert heads[1].startswith('GET /x ')


@WAYS
async def test_the_cause_of_kctls_own_writes_is_not_passed_on(headers):
    async def tell(request):
        return web.Response(status=403, text=request.headers.get(CAUSE_HEADER, 'none'))

    async with RawTestServer(tell) as api, proxied(f'http://127.0.0.1:{api.port}') as (client, ask):
        client.headers = ((CAUSE_HEADER, 'kctl proxy'),)
        assert await ask(headers) == (403, 'none')


async def test_an_answer_keeps_its_headers_apart_from_those_of_one_connection():
    async def answer(request):
        return web.Response(headers={'Warning': '299 - "old"', 'Keep-Alive': 'timeout=5'})

    async with RawTestServer(answer) as api:
        config = ClientConfig((f'http://127.0.0.1:{api.port}',))
        relay = ApiRelay(
            SimpleNamespace(config=config, server=config.servers[0], headers=()), appends_server_path=False
        )
        proxy = RawTestServer(partial(relay.forward, target='/x'))
        async with relay.connections(), proxy, aiohttp.request('GET', proxy.make_url('/x')) as relayed:
            assert (relayed.headers['Warning'], relayed.headers.get('Keep-Alive')) == ('299 - "old"', None)
