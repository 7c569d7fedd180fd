"""Several versions, several API servers: what is stored once is seen everywhere in the version that was asked for."""

import base64
import contextlib
import ssl
import threading
from collections.abc import AsyncIterator
from types import SimpleNamespace
from typing import Any

import orjson
import pytest
from aiohttp import web

from kapi.crd.webhook import converted_objects
from kapi.storage.codec import encode
from kapi.storage.urls import open_storage
from tests.support.wire import awkward_json

CRDS = '/apis/apiextensions.k8s.io/v1/customresourcedefinitions'
conformance = pytest.mark.conformance
NAME = 'crontabs.stable.example.com'
V1 = '/apis/stable.example.com/v1/namespaces/default/crontabs'
V2 = '/apis/stable.example.com/v2/namespaces/default/crontabs'


def convert(obj: dict[str, Any], version: str) -> dict[str, Any]:
    """Convert an object between v1, which has `hostAndPort: h:p`, and v2, which has `host` and `port`."""
    made = {**obj, 'apiVersion': version}
    if version.endswith('v2') and 'hostAndPort' in obj:
        made['host'], _, made['port'] = made.pop('hostAndPort').partition(':')
    elif version.endswith('v1') and 'host' in obj:
        made['hostAndPort'] = f'{made.pop("host")}:{made.pop("port")}'
    return made


@pytest.fixture
async def webhook(authority: Any) -> AsyncIterator[SimpleNamespace]:
    """A conversion webhook on a TLS socket; `.asked` lists the number of objects of each review.

    Its other attributes replace fields of what it returns.
    """
    asked: list[int] = []
    state = SimpleNamespace(asked=asked, fields={}, metadata={}, response={}, review={})

    async def answer(request: web.BaseRequest) -> web.StreamResponse:
        review = orjson.loads(await request.read())['request']
        asked.append(len(review['objects']))
        done = [convert(o, review['desiredAPIVersion']) for o in review['objects']]
        done = [obj | state.fields | {'metadata': obj['metadata'] | state.metadata} for obj in done]
        response = {'uid': review['uid'], 'result': {'status': 'Success'}, 'convertedObjects': done} | state.response
        body = {'apiVersion': 'apiextensions.k8s.io/v1', 'kind': 'ConversionReview', 'response': response}
        body |= state.review
        return await awkward_json(request, body)

    tls = ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER)
    tls.load_cert_chain(*authority.issue('server', 'kubernetes'))
    runner = web.ServerRunner(web.Server(answer))
    await runner.setup()
    await web.TCPSite(runner, '127.0.0.1', 0, ssl_context=tls).start()
    state.url = f'https://127.0.0.1:{runner.addresses[0][1]}/convert'
    state.ca = base64.b64encode((authority.directory / 'ca.crt').read_bytes()).decode()
    yield state
    await runner.cleanup()


def two_versions(crd: dict[str, Any], webhook: SimpleNamespace | None = None) -> dict[str, Any]:
    text = {'type': 'string'}
    one = {'type': 'object', 'properties': {'hostAndPort': text}}
    two = {'type': 'object', 'properties': {'host': text, 'port': text}}
    if webhook is None:
        one = two = {'type': 'object', 'x-kubernetes-preserve-unknown-fields': True}
    crd['spec']['versions'] = [
        {'name': 'v1', 'served': True, 'storage': True, 'schema': {'openAPIV3Schema': one}},
        {
            'name': 'v2',
            'served': True,
            'storage': False,
            'schema': {'openAPIV3Schema': two},
            'selectableFields': [{'jsonPath': '.host'}] if webhook else [],
        },
    ]
    if webhook is not None:
        config = {'url': webhook.url, 'caBundle': webhook.ca}
        crd['spec']['conversion'] = {
            'strategy': 'Webhook',
            'webhook': {'clientConfig': config, 'conversionReviewVersions': ['v1']},
        }
    return crd


@conformance('CustomResourceConversionWebhook [Privileged:ClusterAdmin] should be able to convert from CR v1 to CR v2')
async def test_should_be_able_to_convert_from_cr_v1_to_cr_v2(custom: Any, define: Any, webhook: Any) -> None:
    await custom.declare(two_versions(define(), webhook))
    assert (await custom.api.post(V1, custom.obj('x', hostAndPort='h:1'))).status == 201
    seen = (await custom.api.get(f'{V2}/x')).json
    assert (seen['apiVersion'], seen['host'], seen['port']) == ('stable.example.com/v2', 'h', '1')
    seen['port'] = '2'
    assert (await custom.api.put(f'{V2}/x', seen)).json['port'] == '2'
    assert (await custom.api.get(f'{V1}/x')).json['hostAndPort'] == 'h:2'


@conformance(
    'CustomResourceConversionWebhook [Privileged:ClusterAdmin] should be able to convert a non homogeneous list of CRs'
)
async def test_should_be_able_to_convert_a_non_homogeneous_list_of_crs(custom: Any, define: Any, webhook: Any) -> None:
    crd = await custom.declare(two_versions(define(), webhook))
    await custom.api.post(V1, custom.obj('a', hostAndPort='a:1'))
    crd['spec']['versions'][0]['storage'] = False
    crd['spec']['versions'][1]['storage'] = True
    changed = await custom.api.put(f'{CRDS}/{NAME}', crd)
    assert changed.json['status']['storedVersions'] == ['v1', 'v2']
    await custom.api.post(V2, custom.obj('b', apiVersion='stable.example.com/v2', host='b', port='2'))
    webhook.asked.clear()
    assert [i['hostAndPort'] for i in (await custom.api.get(V1)).json['items']] == ['a:1', 'b:2']
    assert [i['host'] for i in (await custom.api.get(V2)).json['items']] == ['a', 'b']
    assert webhook.asked == [1, 1]


async def test_a_list_is_converted_in_one_webhook_call(custom: Any, define: Any, webhook: Any) -> None:
    await custom.declare(two_versions(define(), webhook))
    for i in range(5):
        await custom.api.post(V1, custom.obj(f'x{i}', hostAndPort=f'h{i}:1'))
    webhook.asked.clear()
    for _ in range(2):
        assert len((await custom.api.get(V2)).json['items']) == 5
    assert webhook.asked == [5, 5]


async def test_consistent_reads_call_the_webhook_again_and_cached_reads_do_not(custom, define, webhook):
    await custom.declare(two_versions(define(), webhook))
    rv = (await custom.api.post(V1, custom.obj('x', hostAndPort='h:1'))).json['metadata']['resourceVersion']
    await custom.api.get(f'{V2}/x')
    consistent = ('/x', '', '?limit=1', '?fieldSelector=host=h', '?labelSelector=!other')
    cached = ('/x?resourceVersion=0', '?resourceVersion=0', f'?resourceVersion={rv}')

    webhook.fields = {'port': 'upgraded'}
    for query in (*consistent, *cached):
        assert ('upgraded' in (await custom.api.get(V2 + query)).text) == (query in consistent), query
    assert (await custom.api.patch(f'{V2}/x', {})).json['port'] == 'upgraded'

    webhook.response = {'result': {'status': 'Failure'}}
    for query in (*consistent, *cached):
        assert (await custom.api.get(V2 + query)).status == (500 if query in consistent else 200), query
    assert (await custom.api.delete(f'{V2}/x')).status == 500
    assert (await custom.api.get(f'{V1}/x')).status == 200


async def test_selectors_and_watches_of_metadata_see_the_labels_of_the_webhook(custom, define, webhook):
    await custom.declare(two_versions(define(), webhook))
    for name in 'abcdef':
        await custom.api.post(V1, custom.obj(name, hostAndPort=f'{name}:1'))
    webhook.metadata = {'labels': {'a': 'b'}}
    first = (await custom.api.get(f'{V2}?labelSelector=a=b&limit=1')).json
    assert ([item['host'] for item in first['items']], webhook.asked) == (['a'], [4])
    rest = (await custom.api.get(f'{V2}?labelSelector=a=b&limit=5&continue={first["metadata"]["continue"]}')).json
    assert ([item['host'] for item in rest['items']], rest['metadata']['continue']) == ([*'bcdef'], '')
    accept = {'Accept': 'application/json;as=PartialObjectMetadata;g=meta.k8s.io;v=v1'}
    async with custom.api.watch(f'{V2}?watch=true&labelSelector=a=b', headers=accept) as event:
        await custom.api.post(V1, custom.obj('g', hostAndPort='g:1'))
        assert [(await event())['object']['metadata']['labels'] for _ in range(7)] == [{'a': 'b'}] * 7


async def test_a_list_of_many_bytes_is_converted_in_several_calls(custom, define, webhook):
    await custom.declare(two_versions(define(), webhook))
    for name in 'abcde':
        body = {'apiVersion': 'stable.example.com/v1', 'kind': 'CronTab', 'metadata': {'name': name}}
        assert (await custom.api.post(V1, body | {'hostAndPort': 'h' * 200_000 + f':{name}'})).status == 201
    webhook.asked.clear()
    assert [item['port'] for item in (await custom.api.get(V2)).json['items']] == [*'abcde']
    assert webhook.asked == [2, 2, 1]


@pytest.mark.parametrize(('added_bytes', 'is_on_the_loop'), [(900_000, True), (1_100_000, False)])
async def test_only_a_long_response_is_checked_in_a_thread(
    custom, define, webhook, monkeypatch, *, added_bytes, is_on_the_loop
):
    await custom.declare(two_versions(define(), webhook))
    body = {'apiVersion': 'stable.example.com/v1', 'kind': 'CronTab', 'metadata': {'name': 'a'}, 'hostAndPort': 'h:1'}
    assert (await custom.api.post(V1, body)).status == 201
    threads = []

    def noting_its_thread(review, response):
        threads.append(threading.current_thread())
        return converted_objects(review, response)

    monkeypatch.setattr('kapi.crd.webhook.converted_objects', noting_its_thread)
    webhook.fields = {'pruned': 'x' * added_bytes}

    assert (await custom.api.get(f'{V2}/a')).json['port'] == '1'
    assert [thread is threading.current_thread() for thread in threads] == [is_on_the_loop]


async def test_a_watch_and_a_field_selector_see_the_converted_object(custom: Any, define: Any, webhook: Any) -> None:
    await custom.declare(two_versions(define(), webhook))
    await custom.api.post(V1, custom.obj('a', hostAndPort='a:1'))
    await custom.api.post(V1, custom.obj('b', hostAndPort='b:1'))
    listed = await custom.api.get(f'{V2}?fieldSelector=host=b')
    assert [i['metadata']['name'] for i in listed.json['items']] == ['b']
    async with custom.api.watch(f'{V2}?watch=true&fieldSelector=host=a') as event:
        assert (await event())['object']['host'] == 'a'
        await custom.api.patch(f'{V1}/a', {'hostAndPort': 'c:1'})
        assert (await event())['type'] == 'DELETED'


async def test_a_manager_that_applies_in_another_version_does_not_conflict_with_itself(
    custom: Any, define: Any
) -> None:
    await custom.declare(two_versions(define()))
    old = {**custom.obj('x'), 'spec': {'a': '1', 'gone': '1'}}
    new = {**old, 'apiVersion': 'stable.example.com/v2', 'spec': {'a': '2'}}
    assert (await custom.api.patch(f'{V1}/x?fieldManager=flux', old, 'apply-patch')).status == 201
    applied = await custom.api.patch(f'{V2}/x?fieldManager=flux', new, 'apply-patch')
    assert (applied.status, applied.json['spec']) == (200, {'a': '2'})
    assert [e['apiVersion'] for e in applied.json['metadata']['managedFields']] == ['stable.example.com/v2']


WRONG = (
    ('metadata', {'name': 'other'}, 'must have the same name: x != other'),
    ('metadata', {'labels': ['a']}, 'metadata.labels: must be an object'),
    ('metadata', {'labels': {'a': 'b c'}}, 'metadata.labels: Invalid value: "b c"'),
    ('metadata', {'annotations': {'a': 1}}, 'metadata.annotations.a: must be a string'),
    ('metadata', {'annotations': {'a': None}}, 'is null'),
    ('metadata', {'annotations': {'a': 'x' * 2**18}}, 'Too long'),
    ('fields', {'kind': 'Other'}, 'invalid kind (expected CronTab, received Other)'),
    ('response', {'result': 'Success'}, 'response.result: must be an object'),
    ('response', {'convertedObjects': []}, 'returned 0 objects, expected 1'),
    ('response', {'uid': 'other'}, 'got "other"'),
    ('review', {'kind': None}, 'expected webhook response of apiextensions.k8s.io/v1, Kind=ConversionReview'),
)


async def test_a_wrong_response_of_the_webhook_fails_the_request(custom: Any, define: Any, webhook: Any) -> None:
    await custom.declare(two_versions(define(), webhook))
    await custom.api.post(V1, custom.obj('x', hostAndPort='h:1'))
    for part, change, text in WRONG:
        setattr(webhook, part, change)
        refused = await custom.api.get(f'{V2}/x')
        assert refused.status == 500, text
        assert refused.json['message'].startswith('conversion webhook for stable.example.com/v1, Kind=CronTab ')
        assert text in refused.json['message']
        setattr(webhook, part, {})


async def test_a_v1beta1_response_needs_neither_its_type_nor_the_uid(custom: Any, define: Any, webhook: Any) -> None:
    crd = two_versions(define(), webhook)
    crd['spec']['conversion']['webhook']['conversionReviewVersions'] = ['v1beta1']
    await custom.declare(crd)
    await custom.api.post(V1, custom.obj('x', hostAndPort='h:1'))
    webhook.review = {'apiVersion': None, 'kind': None}
    webhook.response = {'uid': None}
    assert (await custom.api.get(f'{V2}/x')).json['host'] == 'h'


async def test_a_converted_object_is_pruned_and_keeps_its_metadata(custom: Any, define: Any, webhook: Any) -> None:
    await custom.declare(two_versions(define(), webhook))
    made = (await custom.api.post(V1, custom.obj('x', hostAndPort='h:1'))).json
    webhook.fields = {'unknown': 1, 'port': None}
    webhook.metadata = {'generation': 9, 'managedFields': None, 'annotations': {}, 'labels': {'a': 'b'}}
    seen = (await custom.api.get(f'{V2}/x')).json
    assert seen['metadata'] == made['metadata'] | {'labels': {'a': 'b'}}
    assert seen.keys() == {'apiVersion', 'kind', 'metadata', 'host'}


async def test_without_a_webhook_a_version_hides_the_fields_that_it_lacks(custom: Any, define: Any) -> None:
    crd = two_versions(define())
    crd['spec']['versions'][1]['schema'] = {'openAPIV3Schema': {'type': 'object'}}
    await custom.declare(crd)
    await custom.api.post(V1, custom.obj('x', {'a': 1}))
    assert (await custom.api.get(f'{V2}/x')).json.keys() == {'apiVersion', 'kind', 'metadata'}
    assert (await custom.api.get(f'{V1}/x')).json['spec'] == {'a': 1}


@pytest.mark.parametrize('wrong', [{'kind': 'Other'}, {'apiVersion': 'apps/v1'}])
async def test_an_object_stored_with_a_wrong_type_can_be_listed_and_deleted(custom, define, webhook, world, wrong):
    await custom.declare(two_versions(define(), webhook))
    made = (await custom.api.post(V1, custom.obj('x', hostAndPort='h:1'))).json

    async def damaged(entry):
        return encode(made | wrong)

    await world.server.cache.update('/registry/stable.example.com/crontabs/default/x', damaged)
    (listed,) = (await custom.api.get(V1)).json['items']
    assert (listed['apiVersion'], listed['kind'], webhook.asked) == (made['apiVersion'], made['kind'], [])
    assert (await custom.api.delete(f'{V2}/x')).status == 200


async def test_policies_for_another_version_see_and_change_the_converted_object(
    custom: Any, define: Any, webhook: Any
) -> None:
    await custom.declare(two_versions(define(), webhook))
    group = '/apis/admissionregistration.k8s.io/v1'
    match = {
        'resourceRules': [
            {
                'operations': ['*'],
                'apiGroups': ['stable.example.com'],
                'apiVersions': ['v2'],
                'resources': ['crontabs'],
            }
        ]
    }
    told = "object.host + ' as ' + request.kind.version + ' for ' + request.requestKind.version"
    judged = {'validations': [{'expression': "object.host != 'bad'", 'messageExpression': told}]}
    changed = {
        'mutations': [
            {
                'patchType': 'ApplyConfiguration',
                'applyConfiguration': {'expression': 'Object{port: "9"}'},
            }
        ],
        'reinvocationPolicy': 'Never',
    }
    for kind, spec in (('mutating', changed), ('validating', judged)):
        bound = {'policyName': 'p', **({'validationActions': ['Deny']} if kind == 'validating' else {})}
        policy = {'metadata': {'name': 'p'}, 'spec': {'matchConstraints': match, **spec}}
        for plural, body in (('policies', policy), ('policybindings', {'metadata': {'name': 'b'}, 'spec': bound})):
            made = await custom.api.post(f'{group}/{kind}admission{plural}', body)
            assert made.status == 201, made.text
        await custom.api.get(f'{group}/{kind}admissionpolicybindings')
    assert (await custom.api.post(V1, custom.obj('x', hostAndPort='h:1'))).json['hostAndPort'] == 'h:9'
    refused = await custom.api.post(V1, custom.obj('y', hostAndPort='bad:1'))
    assert (refused.status, refused.json['message'].rpartition(': ')[2]) == (422, 'bad as v2 for v1')


async def test_without_a_webhook_only_the_version_changes(custom: Any, define: Any) -> None:
    await custom.declare(two_versions(define()))
    await custom.api.post(V1, custom.obj('x', {'a': 1}))
    seen = (await custom.api.get(f'{V2}/x')).json
    assert (seen['apiVersion'], seen['spec']) == ('stable.example.com/v2', {'a': 1})
    patched = await custom.api.patch(f'{V2}/x', {'spec': {'a': 2}})
    assert patched.json['apiVersion'] == 'stable.example.com/v2'
    assert (await custom.api.get(f'{V1}/x')).json['spec'] == {'a': 2}


async def test_objects_of_a_removed_version_are_served_with_a_warning_until_they_are_rewritten(custom, define) -> None:
    first, second = (await custom.declare(two_versions(define())))['spec']['versions']
    for name in ('x', 'y'):
        await custom.api.post(V1, custom.obj(name, {'a': 1}))
    second['storage'] = True
    await custom.api.patch(f'{CRDS}/{NAME}', {'spec': {'versions': [first | {'storage': False}, second]}})
    await custom.api.patch(f'{CRDS}/{NAME}/status', {'status': {'storedVersions': ['v2']}})
    assert 'Warning' not in (await custom.api.get(V2)).headers
    assert (await custom.api.patch(f'{CRDS}/{NAME}', {'spec': {'versions': [second]}})).status == 200
    assert (await custom.api.delete(f'{V2}/y')).status == 200
    listed = await custom.api.get(V2)
    assert 'default/x is stored as stable.example.com/v1' in listed.headers['Warning']
    (kept,) = listed.json['items']
    assert kept['spec'] == {'a': 1}
    await custom.api.put(f'{V2}/x', kept)
    assert 'Warning' not in (await custom.api.get(V2)).headers


async def test_two_api_servers_on_one_store_agree_at_once(serve: Any, crd_tools: Any, env: Any) -> None:
    storage = open_storage('memory://', env)
    async with contextlib.AsyncExitStack() as stack:
        first = await stack.enter_async_context(serve(storage))
        second = await stack.enter_async_context(serve(storage))
        await stack.enter_async_context(crd_tools.acting(first.server))
        await stack.enter_async_context(crd_tools.acting(second.server))
        one = crd_tools.Custom(await first.user('admin', 'system:masters'))
        two = crd_tools.Custom(await second.user('admin', 'system:masters'))
        await one.declare(crd_tools.definition())
        assert (await two.create({'a': 1})).status == 201
        assert (await one.api.get(f'{one.path}/x')).json['spec'] == {'a': 1}
        assert (await one.api.get(f'{CRDS}/{NAME}')).json == (await two.api.get(f'{CRDS}/{NAME}')).json
