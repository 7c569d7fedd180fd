"""The gRPC client and server with each other, on a simulated network, and with damaged input."""

import asyncio
import gzip
import random

import hpack
import pytest

from kcore.network.grpc import calls
from kcore.network.grpc.calls import MIB, Call, GrpcServer, MemoryBudget
from kcore.network.grpc.client import WINDOW_BYTES, Channel
from kcore.network.grpc.pings import BDP_DELAY_S, BDP_PING, BDP_QUIET_DELAY_S
from kcore.network.grpc.server import CREDITS, GrpcConnection
from kcore.network.grpc.status import PREFIX, Code, Ended, GrpcError, prefixed
from kcore.network.http2 import frames
from kcore.network.http2.connection import CONNECTION_WINDOW
from kcore.network.http2.streams import CREDIT_MAX
from kcore.sim import World
from tests.lab.waiting import until
from tests.support.grpc_paths import grpc_path  # noqa: F401 — fixture
from tests.support.wires import Wire, damaged

pytestmark = pytest.mark.usefixtures('grpc_path')
PIECE = bytes(100_000)


class Connection(GrpcConnection):
    def on_other_request(self, stream, head) -> None:
        stream.reset()


class App(asyncio.Protocol):
    """A server with a few methods. It is also the first protocol of its connections."""

    def __init__(self, world: World | None = None) -> None:
        self.world, self.server, self.streams_max = world, GrpcServer(self.serve), 10_000
        self.calls: list[Call] = []
        self.sent = 0

    def serve(self, path: bytes, call: Call) -> None:
        self.calls.append(call)
        call.streams_requests = path == b'/chat'
        call.on_half_close = call.end
        call.on_message = {
            b'/echo': call.reply,
            b'/chat': call.send,
            b'/hold': lambda _: None,
            b'/fail': lambda text: call.end(GrpcError(Code.NOT_FOUND, text.decode())),
            b'/large': lambda _: call.reply(self.piece()),
            b'/endless': lambda _: self.pour(call),
        }[path]

    def piece(self) -> bytes:
        self.sent += len(PIECE)
        return PIECE

    def pour(self, call: Call) -> None:
        while call.writable:
            call.send(self.piece())
        call.when_writable(lambda: self.pour(call))

    def connection_made(self, transport) -> None:
        self.connection = Connection(transport, self.server, self.streams_max)

    async def connect(self) -> Channel:
        channel = Channel('server', secure=False)
        await self.world.host('client').env.net.connect(lambda: channel, 'server', 1)
        await channel.ready()
        return channel

    @property
    def held(self) -> tuple[int, int, int]:
        return self.server.streams.used, self.server.received.used, self.server.unsent.used


def simulated(test):
    """Run a test with an `App`. Once its connections have ended, the server must hold nothing."""

    def run():
        world = World(1)
        app = App(world)

        async def main():
            await world.host('server').env.net.listen(lambda: app, 'server', 1)
            await test(app)
            world.net.break_connections('server')
            await asyncio.sleep(1)

        world.run(main())
        assert app.held == (0, 0, 0)
        assert all(call.is_closed for call in app.calls)

    return run


async def status(awaitable) -> tuple[Code, str]:
    with pytest.raises(GrpcError) as e:
        await awaitable
    return e.value.code, str(e.value)


@simulated
async def test_messages_of_any_size_and_errors_of_any_text_come_back(app):
    channel = await app.connect()
    messages = [random.Random(size).randbytes(size) for size in (0, 1, 16_379, 16_380, 70_000, 4 * MIB)]
    assert await asyncio.gather(*(channel.unary(b'/echo', message) for message in messages)) == messages
    assert await status(channel.unary(b'/fail', '100% ü\r\nx'.encode())) == (Code.NOT_FOUND, '100% ü\r\nx')
    assert (await status(channel.unary(b'/bug', b'')))[0] == Code.INTERNAL
    chat = channel.open(b'/chat')
    for message in messages:
        chat.send(message)
    chat.close_send()
    assert [await chat.read() for _ in messages] == messages
    with pytest.raises(Ended):
        await chat.read()
    assert app.held == (0, 0, 0)


@simulated
async def test_a_goaway_ends_only_the_calls_that_the_server_has_not_taken(app):
    channel = await app.connect()
    taken = channel.open(b'/chat')
    taken.send(b'before')
    assert await taken.read() == b'before'
    app.connection.close()
    with pytest.raises(ConnectionError, match='shutting down'):
        await channel.unary(b'/echo', b'too late')
    taken.send(b'after')
    assert await taken.read() == b'after'
    with pytest.raises(ConnectionError, match='shutting down'):
        channel.open(b'/echo')
    taken.cancel()
    assert channel.transport.is_closing()


@simulated
async def test_a_stream_does_not_stay_for_ever_at_a_server_that_has_sent_a_goaway(app):
    held = (await app.connect()).open(b'/chat')
    held.send(b'')
    await held.read()
    app.connection.close()
    with pytest.raises(ConnectionError, match='shutting down'):
        await held.read()


@simulated
async def test_a_reply_in_pieces_arrives_as_one_message(app):
    channel = await app.connect()
    for size in (1, MIB):
        parts = [b'a' * size, b'', b'b' * size]
        app.server.serve = lambda _, call, parts=parts: call.reply_parts(parts)
        assert await channel.unary(b'/parts', b'') == b''.join(parts)


@simulated
async def test_a_request_may_be_compressed_with_gzip(app):
    channel = await app.connect()

    def echo(packed: bytes):
        call = channel.open(b'/echo', [(b'grpc-encoding', b'gzip')])
        call._stream.end(PREFIX.pack(1, len(packed)) + packed)
        return call.only()

    assert await echo(gzip.compress(PIECE)) == PIECE
    assert (await status(echo(gzip.compress(bytes(4 * MIB + 1)))))[0] == Code.RESOURCE_EXHAUSTED
    for damaged_message in (gzip.compress(PIECE)[:-1], b'plain'):
        assert (await status(echo(damaged_message)))[0] == Code.INTERNAL


@simulated
async def test_a_silent_client_is_pinged_and_dropped_when_it_does_not_answer(app):
    app.server.ping_interval_s = 10.0
    channel = await app.connect()
    channel.open(b'/hold')
    await asyncio.sleep(100)
    assert not app.calls[0].is_closed
    channel.data_received = lambda _: None
    await asyncio.sleep(31)
    assert app.calls[0].is_closed


@simulated
async def test_a_client_may_open_and_cancel_thousands_of_calls_at_once(app):
    channel = await app.connect()
    held = [channel.open(b'/hold') for _ in range(2_500)]
    assert await channel.unary(b'/echo', b'a') == b'a'
    for call in held:
        call.cancel()
    assert await channel.unary(b'/echo', b'b') == b'b'
    assert sum(call.code == Code.CANCELLED and call.is_closed for call in app.calls) == len(held)


@simulated
async def test_calls_beyond_the_limit_wait_in_the_client_or_are_refused(app):
    app.streams_max, app.server.streams = 3, MemoryBudget(total=3, each=1)
    first = await app.connect()
    second = await app.connect()
    assert await asyncio.gather(*(first.unary(b'/echo', b'a') for _ in range(10))) == [b'a'] * 10
    with pytest.raises(ConnectionError):
        await [first.open(b'/hold') for _ in range(4)][-1].read()
    kept = second.open(b'/chat')
    refused = second.open(b'/chat')
    with pytest.raises(ConnectionError):
        await refused.read()
    kept.send(b'a')
    assert await kept.read() == b'a'


@simulated
async def test_a_deadline_ends_a_call_at_the_server(app):
    channel = await app.connect()
    clock = asyncio.get_running_loop().time
    began = clock()
    assert (await status(channel.unary(b'/hold', b'', [(b'grpc-timeout', b'2M')])))[0] == Code.DEADLINE_EXCEEDED
    assert 120 < clock() - began < 121
    assert await status(channel.unary(b'/hold', b'', [(b'grpc-timeout', b'2')])) == (13, 'malformed grpc-timeout')


@simulated
async def test_a_bad_request_is_refused_by_its_first_bytes(app):
    channel = await app.connect()
    for body, text in (
        (PREFIX.pack(0, 1 << 31), r'larger than max \(2147483648 vs. 4194304\)'),
        (PREFIX.pack(1, 1), 'Decompressor is not installed'),
        (prefixed(b'a') * 2, 'takes one request'),
    ):
        call = channel.open(b'/echo')
        [*channel.streams.values()][-1].send(body)
        with pytest.raises(GrpcError, match=text):
            await call.read()
    assert (channel.streams, app.held) == ({}, (0, 0, 0))


@simulated
async def test_incomplete_requests_are_bounded_and_leave_room_for_other_clients(app):
    app.server.received = MemoryBudget(total=MIB, each=2 * len(PIECE))
    greedy = await app.connect()
    modest = await app.connect()
    opened = [greedy.open(b'/echo') for _ in range(30)]
    for stream in greedy.streams.values():
        stream.send(PREFIX.pack(0, MIB) + PIECE)
    await asyncio.sleep(1)
    assert 0.9 * MIB < app.server.received.used <= MIB
    assert {call.end.code for call in opened if call.end} == {Code.RESOURCE_EXHAUSTED}
    assert await modest.unary(b'/echo', PIECE) == PIECE


@simulated
async def test_a_call_that_is_not_read_pauses_alone_and_goes_on_later(app):
    channel = await app.connect()
    call = channel.open(b'/endless')
    call.send(b'', last=True)
    await asyncio.sleep(10)
    paused_at = app.sent
    assert paused_at < 2 * WINDOW_BYTES
    assert await channel.unary(b'/echo', b'a') == b'a'
    for _ in range(paused_at // len(PIECE) + 10):
        assert await call.read() == PIECE


@simulated
async def test_replies_are_not_computed_for_a_client_that_does_not_read(app):
    app.server.unsent = MemoryBudget(total=MIB, each=len(PIECE))
    channel = await app.connect()
    channel.transport.pause_reading()
    replies = asyncio.gather(*(channel.unary(b'/large', b'') for _ in range(100)))
    await asyncio.sleep(10)
    assert app.sent < 2 * MIB
    assert await (await app.connect()).unary(b'/large', b'') == PIECE
    channel.transport.resume_reading()
    assert await replies == [PIECE] * 100
    assert app.held == (0, 0, 0)


@simulated
async def test_requests_of_a_stream_are_not_taken_while_its_replies_are_not_read(app):
    call = (await app.connect()).open(b'/chat')
    for _ in range(100):
        call.send(PIECE)
    await asyncio.sleep(10)
    assert app.server.unsent.used < 2 * MIB
    for _ in range(100):
        assert await call.read() == PIECE


@simulated
async def test_a_client_that_reads_none_of_many_large_replies_is_dropped(app):
    channel = await app.connect()
    channel.transport.pause_reading()
    with pytest.MonkeyPatch.context() as patch:
        patch.setattr(calls, 'CLIENT_UNSENT_MAX', MIB)
        ends = await asyncio.gather(*(channel.unary(b'/large', b'') for _ in range(20)), return_exceptions=True)
    assert all(isinstance(end, ConnectionError) for end in ends)


def requests(paths: list[bytes], tokens: list[bytes]) -> bytes:
    """Calls whose headers are compressed with a table, as Go's are."""
    encoder = hpack.Encoder()
    out = frames.PREFACE + frames.settings({})
    for n, (path, token) in enumerate(zip(paths, tokens, strict=True)):
        block = encoder.encode(
            [
                (':method', 'POST'),
                (':scheme', 'http'),
                (':path', path),
                ('content-type', 'application/grpc'),
                ('token', token),
            ],
            huffman=False,
        )
        out += frames.header_frames(2 * n + 1, block, end=False)
        out += frames.frame(frames.DATA, frames.END_STREAM, 2 * n + 1, prefixed(b'text'))
    return out


async def test_the_same_bytes_are_other_headers_once_the_table_has_changed():
    rng = random.Random(1)
    app = App()
    tokens = [token for _ in range(20) for token in [rng.choice(b'abcdefgh').to_bytes() * 900] * 3]
    Connection(Wire(), app.server, 100).data_received(requests([b'/echo'] * len(tokens), tokens))
    assert [call.metadata[b'token'] for call in app.calls] == tokens


async def test_damaged_requests_and_replies_raise_nothing_and_leave_nothing_behind():
    paths = [b'/echo', b'/chat', b'/fail', b'/hold']
    rng = random.Random(1)
    asked = requests(paths, [b't'] * 4)
    wire = Wire()
    Connection(wire, App().server, 100).data_received(asked)
    await asyncio.sleep(0)
    for _ in range(200):
        app = App()
        channel = Channel('server', secure=False)
        app.server.explain = lambda e: GrpcError(Code.UNKNOWN, '') if isinstance(e, KeyError | UnicodeError) else None
        channel.connection_made(Wire())
        opened = [*map(channel.open, paths)]
        for side, data in ((Connection(Wire(), app.server, 100), asked), (channel, wire.written)):
            for piece in damaged(data, rng):
                side.data_received(piece)
            side.connection_lost(None)
        assert app.held == (0, 0, 0)
        assert all(call.is_closed for call in app.calls)
        assert all(call.end for call in opened)


@simulated
async def test_only_the_ping_with_which_go_measures_bandwidth_is_answered_late_and_later_if_little_flows(app):
    def answers(payload: bytes) -> int:
        return wire.written.count(frames.frame(frames.PING, frames.ACK, 0, payload))

    wire = Wire()
    connection = Connection(wire, app.server, 100)
    connection.data_received(requests([], []))
    keepalive = bytes(8)
    refill = frames.frame(frames.WINDOW_UPDATE, 0, 0, (1).to_bytes(4))
    for earlier, (more, delay_s) in enumerate([(refill, BDP_DELAY_S), (b'', BDP_QUIET_DELAY_S), (refill, BDP_DELAY_S)]):
        for payload in (BDP_PING, keepalive):
            connection.data_received(frames.frame(frames.PING, 0, 0, payload) + more)
        await asyncio.sleep(0.9 * delay_s)
        assert (answers(BDP_PING), answers(keepalive)) == (earlier, earlier + 1)
        await asyncio.sleep(0.2 * delay_s)
        assert answers(BDP_PING) == earlier + 1


@pytest.mark.parametrize(
    ('stream', 'count', 'refusal'),
    [(3, 1, None), (2, 1, b'was never opened'), (3, 2 * CREDITS * CREDIT_MAX, b'too many frames')],
    ids=['one', 'of a stream of the server', 'a flood'],
)
async def test_a_reset_of_a_stream_that_was_not_opened_only_costs_credit(stream, count, refusal, monkeypatch):
    monkeypatch.setattr('kcore.network.http2.streams.CREDIT_PER_S', 0)  # a slow machine would earn credit
    app = App()
    wire = Wire()
    calls = requests([b'/echo'] * 3, [b't'] * 3)
    before_second = len(requests([b'/echo'], [b't']))
    before_third = len(requests([b'/echo'] * 2, [b't'] * 2))
    resets = frames.frame(frames.RST_STREAM, 0, stream, frames.Code.CANCEL.to_bytes(4)) * count
    Connection(wire, app.server, 100).data_received(calls[:before_second] + resets + calls[before_third:])
    await until(lambda: wire.closed or len(app.calls) == 2)
    assert [call.code for call in app.calls] == [Code.OK] * (1 if refusal else 2)
    assert refusal in wire.written if refusal else not wire.closed


async def test_short_replies_keep_to_the_window_of_the_connection():
    app = App()
    wire = Wire()
    reply = b'~' * 10_000
    app.server.serve = lambda _, call: setattr(call, 'on_message', lambda _: call.reply(reply))
    connection = Connection(wire, app.server, 100)
    connection.data_received(requests([b'/short'] * 10, [b't'] * 10))
    await asyncio.sleep(0)
    assert wire.written.count(b'~') == frames.FIRST_WINDOW - 7 * PREFIX.size
    connection.data_received(frames.frame(frames.WINDOW_UPDATE, 0, 0, MIB.to_bytes(4)))
    await asyncio.sleep(0)
    assert wire.written.count(b'~') == 10 * len(reply)
    assert app.held == (0, 0, 0)


@simulated
async def test_a_request_of_one_frame_keeps_to_the_limit_of_messages(app):
    app.server.message_bytes_max = 4
    channel = await app.connect()
    assert await channel.unary(b'/echo', b'four') == b'four'
    assert (app.server.bytes_received, app.server.bytes_sent, app.calls[0].code) == (9, 9, Code.OK)
    assert (await status(channel.unary(b'/echo', b'four!')))[0] == Code.RESOURCE_EXHAUSTED


@simulated
async def test_whole_requests_refill_the_window_of_their_connection(app):
    channel = await app.connect()
    request = bytes(frames.FRAME_BYTES_MAX - PREFIX.size)
    for _ in range(CONNECTION_WINDOW // len(request)):
        assert await channel.unary(b'/echo', request) == request
    assert channel._output.window > CONNECTION_WINDOW // 4


async def test_a_whole_request_keeps_to_the_limit_of_frames():
    app = App()
    wire = Wire()
    headers = requests([b'/echo'], [b't'])[: -len(frames.frame(frames.DATA, 0, 1, prefixed(b'text')))]
    body = prefixed(bytes(frames.FRAME_BYTES_MAX - PREFIX.size + 1))
    Connection(wire, app.server, 100).data_received(headers + frames.frame(frames.DATA, frames.END_STREAM, 1, body))
    assert b'a frame is too large' in wire.written
    assert app.calls[0].code == Code.CANCELLED
