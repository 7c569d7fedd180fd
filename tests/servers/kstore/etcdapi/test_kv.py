"""etcd's KV and Lease services. What one member answers to one client is compared in test_differential.py."""

import asyncio

import pytest

from kcore.etcd import messages as pb
from kcore.network.grpc.status import Code, GrpcError
from kstore.errors import Overloaded, ResultTooLarge
from kstore.etcdapi import proposer, reader, results
from kstore.model import Do
from kstore.wire import failure
from tests.support.grpc_paths import grpc_path  # noqa: F401 — fixture
from tests.support.kstore.etcdapi.simulated import simulated

pytestmark = pytest.mark.usefixtures('grpc_path')
ALL = {'key': b'\0', 'range_end': b'\0'}
PUT = {'request_put': {'key': b'a'}}


async def fill(etcd, count: int) -> list[bytes]:
    keys = [b'k%02d' % n for n in range(count)]
    await etcd.call('KV/Txn', success=[{'request_put': {'key': key, 'value': key * 30}} for key in keys])
    return keys


@simulated()
async def test_an_invalid_request_gets_the_code_and_text_of_etcd(store):
    etcd = await store.etcd()
    for name, request, code, text in [
        ('KV/Range', {}, Code.INVALID_ARGUMENT, 'key is not provided'),
        ('KV/Range', {'key': b'a', 'sort_target': 9}, Code.INVALID_ARGUMENT, 'invalid sort option'),
        ('KV/Range', {'key': b'a', 'revision': 9}, Code.OUT_OF_RANGE, 'mvcc: required revision is a future revision'),
        ('KV/Put', {'key': b'a', 'lease': 7}, Code.NOT_FOUND, 'requested lease not found'),
        ('KV/Put', {'key': b'a', 'value': b'1', 'ignore_value': True}, Code.INVALID_ARGUMENT, 'value is provided'),
        ('KV/Txn', {'failure': [PUT, PUT]}, Code.INVALID_ARGUMENT, 'duplicate key given in txn request'),
        ('KV/Txn', {'success': [PUT] * 129}, Code.INVALID_ARGUMENT, 'too many operations in txn request'),
        ('KV/Txn', {'success': [{}]}, Code.INVALID_ARGUMENT, 'key not found'),
        ('KV/Compact', {'revision': -1}, Code.OUT_OF_RANGE, 'mvcc: required revision has been compacted'),
        ('Lease/LeaseGrant', {'TTL': 9_000_000_001}, Code.OUT_OF_RANGE, 'too large lease TTL'),
    ]:
        with pytest.raises(GrpcError) as e:
            await etcd.call(name, **request)
        assert (e.value.code, str(e.value)) == (code, f'etcdserver: {text}')
    assert store.member.store.revision == 1


@simulated(3)
@pytest.mark.parametrize('lost', ['request', 'answer'])
@pytest.mark.parametrize('is_first', [True, False])
async def test_a_write_is_applied_once_and_without_an_error_when_the_leader_falls_silent(store, lost, is_first):
    old = store.leader()
    follower = store.follower
    etcd = await store.etcd(follower)
    if not is_first:
        await etcd.call('KV/DeleteRange', key=b'a')
    if lost == 'request':
        old.host.pause()
    else:
        old.member.peers.answer = lambda *_: store.isolate(old)
    assert (await etcd.call('KV/Put', key=b'a')).header.revision == 2
    old.host.resume()
    store.world.net.heal()
    await asyncio.sleep(3.0)
    assert [kv.version for kv in (await etcd.call('KV/Range', key=b'a')).kvs] == [1]


@simulated(3)
async def test_a_write_that_may_have_been_applied_is_not_reported_as_refused(store):
    follower = store.follower
    etcd = await store.etcd(follower)
    router = follower.member.router
    await etcd.call('KV/Put', key=b'b')
    answered = router.answered

    def lose_and_refuse(number: int, result: bytes) -> None:
        router.answered = lambda again, _: (setattr(router, 'answered', answered), answered(again, busy))
        router.peer_lost(store.leader().id)

    router.answered, busy = lose_and_refuse, failure(Overloaded('busy'))
    assert (await etcd.call('KV/Put', key=b'a')).header.revision == 3


@simulated(3)
async def test_a_member_without_a_leader_refuses_writes_and_serves_serializable_reads(store):
    follower = store.follower
    etcd = await store.etcd(follower)
    store.isolate(follower)
    await asyncio.sleep(2.0)
    for name in ('KV/Put', 'KV/Range'):
        with pytest.raises(GrpcError, match='etcdserver: no leader'):
            await etcd.call(name, key=b'a')
    assert (await etcd.call('KV/Range', key=b'a', serializable=True)).header.revision == 1
    store.world.net.heal()
    assert (await etcd.call('KV/Put', key=b'a')).header.revision == 2


@simulated(3)
async def test_a_serializable_read_sees_the_writes_that_its_member_has_answered(store):
    for machine in store.machines:
        etcd = await store.etcd(machine)
        for _ in range(3):
            revision = (await etcd.call('KV/Put', key=b'a')).header.revision
            assert (await etcd.call('KV/Range', key=b'a', serializable=True)).kvs[0].mod_revision == revision


@simulated()
async def test_more_writes_may_be_in_flight_than_one_session_holds(store, monkeypatch):
    monkeypatch.setattr('kstore.state.session.SESSION_RESULTS_MAX', 10)
    monkeypatch.setattr(proposer, 'WINDOW', 4)
    etcd = await store.etcd()
    done = await asyncio.gather(*(etcd.call('KV/Put', key=b'a') for _ in range(40)))
    assert sorted(one.header.revision for one in done) == list(range(2, 42))


@simulated()
async def test_a_long_range_is_one_response_of_one_revision(store, monkeypatch):
    monkeypatch.setattr('kcore.steps.TURN_ROWS', 5)
    etcd = await store.etcd()
    keys = await fill(etcd, 20)
    for request, expected, more in [
        ({}, keys, False),
        ({'limit': 11}, keys[:11], True),
        ({'sort_order': pb.RangeRequest.DESCEND}, keys[::-1], False),
        ({'min_mod_revision': 2}, keys, False),
    ]:
        in_txn = (await etcd.call('KV/Txn', success=[{'request_range': ALL | request}])).responses[0].response_range
        for found in (await etcd.call('KV/Range', **ALL, **request), in_txn):
            assert ([kv.key for kv in found.kvs], found.count, found.more) == (expected, 20, more)


@simulated(3)
async def test_a_transaction_returns_all_that_it_reads_and_deletes(store):
    etcd = await store.etcd(store.follower)
    native = await store.native()
    keys = [b'big/%d' % n for n in range(6)]
    big = {'key': b'big/', 'range_end': b'big0'}

    async def load() -> None:
        for key in keys:
            await etcd.call('KV/Put', key=key, value=bytes(1_000_000))

    await load()
    done = await etcd.call('KV/Txn', success=[{'request_range': big}, {'request_delete_range': big}])
    found = done.responses[0].response_range
    assert ([kv.key for kv in found.kvs], found.more, done.responses[1].response_delete_range.deleted) == (
        keys,
        False,
        6,
    )
    await load()
    read = [Do.RANGE, b'big/', b'big0']
    with pytest.raises(ResultTooLarge, match='was applied at revision 15'):
        await native.txn([], [[Do.PUT, b'a', b''], read, [Do.PUT, b'b', b'']])
    found, deleted = (await native.txn([], [read, [Do.DELETE, b'big/', b'big0']])).results
    assert ([kv.key for kv in found.kvs], found.more, deleted.deleted) == (keys, False, 6)


@simulated(3)
async def test_the_long_ranges_of_a_transaction_see_the_writes_before_them_and_no_others(store, monkeypatch):
    monkeypatch.setattr('kstore.etcdapi.deferred.TURN_ROWS', 0)
    etcd = await store.etcd(store.follower)
    keys = await fill(etcd, 4)
    read = {'request_range': ALL}
    inner = {'success': [{'request_delete_range': {'key': b'k00', 'range_end': b'k02'}}, read]}
    steps = [
        read,
        PUT,
        read,
        {'request_txn': inner},
        {'request_put': {'key': b'z'}},
        {'request_range': ALL | {'revision': 2}},
        read,
    ]
    done, _ = await asyncio.gather(etcd.call('KV/Txn', success=steps), etcd.call('KV/Put', key=b'later'))
    first, _, second, nested, _, old, last = done.responses
    reads = [one.response_range for one in (first, second, nested.response_txn.responses[1], old, last)]
    assert [[kv.key for kv in found.kvs if kv.key != b'later'] for found in reads] == [
        keys,
        [b'a', *keys],
        [b'a', *keys[2:]],
        keys,
        [b'a', *keys[2:], b'z'],
    ]
    assert all(kv.mod_revision <= found.header.revision for found in reads for kv in found.kvs)


@simulated()
async def test_a_response_over_the_limit_is_refused(store, monkeypatch):
    monkeypatch.setattr('kcore.steps.TURN_ROWS', 5)
    monkeypatch.setattr(reader, 'REPLY_BYTES_MAX', 3000)
    etcd = await store.etcd()
    await fill(etcd, 20)
    with pytest.raises(GrpcError, match='read it in parts with a limit'):
        await etcd.call('KV/Txn', success=[{'request_range': ALL}] * 2)


@simulated(3)
async def test_a_physical_compaction_is_answered_when_the_member_has_swept(store):
    etcd = await store.etcd(store.follower)
    await fill(etcd, 2)
    await etcd.call('KV/Compact', revision=2, physical=True)
    assert (store.follower.member.store.compacted, store.follower.member.store.sweeping) == (2, False)


@simulated(3)
async def test_a_lease_lives_while_it_is_renewed_at_a_follower_and_takes_its_keys_along(store):
    etcd = await store.etcd(store.follower)
    lease = (await etcd.call('Lease/LeaseGrant', TTL=2)).ID
    await etcd.call('KV/Put', key=b'a', lease=lease)
    renewals = etcd.stream('Lease/LeaseKeepAlive')
    for _ in range(4):
        await asyncio.sleep(1.0)
        renewals.send(ID=lease)
    renewals.send(ID=7)
    renewals.close_send()
    assert [(one.ID, one.TTL) async for one in renewals] == [(lease, 2)] * 4 + [(7, 0)]
    left = await etcd.call('Lease/LeaseTimeToLive', ID=lease, keys=True)
    assert (left.TTL, left.grantedTTL, left.keys) == (1, 2, [b'a'])
    assert [one.ID for one in (await etcd.call('Lease/LeaseLeases')).leases] == [lease]
    await asyncio.sleep(2.5)
    assert (await etcd.call('Lease/LeaseTimeToLive', ID=lease)).TTL == -1
    assert not (await etcd.call('KV/Range', key=b'a')).kvs


@simulated()
@pytest.mark.parametrize(
    'op',
    [
        {'request_range': {'key': b'big'}},
        {'request_range': ALL},
        {'request_put': {'key': b'big', 'prev_kv': True, 'ignore_value': True}},
        {'request_txn': {'success': [{'request_range': {'key': b'big'}}]}},
    ],
)
async def test_writes_wait_while_the_results_of_others_are_large(store, monkeypatch, op):
    monkeypatch.setattr(results, 'RESULTS_BYTES_MAX', 15_000)
    etcd = await store.etcd()
    sessions = store.member.fsm.sessions
    sizes = []
    await etcd.call('KV/Put', key=b'big', value=bytes(10_000))
    record = sessions.record
    sessions.record = lambda *result: (record(*result), sizes.append(sessions.size))[0]
    await asyncio.gather(*(etcd.call('KV/Txn', success=[op, PUT]) for _ in range(12)))
    assert store.member.store.revision == 14
    assert max(sizes) < 35_000


@simulated(3)
async def test_a_follower_answers_with_its_own_result_if_the_leaders_is_too_large_to_send(store, monkeypatch):
    monkeypatch.setattr('kstore.member.router.ANSWER_BYTES_MAX', 1000)
    etcd = await store.etcd(store.follower)
    peers = store.member.peers
    sizes = []
    keys = await fill(etcd, 20)
    answer = peers.answer
    peers.answer = lambda peer, item: (sizes.append(len(item[1])), answer(peer, item))
    assert [kv.key for kv in (await etcd.call('KV/DeleteRange', **ALL, prev_kv=True)).prev_kvs] == keys
    assert max(sizes) < 1000
