"""The JSON gateway gives etcd's answers, and both ways into the door have etcd's limits."""

from __future__ import annotations

import asyncio
import base64
import json
import random
import re
import ssl

import httpx
import pytest

from kcore.config import split_address
from kcore.etcd import messages as pb
from kcore.etcd.client import Client
from kcore.etcd.jsonform import from_json, to_json
from kcore.etcd.methods import METHODS
from kcore.network.grpc import calls
from kcore.network.grpc.status import Code, GrpcError
from kcore.network.http1 import Http1Connection
from kcore.network.http2.fields import Head
from kcore.network.http2.streams import Limits, Output, Stream
from kstore.door.gateway import JsonCall
from tests.etcd import running
from tests.support.wires import Wire, damaged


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


async def test_a_large_reply_becomes_json_in_many_turns_of_the_loop_and_counts_as_unsent():
    kvs = [{'key': b'%d' % n, 'version': n} for n in range(3_000)] + [{'value': bytes(40_000)}]
    reply = pb.TxnResponse(succeeded=True, responses=[{'response_put': {}}, {'response_range': {'kvs': kvs}}])

    def serve(path: bytes, call: calls.Call) -> None:
        call.on_message = lambda _: call.reply(reply.SerializeToString())

    server, wire, turns = calls.Server(serve), Wire(), 0

    class Connection(Http1Connection):
        def on_request(self, exchange, head) -> None:
            JsonCall(calls.Client(server, wire), exchange, head, METHODS['KV/Txn'], ()).start(b'')

    (connection := Connection()).connection_made(wire)
    connection.data_received(b'POST / HTTP/1.1\r\n\r\n')
    while not wire.written:
        assert server.unsent.used == reply.ByteSize()
        await asyncio.sleep(0)
        turns += 1
    connection.connection_lost(None)
    assert json.loads(wire.written.partition(b'\r\n\r\n')[2]) == to_json(reply)
    assert turns > 10
    assert server.unsent.used == 0


def call_with(method: str, pieces: list[bytes]) -> tuple[list[bytes], Code | None]:
    """The messages that a handler gets for a body, and the code of a refusal."""
    messages: list[bytes] = []

    def serve(path: bytes, call: calls.Call) -> None:
        call.streams_requests, call.on_message = METHODS[method].streams_requests, messages.append

    output = Output(Limits(window=1 << 30), lambda _: None)
    output.transport = Wire()
    stream, server = Stream(output, 1, None, is_received=False), calls.Server(serve, message_bytes_max=500_000)
    call = JsonCall(
        calls.Client(server, output.transport), stream, Head(b'POST', b'', b'', [], None), METHODS[method], ()
    )
    call.start(b'')
    for piece in pieces:
        call.on_data(piece)
    call.on_end(())
    assert server.received.used == 0
    return messages, call.code if call.is_closed else None


async def test_a_stream_of_json_is_cut_into_its_requests_however_it_arrives():
    body = b' {"x":"\\\\","ID":1}{"x":{"y":"\\"}"},"ID":2}\r\n{}\n'
    expected = [pb.LeaseKeepAliveRequest(ID=n).SerializeToString() for n in (1, 2, 0)]
    for size in (1, 2, 7, len(body)):
        pieces = [body[at : at + size] for at in range(0, len(body), size)]
        assert call_with('Lease/LeaseKeepAlive', pieces) == (expected, None)


HOSTILE = {
    'many operations': ('KV/Txn', b'{"success":[' + b'{},' * 100_000 + b'{}]}', Code.INVALID_ARGUMENT),
    'deep transactions': ('KV/Txn', b'{"success":[{"request_txn":' * 200 + b'{}' + b'}]}' * 200, Code.INVALID_ARGUMENT),
    'deep arrays': ('KV/Txn', b'[' * 500_000, Code.INVALID_ARGUMENT),
    'many braces': ('Watch/Watch', b'{' * 500_000, Code.INVALID_ARGUMENT),
    'an endless string': ('Watch/Watch', b'{"' + b'a' * 2_000_000, Code.RESOURCE_EXHAUSTED),
    'half a character': ('Auth/Authenticate', b'{"name":"\\ud800"}', Code.INVALID_ARGUMENT),
}


@pytest.mark.parametrize(('method', 'body', 'code'), HOSTILE.values(), ids=HOSTILE)
async def test_json_beyond_the_limits_is_refused(method, body, code):
    assert call_with(method, [body]) == ([], code)


async def test_damaged_json_is_refused_or_read_and_nothing_else():
    rng, read = random.Random(1), 0
    watch = b'{"create_request":{"key":"YQ==","filters":["NOPUT",1],"watch_id":"7"}}{"progress_request":{}}'
    others = [None, True, -1, 1 << 63, 1.5, '', '1', 'MOD', 'ü', [], [None], [{}], {}]
    values = [*map(json.dumps, others)]
    for _ in range(300):
        mistyped = re.sub(r'true|0|1|"YQ=="|"CREATE"', lambda m: rng.choice([m[0]] * 40 + values), TXN)
        for method, pieces in (
            ('KV/Txn', damaged(TXN.encode(), rng)), ('KV/Txn', [mistyped.encode()]),
            ('Watch/Watch', damaged(watch, rng)),
        ):  # fmt: skip
            messages, code = call_with(method, pieces)
            assert code in (None, Code.INVALID_ARGUMENT)
            for message in map(METHODS[method].request.FromString, messages):
                from_json(again := METHODS[method].request(), to_json(message))
                assert again == message
                read += 1
    assert read > 100
