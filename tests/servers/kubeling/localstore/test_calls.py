"""What a member records of its clients' calls, and what the check makes of it. The member runs in the test."""

import asyncio
import contextlib
import errno
import os
from dataclasses import replace

import aiohttp
import pytest

from kcore import tasks
from kcore.env import Env, RealAppendFile
from kcore.etcd.client import Client
from kcore.network.grpc.status import GrpcError
from kstore import server
from kstore.client import StoreClient
from kstore.command import Action, Command
from kstore.config import StoreConfig
from kstore.errors import BadRequest, FutureRevision, KeyNotFound
from kstore.etcdapi.concurrency import Concurrency
from kstore.etcdapi.reader import RangeReader
from kstore.member.requests import Requests
from kstore.model import NO_END, Do, Relation, Target
from kstore.wire import Hello, Op, Role, frame, pack, success
from kubeling.localstore import calls
from kubeling.localstore.history import NEVER, Operation
from kubeling.localstore.linear import NotLinearizable
from kubeling.localstore.member import _Network
from kubeling.localstore.ports import HOST
from kubeling.localstore.witness import NATIVE, Note, Witness, moment
from tests.support.kstore.random_calls import Calls
from tests.support.ports import free_ports

ENV = Env.real()


class Witnessed:
    def __init__(self, folder):
        self.folder = folder
        self.port, self.inner = free_ports(2)

    def client(self, port=0):
        return StoreClient([(HOST, port or self.port)], ENV, deadline_s=60)

    async def check(self):
        async with self.client(self.inner) as client:
            began = moment(ENV.clock)
            everything = await client.range(b'\0', NO_END)
        last = Operation('the check', 'range', (b'\0', NO_END), began, moment(ENV.clock), everything)
        return calls.check(self.folder, last)

    def record(self):
        return calls.read(self.folder, moment(ENV.clock))


@pytest.fixture
async def member(tmp_path):
    member = Witnessed(tmp_path / 'calls')
    member.folder.mkdir()
    witness = Witness(member.folder, 'store-1', ENV.clock)
    net = _Network({}, member.port, member.inner, witness)
    address = f'{HOST}:{member.port}'
    config = StoreConfig(id=1, data_dir=tmp_path / 'data', listen=address, peers={1: address})
    ready = asyncio.Event()
    run = server.run(config, replace(ENV, net=net), ready.set, drains=False, observe=witness.observe)
    running = tasks.start_detached('member', run)
    await tasks.first(ready.wait(), tasks.shielded(running))
    yield member
    await tasks.stop(running)
    net._inner_server.close()
    witness._file.close()


@pytest.fixture
async def etcd(member):
    with contextlib.closing(await Client.connect(ENV, HOST, member.port)) as client:
        yield client


async def test_the_model_accepts_what_the_store_answers_to_random_calls_in_both_protocols(member, etcd):
    async with member.client() as client:
        draw = Calls(1, await client.lease_grant(3600))
        for _ in range(700):
            with contextlib.suppress(BadRequest, KeyNotFound, FutureRevision):
                draw.revision = (await draw.any(client)).revision
            with contextlib.suppress(GrpcError):
                draw.revision = (await draw.any_of_etcd(etcd)).header.revision
        await client.lease_revoke(draw.lease)
    assert draw.revision > 300
    assert await member.check() > 1200


async def test_a_call_of_the_json_gateway_is_recorded_and_drawn(member):
    async with aiohttp.ClientSession(f'http://{HOST}:{member.port}') as http:
        for path, request in [('put', {'key': 'YQ==', 'value': 'MQ=='}), ('range', {'key': 'YQ=='})]:
            async with http.post(f'/v3/kv/{path}', json=request) as response:
                assert response.status == 200
    record = member.record()
    assert [op.request for op in record.operations] == ["put(b'a', b'1')", "get(b'a')"]
    assert [write.is_acknowledged for write in record.writes] == [True]
    assert await member.check() == 2


async def test_a_stale_read_in_etcds_protocol_is_found(member, etcd, monkeypatch):
    await etcd.call('KV/Put', key=b'a', value=b'old')
    stale = await etcd.call('KV/Range', key=b'a')
    await etcd.call('KV/Put', key=b'a', value=b'new')
    monkeypatch.setattr(RangeReader, '_read_one', lambda _, call, *__: call.reply(stale.SerializeToString()))
    await etcd.call('KV/Range', key=b'a', serializable=True)
    assert await member.check() == 4
    await etcd.call('KV/Range', key=b'a')
    with pytest.raises(NotLinearizable, match=r"(?s)a stale read.* at store-1: get\(b'a'\).*began after.*b'new'"):
        await member.check()


async def test_a_request_for_the_revision_is_judged_but_not_counted(member, monkeypatch):
    async with member.client() as client:
        await client.put(b'a', b'1')
        await client.revision()
        assert await member.check() == 1
        monkeypatch.setattr(Requests, '_after_read', lambda _, to, number, __: to.answer(number, success(pack(1))))
        await client.revision()
    with pytest.raises(NotLinearizable, match=r'a stale read.*\n.*revision\(\) -> 1'):
        await member.check()


async def test_a_compaction_takes_nothing_from_the_check(member, etcd):
    for value in (b'1', b'2', b'3'):
        written = await etcd.call('KV/Put', key=b'a', value=value)
        await etcd.call('KV/Compact', revision=written.header.revision, physical=True)
    assert await member.check() == 3


async def test_the_keys_of_etcds_locks_and_elections_are_explained(member, etcd):
    first, second = [(await etcd.call('Lease/LeaseGrant', TTL=60)).ID for _ in range(2)]
    await etcd.call('KV/Put', key=b'keeps the lease in use', lease=first)
    held = await etcd.call('Lock/Lock', name=b'/lock', lease=first)
    waiting = asyncio.create_task(etcd.call('Lock/Lock', name=b'/lock', lease=second))
    await etcd.call('Lock/Unlock', key=held.key)
    await waiting
    leader = (await etcd.call('Election/Campaign', name=b'/lead', lease=first, value=b'1')).leader
    await etcd.call('Election/Proclaim', leader=leader, value=b'2')
    await etcd.call('Election/Leader', name=b'/lead')
    await etcd.call('Election/Resign', leader=leader)
    assert await member.check() == 8
    assert len(member.record().writes) == 7


async def test_a_second_holder_of_etcds_lock_is_found(member, etcd, monkeypatch):
    monkeypatch.setattr(Concurrency, '_await_turn', lambda *_: asyncio.sleep(0))
    await etcd.call('Lock/Lock', name=b'/lock')
    assert await member.check() == 1
    second = await etcd.call('Lock/Lock', name=b'/lock')
    with pytest.raises(NotLinearizable, match=rf"a second holder:\n.*holder\(b'/lock'\) -> {second.key}"):
        await member.check()


async def test_a_change_that_no_client_has_asked_for_is_found(member, etcd):
    await etcd.call('Lock/Lock', name=b'/lock')
    async with member.client(member.inner) as unseen:
        await unseen.put(b'/other/key', b'')
    with pytest.raises(NotLinearizable, match='no recorded call explains revision 3'):
        await member.check()


async def test_ranges_that_do_not_fit_into_one_response_are_checked(member, etcd, monkeypatch):
    async with member.client() as client:
        for key in b'abcdefg':
            await client.put(bytes([key]), bytes(900_000))
        assert len((await client.range(b'a', b'z')).kvs) == 7
        await client.txn([], [(Do.PUT, b'z', b''), *[(Do.RANGE, b'a', b'z')] * 6])
        assert len((await etcd.call('KV/Range', key=b'a', range_end=b'z')).kvs) == 7
    assert any('…' in repr(op.result) for op in member.record().operations)
    assert await member.check() > 10
    record = member.record()
    page = next(op for op in record.operations if op.kind == 'range')
    page.result.kvs[0] = page.result.kvs[0]._replace(value=b'wrong')
    monkeypatch.setattr(calls, 'read', lambda *_: record)
    with pytest.raises(NotLinearizable, match='a wrong result'):
        await member.check()


async def exchange(member, *requests, responses):
    """Send raw requests of the store's own protocol, and read some responses."""
    reader, writer = await asyncio.open_connection(HOST, member.port)
    with contextlib.closing(writer):
        writer.write(Hello(Role.CLIENT, 0, 0).encode() + b''.join(requests))
        for _ in range(1 + responses):
            await reader.readexactly(int.from_bytes(await reader.readexactly(4)))
        writer.write(b'\xff' * 8)
        assert await reader.read() == b''


def write(request, *, sequence=1, retry=False):
    return frame(pack([request, Op.WRITE, Command(Action.PUT, [b'a', b'1'], 7, sequence, 0, retry).encode()]))


@pytest.mark.parametrize('request_id', [1, 200, 1 << 15, 1 << 31, 1 << 40])
async def test_a_repeated_write_is_one_call(member, request_id):
    await exchange(member, write(request_id), responses=1)
    await exchange(member, write(request_id, retry=True), responses=1)
    assert await member.check() == 1
    assert [write.is_acknowledged for write in member.record().writes] == [True]


async def test_a_repeated_write_that_takes_effect_again_is_found(member, monkeypatch):
    monkeypatch.setattr('kstore.state.session.Sessions.record', lambda _, __, result: result)
    await exchange(member, write(1), responses=1)
    await exchange(member, write(1, retry=True), responses=1)
    with pytest.raises(NotLinearizable, match='revision 3'):
        await member.check()


async def test_a_swap_whose_failure_was_lost_may_succeed_unanswered_when_it_is_repeated(member):
    swap = [[[b'a', None, Target.VERSION, Relation.EQUAL, 1]], [[Do.PUT, b'a', b'2', 0]], [[Do.RANGE, b'a']]]
    request = pack([1, Op.WRITE, Command(Action.TXN, swap, 7, 1).encode()])
    other = Witness(member.folder, 'store-2', ENV.clock)
    other.note(Note.ASKED, 1, 'c', NATIVE, request)
    other.note(Note.ANSWERED, 1, pack([1, 0, [1, False, [[1, 0, False, [], False]]]]))
    other.note(Note.ASKED, 2, 'c', NATIVE, request)
    other._file.close()
    async with member.client() as client, member.client(member.inner) as unseen:
        await client.put(b'a', b'1')
        assert (await unseen.txn(*swap)).succeeded
    assert await member.check() == 2


async def test_the_wait_of_a_write_ends_when_its_client_leaves(member, etcd, monkeypatch):
    with monkeypatch.context() as patch:
        patch.setattr('kstore.member.router.Router.submit', lambda *_, **__: None)
        await exchange(member, write(1), responses=0)
    await etcd.call('KV/Put', key=b'later')
    left, later = member.record().writes
    assert not left.is_acknowledged
    assert left.ended < later.began


async def test_malformed_requests_are_no_calls(member, etcd):
    commands = [b'\xc1', Command(Action.PUT, [1, 2]).encode(), Command(Action.TXN, [[], [[9]], []]).encode()]
    requests = [[1, Op.RANGE], [2, Op.RANGE, 5], [3, Op.REVISION, 5], *([4, Op.WRITE, one] for one in commands)]
    await exchange(member, *(frame(pack(request)) for request in requests), responses=len(requests))
    with pytest.raises(GrpcError, match='key is not provided'):
        await etcd.call('KV/Put')
    assert (calls.has_any(member.folder), member.record().operations) == (False, [])


async def test_a_refused_write_that_has_taken_effect_is_found(member, etcd, monkeypatch):
    def refuse(*_):
        raise BadRequest('planted')

    monkeypatch.setattr('kstore.etcdapi.kv._put_response', refuse)
    with pytest.raises(GrpcError, match='planted'):
        await etcd.call('KV/Put', key=b'a')
    with pytest.raises(NotLinearizable, match='no recorded call explains revision 2'):
        await member.check()


@pytest.mark.parametrize('lost_bytes', [1, 5, 10_000])
async def test_a_write_whose_response_is_torn_from_the_record_is_unanswered(member, etcd, lost_bytes):
    await etcd.call('KV/Put', key=b'a', value=b'1')
    [file] = member.folder.iterdir()
    asked, answered, changed = [pack(entry) for entry in calls._entries(file)]
    (member.folder / 'of another member').write_bytes(changed)
    file.write_bytes(asked + answered[:-lost_bytes])
    assert await member.check() == 1
    [unanswered] = member.record().writes
    assert not unanswered.is_acknowledged
    assert unanswered.began < unanswered.ended


async def test_a_call_counts_as_it_stood_at_the_moment_of_the_check(member, etcd):
    await etcd.call('KV/Put', key=b'a', value=b'1')
    [op] = member.record().operations
    assert [one.end for one in calls.read(member.folder, op.end).operations] == [NEVER]
    assert calls.read(member.folder, op.call).operations == []


def test_entries_that_are_added_during_a_read_are_left_out(tmp_path):
    file = tmp_path / 'record'
    file.write_bytes(pack([Note.CHANGED, 1, []]))
    entries = calls._entries(file)
    assert next(entries) == [Note.CHANGED, 1, []]
    with file.open('ab') as more:
        more.write(pack([Note.ASKED, 2, 1, 'c', NATIVE, b'']))
    assert list(entries) == []


def test_a_member_that_cannot_record_ends_before_it_serves(tmp_path, monkeypatch, capsys):
    def fail(*_):
        raise OSError(errno.ENOSPC, 'No space left on device')

    witness = Witness(tmp_path, 'store-1', ENV.clock)
    codes = []
    monkeypatch.setattr(RealAppendFile, 'append', fail)
    monkeypatch.setattr(os, '_exit', codes.append)
    witness.note(Note.CHANGED, [])
    witness._file.close()
    assert (codes, capsys.readouterr().err) == (
        [1],
        'the calls cannot be recorded: [Errno 28] No space left on device\n',
    )
