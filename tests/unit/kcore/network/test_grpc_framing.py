"""Seeded gRPC calls end as a model says, however their bytes are divided into frames and reads."""

import asyncio
import gzip
import random
from collections import defaultdict
from dataclasses import dataclass, field

import hpack
import pytest
from h2 import events
from h2.connection import H2Connection

from kcore.network.grpc.calls import GRACE_S, Call, GrpcServer
from kcore.network.grpc.server import GrpcCall, GrpcConnection
from kcore.network.grpc.status import PREFIX, Code, GrpcError, prefixed
from kcore.network.http2 import frames
from kcore.network.http2.frames import END_HEADERS, END_STREAM, frame
from kcore.sim import World
from tests.support.grpc_paths import grpc_path  # noqa: F401 — fixture
from tests.support.wires import Wire

ROUNDS = 6
"""Each takes a second: new calls arrive, then some are reset, then some are answered, and then deadlines pass."""
MESSAGE_BYTES_MAX = 300
RESET = -1
"""Stands for the status of a call that has none, because its stream was reset."""
FLAWS = {
    'too large': Code.RESOURCE_EXHAUSTED,
    'two messages': Code.INTERNAL,
    'cut off': Code.INTERNAL,
    'compressed without an encoding': Code.UNIMPLEMENTED,
    'malformed deadline': Code.INTERNAL,
    'refused': Code.PERMISSION_DENIED,
    'wrong length': RESET,
}
"""The requests that must not reach their handler, with their status."""
KINDS = (*['plain'] * 12, 'compressed', 'with its length', 'streamed', 'failing', *FLAWS)


@dataclass
class Plan:
    """One call. Times are rounds, and `ROUNDS` means never."""

    number: int
    kind: str
    message: bytes
    begins: int
    answered: int
    """When the server answers. In the round of its beginning, the handler does so at once."""
    reset: int
    expires: int

    @property
    def body(self) -> bytes:
        packed = gzip.compress(self.message, mtime=0)
        return {
            'too large': prefixed(bytes(MESSAGE_BYTES_MAX + 1)),
            'two messages': prefixed(self.message) * 2,
            'cut off': prefixed(self.message)[:-1],
            'compressed': PREFIX.pack(1, len(packed)) + packed,
            'compressed without an encoding': PREFIX.pack(1, len(packed)) + packed,
        }.get(self.kind, prefixed(self.message))

    @property
    def headers(self) -> list[tuple[str, str]]:
        found = {':method': 'POST', ':scheme': 'http', ':authority': 'x', ':path': f'/{self.kind.replace(" ", "-")}'}
        found['content-type'] = 'application/grpc'
        if self.expires < ROUNDS:
            found['grpc-timeout'] = f'{round((self.expires - self.begins + 0.75 - GRACE_S) * 1e6) + self.number}u'
        own = {
            'compressed': {'grpc-encoding': 'gzip'},
            'malformed deadline': {'grpc-timeout': '1'},
            'with its length': {'content-length': str(len(self.body))},
            'wrong length': {'content-length': str(len(self.body) + 1)},
        }
        return [*(found | own.get(self.kind, {})).items()]

    @property
    def status(self) -> int | None:
        """What the client must get; None while the call is open."""
        if self.kind in FLAWS:
            return FLAWS[self.kind]
        if self.kind == 'failing':
            return Code.NOT_FOUND
        if self.answered == self.begins:
            return Code.OK
        ends = [(self.reset, RESET), (self.answered, Code.OK), (self.expires, Code.DEADLINE_EXCEEDED)]
        when, status = min(ends, key=lambda end: end[0])
        return status if when < ROUNDS else None


def plans(rng: random.Random) -> list[Plan]:
    def later(begins: int) -> int:
        return rng.choice([*range(begins, ROUNDS), ROUNDS, ROUNDS])

    found = []
    for n, begins in enumerate(sorted(rng.choices(range(ROUNDS), k=40))):
        number = 2 * n + 1
        message = bytes([number]) * rng.choice([1, 2, 50, MESSAGE_BYTES_MAX])
        found.append(Plan(number, rng.choice(KINDS), message, begins, later(begins), later(begins), later(begins)))
    return found


def whole(plan: Plan, block: bytes, rng: random.Random) -> list[bytes]:
    """The frames of a call as most clients send them."""
    return [
        frames.header_frames(plan.number, block, end=False) + frame(frames.DATA, END_STREAM, plan.number, plan.body)
    ]


def divided(plan: Plan, block: bytes, rng: random.Random) -> list[bytes]:
    """The frames of a call in any legal form, as the groups between which other frames may come."""
    number = plan.number
    at = rng.randrange(len(block))
    continued = frame(frames.HEADERS, 0, number, block[:at]) + frame(
        frames.CONTINUATION, END_HEADERS, number, block[at:]
    )
    found = [rng.choice([continued, *[frames.header_frames(number, block, end=False)] * 3])]
    pieces = cut(plan.body, rng.choice([0, 0, 1, 3]), rng) + rng.choice([[], [b'']])
    for n, piece in enumerate(pieces, 1):
        flags = END_STREAM if n == len(pieces) else 0
        padded = frame(frames.DATA, flags | frames.PADDED, number, b'\2' + piece + b'\0\0')
        found.append(rng.choice([padded, *[frame(frames.DATA, flags, number, piece)] * 3]))
    return found


def cut(data: bytes, cuts: int, rng: random.Random) -> list[bytes]:
    places = sorted(rng.choices(range(len(data) + 1), k=cuts))
    return [data[start:end] for start, end in zip([0, *places], [*places, len(data)], strict=True)]


def interleaved(calls: list[list[bytes]], rng: random.Random) -> bytes:
    """Mix the frames of calls. Those of each call keep their order, and so do the calls' beginnings."""
    begun: list[list[bytes]] = []
    out = b''
    while calls or begun:
        if calls and (not begun or rng.random() < 0.5):
            begun.append(calls.pop(0))
            out += begun[-1].pop(0)
        else:
            out += rng.choice(begun).pop(0)
        begun = [rest for rest in begun if rest]
    return out


@dataclass
class Outcome:
    """What both sides have seen, by the number of the stream."""

    statuses: dict[int, int] = field(default_factory=dict)
    replies: dict[int, bytes] = field(default_factory=lambda: defaultdict(bytes))
    handled: dict[int, list[bytes]] = field(default_factory=lambda: defaultdict(list))
    given_up: set[int] = field(default_factory=set)
    """The calls that were closed when their answer was due. The store sends no write for those."""


class Server(GrpcConnection):
    """Echoes each request when its plan says so."""

    def __init__(self, planned: list[Plan]) -> None:
        self.wire = Wire()
        self.shared = GrpcServer(self.serve, message_bytes_max=MESSAGE_BYTES_MAX)
        self.outcome = Outcome()
        self._plans = {plan.number: plan for plan in planned}
        self._calls: dict[int, Call] = {}
        super().__init__(self.wire, self.shared, 100)

    def on_other_request(self, stream, head) -> None:
        stream.reset()

    def serve(self, path: bytes, call: Call) -> None:
        if path == b'/refused':
            raise GrpcError(Code.PERMISSION_DENIED, '')
        plan = self._plans[call._exchange.number]
        call.on_message = lambda message: self.take(plan, call, message)
        if path == b'/streamed':
            call.streams_requests = True
            messages = []
            call.on_message = messages.append
            call.on_half_close = lambda: self.take(plan, call, *messages)

    def take(self, plan: Plan, call: Call, message: bytes) -> None:
        self.outcome.handled[plan.number].append(message)
        if plan.kind == 'failing':
            raise GrpcError(Code.NOT_FOUND, '')
        if plan.answered == plan.begins:
            call.reply(message)
        else:
            self._calls[plan.number] = call

    def answer(self, now: int) -> None:
        for number, call in self._calls.items():
            if self._plans[number].answered == now:
                if call.is_closed:
                    self.outcome.given_up.add(number)
                call.reply(*self.outcome.handled[number])


def read_replies(planned: list[Plan], written: bytes, outcome: Outcome) -> None:
    """Let the `h2` library check the server's frames, and note the replies."""
    client = H2Connection()
    client.initiate_connection()
    for plan in planned:
        client.send_headers(plan.number, plan.headers)
    for event in client.receive_data(written):
        assert not isinstance(event, events.ConnectionTerminated)
        if isinstance(event, events.DataReceived):
            outcome.replies[event.stream_id] += event.data
        elif isinstance(event, events.StreamReset):
            outcome.statuses.setdefault(event.stream_id, RESET)
        elif isinstance(event, events.ResponseReceived | events.TrailersReceived) and event.stream_ended:
            outcome.statuses[event.stream_id] = int(dict(event.headers)[b'grpc-status'])


async def play(planned: list[Plan], framing, rng: random.Random) -> Outcome:
    server = Server(planned)
    encoder = hpack.Encoder()
    server.data_received(frames.PREFACE + frames.settings({}))
    for now in range(ROUNDS):
        new = [framing(plan, encoder.encode(plan.headers), rng) for plan in planned if plan.begins == now]
        reset = [plan.number for plan in planned if plan.reset == now]
        data = interleaved(new, rng) + b''.join(frame(frames.RST_STREAM, 0, n, bytes(4)) for n in reset)
        for piece in cut(data, 0 if framing is whole else rng.choice([0, 5, 100]), rng):
            server.data_received(piece)
        await asyncio.sleep(0.5)
        server.answer(now)
        await asyncio.sleep(0.5)
    outcome = server.outcome
    read_replies(planned, bytes(server.wire.written), outcome)
    outcome.statuses = {plan.number: RESET for plan in planned if plan.reset < ROUNDS} | outcome.statuses
    assert set(server.streams) == {plan.number for plan in planned} - outcome.statuses.keys()
    server.connection_lost(None)
    assert (server.shared.streams.used, server.shared.received.used, server.shared.unsent.used) == (0, 0, 0)
    return outcome


def expected(planned: list[Plan]) -> Outcome:
    handled = [plan for plan in planned if plan.kind not in FLAWS]
    lost = [plan for plan in handled if plan.status in (RESET, Code.DEADLINE_EXCEEDED)]
    return Outcome(
        statuses={plan.number: plan.status for plan in planned if plan.status is not None},
        replies={plan.number: prefixed(plan.message) for plan in planned if plan.status == Code.OK},
        handled={plan.number: [plan.message] for plan in handled},
        given_up={plan.number for plan in lost if plan.answered < ROUNDS},
    )


@pytest.mark.parametrize('framing', [whole, divided])
@pytest.mark.parametrize('seed', range(10))
@pytest.mark.usefixtures('grpc_path')
def test_calls_end_the_same_however_their_frames_are_divided_and_mixed(seed, framing):
    rng = random.Random(seed)
    planned = plans(rng)
    assert World(seed).run(play(planned, framing, rng)) == expected(planned)


def test_a_whole_request_needs_no_buffer_with_or_without_a_deadline(monkeypatch):
    monkeypatch.setattr(GrpcCall, 'on_data', None)
    planned = [Plan(2 * n + 1, 'plain', b'text', 0, 1, ROUNDS, (ROUNDS, 2)[n % 2]) for n in range(6)]
    assert World(0).run(play(planned, whole, random.Random(0))) == expected(planned)
