"""Work on many watchers, leases or rows is spread over iterations of the event loop. The tests count it in each."""

import asyncio

import pytest

from kcore.network.grpc.calls import Call
from kcore.network.grpc.status import GrpcError
from kstore.etcdapi.watchers import Watcher
from kstore.member.watching import Subscription
from kstore.mvcc import encoding
from kstore.mvcc.lease import LeaseTable
from kstore.mvcc.watch import WatchHub
from kstore.state.auth import Auth
from tests.support.kstore.etcdapi.auth import BOTH, perm
from tests.support.kstore.etcdapi.simulated import simulated

MANY = 200


class Calls:
    """Counts the calls of a function: all, and the most in one iteration."""

    def __init__(self, monkeypatch, owner, name):
        self.total = self.most = self._now = 0
        function = getattr(owner, name)

        def counted(*arguments, **options):
            if not self._now:
                asyncio.get_running_loop().call_soon(setattr, self, '_now', 0)
            self._now += 1
            self.total += 1
            self.most = max(self.most, self._now)
            return function(*arguments, **options)

        monkeypatch.setattr(owner, name, counted)

    def check_spread(self, total=MANY):
        assert self.total == total
        assert self.most <= total // 2


@pytest.fixture(autouse=True)
def _short_turns(monkeypatch):
    monkeypatch.setattr('kcore.steps.TURN_ROWS', 50)


async def watching(etcd, requests):
    stream = etcd.stream('Watch/Watch')
    for request in requests:
        stream.send(create_request=request)
    for _ in requests:
        assert (await stream.read()).created
    return stream


async def put_leased(etcd, keys):
    await etcd.call('Lease/LeaseGrant', ID=1, TTL=1000)
    for key in keys:
        await etcd.call('KV/Put', key=key, lease=1)


@simulated(watch_progress_s=5)
async def test_the_watchers_of_a_stream_are_notified_and_closed_in_steps(store, monkeypatch):
    stream = await watching(await store.etcd(), [{'key': b'%d' % n, 'progress_notify': True} for n in range(MANY)])
    sent = Calls(monkeypatch, Call, 'send')
    assert {(await stream.read()).watch_id for _ in range(MANY)} == set(range(MANY))
    sent.check_spread()
    left = Calls(monkeypatch, WatchHub, 'unsubscribe')
    stream.cancel()
    await asyncio.sleep(1)
    left.check_spread()
    assert store.member.hub.watches == 0


@simulated()
async def test_the_watches_of_a_native_connection_are_notified_and_closed_in_steps(store, monkeypatch):
    native = await store.native()
    for number in range(MANY):
        await native.watch(b'%d' % number, None, progress=True).__aenter__()
    await asyncio.sleep(2)
    notified = Calls(monkeypatch, Subscription, 'deliver')
    await native.put(b'other', b'')
    await asyncio.sleep(2)
    notified.check_spread()
    left = Calls(monkeypatch, WatchHub, 'unsubscribe')
    await native.close()
    await asyncio.sleep(1)
    left.check_spread()


@simulated()
async def test_many_watchers_of_one_key_get_an_event_in_steps(store, monkeypatch):
    monkeypatch.setattr('kstore.etcdapi.watchers.GROUP_WATCHERS_MAX', 30)
    monkeypatch.setattr('kstore.etcdapi.watchers.WEIGHT_AT_ONCE', 5)
    etcd = await store.etcd()
    stream = await watching(etcd, [{'key': b'a'}] * MANY)
    served = Calls(monkeypatch, Watcher, 'add_responses')
    await etcd.call('KV/Put', key=b'a')
    assert [(await stream.read()).watch_id for _ in range(MANY)] == list(range(MANY))
    served.check_spread()
    stream.cancel()
    await asyncio.sleep(1)
    assert len(store.member.hub) == 0


@simulated()
async def test_native_connections_that_resume_together_share_an_iteration(store, monkeypatch):
    clients = [await store.native() for _ in range(10)]
    for _ in range(100):
        await clients[0].put(b'a', b'')
    store.member.hub.history_records = 10
    store.world.net.delay_s = (0.001, 0.001)
    encoded = Calls(monkeypatch, encoding, 'encode_event')
    await asyncio.gather(*(client.watch(b'a', b'b', revision=1).__aenter__() for client in clients))
    await asyncio.sleep(1)
    assert encoded.total == 1_000
    assert encoded.most <= 30


@simulated()
async def test_many_leases_are_listed_in_steps(store, monkeypatch):
    etcd = await store.etcd()
    for lease in range(1, MANY + 1):
        await etcd.call('Lease/LeaseGrant', ID=lease, TTL=1000)
    checked = Calls(monkeypatch, Auth, 'check_lease')
    assert len((await etcd.call('Lease/LeaseLeases')).leases) == MANY
    checked.check_spread()


@simulated(3)
async def test_the_keys_of_a_lease_are_sorted_and_restored_in_steps(store, monkeypatch):
    monkeypatch.setattr('kstore.member.leasekeeper.SORT_RUN_KEYS', 30)
    behind = store.follower
    store.isolate(behind)
    keys = [b'%d' % number for number in range(MANY)]
    await put_leased(await store.etcd(), keys)
    assert list((await (await store.native()).lease_ttl(1)).keys) == sorted(keys)
    await asyncio.sleep(15)
    attached = Calls(monkeypatch, LeaseTable, 'attach')
    store.world.net.break_connections(behind.host.name)  # they still hold the entries
    store.world.net.heal()
    await asyncio.sleep(5)
    attached.check_spread()
    assert behind.member.store.leases.get(1).keys == set(keys)


@pytest.mark.parametrize('foreign', [None, b'0', b'b', b'z'])
@simulated(bcrypt_cost=4)
async def test_the_right_to_a_lease_is_checked_once_for_each_permitted_range(store, monkeypatch, foreign):
    etcd = await store.etcd()
    keys = [b'%b%d' % (prefix, number) for prefix in (b'a', b'c') for number in range(20)]
    await put_leased(etcd, [*keys, foreign or keys[0]])
    await etcd.call('Auth/RoleAdd', name='app')
    await etcd.call('Auth/RoleGrantPermission', **perm('app', BOTH, b'a', b'b'))
    await etcd.call('Auth/RoleGrantPermission', **perm('app', BOTH, b'c', b'd'))
    for name in ('root', 'app'):
        await etcd.call('Auth/UserAdd', name=name, password=name)
        await etcd.call('Auth/UserGrantRole', user=name, role=name)
    await etcd.call('Auth/AuthEnable')
    etcd.metadata = {b'token': (await etcd.call('Auth/Authenticate', name='app', password='app')).token.encode()}
    checks = Calls(monkeypatch, Auth, '_check')
    if foreign:
        with pytest.raises(GrpcError, match='permission denied'):
            await etcd.call('KV/Put', key=b'a', lease=1)
    else:
        await etcd.call('KV/Put', key=b'a', lease=1)
    assert checks.total <= 4
