"""The HTTP/2 server on a transport in memory: against the `h2` library as its client, and against floods."""

import asyncio
import random
from collections.abc import Sequence
from typing import Any

import hpack
import pytest
from h2 import events
from h2.connection import H2Connection

from kcore.network.http2 import fields, frames
from kcore.network.http2.connection import FRAMES_AT_ONCE, HEAD_BYTES_MAX, HELD_BYTES_MAX
from kcore.network.http2.fields import Field, Head
from kcore.network.http2.frames import END_HEADERS, END_STREAM, Code, frame
from kcore.network.http2.server import DRAIN_PATIENCE_S, ServerConnection
from kcore.network.http2.streams import CREDIT_MAX, STREAM_WINDOW, STREAMS_MAX, Stream
from kcore.sim import World
from tests.support.wires import Wire

GET = [(b':method', b'GET'), (b':scheme', b'https'), (b':path', b'/'), (b':authority', b'x')]
OK = [(b':status', b'200')]


class Request:
    def __init__(self, stream: Stream) -> None:
        self.stream = stream
        self.body = b''
        self.trailers = None
        self.lost = False

    def on_data(self, data: bytes) -> None:
        self.body += data

    def on_end(self, trailers: Sequence[Field]) -> None:
        self.trailers = trailers

    def on_lost(self) -> None:
        self.lost = True


class Server(ServerConnection):
    def __init__(self) -> None:
        self.wire = Wire()
        self.client = H2Connection()
        self.requests: list[Request] = []
        super().__init__(self.wire)
        self.client.initiate_connection()
        self.data_received(self.client.data_to_send())

    def on_request(self, stream: Stream, head: Head) -> None:
        stream.receiver = request = Request(stream)
        self.requests.append(request)

    async def talk(self) -> list[Any]:
        """Pass the bytes of both sides on, and return what the client saw."""
        self.data_received(self.client.data_to_send())
        seen = self.client.receive_data(await self.output())
        self.data_received(self.client.data_to_send())
        return seen

    async def output(self) -> bytes:
        await asyncio.sleep(0)
        while self._is_held and not (self._is_backlogged or self.wire.closed):
            await asyncio.sleep(0)
        await asyncio.sleep(0)
        written = self.wire.written
        self.wire.written = bytearray()
        return bytes(written)

    async def endings(self) -> list[tuple[int, int]]:
        """(stream, code) of each RST_STREAM and GOAWAY."""
        data = await self.output()
        at = 0
        found = []
        while at < len(data):
            first, _, number = frames.HEAD.unpack_from(data, at)
            if first & 0xFF in {frames.RST_STREAM, frames.GOAWAY}:
                found.append((number, data[at + (12 if number else 16)]))
            at += 9 + (first >> 8)
        return found


def request(number: int, *more: Field, flags: int = END_STREAM) -> bytes:
    return frame(frames.HEADERS, END_HEADERS | flags, number, fields.encode([*GET, *more]))


def received(seen: list[Any], number: int) -> int:
    return sum(len(e.data) for e in seen if isinstance(e, events.DataReceived) and e.stream_id == number)


async def test_bodies_and_trailers_pass_in_both_directions() -> None:
    server = Server()
    server.client.send_headers(1, GET)
    server.client.send_data(1, b'question', pad_length=7)
    server.client.send_headers(1, [(b'sum', b'1')], end_stream=True)
    await server.talk()
    [asked] = server.requests
    assert (asked.body, asked.trailers) == (b'question', [(b'sum', b'1')])
    asked.stream.begin([*OK, (b'long', b'x' * 20_000)])
    asked.stream.end(b'answer', [(b'grpc-status', b'0')])
    head, data, trailers, _ = (e for e in await server.talk() if getattr(e, 'stream_id', 0))
    assert (len(head.headers[1][1]), data.data, trailers.headers) == (20_000, b'answer', [(b'grpc-status', b'0')])
    assert not server.streams


async def test_a_stream_without_window_waits_and_the_others_take_turns() -> None:
    server = Server()
    for number in (1, 3, 5):
        server.client.send_headers(number, GET, end_stream=True)
    await server.talk()
    stuck, *others = (r.stream for r in server.requests)
    for stream in (stuck, *others):
        stream.begin(OK)
        stream.send(bytes(100_000))
    assert received(await server.talk(), 1) == frames.FIRST_WINDOW
    server.client.increment_flow_control_window(4 * frames.FRAME_BYTES_MAX)
    seen = await server.talk()
    assert [received(seen, n) for n in (1, 3, 5)] == [0, 2 * frames.FRAME_BYTES_MAX, 2 * frames.FRAME_BYTES_MAX]
    draining = asyncio.create_task(stuck.drain())
    server.client.reset_stream(1)
    await server.talk()
    with pytest.raises(ConnectionResetError):
        await draining
    assert (stuck.unsent, server.requests[0].lost) == (0, True)


@pytest.mark.parametrize(('accepted', 'sizes'), [(2**14, [2**14] * 3), (2**15, [2**15, 2**14]), (2**20, [3 * 2**14])])
async def test_frames_are_as_large_as_the_client_accepts(accepted: int, sizes: list[int]) -> None:
    server = Server()
    server.client.update_settings({frames.MAX_FRAME_SIZE: accepted})
    server.client.send_headers(1, GET, end_stream=True)
    await server.talk()
    server.requests[0].stream.begin(OK)
    server.requests[0].stream.end(bytes(3 * 2**14))
    sent = [e for e in await server.talk() if isinstance(e, events.DataReceived)]
    assert [len(e.data) for e in sent] == sizes
    assert sent[-1].stream_ended


async def test_a_throttled_body_gets_no_new_window_and_may_not_exceed_its_current_one() -> None:
    server = Server()
    server.data_received(request(1, flags=0))
    server.requests[0].stream.throttle(on=True)
    await server.output()
    server.data_received(frame(frames.DATA, 0, 1, bytes(1024)) * (STREAM_WINDOW // 1024))
    assert await server.output() == b''
    server.data_received(frame(frames.DATA, 0, 1, b'x') * 2)
    assert await server.endings() == [(1, Code.FLOW_CONTROL_ERROR)]


async def test_open_streams_finish_after_a_goaway_and_new_ones_are_refused() -> None:
    server = Server()
    server.data_received(request(1))
    server.close()
    server.data_received(request(3))
    assert (await server.endings(), server.wire.closed) == ([(0, Code.NO_ERROR), (3, Code.REFUSED_STREAM)], False)
    server.requests[0].stream.begin(OK, end=True)
    assert (server.wire.closed, server.requests[0].lost) == (True, False)


async def test_one_stream_too_many_is_refused() -> None:
    server = Server()
    server.data_received(b''.join(request(2 * n + 1) for n in range(STREAMS_MAX + 1)))
    assert await server.endings() == [(2 * STREAMS_MAX + 1, Code.REFUSED_STREAM)]


@pytest.mark.parametrize(
    'header',
    [(b'Upper', b''), (b'a', b'b\r\nc: d'), (b':path', b'/again'), (b'upgrade', b'websocket'), (b'te', b'gzip'),
     (b'content-length', b'1'), (b'content-length', b'-0'), (b'', b'')],
)  # fmt: skip
async def test_a_malformed_request_ends_its_stream_only(header: Field) -> None:
    server = Server()
    server.data_received(request(1, header) + request(3))
    assert await server.endings() == [(1, Code.PROTOCOL_ERROR)]
    assert [r.stream.number for r in server.requests] == [3]


async def test_a_reader_may_return_a_backlog_in_a_burst_of_small_updates(monkeypatch: pytest.MonkeyPatch) -> None:
    """Go's client buffers megabytes, and sends two updates for every 4 KiB that its program reads."""
    monkeypatch.setattr('kcore.network.http2.streams.CREDIT_PER_S', 0)
    server = Server()
    backlog = 16 << 20
    server.data_received(request(1) + b''.join(frame(frames.WINDOW_UPDATE, 0, n, backlog.to_bytes(4)) for n in (0, 1)))
    server.requests[0].stream.begin(OK)
    server.requests[0].stream.send(bytes(backlog))
    updates = b''.join(frame(frames.WINDOW_UPDATE, 0, n, (4096).to_bytes(4)) for n in (0, 1))
    server.data_received(updates * (backlog // 4096))
    assert await server.endings() == []


async def test_a_body_may_come_in_any_number_of_small_pieces(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr('kcore.network.http2.streams.CREDIT_PER_S', 0)
    server = Server()
    server.data_received(request(1, flags=0) + frame(frames.DATA, 0, 1, b'x') * MANY)
    assert (await server.endings(), len(server.requests[0].body)) == ([], MANY)


MANY = CREDIT_MAX * 2
BOMB = hpack.Encoder().encode([*GET, *[(b'a', b'x' * 4000)] * 1000])
FLOODS = {
    'rapid reset': b''.join(request(n) + frame(frames.RST_STREAM, 0, n, bytes(4)) for n in range(1, 2 * MANY, 2)),
    'resets by the server': b''.join(request(n, (b'Upper', b'')) for n in range(1, 2 * MANY, 2)),
    'empty continuations': frame(frames.HEADERS, 0, 1) + frame(frames.CONTINUATION, 0, 1) * MANY,
    'long continuations': frame(frames.HEADERS, 0, 1)
    + frame(frames.CONTINUATION, 0, 1, bytes(1024)) * (HEAD_BYTES_MAX // 1024 + 1),
    'pings': frame(frames.PING, 0, 0, bytes(8)) * MANY,
    'settings': frame(frames.SETTINGS, 0, 0) * MANY,
    'priorities': frame(frames.PRIORITY, 0, 1, bytes(5)) * MANY,
    'unknown frames': frame(99, 0, 0) * MANY,
    'tiny windows': frame(frames.WINDOW_UPDATE, 0, 0, (1).to_bytes(4)) * MANY,
    'empty data': request(1, flags=0) + frame(frames.DATA, 0, 1) * MANY,
    'table sizes': frame(frames.HEADERS, END_HEADERS, 1, b'\x20\x3f\xe1\x1f' * 2),
    'header bomb': frame(frames.HEADERS, END_HEADERS, 1, BOMB),
}


@pytest.mark.parametrize('name', FLOODS)
async def test_a_flood_ends_its_connection(name: str, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr('kcore.network.http2.streams.CREDIT_PER_S', 0)  # a slow machine would earn credit
    server = Server()
    server.data_received(FLOODS[name])
    assert len(server.requests) <= FRAMES_AT_ONCE
    assert (await server.endings())[-1] == (0, Code.ENHANCE_YOUR_CALM)
    assert server.wire.closed
    assert all(r.lost for r in server.requests)


def last_streams(seen: bytes) -> list[int]:
    """The last stream that each GOAWAY names."""
    found = []
    while seen:
        first, _, _ = frames.HEAD.unpack_from(seen)
        if first & 0xFF == frames.GOAWAY:
            found.append(int.from_bytes(seen[9:13]))
        seen = seen[9 + (first >> 8) :]
    return found


@pytest.mark.parametrize('answers_ping', [True, False])
def test_a_graceful_close_takes_the_requests_on_their_way_and_waits_for_their_responses(answers_ping: bool) -> None:
    async def main() -> None:
        server = Server()
        server.close_gracefully()
        announcement = await server.output()
        assert last_streams(announcement) == [frames.ID_MASK]
        server.data_received(frame(frames.PING, frames.ACK, 0, bytes(8)) + request(1))  # the answer to another ping
        if answers_ping:
            server.data_received(frame(frames.PING, frames.ACK, 0, announcement[-8:]))
        else:
            await asyncio.sleep(1.1 * DRAIN_PATIENCE_S)
        assert last_streams(await server.output()) == [1]
        server.data_received(request(3))
        assert await server.endings() == [(3, Code.REFUSED_STREAM)]
        await asyncio.sleep(10 * DRAIN_PATIENCE_S)
        [taken] = server.requests
        assert not taken.lost
        taken.stream.begin(OK, end=True)
        assert await server.output()
        assert not server.wire.closed, 'the client gets the time to close first'
        await asyncio.sleep(1.1 * DRAIN_PATIENCE_S)
        assert server.wire.closed

    World(1).run(main())


async def test_the_server_stops_reading_from_a_client_that_does_not_read() -> None:
    server = Server()
    server.pause_writing()
    server.data_received(request(1))
    server.requests[0].stream.begin([*OK, (b'a', bytes(HELD_BYTES_MAX))])
    server.data_received(request(3) + frame(frames.DATA, 0, 99, bytes(1024)) * 65)
    assert (len(server.requests), server.wire.paused) == (1, True)
    server.resume_writing()
    await server.output()
    assert len(server.requests) == 2


async def test_damaged_input_raises_nothing_and_leaves_no_stream_behind() -> None:
    client = H2Connection()
    client.initiate_connection()
    client.data_to_send()
    for number in (1, 3, 5):
        client.send_headers(number, [*GET, (b'content-length', b'4')], priority_weight=3)
        client.send_data(number, b'body', pad_length=2)
        client.increment_flow_control_window(10, number)
    client.send_headers(1, [(b'sum', b'1')], end_stream=True)
    client.update_settings({frames.INITIAL_WINDOW_SIZE: 3})
    client.ping(bytes(8))
    client.reset_stream(3)
    client.close_connection()
    whole = client.data_to_send()
    rng = random.Random(1)
    crashes = []
    closed = 0
    asyncio.get_running_loop().set_exception_handler(lambda _, context: crashes.append(context))
    for _ in range(1000):
        data = bytearray(whole)
        server = Server()
        for _ in range(rng.randint(1, 3)):
            data[rng.randrange(len(data))] = rng.choice((0, 1, 4, 9, 255, rng.randrange(256)))
        cut = rng.randrange(len(data))
        for part in (data[:cut], data[cut:]):
            server.data_received(bytes(part))
            for stream in list(server.streams.values())[:1]:
                stream.send(b'answer')
        closed += server.wire.closed
        server.connection_lost(None)
        assert all(r.lost for r in server.requests)
        await asyncio.sleep(0)
    assert not crashes
    assert 100 < closed < 900


def test_a_head_that_follows_another_is_parsed_or_refused_as_it_is_alone() -> None:
    def outcome(parse: Any, *arguments: Any) -> Head | None:
        try:
            return parse(*arguments)
        except frames.StreamViolation:
            return None

    rng = random.Random(1)
    further = [(b'a', b'1'), (b'a', b'2'), (b'A', b'1'), (b'te', b'x'), (b'content-length', b'1'), *GET[2:]]
    last = tuple(GET), fields.request_head(GET)
    for _ in range(500):
        pseudo = rng.choice([GET, GET, GET[:3], [*GET[:2], (b':path', b'/other')]])
        found = (*pseudo, *rng.choices(further, k=rng.randrange(3)))
        head = outcome(fields.next_head, found, *last)
        assert head == outcome(fields.request_head, found)
        if head is not None:
            last = found, head
