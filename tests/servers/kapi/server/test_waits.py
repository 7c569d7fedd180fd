"""Streams and calls that wait for another server take nothing from other users, and end with their clients."""

import asyncio
import contextlib
import ssl
from types import SimpleNamespace

import pytest
from aiohttp import web

from kapi.loops.apiservices import ApiServices
from kcore import tasks
from kcore.network.switching import UpgradedResponse, take_over
from tests.lab.waiting import until
from tests.support.kapi.admission.webhooks import CORE, configuration, hook, install
from tests.support.kapi.rights import rule, user_with

__all__ = ['hook']
POD = f'{CORE}/pods/p'
PEARS = '/apis/orchard.example.com/v1/pears'


@pytest.fixture
async def other(authority):
    """One HTTPS server that plays a node agent, a pod behind it and an aggregated API. It never ends a stream."""
    state = SimpleNamespace(open=0, dials=0)

    async def answer(request):
        if request.path.startswith('/connect/'):
            state.dials += 1
            number = state.dials
            connection = await take_over(request, [('Connection', 'Upgrade'), ('Upgrade', 'tcp')])
            while await connection.receive():
                await connection.send(b'HTTP/1.1 200 OK\r\nContent-Type: a/b\r\nContent-Length: 1\r\n\r\n%d' % number)
            connection.close()
            return UpgradedResponse()
        if not request.query:
            return web.json_response({'kind': 'APIResourceList', 'resources': []})
        state.open += 1
        try:
            if 'limitBytes' not in request.query:  # which stands for a server that does not even send its headers
                await web.StreamResponse(headers={'Content-Type': 'text/plain'}).prepare(request)
            await asyncio.Event().wait()
        finally:
            state.open -= 1

    runner = web.ServerRunner(web.Server(answer, handler_cancellation=True, access_log=None), shutdown_timeout=0.1)
    await runner.setup()
    tls = ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER)
    tls.load_cert_chain(*authority.issue('agent', 'system:node:n1', 'system:nodes'))
    await web.TCPSite(runner, '127.0.0.1', 0, ssl_context=tls).start()
    state.port = runner.addresses[0][1]
    yield state
    await runner.cleanup()


async def run_pod(api):
    pod = {'metadata': {'name': 'p'}, 'spec': {'nodeName': 'n1', 'containers': [{'name': 'a', 'image': 'i'}]}}
    assert (await api.post(f'{CORE}/pods', pod)).status == 201
    assert (await api.patch(f'{POD}/status', {'status': {'podIP': '127.0.0.1'}})).status == 200


@pytest.fixture
async def cluster(serve, other):
    """An API server with one seat in each priority level, an administrator, and eve, who may do everything."""
    async with serve(max_requests_inflight=3, max_mutating_requests_inflight=2) as world:
        server = world.server
        api = world.admin = await world.user('admin', 'system:masters')
        world.eve = await user_with(world, [rule('*', '*')])
        status = {
            'addresses': [{'type': 'InternalIP', 'address': '127.0.0.1'}],
            'daemonEndpoints': {'kubeletEndpoint': {'Port': other.port}},
        }
        await api.post('/api/v1/nodes', {'metadata': {'name': 'n1'}, 'status': status})
        await run_pod(api)
        await api.post(f'{CORE}/services', {'metadata': {'name': 's'}, 'spec': {'ports': [{'port': 443}]}})
        subsets = [{'addresses': [{'ip': '127.0.0.1'}], 'ports': [{'port': other.port}]}]
        manager = await world.user('system:kube-controller-manager')  # a client cannot name localhost
        await manager.post(f'{CORE}/endpoints', {'metadata': {'name': 's'}, 'subsets': subsets})
        spec = {'group': 'orchard.example.com', 'version': 'v1', 'groupPriorityMinimum': 1, 'versionPriority': 1}
        spec |= {'insecureSkipTLSVerify': True, 'service': {'namespace': 'default', 'name': 's'}}
        registered = {'metadata': {'name': 'v1.orchard.example.com'}, 'spec': spec}
        await api.post('/apis/apiregistration.k8s.io/v1/apiservices', registered)
        loop = ApiServices(server.own, server.catalog, server.custom, server.aggregator, server.transport)
        task = tasks.start_detached('apiservices', loop.run())
        await until(lambda: api.get(PEARS), lambda reply: reply.status == 200)
        yield world
        await tasks.stop(task)


@contextlib.asynccontextmanager
async def in_background(requests):
    started = [tasks.start_detached('request', request) for request in requests]
    try:
        yield started
    finally:
        await tasks.stop(*started)


def create(api, name, plural='configmaps', **fields):
    return api.post(f'{CORE}/{plural}', {'metadata': {'name': name}, **fields})


async def test_hundreds_of_followed_logs_leave_logs_and_usage_to_others(cluster, other):
    async with in_background(cluster.admin.get(f'{POD}/log?follow=true') for _ in range(260)):
        await until(lambda: other.open == 260)
        assert (await cluster.eve.get(f'{POD}/log')).status == 200
        node = (await cluster.eve.get('/api/v1/nodes/n1')).json
        assert await cluster.server.kubelets.read(node, '/stats', {})
    await until(lambda: other.open == cluster.server.places.taken == 0)


async def test_watches_of_an_aggregated_api_keep_no_seat(cluster, other):
    async with in_background(cluster.eve.get(f'{PEARS}?watch=true') for _ in range(4)):
        await until(lambda: other.open == 4)
        assert (await cluster.eve.get(PEARS)).status == 200
        assert cluster.server.fairness.levels['global-default'].busy == 0


@pytest.mark.parametrize('who', ['admin', 'eve'])
async def test_writes_at_a_hanging_webhook_leave_other_writes_alone(cluster, hook, authority, who):
    api = getattr(cluster, who)
    hook.hold = asyncio.Event()
    await install(cluster.admin, 'validating', configuration(authority, hook.port))
    async with in_background(()) as writes:
        for number in range(4):
            writes.append(tasks.start_detached('write', create(api, f'c{number}')))
            await until(lambda: len(hook.seen) == len(writes) and not cluster.server.in_flight.counts['mutating'])
        assert (await create(cluster.eve, 'a', 'secrets')).status == 201
        assert (await create(cluster.admin, 'b', 'secrets')).status == 201
        hook.hold.set()
        assert [(await write).status for write in writes] == [201] * 4


@pytest.mark.parametrize('path', [f'{POD}/log?', '/api/v1/nodes/n1/proxy/x?', f'{PEARS}?watch=true&'])
@pytest.mark.parametrize('silence', ['follow=true', 'limitBytes=1'])
async def test_a_user_gets_half_of_the_places_and_gives_them_back_by_leaving(
    cluster, other, monkeypatch, path, silence
):
    monkeypatch.setattr('kapi.waits.PLACES_MAX', 4)
    async with in_background(cluster.admin.get(path + silence) for _ in range(2)):
        await until(lambda: other.open == 2)
        refused = await cluster.admin.get(path + silence)
        assert (refused.status, refused.headers['Retry-After']) == (429, '1')
        assert '2 of 4 places are taken, and this user has its share of 2' in refused.json['message']
        assert (await cluster.eve.get(f'{POD}/log')).status == 200
    await until(lambda: other.open == cluster.server.places.taken == 0)


@pytest.mark.parametrize('kind', ['validating', 'mutating'])
async def test_a_flood_does_not_pass_a_webhook_whose_failures_are_ignored(cluster, hook, authority, monkeypatch, kind):
    monkeypatch.setattr('kapi.waits.PLACES_MAX', 8)
    hook.hold = asyncio.Event()
    await install(cluster.admin, kind, configuration(authority, hook.port, failurePolicy='Ignore'))
    async with in_background([create(cluster.eve, 'large', data={'a': 'x' * 200_000})]):
        await until(lambda: hook.seen)
        refused = await create(cluster.eve, 'small')
        assert refused.status == 429
        assert 'its share of 4 for a webhook' in refused.json['message']
        assert (await cluster.eve.get(f'{POD}/log')).status == 200


async def test_a_server_that_is_short_of_descriptors_refuses_streams_but_not_writes(cluster, monkeypatch):
    monkeypatch.setattr('kcore.env.openfiles.may_open_for_client', lambda: False)
    refused = await cluster.eve.get(f'{POD}/log')
    assert refused.status == 429
    assert 'limit of open files' in refused.json['message']
    assert (await create(cluster.eve, 'c')).status == 201


async def test_the_proxy_keeps_few_connections_and_none_for_a_new_pod_of_the_same_name(cluster, monkeypatch):
    api = cluster.admin
    monkeypatch.setattr('kapi.server.workloads.KEPT_MAX', 2)
    await api.patch(CORE, {'metadata': {'labels': {'pod-security.kubernetes.io/enforce': 'baseline'}}})

    async def connections(*ports):
        return [(await api.get(f'{POD}:{port}/proxy/')).text for port in ports]

    assert await connections(81, 82, 81, 82) == ['1', '2', '1', '2']
    assert await connections(83, 82, 81) == ['3', '2', '4']
    assert (await api.delete(f'{POD}?gracePeriodSeconds=0')).status == 200
    await run_pod(api)
    assert await connections(81, 81) == ['5', '5']


async def test_the_proxy_lends_no_connection_to_another_user(cluster):
    await cluster.admin.patch(CORE, {'metadata': {'labels': {'pod-security.kubernetes.io/enforce': 'baseline'}}})
    users = cluster.admin, cluster.eve, cluster.admin, cluster.eve
    assert [(await user.get(f'{POD}:81/proxy/')).text for user in users] == ['1', '2', '1', '2']


async def test_only_the_clusters_components_keep_a_connection_in_the_reserve(cluster, monkeypatch):
    monkeypatch.setattr('kcore.env.accepting.may_serve_client', lambda transport: False)
    late = await cluster.user('late', 'system:masters')
    manager = await cluster.user('system:kube-controller-manager')
    watch = '/api/v1/namespaces?watch=true&fieldSelector=metadata.name=new'
    async with manager.watch(watch) as event:
        refused = await late.get(watch)
        assert refused.status == 429
        assert 'limit of open files' in refused.json['message']
        assert (await late.post('/api/v1/namespaces', {'metadata': {'name': 'new'}})).status == 201
        assert (await event())['type'] == 'ADDED'
