"""The etcd API with several watchers or reads at once, and with more than it has room for."""

import asyncio

import pytest

from kcore.network.grpc import client
from kcore.network.grpc.status import GrpcError
from kstore.member.sharing import LONG_READS_MAX
from tests.support.kstore.etcdapi.simulated import simulated


@simulated()
async def test_an_event_has_the_lease_of_its_key_and_counts_once_for_each_watcher(store):
    etcd = await store.etcd()
    stream = etcd.stream('Watch/Watch')
    for _ in range(3):
        stream.send(create_request={'key': b'a'})
        await stream.read()
    await etcd.call('Lease/LeaseGrant', ID=7, TTL=60)
    await etcd.call('KV/Put', key=b'a', lease=7)
    assert [(await stream.read()).events[0].kv.lease for _ in range(3)] == [7, 7, 7]
    assert store.member.hub.events == 3


@simulated()
async def test_history_is_not_buffered_for_the_watchers_of_a_client_that_does_not_read(store, monkeypatch):
    monkeypatch.setattr('kcore.network.grpc.calls.CALL_UNSENT_MAX', 70_000)
    monkeypatch.setattr(client, 'WINDOW_BYTES', 70_000)
    monkeypatch.setattr(client, 'LIMITS', client.LIMITS._replace(window=70_000))
    etcd = await store.etcd()
    await etcd.call('KV/Put', key=b'a', value=bytes(20_000))
    stream = etcd.stream('Watch/Watch')
    for _ in range(30):
        stream.send(create_request={'key': b'a', 'start_revision': 1})
    await asyncio.sleep(1.0)
    assert 0 < store.member.http_frontend._frontend.server.unsent.used < 100_000
    responses = [await stream.read() for _ in range(60)]
    assert sorted(response.watch_id for response in responses if response.events) == list(range(30))


@simulated()
async def test_long_reads_beyond_the_limit_wait_and_are_answered_in_full(store, monkeypatch):
    etcd = await store.etcd()
    for first in range(8):
        await etcd.call('KV/Txn', success=[{'request_put': {'key': b'k%d-%d' % (first, n)}} for n in range(128)])
    monkeypatch.setattr('kcore.steps.TURN_ROWS', 1)
    reads = [etcd.call('KV/Range', key=b'k', range_end=b'l') for _ in range(LONG_READS_MAX + 2)]
    assert {len(reply.kvs) for reply in await asyncio.gather(*reads)} == {1024}


@simulated()
async def test_a_request_for_which_there_is_no_memory_gets_the_error_of_etcd(store):
    etcd = await store.etcd()
    budget = store.member.http_frontend._frontend.server.received
    budget.total = budget.each = 1_000
    with pytest.raises(GrpcError, match='etcdserver: too many requests'):
        await etcd.call('KV/Put', key=b'a', value=bytes(1_000_000))


@simulated()
async def test_ranges_that_wait_for_their_turn_are_not_buffered_for_a_client_that_does_not_read(store, monkeypatch):
    monkeypatch.setattr('kstore.member.sharing.TURN_ROWS', 100)
    monkeypatch.setattr(client, 'WINDOW_BYTES', 70_000)
    monkeypatch.setattr(client, 'LIMITS', client.LIMITS._replace(window=70_000))
    etcd = await store.etcd()
    for key in (b'a1', b'a2'):
        await etcd.call('KV/Put', key=key, value=bytes(100_000))
    unsent = store.member.http_frontend._frontend.server.unsent
    unsent.total = unsent.each = 300_000
    etcd = await store.etcd()
    store.world.net.delay_s = (0.001, 0.001)
    reads = [etcd.call('KV/Range', key=b'a', range_end=b'b') for _ in range(10)]
    replies = asyncio.gather(*reads)
    most = 0
    while not replies.done():
        await asyncio.sleep(0.0005)
        most = max(most, unsent.used)
    assert [len(reply.kvs) for reply in replies.result()] == [2] * 10
    assert 0 < most < 600_000
