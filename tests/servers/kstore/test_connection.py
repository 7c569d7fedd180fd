"""What leaves on the connections of a member, and in how many writes."""

import asyncio
from pathlib import Path
from typing import Any

import pytest
from structlog.testing import capture_logs

from kcore.env import Env
from kstore.command import Action, Command
from kstore.config import StoreConfig
from kstore.engine.layers import Engine
from kstore.engine.memory import MemoryBackend
from kstore.errors import ResultTooLarge
from kstore.member.connection import EVENT_WRITES, WRITE_BUFFER_BYTES, Connection
from kstore.member.member import Member
from kstore.model import NO_END, RangeFlag
from kstore.mvcc.encoding import Scope
from kstore.raft.messages import Entry, EntryKind
from kstore.wire import FrameReader, Hello, Op, Role, Stream, frame, pack, success, unpack
from tests.lab.waiting import until


class Pipe(asyncio.Transport):
    """A transport that adds the written frames to a log which it shares with others."""

    def __init__(self, name: str, log: list[tuple[str, list[Any]]]) -> None:
        super().__init__()
        self._name = name
        self._log = log

    def write(self, data: Any) -> None:
        self._log.append((self._name, [unpack(payload) for payload in FrameReader().feed(bytes(data))]))

    def set_write_buffer_limits(self, high: int | None = None, low: int | None = None) -> None:
        pass

    def is_closing(self) -> bool:
        return False


@pytest.fixture
async def member(tmp_path: Path) -> Member:
    member = Member(StoreConfig(data_dir=tmp_path), Env.real(), Engine(MemoryBackend()))
    member.is_replaying = False  # it never runs: the tests apply its entries
    return member


def connect(member: Member, name: str, log: list[tuple[str, list[Any]]]) -> Connection:
    connection = member.connection()
    connection.connection_made(Pipe(name, log))
    return connection


async def test_an_answer_is_sent_before_events_unless_its_connection_also_has_a_watch(member: Member):
    log: list[tuple[str, list[Any]]] = []
    watching = connect(member, 'watching', log)
    asking = connect(member, 'asking', log)
    watching.watch(1, Scope(b'/', NO_END, 0), 0)
    watching.watches.pump()
    member.outbox.flush()
    log.clear()
    change = member.store.put(b'/a', b'1', 0, 2, 0)
    watching.answer(7, success(pack('done')))
    asking.answer(8, success(pack('done')))
    member._changed([change], 2)
    (first, (answer,)), (second, (also, event)) = log
    assert (first, answer) == ('asking', [8, 0, 'done'])
    assert (second, also) == ('watching', [7, 0, 'done'])
    assert event[:2] == [0, Stream.FEED]


@pytest.mark.parametrize(
    ('greeting', 'reason'),
    [
        (b'\x16\x03\x01\x02\x00\x01', 'without --tls-cert'),
        (b'\x00\x01\x00\x00', 'frame of 65536 bytes is over the limit of 4096'),
    ],
)
async def test_another_protocol_is_named_in_the_log(member: Member, greeting: bytes, reason: str):
    connection = member.connection()
    with capture_logs() as logs:
        connection.data_received(greeting[:2])
        connection.data_received(greeting[2:])
    assert [reason in line['err'] for line in logs] == [True]


class Stalled(Pipe):
    """A client that reads only when the test drains it."""

    def __init__(self, connection: Connection) -> None:
        self._connection = connection
        self._buffer = b''
        super().__init__('', [])

    def write(self, data: Any) -> None:
        self._buffer += data
        self._connection.pause_writing()

    def get_write_buffer_size(self) -> int:
        return len(self._buffer)

    def pause_reading(self) -> None:
        pass

    resume_reading = pause_reading

    def drain(self) -> bytes:
        data = self._buffer
        self._buffer = b''
        self._connection.resume_writing()
        return data


@pytest.mark.parametrize('op', [Op.RANGE, Op.WATCH])
async def test_pipelined_requests_are_answered_only_as_fast_as_the_client_reads(member: Member, op: Op):
    member.fsm.apply([Entry(1, 1, EntryKind.NORMAL, Command(Action.PUT, [b'/a', b'VALUE' + bytes(400_000)]).encode())])
    member.fsm.publish()
    connection = member.connection()
    client = Stalled(connection)
    connection.connection_made(client)
    connection.data_received(Hello(Role.CLIENT, 0, 0).encode())
    for n in range(1, 21):
        arguments = [b'/a', None, 0, 0, RangeFlag.SERIALIZABLE] if op == Op.RANGE else [n, b'/a', None, 1, 0]
        connection.data_received(frame(pack([n, op, *arguments])))
    values = 0
    for _ in range(40):
        await asyncio.sleep(0)
        data = client.drain()
        assert len(data) < 3 * WRITE_BUFFER_BYTES
        values += data.count(b'VALUE')
    assert values == 20


def put(member: Member, value: bytes = b'') -> None:
    member.fsm.apply([Entry(1, member.fsm.applied_index + 1, 0, Command(Action.PUT, [b'/a', value]).encode())])
    member.fsm.publish()


def crowd(member: Member, size: int, log: list[tuple[str, list[Any]]]) -> list[Connection]:
    connections = [connect(member, str(n), log) for n in range(size)]
    for connection in connections:
        connection.watch(1, Scope(b'/a', None, 0), 0)
        connection.watches.pump()
    member.outbox.flush()
    return connections


def revisions(log: list[tuple[str, list[Any]]], name: str) -> list[list[int]]:
    """The revisions of the events in each frame that a connection got."""
    frames = [f for to, written in log if to == name for f in written if f[:2] == [0, Stream.FEED]]
    return [[event[1][3] for event in f[5]] for f in frames]


@pytest.mark.parametrize(('size', 'frames'), [(10, [[2], [3], [4]]), (50, [[2], [3, 4]])])
async def test_only_a_feed_with_many_listeners_batches_events(member: Member, size: int, frames: list[list[int]]):
    log: list[tuple[str, list[Any]]] = []
    crowd(member, size, log)
    for _ in range(3):
        put(member)
    await until(lambda: revisions(log, '0'), lambda found: found[-1][-1] >= 4)
    assert [revisions(log, str(n)) for n in range(size)] == [frames] * size


@pytest.mark.parametrize('cause', ['progress', 'snapshot', 'join', 'size'])
async def test_a_pausing_feed_sends_its_pending_events_early_when_it_must(member: Member, cause: str):
    log: list[tuple[str, list[Any]]] = []
    first = crowd(member, 50, log)[0]
    put(member)
    put(member, bytes(300_000 if cause == 'size' else 1))
    if cause == 'progress':
        first.watches.progress(1)
    elif cause == 'snapshot':
        member.fsm.on_restore()
    elif cause == 'join':
        crowd(member, 1, [])
    member.outbox.flush()
    assert revisions(log, '0') == [[2], [3]]


async def test_an_answer_does_not_wait_for_the_events_of_other_connections(member: Member):
    log: list[tuple[str, list[Any]]] = []
    connections = crowd(member, 3 * EVENT_WRITES, log)
    log.clear()
    put(member)
    connections[-1].answer(7, success(pack('done')))
    for _ in range(3):
        await asyncio.sleep(0)
    assert [f[0] for f in log[EVENT_WRITES][1]] == [0, 7]
    assert len(log) == member.hub.watches == len(connections)
    connections[0].watches.remove(1)
    for connection in connections:
        connection.connection_lost(None)
    assert member.hub.watches == len(member.hub) == 0


async def test_a_feed_rests_longer_only_when_events_come_faster(member: Member):
    rests: list[tuple[float, Any, Any]] = []
    member.hub._call_later = lambda *timer: rests.append(timer)
    crowd(member, 80, [])
    put(member)
    for events in (16, 400, 1, 0):
        for _ in range(events):
            put(member)
        _, wake, feed = rests[-1]
        wake(feed)
    assert [seconds for seconds, _, _ in rests] == pytest.approx([0.002, 0.008, 0.03, 0.002])
    assert not feed.batching


async def test_ranges_that_wait_for_their_turn_are_not_read_for_a_client_that_has_stopped_reading(member, monkeypatch):
    monkeypatch.setattr('kstore.member.sharing.TURN_ROWS', 100)
    put(member, b'VALUE' + bytes(400_000))
    connection = member.connection()
    client = Stalled(connection)
    connection.connection_made(client)
    connection.data_received(Hello(Role.CLIENT, 0, 0).encode())
    connection.data_received(frame(pack([1, Op.RANGE, b'/a', b'/b', 0, 0, RangeFlag.SERIALIZABLE])) * 10)
    values = []
    while sum(values) < 10 and len(values) < 10:
        for _ in range(20):
            await asyncio.sleep(0)
        values.append(client.drain().count(b'VALUE'))
    assert sum(values) == 10
    assert max(values) <= 4


@pytest.mark.parametrize(('spare', 'code'), [(0, 0), (-1, ResultTooLarge.code)])
async def test_a_result_that_no_frame_can_hold_is_replaced_by_an_error(member: Member, monkeypatch, spare, code):
    log: list[tuple[str, list[Any]]] = []
    result = success(pack('done'))
    monkeypatch.setattr('kstore.member.connection.RESULT_BYTES_MAX', len(result) + spare)
    connect(member, 'client', log).answer(7, result)
    member.outbox.flush()
    assert [answer[:2] for _, written in log for answer in written] == [[7, code]]


async def test_a_connection_that_was_lost_has_no_certificate_and_no_descriptor_and_can_be_aborted(member: Member):
    connection = connect(member, 'client', [])
    connection.connection_lost(None)
    connection.abort()
    assert (connection.shown_certificate, connection.is_in_reserve, member.connections) == (None, False, {})
