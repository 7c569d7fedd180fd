"""A response that is written in pieces is the same on HTTP/1.1 and on HTTP/2."""

import asyncio

import aiohttp
import pytest
from h2 import events
from h2.connection import H2Connection

from kcore.network.http2.server import ServerConnection
from kcore.network.served_request import StreamRequest
from kcore.network.streamed import Relayed, Streamed
from tests.support.wire import server
from tests.support.wires import Wire


async def write(response, request):
    for _ in range(2):  # the server prepares a handler's response again
        await response.prepare(request)
    await response.write(b'one ')
    await response.write_eof(b'two')
    return response


async def over_http1(response) -> tuple[int, str | None, bytes]:
    async def handle(request):
        return await write(response, request)

    async with (
        server(handle) as port,
        aiohttp.ClientSession() as session,
        session.get(f'http://127.0.0.1:{port}') as answer,
    ):
        return answer.status, answer.headers.get('Content-Type'), await answer.read()


class Connection(ServerConnection):
    def on_request(self, stream, head) -> None:
        stream.receiver = self.request = StreamRequest(self, stream, head, remote=None)


async def over_http2(response) -> tuple[int, str | None, bytes]:
    wire = Wire()
    connection = Connection(wire)
    client = H2Connection()
    client.initiate_connection()
    get = {':method': 'GET', ':scheme': 'https', ':path': '/', ':authority': 'x'}
    client.send_headers(1, get.items(), end_stream=True)
    connection.data_received(client.data_to_send())
    await write(response, connection.request)
    await asyncio.sleep(0)
    seen = client.receive_data(bytes(wire.written))
    assert isinstance(seen[-1], events.StreamEnded)
    [head] = [e for e in seen if isinstance(e, events.ResponseReceived | events.TrailersReceived)]
    headers = {name.decode(): value.decode() for name, value in head.headers}
    body = b''.join(e.data for e in seen if isinstance(e, events.DataReceived))
    return int(headers[':status']), headers.get('content-type'), body


@pytest.mark.parametrize('fetch', [over_http1, over_http2])
@pytest.mark.parametrize(
    ('kind', 'headers', 'media_type'),
    [
        (Streamed, {}, 'application/octet-stream'),
        (Streamed, {'Content-Type': 'text/plain'}, 'text/plain'),
        (Relayed, {}, None),
        (Relayed, {'Content-Type': 'text/plain'}, 'text/plain'),
    ],
)
async def test_only_our_own_response_gets_a_default_media_type(fetch, kind, headers, media_type):
    assert await fetch(kind(status=201, headers=headers)) == (201, media_type, b'one two')
