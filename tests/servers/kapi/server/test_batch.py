"""A batch of writes is served as its items would be one by one, and a bad batch changes nothing."""

from __future__ import annotations

import io
import random

import msgpack
import orjson
import pytest

from kcore.contracts import batch

PODS = '/api/v1/namespaces/default/pods'
EVENTS = '/api/v1/namespaces/default/events'
SCHEDULER = 'system:kube-scheduler'
SPEC = {'containers': [{'name': 'c', 'image': 'busybox'}]}


def item(method, path, body, *, media='application/json', cause=''):
    return batch.Item(method, path, media, cause, orjson.dumps(body))


def event(name, cause=''):
    return item('POST', EVENTS, {'metadata': {'name': name}, 'involvedObject': {'namespace': 'default'}}, cause=cause)


def pod(name, path=PODS, spec=SPEC):
    return item('POST', path, {'metadata': {'name': name}, 'spec': spec})


async def post(api, body, media=batch.MEDIA_TYPE):
    async with api.session.post(api.base + batch.PATH, data=body, headers={'Content-Type': media}) as response:
        return response.status, await response.read()


async def results_of(api, items):
    status, body = await post(api, msgpack.packb(items))
    assert status == 200, body
    return sorted(batch.Result(*row) for row in msgpack.Unpacker(io.BytesIO(body)))


async def test_each_item_gets_the_refusal_of_a_plain_request_and_the_others_are_stored(api):
    await api.post(EVENTS, event('taken').body)
    refused = [
        event('taken'),
        pod('invalid', spec={}),
        pod('homeless', path='/api/v1/namespaces/absent/pods'),
        item('PATCH', f'{EVENTS}/taken', {}, media='text/plain'),
        item('DELETE', f'{PODS}/absent', {}),
        event('broken')._replace(body=b'{'),
    ]
    patch = item('PATCH', f'{EVENTS}/taken', {'count': 2}, media='application/merge-patch+json')
    *refusals, accepted = await results_of(api, [*refused, patch])
    for sent, result in zip(refused, refusals, strict=True):
        plain = await api.call(sent.method, sent.path, sent.body, content_type=sent.content_type)
        assert plain.status >= 400
        assert (result.status, result.body.decode()) == (plain.status, plain.text)
    assert accepted.status == 200
    assert orjson.loads(accepted.body) == (await api.get(f'{EVENTS}/taken')).json


async def test_each_item_is_authorized_and_audited_with_its_own_cause(serve, tmp_path):
    policy = tmp_path / 'policy.yaml'
    policy.write_text('{omitStages: [RequestReceived], rules: [{level: Request}]}')
    log = tmp_path / 'audit.log'
    async with serve(audit_policy_file=policy, audit_log_path=log) as world:
        items = [event('a', cause='{"reconcile":"1"}'), event('b'), pod('c')]
        results = await results_of(await world.user(SCHEDULER), items)
    assert [result.status for result in results] == [201, 201, 403]
    lines = [orjson.loads(line) for line in log.read_bytes().splitlines()]
    assert len({line['auditID'] for line in lines}) == 3
    assert {line['user']['username'] for line in lines} == {SCHEDULER}
    assert sorted(line['requestURI'] for line in lines) == [EVENTS, EVENTS, PODS]
    causes = {
        line['requestObject']['metadata']['name']: line['annotations'].get('kubeling.dev/cause')
        for line in lines
        if line['requestURI'] == EVENTS
    }
    assert causes == {'a': '{"reconcile":"1"}', 'b': None}


async def test_a_quota_holds_among_the_items_of_a_batch(api):
    quotas = '/api/v1/namespaces/default/resourcequotas'
    await api.post('/api/v1/namespaces/default/serviceaccounts', {'metadata': {'name': 'default'}})
    await api.post(quotas, {'metadata': {'name': 'q'}, 'spec': {'hard': {'pods': '3'}}})
    await api.patch(f'{quotas}/q/status', {'status': {'hard': {'pods': '3'}, 'used': {'pods': '0'}}})
    results = await results_of(api, [pod(f'p{n}') for n in range(10)])
    assert sorted(result.status for result in results) == [201] * 3 + [403] * 7


async def test_items_are_written_in_their_order(world):
    results = await results_of(await world.user(SCHEDULER), [event(f'e{n}') for n in range(batch.ITEMS_MAX)])
    versions = [int(orjson.loads(result.body)['metadata']['resourceVersion']) for result in results]
    assert versions == sorted(versions)


@pytest.mark.parametrize('name', ['', 'alice'])
async def test_an_ordinary_user_may_send_no_batch(world, name):
    status, _ = await post(await world.user(name), msgpack.packb([event('e')]))
    assert status == 403


async def test_a_bad_batch_is_refused_as_a_whole(api):
    good = event('e')
    not_a_write = 'item 1 is not a write of one pod or Event'
    for rows, code, text in (
        ([], 400, 'at least one item'),
        ([good] * 65, 413, 'the batch has 65 items, the limit is 64'),
        ([good, good[:4]], 400, 'item 1 must be an array'),
        ([good, good._replace(body='text')], 400, 'item 1 must be an array'),
        ([good, good._replace(method='GET')], 400, not_a_write),
        ([good, good._replace(method='DELETE')], 400, not_a_write),
        ([good, good._replace(path=f'{PODS}/p/exec')], 400, not_a_write),
        ([good, good._replace(path=batch.PATH)], 400, not_a_write),
    ):
        status, body = await post(api, msgpack.packb(rows))
        assert status == code
        assert text in body.decode()
    assert (await post(api, msgpack.packb([good]), 'application/json'))[0] == 415
    assert (await api.get(EVENTS)).json['items'] == []


async def test_a_damaged_batch_causes_no_server_error(api):
    rng = random.Random(1)
    whole = msgpack.packb([event('a', cause='{}'), item('DELETE', f'{PODS}/p', {})])
    for position in range(len(whole)):
        status, body = await post(api, whole[:position] + rng.randbytes(1) + whole[position + 1 :])
        assert status in {200, 400}, body
        if status == 200:
            assert max(batch.Result(*row).status for row in msgpack.Unpacker(io.BytesIO(body))) < 500
