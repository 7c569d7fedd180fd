"""The HTTP/1.1 server on a transport in memory."""

import asyncio
import random

import pytest

from kcore.network import http1
from kcore.network.http1 import Http1Connection
from kcore.network.http2.connection import HEAD_BYTES_MAX
from kcore.sim import World
from tests.support.wires import Wire, damaged

GET = b'GET /a HTTP/1.1\r\nHost: x\r\n\r\n'
POST = b'POST /b HTTP/1.1\r\nExpect: 100-continue\r\nContent-Length: 2\r\n\r\nhi'
UPGRADE = b'POST /u HTTP/1.1\r\nConnection: Upgrade\r\nUpgrade: h2c\r\nContent-Length: 2\r\n\r\nhu'
CHUNKED = b'POST /c HTTP/1.1\r\nTransfer-Encoding: chunked\r\n\r\n1\r\nh\r\n1\r\no\r\n0\r\n\r\n'


class Echo:
    """Answers with the path and the body, once that has ended."""

    def __init__(self, exchange, head) -> None:
        self.exchange = exchange
        self.text = head.path
        self.is_over = False

    def on_data(self, data: bytes) -> None:
        self.text += data

    def on_end(self, trailers) -> None:
        self.exchange.begin([(b':status', b'200')])
        self.exchange.end(self.text)
        self.is_over = True

    def on_lost(self) -> None:
        self.is_over = True


class Server(Http1Connection):
    def __init__(self) -> None:
        super().__init__()
        self.requests: list[Echo] = []
        self.connection_made(Wire())

    def on_request(self, exchange, head) -> None:
        exchange.receiver = Echo(exchange, head)
        self.requests.append(exchange.receiver)


def answer(text: bytes) -> bytes:
    return b'HTTP/1.1 200 OK\r\ntransfer-encoding: chunked\r\n\r\n%x\r\n%b\r\n0\r\n\r\n' % (len(text), text)


@pytest.mark.parametrize('size', [1, 1000])
async def test_pipelined_requests_are_answered_in_order(size):
    server = Server()
    data = GET + POST + CHUNKED + UPGRADE + b'GET /old HTTP/1.0\r\n\r\n'
    for at in range(0, len(data), size):
        server.data_received(data[at : at + size])
    modern = answer(b'/a') + b'HTTP/1.1 100 Continue\r\n\r\n' + answer(b'/bhi') + answer(b'/cho') + answer(b'/uhu')
    assert server.transport.written == modern + b'HTTP/1.1 200 OK\r\nconnection: close\r\n\r\n/old'
    assert server.transport.closed


async def test_no_request_is_read_while_the_client_reads_no_response():
    server = Server()
    server.pause_writing()
    server.data_received(GET * 100)
    assert (server.requests, server.transport.paused) == ([], True)
    server.resume_writing()
    while server.transport.paused:
        await asyncio.sleep(0)
    assert server.transport.written == answer(b'/a') * 100


REFUSED = {
    'no HTTP': ([b'GET\0'], 400),
    'two lengths': ([CHUNKED.replace(b'\r\n', b'\r\nContent-Length: 1\r\n', 1)], 400),
    'a tunnel': ([b'CONNECT a:1 HTTP/1.1\r\n\r\n'], 501),
    'many headers': ([GET[:-2] + b'a: b\r\n' * (HEAD_BYTES_MAX // 32) + b'\r\n'], 431),
    'a large header': ([GET[:-2] + b'a: ' + b'b' * HEAD_BYTES_MAX + b'\r\n\r\n'], 431),
    'an endless path': ([b'GET /', *[b'a' * 50_000] * 3], 431),
    'an endless trailer': ([CHUNKED[:-2], *[b'a' * 50_000] * 3], 431),
}


@pytest.mark.parametrize(('pieces', 'status'), REFUSED.values(), ids=REFUSED)
async def test_a_bad_request_ends_its_connection_after_the_good_ones(pieces, status):
    server = Server()
    for piece in (GET + pieces[0], *pieces[1:]):
        server.data_received(piece)
    assert server.transport.written.startswith(answer(b'/a') + b'HTTP/1.1 %d ' % status)
    assert server.transport.closed


def test_a_connection_that_is_idle_or_trickles_its_headers_is_closed():
    async def main():
        idle = Server()
        trickling = Server()
        uploading = Server()
        idle.data_received(GET)
        trickling.data_received(GET + b'GET /')
        uploading.data_received(POST[:-1])
        for _ in range(3):
            await asyncio.sleep(http1.PATIENCE_S / 2)
            trickling.data_received(b'a')
        assert (idle.transport.closed, trickling.transport.closed) == (False, True)
        await asyncio.sleep(http1.IDLE_S)
        assert (idle.transport.closed, uploading.transport.closed) == (True, False)

    World(1).run(main())


async def test_damaged_input_raises_nothing_and_leaves_no_request_behind():
    rng = random.Random(1)
    for _ in range(500):
        server = Server()
        for piece in damaged(GET + UPGRADE + POST + CHUNKED, rng):
            server.data_received(piece)
        server.connection_lost(None)
        assert all(request.is_over for request in server.requests)
