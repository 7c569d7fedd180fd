"""What the storage suite does not cover of etcd: failures, logins, and other programs' keys."""

import asyncio
import contextlib
import signal
from urllib.parse import urlsplit

import pytest

from kapi.storage.base import (
    Compacted,
    KeyExists,
    Replaced,
    StorageError,
    StorageFull,
    StorageUnavailable,
    ValueTooLarge,
)
from kapi.storage.cache import Cache
from kapi.storage.etcd import messages
from kapi.storage.etcd.client import Client, EtcdDenied
from kapi.storage.etcd.keyspace import KeyspaceState
from kapi.storage.etcd.members import EtcdMembers
from kapi.storage.etcd.settings import parse
from kapi.storage.urls import open_storage
from kcore import tasks
from kcore.env import Env
from kcore.network.grpc import client as grpc
from tests.support.etcd import PASSWORD, running
from tests.support.kapi.storage.drivers import PODS, take


@pytest.fixture(scope='module')
def etcd(tmp_path_factory):
    with running(tmp_path_factory.mktemp('etcd'), 3, secure=True) as members:
        yield members


@pytest.fixture
async def connect():
    async with contextlib.AsyncExitStack() as stack:

        async def started(url):
            storage = open_storage(url, Env.real())
            stack.push_async_callback(storage.close)
            await storage.start()
            return storage

        yield started


async def increment(now):
    return b'%d' % (int(now.value) + 1)


@pytest.mark.parametrize(('fault', 'distance'), [(signal.SIGKILL, 0), (signal.SIGKILL, 1), (signal.SIGSTOP, 0)])
@pytest.mark.needs('etcd')
async def test_each_write_is_applied_once_when_the_leader_fails(etcd, connect, fault, distance):
    leader = etcd.leader()
    storage = await connect(etcd.url(first=(leader + distance) % 3))
    start = await storage.current_revision()

    async def count(n):
        written = [await storage.create(f'{PODS}{n}', b'0')]
        for turn in range(19):
            if (n, turn) == (0, 5):
                etcd.processes[leader].send_signal(fault)
            written.append(await storage.update(f'{PODS}{n}', increment, origin=written[-1]))
        return written

    async def follow():
        events = []
        async with contextlib.aclosing(storage.watch(PODS, from_rv=start)) as watch:
            while len(events) < 200:
                events += (await anext(watch)).events
        return events

    try:
        events, *written = await asyncio.gather(follow(), *map(count, range(10)))
    finally:
        etcd.kill(leader)
        etcd.start(leader)
    assert [item.value for item in (await storage.list(PODS)).items] == [b'19'] * 10
    assert [(e.rv, e.value) for e in events] == sorted((w.rv, w.value) for writes in written for w in writes)


@pytest.mark.needs('etcd')
async def test_a_lost_reply_does_not_change_the_result_of_a_write(etcd, connect, monkeypatch):
    storage = await connect(etcd.url())
    only = grpc.ClientCall.only

    async def lose_once(call):
        monkeypatch.undo()
        await only(call)
        raise ConnectionResetError

    def lossy(write):
        monkeypatch.setattr(grpc.ClientCall, 'only', lose_once)
        return write

    made = await lossy(storage.create(PODS + 'a', b'0'))
    with pytest.raises(KeyExists):
        await lossy(storage.create(PODS + 'a', b'0'))
    changed = await lossy(storage.update(PODS + 'a', increment, origin=made))
    assert await storage.get(PODS + 'a') == changed
    assert (await lossy(storage.delete(PODS + 'a', origin=changed))).value == b'1'


@pytest.mark.needs('etcd')
async def test_the_search_for_a_lost_reply_outlasts_another_lost_connection(etcd, connect, monkeypatch):
    storage = await connect(etcd.url())
    only = grpc.ClientCall.only
    watch_reply = messages.watch_reply

    async def lose_reply(call):
        monkeypatch.setattr(grpc.ClientCall, 'only', only)
        await only(call)
        raise ConnectionResetError

    def lose_watch(_):
        monkeypatch.setattr(messages, 'watch_reply', watch_reply)
        raise ConnectionResetError

    monkeypatch.setattr(grpc.ClientCall, 'only', lose_reply)
    monkeypatch.setattr(messages, 'watch_reply', lose_watch)
    assert await storage.create(PODS + 'a', b'0') == await storage.get(PODS + 'a')
    assert messages.watch_reply is watch_reply


@pytest.mark.needs('etcd')
async def test_large_values_and_many_calls_pass_flow_control(etcd, connect):
    storage = await connect(etcd.url())
    start = await storage.current_revision()
    values = [b'x' * 1_400_000] * 4 + [b'y'] * 300
    await asyncio.gather(*(storage.create(f'{PODS}{n:03}', value) for n, value in enumerate(values)))
    assert [item.value for item in (await storage.list(PODS)).items] == values
    async with contextlib.aclosing(storage.watch(PODS, from_rv=start)) as watch:
        assert sorted(event.value for event in await take(watch, len(values))) == values
    for size in (1_600_000, 3_000_000):
        with pytest.raises(ValueTooLarge):
            await storage.create(PODS + 'large', b'x' * size)


@pytest.mark.needs('etcd')
async def test_other_clusters_are_invisible_and_delay_no_read(etcd, connect):
    cache = Cache(await connect(etcd.url('/app/a')), Env.real())
    nested = await connect(etcd.url('/app/a/b'))
    await cache.start()
    follower = tasks.start_detached('cache', cache.run())
    ours = await cache.create(PODS + 'p', b'ours')
    theirs = await nested.create(PODS + 'p', b'theirs')
    assert await cache.current_revision() == ours.rv
    await cache.reach(theirs.rv)
    assert (await cache.list(PODS)).items == [ours]
    await tasks.stop(follower)


@pytest.mark.needs('etcd')
async def test_the_prefix_of_another_program_is_refused(etcd, connect):
    etcd.ctl('put', '/app/k8s/registry/pods/p', 'k8s')
    with pytest.raises(StorageError, match='keys of another program under /app/k8s'):
        await connect(etcd.url('/app/k8s'))
    assert etcd.ctl('get', '--prefix', '/app/k8s').split() == ['/app/k8s/registry/pods/p', 'k8s']


@pytest.mark.needs('etcd')
async def test_servers_that_start_together_agree_on_the_prefix_and_a_store_move_locks_them_out(etcd, connect):
    url = etcd.url()
    one, other = await asyncio.gather(connect(url), connect(url))
    made = await one.create(PODS + 'a', b'1')
    await other.keyspace.declare(KeyspaceState(uid='x', phase='left'))
    with pytest.raises(Replaced):
        await one.update(PODS + 'a', increment)
    assert await other.get(PODS + 'a') == made
    with pytest.raises(StorageError, match='have moved to another store'):
        await connect(url)


@pytest.mark.needs('etcd')
async def test_only_an_unshared_etcd_is_compacted(etcd, connect, tmp_path, monkeypatch):
    assert not await (await connect(etcd.url())).compacts()
    monkeypatch.setattr('kapi.storage.etcd.driver.COMPACT_S', 0.02)
    with running(tmp_path) as own:
        storage = await connect(own.url('/a'))
        made = await storage.create(PODS + 'a', b'0')
        await storage.delete(PODS + 'a')
        with contextlib.suppress(Compacted):
            while True:
                await storage.list(PODS, rv=made.rv)
        with pytest.raises(Compacted):  # etcd no longer has the deletion
            await take(storage.watch(PODS, from_rv=made.rv), 1)
        assert not await (await connect(own.url('/a', compact='never'))).compacts()
        own.ctl('put', '/registry/pods/p', 'k8s')
        assert not await storage.compacts()
        assert await (await connect(own.url('/a', compact='always'))).compacts()


@pytest.mark.needs('etcd')
async def test_a_full_etcd_can_be_read_and_a_dead_one_is_named_in_the_error(connect, tmp_path):
    with running(tmp_path, 1, '--quota-backend-bytes=500000') as own:
        storage = await connect(own.url())
        made = await storage.create(PODS + 'a', b'0')
        with pytest.raises(StorageFull):
            await storage.create(PODS + 'b', b'x' * 600_000)
        assert (await storage.get(PODS + 'a'), await storage.current_revision()) == (made, made.rv)
    with pytest.raises(StorageUnavailable, match=f'{own.addresses[0]}: connection refused'):
        await connect(own.url(deadline_s=0.5))


@pytest.mark.needs('etcd')
async def test_a_revoked_token_is_replaced(etcd, connect):
    storage = await connect(etcd.url())
    etcd.ctl('user', 'delete', 'app')
    etcd.ctl('user', 'add', f'app:{PASSWORD}')
    etcd.ctl('user', 'grant-role', 'app', 'app')
    assert await storage.create(PODS + 'a', b'1') == await storage.get(PODS + 'a')


@pytest.mark.needs('etcd')
async def test_a_watch_that_is_refused_for_its_token_leads_to_a_new_login(etcd):
    settings = parse(urlsplit(etcd.url()))
    key = f'{settings.prefix}/watched'.encode()
    with contextlib.closing(Client(settings, Env.real())) as client:
        revision = (await client.range(key)).revision
        etcd.ctl('user', 'delete', 'app')
        etcd.ctl('user', 'add', f'app:{PASSWORD}')
        etcd.ctl('user', 'grant-role', 'app', 'app')
        etcd.ctl('put', key.decode(), '1')
        assert [changes async for changes in client.watch(key, b'', revision + 1)] == []
        async with contextlib.aclosing(client.watch(key, b'', revision + 1)) as watch:
            assert [change.now.value for change in await anext(watch)] == [b'1']
        with pytest.raises(EtcdDenied, match='denies access'):
            await anext(client.watch(b'/not-ours', b'', revision))


@pytest.mark.needs('etcd')
async def test_members_report_their_roles(etcd):
    leader = etcd.leader()
    pki = etcd.folder / 'pki'
    url = etcd.url(user=None, password_file=None, cert=pki / 'root.crt', key=pki / 'root.key')
    async with contextlib.aclosing(EtcdMembers(urlsplit(url), Env.real())) as asked:
        assert [m['role'] for m in await asked.reports()] == ['leader' if n == leader else 'follower' for n in range(3)]


@pytest.mark.parametrize(
    ('changes', 'complaint'),
    [
        ({'user': 'nobody'}, 'rejects the user nobody'),
        ({'password_file': '/missing'}, '/missing: No such file'),
        ({'prefix': '/other'}, 'needs readwrite on /other/'),
        ({'cert': None, 'key': None, 'deadline_s': 1}, 'requires a client certificate'),
        ({'ca': None, 'cert': None, 'key': None, 'deadline_s': 1}, 'requires TLS'),
    ],
)
@pytest.mark.needs('etcd')
async def test_wrong_credentials_are_explained(etcd, connect, changes, complaint):
    with pytest.raises(StorageError, match=complaint):
        await connect(etcd.url(**changes))
