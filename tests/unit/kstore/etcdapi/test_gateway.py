"""The JSON gateway of the etcd API, without a real etcd."""

import asyncio
import json
import random
import re

import pytest

from kcore.etcd import messages as pb
from kcore.etcd.jsonform import from_json, to_json
from kcore.etcd.methods import METHODS
from kcore.network.grpc import calls
from kcore.network.grpc.status import Code
from kcore.network.http1 import Http1Connection
from kcore.network.http2.fields import Head
from kcore.network.http2.streams import Limits, Output, Stream
from kstore.etcdapi.gateway import JsonCall
from tests.support.wires import Wire, damaged

TXN = (
    '{"compare":[{"key":"YQ==","target":"CREATE","createRevision":0,"result":1}],'
    '"success":[{"requestPut":{"key":"YQ==","prev_kv":true}},{"request_delete_range":{"key":"eA=="}}]}'
)


async def test_a_large_reply_becomes_json_in_many_turns_of_the_loop_and_counts_as_unsent():
    kvs = [{'key': b'%d' % n, 'version': n} for n in range(3_000)] + [{'value': bytes(40_000)}]
    reply = pb.TxnResponse(succeeded=True, responses=[{'response_put': {}}, {'response_range': {'kvs': kvs}}])

    def serve(path: bytes, call: calls.Call) -> None:
        call.on_message = lambda _: call.reply(reply.SerializeToString())

    server = calls.GrpcServer(serve)
    wire = Wire()
    turns = 0

    class Connection(Http1Connection):
        def on_request(self, exchange, head) -> None:
            JsonCall(calls.ClientState(server, wire), exchange, head, METHODS['KV/Txn'], ()).start(b'')

    connection = Connection()
    connection.connection_made(wire)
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
        call.streams_requests = METHODS[method].streams_requests
        call.on_message = messages.append

    output = Output(Limits(window=1 << 30), lambda _: None)
    output.transport = Wire()
    stream = Stream(output, 1, None, is_received=False)
    server = calls.GrpcServer(serve, message_bytes_max=500_000)
    call = JsonCall(
        calls.ClientState(server, output.transport), stream, Head(b'POST', b'', b'', [], None), METHODS[method], ()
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
    rng = random.Random(1)
    read = 0
    watch = b'{"create_request":{"key":"YQ==","filters":["NOPUT",1],"watch_id":"7"}}{"progress_request":{}}'
    others = [None, True, -1, 1 << 63, 1.5, '', '1', 'MOD', 'ü', [], [None], [{}], {}]
    values = [*map(json.dumps, others)]
    for _ in range(300):
        mistyped = re.sub(r'true|0|1|"YQ=="|"CREATE"', lambda m: rng.choice([m[0]] * 40 + values), TXN)
        for method, pieces in (
            ('KV/Txn', damaged(TXN.encode(), rng)),
            ('KV/Txn', [mistyped.encode()]),
            ('Watch/Watch', damaged(watch, rng)),
        ):
            messages, code = call_with(method, pieces)
            assert code in (None, Code.INVALID_ARGUMENT)
            for message in map(METHODS[method].request.FromString, messages):
                again = METHODS[method].request()
                from_json(again, to_json(message))
                assert again == message
                read += 1
    assert read > 100
