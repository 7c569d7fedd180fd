"""Answers in protobuf: objects, lists, watches and errors, and when JSON is sent instead."""

import threading

import orjson

from kapi.errors import Denied
from kapi.schemas import protoencode
from kapi.schemas.protobuf import decode
from kapi.server.negotiation import JSON, PROTOBUF
from kapi.server.respond import LONG_BYTES
from kcore.protobuf import by_number, fields
from tests.support.kapi.crd.fixtures import Custom, acting, definition

CM = '/api/v1/namespaces/default/configmaps'
AS = ';g=meta.k8s.io;v=v1;as='
METADATA = f'{PROTOBUF}{AS}PartialObjectMetadata'
METADATA_LIST = f'{PROTOBUF}{AS}PartialObjectMetadataList'


async def ask(api, path, accept=PROTOBUF, method='GET', body=None):
    async with api.session.request(method, api.base + path, json=body, headers={'Accept': accept}) as reply:
        return reply.status, reply.headers['Content-Type'], await reply.read()


def items_of(body):
    """The list's kind, its resourceVersion and its items."""
    envelope = by_number(body[4:])
    (_, _, meta), *items = fields(envelope[2])
    return by_number(envelope[1])[2].decode(), by_number(meta)[2].decode(), [item for _, _, item in items]


async def event(reply):
    found = by_number(await reply.content.readexactly(int.from_bytes(await reply.content.readexactly(4))))
    return found[1].decode(), by_number(found[2])[1]


async def test_protobuf_objects_lists_reviews_and_statuses_equal_their_json(api):
    for name in 'abc':
        made = await ask(api, CM, method='POST', body={'metadata': {'name': name}, 'data': {'k': name * 100_000}})
        assert (*made[:2], decode(made[2])) == (201, PROTOBUF, (await api.get(f'{CM}/{name}')).json)
    for query in ('?limit=1', ''):
        listed = (await api.get(CM + query)).json
        expected = [protoencode.message(item | {'apiVersion': 'v1', 'kind': 'ConfigMap'}) for item in listed['items']]
        version = listed['metadata']['resourceVersion']
        assert items_of((await ask(api, CM + query))[2]) == ('ConfigMapList', version, expected)
    kind, _, partial = items_of((await ask(api, CM, METADATA_LIST))[2])
    assert (kind, [*map(fields, partial)]) == ('PartialObjectMetadataList', [fields(item)[:1] for item in expected])
    review = await ask(api, '/apis/authentication.k8s.io/v1/selfsubjectreviews', method='POST', body={})
    assert decode(review[2])['status']['userInfo']['username'] == 'admin'
    assert decode((await ask(api, f'{CM}/a', method='DELETE'))[2])['status'] == 'Success'
    status, media, body = await ask(api, f'{CM}/a')
    assert (status, media, decode(body)) == (404, PROTOBUF, (await api.get(f'{CM}/a')).json)


async def test_a_refusal_with_details_of_wrong_types_stays_json(world, api):
    def refuse(_):
        raise Denied('no', reason='', details={'name': 1, 'causes': 'x'}, code=403)

    world.server.on_request = refuse
    assert (await ask(api, CM))[:2] == (403, JSON)


async def test_a_change_is_encoded_once_for_all_watchers(api, monkeypatch):
    encoded = []
    message = protoencode.message
    monkeypatch.setattr(protoencode, 'message', lambda obj, gates: encoded.append(obj) or message(obj, gates))
    path = f'{api.base}{CM}?watch=1&sendInitialEvents=true&resourceVersionMatch=NotOlderThan&allowWatchBookmarks=1'
    options = {'headers': {'Accept': PROTOBUF}}
    async with api.session.get(path, **options) as one, api.session.get(path, **options) as other:
        assert one.headers['Content-Type'] == f'{PROTOBUF};stream=watch'
        for reply in (one, other):
            kind, body = await event(reply)
            assert (kind, [*decode(body)['metadata']['annotations']]) == ('BOOKMARK', ['k8s.io/initial-events-end'])
        encoded.clear()
        made = (await api.post(CM, {'metadata': {'name': 'a'}})).json
        for reply in (one, other):
            kind, body = await event(reply)
            assert (kind, decode(body)) == ('ADDED', made)
    assert encoded == [made]


async def test_a_custom_resource_is_sent_as_protobuf_only_as_metadata(world, api):
    async with acting(world.server):
        custom = Custom(api)
        await custom.declare(definition())
        made = (await custom.create()).json
    path = f'/apis/{made["apiVersion"]}/namespaces/default/{definition()["spec"]["names"]["plural"]}/x'
    assert (await ask(api, path))[:2] == (406, PROTOBUF)
    assert orjson.loads((await ask(api, path, f'{PROTOBUF}, {JSON}'))[2]) == made
    partial = {'apiVersion': 'meta.k8s.io/v1', 'kind': 'PartialObjectMetadata', 'metadata': made['metadata']}
    assert await ask(api, path, METADATA) == (200, PROTOBUF, protoencode.encode(partial))


async def test_the_audit_log_has_a_protobuf_list_and_an_error_as_json(serve, tmp_path):
    policy = tmp_path / 'policy.yaml'
    log = tmp_path / 'audit.log'
    policy.write_text('{apiVersion: audit.k8s.io/v1, kind: Policy, rules: [{level: RequestResponse}]}')
    async with serve(audit_policy_file=policy, audit_log_path=log) as world:
        api = await world.user('admin', 'system:masters')
        for path in (CM, f'{CM}/none'):
            assert (await ask(api, path))[1] == PROTOBUF
    events = [e for e in map(orjson.loads, log.read_bytes().splitlines()) if e['stage'] == 'ResponseComplete']
    assert [e['responseObject']['kind'] for e in events] == ['ConfigMapList', 'Status']


async def test_a_streaming_list_of_metadata_ends_with_its_bookmark(api):
    path = f'{CM}?watch=1&sendInitialEvents=true&resourceVersionMatch=NotOlderThan&allowWatchBookmarks=true'
    async with api.watch(path, headers={'Accept': f'{JSON}{AS}PartialObjectMetadata'}) as line:
        mark = (await line())['object']
    assert mark['kind'] == 'PartialObjectMetadata'
    assert mark['metadata']['annotations'] == {'k8s.io/initial-events-end': 'true'}
    async with api.session.get(api.base + path, headers={'Accept': METADATA}) as reply:
        kind, body = await event(reply)
    assert kind == 'BOOKMARK'
    assert b'PartialObjectMetadata' in body
    assert b'k8s.io/initial-events-end' in body


async def test_a_long_object_has_each_form_and_is_encoded_once_off_the_event_loop(api, monkeypatch):
    on_loop = []
    message = protoencode.message

    def noting(obj, gates):
        if 'data' in obj:
            on_loop.append(threading.current_thread() is threading.main_thread())
        return message(obj, gates)

    made = (await api.post(CM, {'metadata': {'name': 'a'}, 'data': {'k': 'x' * 3 * LONG_BYTES}})).json
    monkeypatch.setattr(protoencode, 'message', noting)
    for _ in range(2):
        status, media, body = await ask(api, f'{CM}/a')
        assert (status, media, decode(body)) == (200, PROTOBUF, made)
    assert len(items_of((await ask(api, CM))[2])[2]) == 1
    assert on_loop == [False]
    table = orjson.loads((await ask(api, f'{CM}/a', f'{JSON}{AS}Table'))[2])
    assert table['rows'][0]['cells'][0] == 'a'
    for media in (PROTOBUF, 'application/yaml'):
        assert (await ask(api, f'{CM}/a', f'{media}{AS}PartialObjectMetadataList'))[0] == 406
