"""Requests whose clients give up, in each place where one can wait, on virtual time."""

import asyncio

import pytest

from kcore.etcd import messages as pb
from kcore.etcd.methods import METHODS
from kstore.client import StoreClient
from kstore.errors import Timeout
from kstore.recipes import Lock, Session
from tests.support.grpc_paths import grpc_path  # noqa: F401 — fixture
from tests.support.kstore.etcdapi.simulated import simulated
from tests.support.sim.kstore.locks_world import NAME, ServedLock, succeeds
from tests.support.sim.kstore.store_world import PORT

SETTLED_S = 8.0
"""Longer than any ticket waits."""


async def native_at(store, machine, **options) -> StoreClient:
    """A client of one member, with an open session."""
    client = StoreClient([(machine.host.name, PORT)], store.world.host('pinned').env, **options)
    await client.start()
    await client.put(b'first', b'')
    return client


async def without_leader(store, machine) -> None:
    store.isolate(machine)
    await asyncio.sleep(1.0)
    assert not machine.member.node.leader_id


def delay_forwarding(store, follower) -> None:
    """Keep what a follower sends to the leader on the wire, until `heal`."""
    store.world.net.cut(follower.host.name, store.leader().host.name, both=False)


async def heal(store) -> None:
    await asyncio.sleep(0.2)
    store.world.net.heal()
    await asyncio.sleep(SETTLED_S)


@pytest.mark.parametrize('leaves', [False, True])
@simulated(3)
async def test_a_write_through_the_gateway_waits_for_a_leader_only_while_its_client_does(store, leaves):
    follower = store.follower
    await without_leader(store, follower)
    transport, _ = await store.world.host('curl').env.net.connect(asyncio.Protocol, follower.host.name, PORT)
    transport.write(b'POST /v3/kv/put HTTP/1.1\r\nHost: localhost\r\nContent-Length: 14\r\n\r\n{"key":"aw=="}')
    await asyncio.sleep(0.3)
    if leaves:
        transport.close()
    await heal(store)
    assert (store.member.store.place(b'k') is None) == leaves


@pytest.mark.usefixtures('grpc_path')
@simulated(3)
async def test_a_grpc_write_waits_for_a_leader_only_until_its_reset_its_deadline_or_its_connections_end(store):
    def put(client, key: bytes, *metadata):
        call = client.channel.open(METHODS['KV/Put'].path, metadata)
        call.send(pb.PutRequest(key=key).SerializeToString(), last=True)
        return call

    follower = store.follower
    staying = await store.etcd(follower)
    leaving = await store.etcd(follower)
    await staying.call('KV/Put', key=b'first')
    await without_leader(store, follower)
    put(staying, b'awaited', (b'grpc-timeout', b'1M'))
    put(staying, b'expired', (b'grpc-timeout', b'100m'))
    put(staying, b'reset at once').cancel()
    reset = put(staying, b'reset later')
    put(leaving, b'disconnected')
    await asyncio.sleep(0.3)
    reset.cancel()
    leaving.close()
    await heal(store)
    assert store.member.store.keys(b'a', b'z') == [b'awaited', b'first']


@simulated(3)
async def test_a_change_of_members_is_not_begun_after_its_client_has_given_up(store):
    follower = store.follower
    client = await native_at(store, follower)
    await without_leader(store, follower)
    assert not await succeeds(client.member_add(4, '10.0.0.4:2390'), 0.3)
    await heal(store)
    assert sorted(store.member.members) == [1, 2, 3]


@simulated(3)
async def test_the_leader_drops_a_queued_swap_that_was_given_up_at_a_follower(store):
    client = await native_at(store, store.follower)
    revision = (await client.put(b'k', b'')).revision
    for machine in store.machines:
        machine.host.disk.latency_s = 0.8
    ahead = asyncio.create_task(client.cad(b'k', revision))
    await asyncio.sleep(0.05)
    assert not await succeeds(client.cas(b'k', 0, b'late'), 0.1)
    await ahead
    await asyncio.sleep(SETTLED_S)
    assert store.member.store.place(b'k') is None


@simulated(5)
async def test_a_deposed_leader_does_not_repeat_the_write_of_a_follower(store):
    leader = store.leader()
    follower = store.follower
    client = await native_at(store, follower)
    for other in store.machines:
        if other not in (leader, follower):
            store.world.net.cut(leader.host.name, other.host.name)
            store.world.net.cut(follower.host.name, other.host.name)
    assert not await succeeds(asyncio.gather(client.put(b'late', b''), kill_soon(store, follower)), 1.5)
    await heal(store)
    assert store.member.store.place(b'late') is None


async def kill_soon(store, machine) -> None:
    await asyncio.sleep(0.05)
    await store.kill(machine)


def move(client: StoreClient, machine) -> None:
    client._connector.endpoints = [(machine.host.name, PORT)]
    client._connector.leave(avoid=False)


@simulated(3)
async def test_a_write_that_has_timed_out_does_not_overtake_the_next_of_its_client(store):
    client = await native_at(store, store.follower, deadline_s=0.3)
    delay_forwarding(store, store.follower)
    with pytest.raises(Timeout):
        await client.put(b'k', b'old')
    move(client, store.leader())
    await client.put(b'k', b'new')
    await heal(store)
    assert (await client.get(b'k')).kv.value == b'new'


@simulated()
async def test_a_cancelled_write_does_not_disturb_those_that_wait_for_the_same_session(store):
    client = await store.native()
    writes = [client.put(b'a', b''), succeeds(client.put(b'b', b''), 0.00001), client.put(b'c', b'')]
    await asyncio.gather(*writes)
    assert [kv.key for kv in (await client.range(b'a', b'z')).kvs] == [b'a', b'c']


@pytest.mark.parametrize('kind', ['native', 'lock', 'election'])
@pytest.mark.parametrize('partition_s', [0.0, 12.0])
@simulated(3)
async def test_an_acquisition_that_is_late_on_the_wire_leaves_no_key(store, kind, partition_s):
    etcd = await store.etcd(store.follower)
    await etcd.call('KV/Put', key=b'first')
    async with Session(await native_at(store, store.follower, deadline_s=0.5), 600) as session:
        served = ServedLock(lambda: etcd, session.lease, is_election=kind == 'election')
        lock = Lock(session, NAME) if kind == 'native' else served
        before = store.member.store.revision
        delay_forwarding(store, store.follower)
        assert not await succeeds(lock.acquire(), 0.3)
        await asyncio.sleep(partition_s)
        await heal(store)
        assert store.member.store.place(lock.key) is None
        assert store.member.store.revision == before + 2, 'the key was written and deleted'


@pytest.mark.parametrize('is_election', [False, True])
@simulated(3)
async def test_a_served_release_that_is_late_on_the_wire_spares_the_next_acquisition(store, is_election):
    follower = store.follower
    etcd = await store.etcd(follower)
    await etcd.call('Lease/LeaseGrant', ID=1, TTL=600)
    lock = ServedLock(lambda: etcd, 1, is_election=is_election)
    await lock.acquire()
    forward = follower.member.peers.forward
    follower.member.peers.forward = lambda *item: delay_forwarding(store, follower) or forward(*item)
    assert not await succeeds(lock.release(), 0.3)
    etcd = await store.etcd()
    await lock.acquire()
    await heal(store)
    assert store.member.store.place(lock.key) is not None


@simulated(3)
async def test_a_native_release_that_is_late_on_the_wire_spares_the_next_acquisition(store):
    client = await native_at(store, store.follower)
    async with Session(client, 600) as session:
        lock = Lock(session, NAME)
        await lock.acquire()
        delay_forwarding(store, store.follower)
        assert not await succeeds(lock.release(), 0.3)
        client._session = 0  # as after SessionExpired, so that the session does not refuse the late write
        move(client, store.leader())
        await lock.acquire()
        await heal(store)
        assert store.member.store.place(lock.key) is not None


@simulated(3)
async def test_a_restarted_follower_takes_no_answer_that_was_meant_for_its_last_run(store):
    follower = store.follower
    late = []
    answer = store.member.peers.answer
    store.member.peers.answer = lambda *item: late.append(item)
    assert not await succeeds(follower.member.alarms.active(), 0.01)
    await store.kill(follower)
    store.start(follower)
    await asyncio.sleep(1.0)
    asyncio.get_running_loop().call_later(0.1, answer, *late[0])
    assert not await succeeds(follower.member.alarms.active(), 1.0)
