"""Aggregated APIs: discovery, identity, availability. A sample server stands behind a Service."""

import asyncio
import base64
import ssl
from collections.abc import AsyncIterator
from types import SimpleNamespace
from typing import Any

import orjson
import pytest
from aiohttp import web
from yarl import URL

from kapi.authn.user import User
from kapi.loops.apiservices import ApiServices
from kapi.loops.trust import publish
from kapi.server.handlers.aggregated import forwarded_headers
from kcore import tasks
from tests.support.kapi.rights import rule, user_with
from tests.support.wire import awkward_json

SERVICES = '/apis/apiregistration.k8s.io/v1/apiservices'
DISCOVERY = 'application/json;g=apidiscovery.k8s.io;v=v2;as=APIGroupDiscoveryList'
PEARS = '/apis/orchard.example.com/v1alpha1/namespaces/default/pears'


def loop_of(server: Any) -> ApiServices:
    return ApiServices(server.own, server.catalog, server.custom, server.aggregator, server.transport)


@pytest.fixture
async def sample(authority: Any) -> AsyncIterator[SimpleNamespace]:
    """A sample API server; `.heard` lists the headers of each request, `.up` False makes it fail."""
    state = SimpleNamespace(heard=[], up=True, pages={}, openapi_requested=asyncio.Event(), openapi_built=None)
    state.resources = [{'name': 'pears', 'singularName': 'pear', 'namespaced': True, 'kind': 'Pear', 'verbs': ['list']}]

    async def answer(request: web.BaseRequest) -> web.StreamResponse:
        if not state.up:
            return web.Response(status=500)
        if request.path == '/openapi/v3' and state.openapi_built:
            state.openapi_requested.set()
            await state.openapi_built.wait()
        if request.path in state.pages:
            return web.Response(**state.pages[request.path])
        if request.path == '/apis/orchard.example.com/v1alpha1':
            found: Any = {
                'kind': 'APIResourceList',
                'groupVersion': 'orchard.example.com/v1alpha1',
                'resources': state.resources,
            }
        elif request.path == PEARS:
            state.heard.append(request.headers)
            found = {
                'kind': 'PearList',
                'method': request.method,
                'body': (await request.read()).decode(),
                'query': request.rel_url.raw_query_string,
            }
        else:
            return web.Response(status=404)
        if request.headers['X-Remote-User'] == 'system:kube-aggregator':
            return await awkward_json(request, found)
        return web.Response(body=orjson.dumps(found), content_type='application/json')

    tls = ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER)
    tls.load_cert_chain(*authority.issue('server', 'kubernetes'))
    runner = web.ServerRunner(web.Server(answer))
    await runner.setup()
    await web.TCPSite(runner, '127.0.0.1', 0, ssl_context=tls).start()
    state.port = runner.addresses[0][1]
    state.ca = base64.b64encode((authority.directory / 'ca.crt').read_bytes()).decode()
    yield state
    await runner.cleanup()


@pytest.fixture
async def aggregated(world: SimpleNamespace, api: Any, sample: Any) -> AsyncIterator[Any]:
    """The server with its APIService controller, and the sample server registered behind a Service."""
    service = {'metadata': {'name': 'sample'}, 'spec': {'ports': [{'port': 443}]}}
    assert (await api.post('/api/v1/namespaces/default/services', service)).status == 201
    subsets = [{'addresses': [{'ip': '127.0.0.1'}], 'ports': [{'port': sample.port}]}]
    endpoints = {'metadata': {'name': 'sample'}, 'subsets': subsets}
    manager = await world.user('system:kube-controller-manager')  # a client cannot name localhost
    assert (await manager.post('/api/v1/namespaces/default/endpoints', endpoints)).status == 201
    await publish(world.server.own, world.config, world.server.env.disk)
    task = tasks.start_detached('apiservices', loop_of(world.server).run())
    spec = {
        'group': 'orchard.example.com',
        'version': 'v1alpha1',
        'groupPriorityMinimum': 2000,
        'versionPriority': 200,
        'insecureSkipTLSVerify': True,
        'service': {'namespace': 'default', 'name': 'sample'},
    }
    made = await api.post(SERVICES, {'metadata': {'name': 'v1alpha1.orchard.example.com'}, 'spec': spec})
    assert made.status == 201, made.text
    yield api
    await tasks.stop(task)


async def available(api: Any, status: str) -> dict[str, Any]:
    """The Available condition of the sample's APIService once it is `status`."""
    query = f'{SERVICES}?watch=true&resourceVersion=0&fieldSelector=metadata.name=v1alpha1.orchard.example.com'
    async with api.watch(query) as event:
        while True:
            for condition in ((await event())['object'].get('status') or {}).get('conditions') or ():
                if condition['status'] == status:
                    return dict(condition)


async def test_should_be_able_to_support_the_sample_api_server_using_the_current_aggregator(
    aggregated: Any, sample: Any, world: Any
) -> None:
    assert (await available(aggregated, 'True'))['reason'] == 'Passed'
    bob = await world.user('bob', 'system:masters')
    spoofed = {'X-Remote-User': 'root', 'X-Remote-Group': 'system:masters', 'Authorization': 'Bearer x'}
    found = await bob.post(f'{PEARS}?a=b', {'x': 1}, headers={k: v for k, v in spoofed.items() if k != 'Authorization'})
    assert found.json == {'kind': 'PearList', 'method': 'POST', 'body': '{"x":1}', 'query': 'a=b'}
    heard = sample.heard[-1]
    assert heard.getall('X-Remote-User') == ['bob']
    assert set(heard.getall('X-Remote-Group')) == {'system:masters', 'system:authenticated'}


async def test_discovery_lists_the_remote_group_in_both_forms(aggregated: Any, world: Any) -> None:
    await available(aggregated, 'True')
    groups = {g['name']: g for g in (await aggregated.get('/apis')).json['groups']}
    assert groups['orchard.example.com']['preferredVersion']['version'] == 'v1alpha1'
    listed = (await aggregated.get('/apis/orchard.example.com/v1alpha1')).json
    assert [r['name'] for r in listed['resources']] == ['pears']
    found = await discovered(aggregated, world)
    assert found['resources'][0]['resource'] == 'pears'
    assert found['freshness'] == 'Current'


async def discovered(api: Any, world: Any) -> dict[str, Any]:
    """The sample's version in aggregated discovery, after a new probe."""
    await available(api, 'True')
    await loop_of(world.server)._learn(world.server.aggregator.remotes()[0])
    return await in_discovery(api)


async def in_discovery(api):
    """The sample's version as aggregated discovery has it now."""
    items = orjson.loads((await api.get('/apis', headers={'Accept': DISCOVERY})).text)['items']
    [found] = [i for i in items if i['metadata']['name'] == 'orchard.example.com']
    return found['versions'][0]


@pytest.fixture
async def slow_openapi(sample):
    """The sample server sends no OpenAPI index until the test ends. Name this fixture before `aggregated`."""
    sample.openapi_built = asyncio.Event()
    yield
    sample.openapi_built.set()


async def test_discovery_does_not_wait_for_the_openapi_index(slow_openapi, aggregated, sample):
    await available(aggregated, 'True')
    await sample.openapi_requested.wait()
    found = await in_discovery(aggregated)
    assert found['freshness'] == 'Current'
    assert [one['resource'] for one in found['resources']] == ['pears']


def discovery_page(resource: object) -> dict[str, Any]:
    group = {
        'metadata': {'name': 'orchard.example.com'},
        'versions': [{'version': 'v1alpha1', 'resources': [resource]}],
    }
    body = orjson.dumps({'kind': 'APIGroupDiscoveryList', 'items': [group]})
    return {'body': body, 'headers': {'Content-Type': DISCOVERY}}


async def test_discovery_with_a_wrong_type_is_stale_and_not_passed_on(aggregated: Any, sample: Any, world: Any) -> None:
    stale = {'version': 'v1alpha1', 'freshness': 'Stale'}
    for wrong in ('pears', {'verbs': 'list'}):
        sample.resources = [wrong]
        sample.pages = {}
        assert await discovered(aggregated, world) == stale
        sample.pages = {'/apis': discovery_page(wrong)}
        assert await discovered(aggregated, world) == stale
    sample.pages = {'/apis': discovery_page({'resource': 'eels'}), '/openapi/v3': {'text': '{"paths": [1]}'}}
    found = await discovered(aggregated, world)
    assert (found['freshness'], found['resources'][0]['resource']) == ('Current', 'eels')


async def test_discovery_has_subresources_without_an_earlier_parent(aggregated: Any, sample: Any, world: Any) -> None:
    sample.resources = [{'name': name} for name in ('pods/requests', 'eels/status', 'eels')]
    resources = (await discovered(aggregated, world))['resources']
    found = {one['resource']: [sub['subresource'] for sub in one['subresources']] for one in resources}
    assert found == {'pods': ['requests'], 'eels': ['status']}


async def test_a_redirect_of_the_aggregated_server_does_not_reach_the_client(aggregated: Any, sample: Any) -> None:
    await available(aggregated, 'True')
    sample.pages = {PEARS: {'status': 302, 'headers': {'Location': '/version'}}}
    assert (await aggregated.get(PEARS)).status == 502


async def test_the_aggregated_server_gets_the_path_that_was_authorized(aggregated: Any, sample: Any) -> None:
    await available(aggregated, 'True')
    async with aggregated.session.get(URL(f'{aggregated.base}{PEARS}/a/../../pears', encoded=True)) as reply:
        assert reply.status == 404
    assert sample.heard == []


async def test_the_aggregated_server_learns_the_client_and_the_audit_id(aggregated: Any, sample: Any) -> None:
    await available(aggregated, 'True')
    reply = await aggregated.get(PEARS, headers={'Connection': 'X-Hop, X-Remote-User', 'X-Hop': 'a'})
    heard = sample.heard[-1]
    assert (heard['X-Forwarded-For'], heard['Audit-Id']) == ('127.0.0.1', reply.headers['Audit-Id'])
    assert 'X-Hop' not in heard
    assert 'X-Remote-User' in heard


async def test_an_unavailable_server_is_503_and_the_others_are_unaffected(aggregated: Any, sample: Any) -> None:
    await available(aggregated, 'True')
    sample.up = False
    change = {'metadata': {'labels': {'any': 'change'}}}  # it starts the next probe
    assert (await aggregated.patch(f'{SERVICES}/v1alpha1.orchard.example.com', change)).status == 200
    assert (await available(aggregated, 'False'))['reason'] == 'FailedDiscoveryCheck'
    refused = await aggregated.get(PEARS)
    assert (refused.status, refused.text) == (503, 'service unavailable\n')
    assert (await aggregated.get('/api/v1/namespaces/default/configmaps')).status == 200
    assert (await aggregated.get('/apis')).status == 200
    metrics = (await aggregated.get('/metrics')).text
    name = 'name="v1alpha1.orchard.example.com"'
    assert f'aggregator_unavailable_apiservice{{{name}}} 1.0' in metrics
    assert f'aggregator_unavailable_apiservice_total{{{name},reason="FailedDiscoveryCheck"}} 1.0' in metrics


async def test_a_missing_service_is_named_in_the_condition(aggregated: Any) -> None:
    await available(aggregated, 'True')
    change = {'spec': {'service': {'name': 'nobody'}}}
    assert (await aggregated.patch(f'{SERVICES}/v1alpha1.orchard.example.com', change)).status == 200
    found = await available(aggregated, 'False')
    assert (found['reason'], found['message']) == (
        'ServiceNotFound',
        'service/nobody in "default" is not present',
    )


async def test_every_group_served_here_has_a_local_apiservice(aggregated: Any) -> None:
    await available(aggregated, 'True')
    items = {i['metadata']['name']: i for i in (await aggregated.get(SERVICES)).json['items']}
    assert {'v1.', 'v1.apps', 'v1.apiextensions.k8s.io'} <= items.keys()
    assert 'service' not in items['v1.apps']['spec']


async def test_a_backend_certificate_for_another_service_fails_requests_but_not_the_probe(aggregated, sample, world):
    await available(aggregated, 'True')
    (unverified,) = world.server.aggregator.remotes()
    change = {'spec': {'insecureSkipTLSVerify': False, 'caBundle': sample.ca}}
    assert (await aggregated.patch(f'{SERVICES}/v1alpha1.orchard.example.com', change)).status == 200
    await loop_of(world.server)._probe(world.server.aggregator.remotes()[0])
    await loop_of(world.server)._probe(unverified)  # a probe from before the change ends late
    refused = await aggregated.get(PEARS)
    assert (refused.status, sample.heard) == (503, [])
    assert refused.text.startswith('error trying to reach service: ')
    assert (await available(aggregated, 'True'))['reason'] == 'Passed'
    groups = (await aggregated.get('/apis', headers={'Accept': DISCOVERY})).json['items']
    (orchard,) = (group for group in groups if group['metadata']['name'] == 'orchard.example.com')
    assert orchard['versions'] == [{'version': 'v1alpha1', 'freshness': 'Stale'}]


async def test_the_authentication_config_map_for_aggregated_servers_is_published(aggregated: Any) -> None:
    await available(aggregated, 'True')
    found = await aggregated.get('/api/v1/namespaces/kube-system/configmaps/extension-apiserver-authentication')
    assert found.json['data']['requestheader-username-headers'] == '["X-Remote-User"]'
    assert 'BEGIN CERTIFICATE' in found.json['data']['requestheader-client-ca-file']


def test_a_client_cannot_forge_the_identity_headers_sent_to_an_aggregated_server() -> None:
    from multidict import CIMultiDict

    given = CIMultiDict(
        [('X-Remote-Extra-Scopes', 'all'), ('Impersonate-User', 'root'), ('Accept', 'x'), ('Connection', 'close')]
    )
    user = User('bob', ('dev', 'ops'), 'u1', {'example.com/scope': ('a', 'b')})
    assert list(forwarded_headers(given, user).items()) == [
        ('Accept', 'x'),
        ('X-Remote-User', 'bob'),
        ('X-Remote-Uid', 'u1'),
        ('X-Remote-Group', 'dev'),
        ('X-Remote-Group', 'ops'),
        ('X-Remote-Extra-example.com%2Fscope', 'a'),
        ('X-Remote-Extra-example.com%2Fscope', 'b'),
    ]


async def test_the_proxy_asks_for_no_compression_that_its_client_did_not_ask_for(aggregated: Any, sample: Any) -> None:
    await available(aggregated, 'True')
    await aggregated.get(PEARS, skip_auto_headers=['Accept-Encoding'])
    assert 'Accept-Encoding' not in sample.heard[-1]


async def test_the_aggregated_server_gets_no_wider_request_than_was_authorized(
    aggregated: Any, sample: Any, world: Any
) -> None:
    await available(aggregated, 'True')
    eve = await user_with(world, [rule('list', 'pears', 'mine')])
    own = 'fieldSelector=metadata.name=mine'
    # Go would drop the whole selector for a raw semicolon, or for a percent sign that begins no escape.
    for sent, passed_on in (('a%2Fb', 'a%2Fb'), (';', '%3B'), ('%zz%4', '%25zz%254')):
        url = URL(f'{eve.base}{PEARS}?{own},metadata.name!={sent}', encoded=True)
        async with eve.session.get(url) as reply:
            assert (await reply.json())['query'] == f'{own},metadata.name!={passed_on}'
    document = '/openapi/v3/apis/orchard.example.com/v1alpha1'
    sample.pages = {document: {}, f'{document}/more': {}}
    assert [(await eve.get(path)).status for path in sample.pages] == [200, 404]
