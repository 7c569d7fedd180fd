"""The JSON gateway gives etcd's answers, and both ways into the etcd API have etcd's limits."""

import base64
import json
import re
import ssl

import httpx
import pytest

from kcore.etcd.client import Client
from kcore.ip import split_address
from kcore.network.grpc.status import GrpcError
from tests.support.etcd import running


def refusal(status: int, code: int, text: str) -> tuple[int, str]:
    return status, json.dumps({'error': text, 'code': code, 'message': text}, separators=(',', ':'))


def mismatch(what: str, go_type: str) -> tuple[int, str]:
    return refusal(400, 3, f'json: cannot unmarshal {what} into Go value of type {go_type}')


KV = '{"key":"YQ==","create_revision":"2","mod_revision":"2","version":"1","value":"/+8="}'
TXN = (
    '{"compare":[{"key":"YQ==","target":"CREATE","createRevision":0,"result":1}],'
    '"success":[{"requestPut":{"key":"YQ==","prev_kv":true}},{"request_delete_range":{"key":"eA=="}}]}'
)
ANSWERS = [
    ('kv/put', '{"key":"YQ==","value":"/+\\n8="}', (200, '{"header":{"revision":"2"}}')),
    (
        'kv/range', '{"key":"YQ==","unknown":1,"rangeEnd":"Yg==","limit":"1","sort_order":"DESCEND","revision":null}',
        (200, f'{{"header":{{"revision":"2"}},"kvs":[{KV}],"count":"1"}}'),
    ),
    (
        'kv/txn', TXN,
        (200, '{"header":{"revision":"3"},"succeeded":true,"responses":[{"response_put":{"header":{"revision":"3"},'
              f'"prev_kv":{KV}}}}},{{"response_delete_range":{{"header":{{"revision":"3"}}}}}}]}}'),
    ),
    ('kv/range', '', refusal(400, 3, 'etcdserver: key is not provided')),
    ('kv/range', '{"key":"YQ"}', refusal(400, 3, 'illegal base64 data at input byte 0')),
    ('kv/range', '{"key":"YWJj-_-_"}', refusal(400, 3, 'illegal base64 data at input byte 4')),
    ('kv/range', '{"key":1}', mismatch('number', '[]uint8')),
    ('kv/range', '{"limit":1.5}', mismatch('number 1.5', 'int64')),
    ('kv/range', '{"limit":"9223372036854775808"}', mismatch('number 9223372036854775808', 'int64')),
    ('kv/range', '{"keys_only":"true"}', mismatch('string', 'bool')),
    ('kv/range', '[]', mismatch('array', 'map[string]json.RawMessage')),
    ('kv/compaction', '{"revision":9}', refusal(400, 11, 'etcdserver: mvcc: required revision is a future revision')),
    ('kv/nothing', '{}', (404, 'Not Found\n')),
    ('lease/grant', '{"TTL":3000,"ID":7}', (200, '{"header":{"revision":"3"},"ID":"7","TTL":"3000"}')),
    (
        'lease/keepalive', '{"ID":7,"x":"}\\"{"}\n{"ID":"9"}',
        (200, '{"result":{"header":{"revision":"3"},"ID":"7","TTL":"3000"}}\n'
              '{"result":{"header":{"revision":"3"},"ID":"9"}}\n'),
    ),
    ('kv/lease/revoke', '{"ID":9}', refusal(404, 5, 'etcdserver: requested lease not found')),
    ('kv/deleterange', '{"key":"YQ=="}', (200, '{"header":{"revision":"4"},"deleted":"1"}')),
    (
        'kv/put', json.dumps({'key': 'YQ==', 'value': base64.b64encode(bytes(2_100_000)).decode()}),
        refusal(429, 8, 'grpc: received message larger than max (2100008 vs. 2097152)'),
    ),
]  # fmt: skip


def comparable(text: str) -> str:
    """An answer without ids and terms. etcd 3.4 has the fields of an error in another order."""
    text = re.sub(r'("message":".*"),("code":\d+)', r'\2,\1', text)
    return re.sub(r'"(cluster|member)_id":"\d+",|,"raft_term":"\d+"', '', text)


@pytest.fixture(params=['ours', pytest.param('etcd', marks=pytest.mark.needs('etcd'))])
async def address(request, stores, tmp_path):
    if request.param == 'ours':
        yield (await stores(1)).addresses[1]
    else:
        with running(tmp_path) as etcd:
            yield etcd.addresses[0]


async def test_json_gets_the_answers_of_etcd_and_large_requests_its_refusals(address, env):
    tls = ssl.SSLContext(ssl.PROTOCOL_TLS_CLIENT)
    async with httpx.AsyncClient(base_url=f'http://{address}/v3/', trust_env=False, verify=tls, timeout=60) as web:
        for route, body, expected in ANSWERS:
            answer = await web.post(route, content=body)
            assert (answer.status_code, comparable(answer.text)) == expected, body[:100]
        watch = {'create_request': {'key': 'YQ==', 'start_revision': 1, 'filters': ['NOPUT']}}
        async with web.stream('POST', 'watch', json=watch) as answer:
            lines = answer.aiter_lines()
            assert json.loads(await anext(lines))['result']['created']
            deletion = {'type': 'DELETE', 'kv': {'key': 'YQ==', 'mod_revision': '4'}}
            assert json.loads(await anext(lines))['result']['events'] == [deletion]
            await web.post('kv/txn', json={'success': [{'request_put': {'key': 'YQ=='}}]})
            await web.post('kv/deleterange', json={'key': 'YQ=='})
            assert json.loads(await anext(lines))['result']['header']['revision'] == '6'
            await lines.aclose()
    client = await Client.connect(env, *split_address(address))
    try:
        await client.call('KV/Put', key=b'a', value=bytes(1_572_800))
        for size, code, text in ((1_572_850, 3, 'request is too large'), (3 << 20, 8, r'max \(3145736 vs. 2097152\)')):
            with pytest.raises(GrpcError, match=text) as e:
                await client.call('KV/Put', key=b'a', value=bytes(size))
            assert e.value.code == code
    finally:
        client.close()
