"""The client's verbs, errors, retries and failover."""

import asyncio
import contextlib
import itertools
import socket

import aiohttp
import pytest
from aiohttp import web

from kclient.api import REQUESTS_AT_ONCE, Client
from kclient.discovery import discover
from kclient.errors import (
    AlreadyExists,
    BadRequest,
    Conflict,
    Deposed,
    Expired,
    Forbidden,
    Invalid,
    NotFound,
    ServerFailed,
    Timeout,
    TooManyRequests,
    Unavailable,
    from_status,
)
from kclient.kubeconfig import ClientConfig
from kclient.transport import OPENING_MAX
from kcore.meta.gvk import CONFIGMAPS, NODES, Resource
from tests.support.ports import free_port

pytestmark = pytest.mark.both_loops


def config(name: str) -> dict:
    return {'metadata': {'name': name, 'namespace': 'default'}, 'data': {'v': '1'}}


async def test_an_object_can_be_created_read_changed_and_deleted(client):
    made = await client.create(CONFIGMAPS, config('a'))
    assert made['kind'] == 'ConfigMap'
    assert (await client.get(CONFIGMAPS, 'a', 'default'))['metadata']['uid'] == made['metadata']['uid']
    changed = await client.patch(CONFIGMAPS, 'a', {'data': {'w': '2'}}, 'default')
    assert changed['data'] == {'v': '1', 'w': '2'}
    with pytest.raises(Conflict):
        await client.update(CONFIGMAPS, {**made, 'data': {}})
    with pytest.raises(AlreadyExists):
        await client.create(CONFIGMAPS, config('a'))
    with pytest.raises(Conflict):
        await client.delete(CONFIGMAPS, 'a', 'default', uid='other')
    await client.delete(CONFIGMAPS, 'a', 'default')
    with pytest.raises(NotFound):
        await client.get(CONFIGMAPS, 'a', 'default')


async def test_items_of_a_list_carry_their_kind(api, client):
    api.put('configmaps', config('a'))
    page = await client.list(CONFIGMAPS, 'default')
    assert page.items[0]['apiVersion'] == 'v1'
    assert page.resource_version == str(api.revision)


async def test_a_watch_ends_cleanly_with_the_server_and_reports_errors_as_events(api, client):
    api.compact()
    events = [e async for e in client.watch(CONFIGMAPS, resource_version='0')]
    assert [(e.type, e.object['code']) for e in events] == [('ERROR', 410)]


@pytest.mark.parametrize('version', [{'minor': '35+'}, {'minor': '36', 'emulationMinor': '35'}])
async def test_a_component_asks_a_server_that_does_not_announce_its_release(api, client, version):
    api.version = version
    api.compact()  # so that the watch ends at once
    client.release.assumed_gates = ('EnvFiles=false', 'OnlyUpstreamKnows=true')
    async for _ in client.of_component('node/a').watch(CONFIGMAPS, resource_version='0'):
        pass
    assert client.release.gates.text == '1.35,EnvFiles=false'


async def test_a_watch_that_outlasts_its_timeout_is_given_up(client, monkeypatch):
    monkeypatch.setattr('kclient.api.WATCH_SILENCE_S', 0.0)
    with pytest.raises(Unavailable, match='watch broke: TimeoutError'):
        await anext(client.watch(CONFIGMAPS, timeout_s=0.01))


async def test_watches_do_not_use_up_the_connections_for_requests(client, monkeypatch):
    monkeypatch.setattr('kclient.transport.CONNECTIONS_MAX', 2)
    before = (await client.list(CONFIGMAPS)).resource_version
    await client.create(CONFIGMAPS, config('a'))
    async with contextlib.AsyncExitStack() as stack:
        for _ in range(3):
            watch = client.watch(CONFIGMAPS, resource_version=before)
            stack.push_async_callback(watch.aclose)
            assert (await anext(watch)).type == 'ADDED'
        assert await client.get(CONFIGMAPS, 'a', 'default')


async def test_a_lane_is_served_while_all_other_connections_are_busy(client, monkeypatch):
    monkeypatch.setattr('kclient.transport.CONNECTIONS_MAX', 1)
    async with await client.request('GET', CONFIGMAPS.path(None), params={'watch': 'true'}):
        with pytest.raises(Timeout):
            await client.within(0.05).list(CONFIGMAPS)
        assert (await client.lane('urgent').list(CONFIGMAPS)).items == []


async def test_retry_after_is_honoured_for_writes_too(api, client):
    api.fail_next.extend([(429, {'Retry-After': '0'}), (503, {'Retry-After': '0'})])
    assert (await client.create(CONFIGMAPS, config('a')))['metadata']['name'] == 'a'


async def test_a_guarded_write_is_given_up_when_its_guard_expires(api, client):
    api.fail_next.append((429, {'Retry-After': '1'}))
    with pytest.raises(Timeout):
        await client.guarded(lambda: 0.1).create(CONFIGMAPS, config('a'))
    with pytest.raises(NotFound):
        await client.guarded(lambda: 0.1).get(CONFIGMAPS, 'a', 'default')


async def test_many_concurrent_requests_share_a_few_connections(api, client):
    await asyncio.gather(*(client.create(CONFIGMAPS, config(f'c{n}')) for n in range(100)))
    assert len(api.all('configmaps')) == 100
    assert len(api.callers) <= REQUESTS_AT_ONCE


async def test_a_burst_of_requests_opens_its_connections_a_few_at_a_time(client, monkeypatch):
    monkeypatch.setattr('kcore.network.http.OPENING_PATIENCE_S', 60)
    create = aiohttp.TCPConnector._create_connection
    steps = []

    async def counted(*args):
        steps.append(1)
        connection = await create(*args)
        steps.append(-1)
        return connection

    monkeypatch.setattr(aiohttp.TCPConnector, '_create_connection', counted)
    await asyncio.gather(*(client.list(CONFIGMAPS) for _ in range(REQUESTS_AT_ONCE)))
    assert max(itertools.accumulate(steps)) == OPENING_MAX


async def test_requests_that_hang_do_not_delay_others(env, monkeypatch):
    monkeypatch.setattr('kclient.api.PATIENCE_S', 0.01)
    release, hanging, all_hang = asyncio.Event(), 0, asyncio.Event()

    async def answer(request: web.BaseRequest) -> web.Response:
        nonlocal hanging
        if request.path.endswith('/nodes'):
            hanging += 1
            if hanging == REQUESTS_AT_ONCE:
                all_hang.set()
            await release.wait()
        return web.json_response({})

    server = await asyncio.get_running_loop().create_server(web.Server(answer), '127.0.0.1', 0)
    url = f'http://127.0.0.1:{server.sockets[0].getsockname()[1]}'
    async with Client(ClientConfig((url,)), env, user_agent='test') as client, asyncio.TaskGroup() as group:
        for _ in range(REQUESTS_AT_ONCE):
            group.create_task(client.list(NODES))
        await all_hang.wait()
        await client.get(CONFIGMAPS, 'a', 'default')
        release.set()
    server.close()


async def test_a_refusal_without_retry_after_is_final(api, client):
    api.fail_next.append((429, {}))
    with pytest.raises(TooManyRequests):
        await client.get(CONFIGMAPS, 'a', 'default')
    api.fail_next.append((500, {}))
    with pytest.raises(ServerFailed, match='made to fail'):
        await client.get(CONFIGMAPS, 'a', 'default')


async def test_a_dead_server_is_skipped_even_for_writes(api, env):
    async with Client(ClientConfig(('http://127.0.0.1:1', api.url)), env, user_agent='test') as client:
        assert (await client.create(CONFIGMAPS, config('a')))['metadata']['name'] == 'a'


async def test_no_server_at_all_is_one_clear_error(env):
    async with Client(ClientConfig(('http://127.0.0.1:1',)), env, user_agent='test') as client:
        with pytest.raises(Unavailable, match='GET /api/v1/nodes'):
            await client.list(NODES)


async def test_a_closed_client_stays_closed(client):
    await client.list(NODES)
    await client.close()
    with pytest.raises(Unavailable, match='closed'):
        await client.list(NODES)


async def test_a_silent_server_runs_into_the_deadline(env):
    with socket.create_server(('127.0.0.1', 0)) as silent:  # the kernel accepts, nobody answers
        url = f'http://127.0.0.1:{silent.getsockname()[1]}'
        async with Client(ClientConfig((url,)), env, user_agent='test') as client:
            with pytest.raises(Timeout, match='no answer'):
                await client.request('GET', '/healthz', deadline_s=0.05)


async def test_a_guarded_client_refuses_writes_but_not_reads(api, client):
    def check() -> None:
        raise Deposed('not leading')

    guarded = client.guarded(check)
    api.put('configmaps', config('a'))
    assert await guarded.get(CONFIGMAPS, 'a', 'default')
    with pytest.raises(Deposed):
        await guarded.patch(CONFIGMAPS, 'a', {}, 'default')
    with pytest.raises(Deposed):
        await guarded.request('DELETE', '/api/v1/nodes/x')
    assert await client.patch(CONFIGMAPS, 'a', {}, 'default')


async def test_discovery_lists_kinds_and_finds_owners(client):
    found = await discover(client)
    assert found.serves(CONFIGMAPS)
    assert found.find('apps/v1beta1', 'Deployment').plural == 'deployments'
    assert found.find('example.com/v1', 'Thing') is None
    assert Resource('', 'v1', 'nodes', 'Node', namespaced=False) in found.with_verbs('list', 'watch')


@pytest.mark.parametrize(
    ('code', 'reason', 'cls'),
    [
        (400, 'BadRequest', BadRequest), (403, 'Forbidden', Forbidden), (409, 'AlreadyExists', AlreadyExists),
        (409, 'Conflict', Conflict), (410, 'Expired', Expired), (422, 'Invalid', Invalid),
        (500, 'InternalError', ServerFailed), (502, '', ServerFailed), (504, 'Timeout', Timeout),
    ],
)  # fmt: skip
def test_each_status_becomes_its_own_error(code, reason, cls):
    error = from_status({'code': code, 'reason': reason, 'message': 'why'})
    assert type(error) is cls
    assert (error.code, error.message) == (code, 'why')


async def test_the_observer_sees_every_request_including_retries_and_failures(api, env):
    heard = []
    config_ = ClientConfig((api.url,))
    api.fail_next.append((503, {'Retry-After': '0'}))
    async with Client(config_, env, user_agent='test', observe=heard.append) as client:
        await client.create(CONFIGMAPS, config('a'))
        with pytest.raises(NotFound):
            await client.get(CONFIGMAPS, 'nobody', 'default')
    host = api.url.partition('://')[2]
    assert [(a.call.method, a.host, a.code, a.attempt) for a in heard] == [
        ('POST', host, '503', 0),
        ('POST', host, '201', 1),
        ('GET', host, '404', 0),
    ]
    nobody = f'http://127.0.0.1:{free_port()}'
    async with Client(ClientConfig((nobody,)), env, user_agent='test', observe=heard.append) as client:
        with pytest.raises(Unavailable):
            await client.get(CONFIGMAPS, 'a', 'default')
    assert heard[-1].code == '<error>'


async def test_requests_that_miss_their_deadline_together_switch_from_the_silent_server_once(api, env):
    with socket.create_server(('127.0.0.1', 0)) as silent:
        config = ClientConfig((f'http://127.0.0.1:{silent.getsockname()[1]}', api.url))
        async with Client(config, env, user_agent='test') as client:
            asked = [client.within(0.05).get(CONFIGMAPS, 'a', 'default') for _ in range(2)]
            assert [type(e) for e in await asyncio.gather(*asked, return_exceptions=True)] == [Timeout, Timeout]
            with pytest.raises(NotFound):
                await client.get(CONFIGMAPS, 'a', 'default')
