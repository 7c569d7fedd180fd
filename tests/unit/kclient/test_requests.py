"""What the client sends, and when. The server is simulated, and time is virtual."""

import asyncio
from contextlib import AsyncExitStack, aclosing

import pytest
from aiohttp import web
from prometheus_client import CollectorRegistry

from kclient.api import Client
from kclient.catchup import caught_up
from kclient.causes import caused_by
from kclient.errors import ApiError, BadRequest, failure, from_status
from kclient.kubeconfig import ClientConfig
from kclient.metrics import RequestMetrics
from kclient.transport import CONNECTIONS_MAX, Answer, Call
from kcore.contracts.causes import Cause
from kcore.meta.gvk import CONFIGMAPS
from kcore.network.serving import serving_app
from kcore.sim import World

SERVER = 'http://api:80'


def requests_of(scenario, servers=(SERVER,), **config):
    """Run a scenario with a client, and return the requests that arrived. A watch gets one event."""
    world = World(1)
    world.net.delay_s = (0.001, 0.001)
    heard = []

    async def answer(request):
        heard.append(request)
        if 'watch' not in request.query:
            return web.json_response({})
        response = web.StreamResponse()
        await response.prepare(request)
        await response.write(b'{"type": "ADDED", "object": {}}\n')
        return await asyncio.Event().wait()

    async def main():
        app = web.Application()
        app.router.add_route('*', '/{path:.*}', answer)
        async with (
            serving_app(world.host('api').env.net, app, 'api:80'),
            Client(ClientConfig(servers, **config), world.host('client').env, user_agent='test') as client,
        ):
            await scenario(client)

    world.run(main())
    return heard


@pytest.mark.parametrize(
    ('arguments', 'query', 'is_partial'),
    [
        ({}, {}, False),
        ({'metadata_only': True}, {}, True),
        ({'label_selector': 'a=b', 'field_selector': 'c=d'}, {'labelSelector': 'a=b', 'fieldSelector': 'c=d'}, False),
        ({'limit': 7, 'continue_': 'next'}, {'limit': '7', 'continue': 'next'}, False),
    ],
)
def test_a_list_and_the_deletion_of_a_collection_select_the_same_objects_in_the_same_form(arguments, query, is_partial):
    async def scenario(client):
        await client.list(CONFIGMAPS, 'shop', **arguments)
        await client.delete_collection(CONFIGMAPS, 'shop', **arguments)

    heard = requests_of(scenario)
    assert [request.method for request in heard] == ['GET', 'DELETE']
    for request in heard:
        assert (request.path, dict(request.query)) == ('/api/v1/namespaces/shop/configmaps', query)
        assert ('as=PartialObjectMetadataList' in request.headers['Accept']) == is_partial


def test_an_empty_namespace_does_not_delete_the_collection_of_all_namespaces():
    async def scenario(client):
        with pytest.raises(BadRequest, match='namespace may not be empty'):
            await client.delete_collection(CONFIGMAPS, '')

    assert requests_of(scenario) == []


@pytest.mark.parametrize(('token', 'header'), [('', None), ('abc', 'Bearer abc')])
def test_a_token_is_sent_as_a_bearer_token(token, header):
    (request,) = requests_of(lambda client: client.get(CONFIGMAPS, 'a', 'shop'), token=token)
    assert request.headers.get('Authorization') == header


def test_a_request_that_impersonates_replaces_the_whole_identity_that_the_kubeconfig_impersonates():
    async def scenario(client):
        for headers in ({}, {'Impersonate-User': 'bo'}):
            (await client.request('GET', '/version', headers=headers)).release()

    heard = requests_of(scenario, acting_as=(('Impersonate-User', 'al'), ('Impersonate-Group', 'ops')))
    identities = [(one.headers.getall('Impersonate-User'), one.headers.get('Impersonate-Group')) for one in heard]
    assert identities == [(['al'], 'ops'), (['bo'], None)]


def test_only_the_writes_inside_the_block_of_a_cause_state_it():
    async def scenario(client):
        with caused_by(Cause('tidy')):
            await client.delete(CONFIGMAPS, 'a', 'shop')
            await client.get(CONFIGMAPS, 'a', 'shop')
        await client.delete(CONFIGMAPS, 'a', 'shop')

    causes = [request.headers.get('Kubeling-Cause') for request in requests_of(scenario)]
    assert causes == ['{"command":"tidy"}', None, None]


def test_the_server_is_told_how_long_to_wait_for_the_cluster_to_catch_up():
    async def scenario(client):
        for timeout_s in (0, -1, float('inf'), float('nan')):
            with pytest.raises(ValueError, match='positive and finite'):
                await caught_up(client, timeout_s=timeout_s)
        await caught_up(client, timeout_s=2.5)

    (request,) = requests_of(scenario)
    assert float(request.query['timeout'].removesuffix('s')) == 2.5


def test_servers_that_refuse_connections_are_passed_over_without_a_pause():
    async def scenario(client):
        await client.delete(CONFIGMAPS, 'a', 'shop')
        assert client.env.clock.monotonic() < 0.04

    assert len(requests_of(scenario, ('http://api:81', 'http://api:82', SERVER))) == 1


def test_more_watches_can_be_open_than_a_pool_of_requests_has_connections():
    async def scenario(client):
        async with AsyncExitStack() as watches:
            for _ in range(CONNECTIONS_MAX + 1):
                await anext(await watches.enter_async_context(aclosing(client.watch(CONFIGMAPS))))

    assert len(requests_of(scenario)) == CONNECTIONS_MAX + 1


@pytest.mark.parametrize(
    'status',
    [
        failure(409, 'AlreadyExists', ''),
        failure(422, 'Invalid', '') | {'details': {'causes': [{'field': 'metadata.uid'}]}},
        failure(429, 'TooManyRequests', ''),
    ],
    ids=lambda status: status['reason'],
)
def test_every_error_keeps_the_pause_that_the_server_asked_for(status):
    assert from_status(status, retry_after_s=3).retry_after_s == 3


@pytest.mark.parametrize(
    ('details', 'has_it'),
    [
        (None, False),
        ({'causes': None}, False),
        ({'causes': [{'reason': 'Other', 'message': 'NamespaceTerminating'}]}, False),
        ({'causes': [{'reason': 'Other'}, {'reason': 'NamespaceTerminating'}]}, True),
    ],
)
def test_an_error_has_a_cause_if_any_of_its_causes_has_that_reason(details, has_it):
    assert ApiError({'code': 403, 'details': details}).has_cause('NamespaceTerminating') == has_it


def test_each_attempt_counts_under_its_code_and_only_later_ones_count_as_retries():
    registry = CollectorRegistry()
    metrics = RequestMetrics(registry)
    for code, attempt in (('429', 0), ('200', 1), ('200', 0)):
        metrics.observe(Answer(Call('PUT', '/'), 'api:80', code, 0.5, attempt))

    def value(name, **labels):
        return registry.get_sample_value(f'rest_client_{name}', {'host': 'api:80', **labels})

    assert [value('requests_total', method='PUT', code=code) for code in ('200', '429')] == [2, 1]
    assert [value('request_retries_total', verb='PUT', code=code) for code in ('200', '429')] == [1, None]
    assert value('request_duration_seconds_sum', verb='PUT') == 1.5
