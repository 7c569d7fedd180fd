"""One client that asks for much takes nothing from the others, in either protocol."""

import asyncio
import hashlib

import pytest

from kcore.network.grpc import client as grpc
from kcore.network.grpc.status import GrpcError
from kstore.client.link import ClientLink
from kstore.command import Action, Command
from kstore.errors import BadRequest, Overloaded, ResultTooLarge
from kstore.etcdapi import watch
from kstore.etcdapi.maintenance import CHUNK_BYTES
from kstore.member import backups, member, sharing, tickets
from kstore.model import Do
from kstore.mvcc import txn
from kstore.state.session import SESSIONS_BYTES_MAX
from kstore.wire import Op, frame, pack, split_result
from tests.lab.waiting import until
from tests.support.kstore.etcdapi.simulated import simulated
from tests.support.sim.kstore.store_world import PORT


class Native:
    """A connection of the native protocol, without the client's own limits and retries."""

    def __init__(self):
        self.answers = []
        self.link = ClientLink(self.answers.append)

    def send(self, number, *request):
        self.link.send(frame(pack([number, *request])))

    async def ask(self, *request):
        count = len(self.answers)
        self.send(1, *request)
        await until(lambda: len(self.answers) > count)
        return self.answers[count][1:]


async def native(store, machine=None):
    one = Native()
    store.clients += 1
    net = store.world.host(f'client {store.clients}').env.net
    await net.connect(lambda: one.link, (machine or store.leader()).host.name, PORT)
    await one.link.ready
    return one


async def fill(store, keys, value=b''):
    etcd = await store.etcd()
    for first in range(0, keys, 100):
        puts = [{'request_put': {'key': b'k%04d' % n, 'value': value}} for n in range(first, first + 100)]
        await etcd.call('KV/Txn', success=puts)


@pytest.fixture(params=[10_000, 100], ids=['short', 'long'])
def ranges_take_a_turn(request, monkeypatch):
    monkeypatch.setattr(sharing, 'TURN_ROWS', 100)
    monkeypatch.setattr('kcore.steps.TURN_ROWS', request.param)


@simulated()
async def test_a_native_range_does_not_wait_for_all_those_of_another_client(store, ranges_take_a_turn):
    await fill(store, 300)
    await native(store)
    await native(store)
    *_, greedy, other = store.member.connections
    answers = []
    greedy.answer = other.answer = lambda number, result: answers.append((number, len(split_result(result)[1][3])))
    greedy.data_received(frame(pack([1, Op.RANGE, b'k', b'l'])) * 30)
    other.data_received(frame(pack([2, Op.RANGE, b'k', b'l'])))
    await until(lambda: len(answers) == 31)
    assert answers.count((1, 300)) == 30
    assert answers.index((2, 300)) < 10


@simulated()
async def test_nor_does_a_range_of_etcds_protocol(store, ranges_take_a_turn):
    await fill(store, 300)
    store.world.net.delay_s = (0.001, 0.001)
    greedy, other = await store.etcd(), await store.etcd()
    order = []

    async def read(etcd):
        assert (await etcd.call('KV/Range', key=b'k', range_end=b'l')).count == 300
        order.append(etcd)

    await asyncio.gather(*map(read, [greedy] * 30 + [other]))
    assert order.index(other) < 10


@simulated()
async def test_reads_beyond_a_clients_queue_are_refused_with_its_limit(store, ranges_take_a_turn, monkeypatch):
    monkeypatch.setattr(sharing, 'WAITING_READS_MAX', 5)
    await fill(store, 300)
    greedy = await native(store)
    for _ in range(10):
        greedy.send(1, Op.RANGE, b'k', b'l')
    await until(lambda: len(greedy.answers) == 10)
    assert [body[0] for _, code, body in greedy.answers if code] == [
        'more than 5 reads of one connection are waiting'
    ] * 4


@pytest.mark.parametrize('limit', [('ORDINARY_INFLIGHT_MAX', 40), ('INFLIGHT_BYTES_MAX', 400)])
@pytest.mark.parametrize('at_follower', [False, True])
@simulated(3)
async def test_writes_of_others_are_admitted_while_one_client_fills_the_member(store, monkeypatch, limit, at_follower):
    machine = store.follower if at_follower else store.leader()
    greedy, other, etcd = (
        await native(store, machine),
        await native(store, machine),
        await store.etcd(machine),
    )
    await etcd.call('KV/Put', key=b'a')
    monkeypatch.setattr(tickets, *limit)
    monkeypatch.setattr(tickets, 'OWN_REQUESTS_MAX', 1)
    store.world.net.delay_s = (0.001, 0.001)
    put = Command(Action.PUT, [b'a', b'']).encode()
    for _ in range(100):
        greedy.send(1, Op.WRITE, put)
    (code, _), _ = await asyncio.gather(other.ask(Op.WRITE, put), etcd.call('KV/Put', key=b'a'))
    assert code == 0
    await until(lambda: len(greedy.answers) == 100)
    assert {code for _, code, _ in greedy.answers} == {0, Overloaded.code}
    assert [(one.member.tickets.inflight, one.member.tickets._beyond) for one in store.machines] == [(0, {})] * 3


@simulated()
async def test_a_write_that_reads_does_not_wait_for_all_those_of_another_client(store):
    greedy, other = await store.etcd(), await store.etcd()
    store.world.net.delay_s = (0.001, 0.001)
    order = []

    async def delete(etcd):
        await etcd.call('KV/DeleteRange', key=b'k', range_end=b'l', prev_kv=True)
        order.append(etcd)

    await asyncio.gather(*map(delete, [greedy] * 100 + [other]))
    assert order.index(other) < 40


@simulated()
async def test_a_stream_with_few_watchers_gets_one_when_another_has_taken_all(store, monkeypatch):
    monkeypatch.setattr(watch, 'WATCHERS_MAX', 120)
    greedy, other = (await store.etcd()).stream('Watch/Watch'), (await store.etcd()).stream('Watch/Watch')
    for stream, refused in ((greedy, 10), (other, 118)):
        for _ in range(130):
            stream.send(create_request={'key': b'a'})
        assert sum([(await stream.read()).canceled for _ in range(130)]) == refused


@simulated()
async def test_a_native_backup_that_is_not_read_gives_way(store):
    store.member.fsm.chunk_bytes = 100
    await fill(store, 100)
    *readers, late = [await native(store) for _ in range(backups.BACKUPS_MAX + 1)]
    assert [(await reader.ask(Op.SNAPSHOT, 0))[0] for reader in readers] == [0] * backups.BACKUPS_MAX
    assert (await late.ask(Op.SNAPSHOT, 0))[0] == Overloaded.code
    await asyncio.sleep(backups.STALLED_S)
    assert (await readers[0].ask(Op.SNAPSHOT, 1))[0] == 0
    assert (await late.ask(Op.SNAPSHOT, 0))[0] == 0
    assert (await readers[0].ask(Op.SNAPSHOT, 2))[0] == 0
    assert [(await reader.ask(Op.SNAPSHOT, 1))[0] for reader in readers[1:]] == [BadRequest.code, 0, 0]


@simulated()
async def test_so_does_a_snapshot_of_etcds_protocol(store, monkeypatch):
    monkeypatch.setattr(backups, 'BACKUPS_MAX', 1)
    monkeypatch.setattr('kcore.network.grpc.calls.CALL_UNSENT_MAX', 70_000)
    monkeypatch.setattr(grpc, 'WINDOW_BYTES', 70_000)
    monkeypatch.setattr(grpc, 'LIMITS', grpc.LIMITS._replace(window=70_000))
    await fill(store, 100, bytes(10_000))
    stalled = (await store.etcd()).stream('Maintenance/Snapshot')
    stalled.send()
    await stalled.read()
    other = await store.etcd()
    with pytest.raises(GrpcError, match='too many requests'):
        await other.call('Maintenance/HashKV')
    await asyncio.sleep(backups.STALLED_S + 1)
    assert (await other.call('Maintenance/HashKV')).hash
    with pytest.raises(GrpcError, match='was not read for 30 s'):
        _ = [response async for response in stalled]


@simulated(3)
async def test_a_member_rejoins_while_clients_are_at_the_limit_of_connections(store, monkeypatch):
    leader, follower = store.leader(), store.follower
    monkeypatch.setattr(member, 'CONNECTIONS_MAX', 0)
    with pytest.raises(ConnectionError, match='has reached its limit of 0 connections'):
        await native(store)
    with pytest.raises(OSError, match='closed'):
        await store.etcd()
    for connection in tuple(leader.member.connections):
        connection.abort()
    await until(lambda: not leader.member.connections)
    await until(lambda: any(one.peer == follower.member.config.id for one in leader.member.connections))


@simulated()
async def test_a_transaction_stops_reading_once_its_result_is_too_large(store, monkeypatch):
    assert txn.READ_BYTES_MAX >= SESSIONS_BYTES_MAX
    monkeypatch.setattr(txn, 'READ_BYTES_MAX', 2_500)
    etcd, client = await store.etcd(), await native(store)
    await etcd.call('KV/Put', key=b'a', value=bytes(1_000))
    inner = [Do.TXN, [], [[Do.RANGE, b'a']] * 2, []]
    command = Command(Action.TXN, [[], [inner] * 3 + [[Do.PUT, b'b', b'']], []]).encode()
    _, (_, _, results) = await client.ask(Op.WRITE, command)
    assert [len(read[3]) for _, _, reads in results[:3] for read in reads] == [1, 1, 1, 0, 0, 0]
    assert (await etcd.call('KV/Range', key=b'b')).count == 1

    asked = [{'request_put': {'key': b'b'}}] + [{'request_range': {'key': b'a'}}] * 6
    with pytest.raises(GrpcError, match='was applied, but it read too much'):
        await etcd.call('KV/Txn', success=asked)
    monkeypatch.setattr('kstore.etcdapi.kv.RESULTS_BYTES_MAX', 2_000)  # as in reality, where it is the lower limit
    _, *reads = (await etcd.call('KV/Txn', success=asked)).responses
    assert [len(read.response_range.kvs[0].value) for read in reads] == [1_000] * 6

    monkeypatch.setattr('kstore.member.connection.RESULT_BYTES_MAX', 2_000)
    assert (await client.ask(Op.WRITE, command))[0] == ResultTooLarge.code


@simulated()
async def test_every_kind_of_request_fits_into_its_clients_own_room_at_a_full_member(store, monkeypatch):
    etcd, own = await store.etcd(), await native(store)
    monkeypatch.setattr(tickets, 'INFLIGHT_MAX', 0)
    monkeypatch.setattr(tickets, 'ORDINARY_INFLIGHT_MAX', 0)
    assert (await etcd.call('Lease/LeaseGrant', ID=7, TTL=60)).ID == 7
    await etcd.call('KV/Put', key=b'a', value=b'1')
    assert (await etcd.call('KV/Put', key=b'a', prev_kv=True)).prev_kv.value == b'1'
    assert (await etcd.call('Lock/Lock', name=b'x', lease=7)).key == b'x/7'
    renewals = etcd.stream('Lease/LeaseKeepAlive')
    renewals.send(ID=7)
    assert (await renewals.read()).TTL == 60
    assert await own.ask(Op.KEEPALIVE, 7) == [0, [7, 60]]


@simulated()
async def test_a_stream_may_go_beyond_the_limit_of_watchers_only_until_it_is_no_longer_small(store, monkeypatch):
    monkeypatch.setattr(watch, 'WATCHERS_MAX', 30)
    monkeypatch.setattr(watch, 'SMALL_STREAM_WATCHERS', 2)
    for asked, admitted in ((31, 30), (3, 2), (3, 1)):
        stream = (await store.etcd()).stream('Watch/Watch')
        for _ in range(asked):
            stream.send(create_request={'key': b'a'})
        assert [(await stream.read()).canceled for _ in range(asked)].count(False) == admitted


@simulated()
async def test_a_snapshot_of_etcds_protocol_comes_in_bounded_messages_and_counts_down_to_its_digest(store):
    await fill(store, 100, bytes(1_000))
    etcd = await store.etcd()
    await etcd.call('KV/Put', key=b'large', value=bytes(2 * CHUNK_BYTES))
    stream = etcd.stream('Maintenance/Snapshot')
    stream.send()
    *parts, digest = [response async for response in stream]
    sizes = [len(part.blob) for part in parts]
    assert (min(sizes) > 0, max(sizes)) == (True, CHUNK_BYTES)
    assert len(parts) <= sum(sizes) // CHUNK_BYTES + 4
    assert [part.remaining_bytes for part in parts] == [sum(sizes[at + 1 :]) for at in range(len(parts))]
    assert digest.blob == hashlib.sha256(b''.join(part.blob for part in parts)).digest()
