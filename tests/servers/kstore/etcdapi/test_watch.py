"""etcd's Watch service, where time, size or a slow client matter. The rest is in test_differential.py."""

import asyncio

import pytest

from kcore.etcd import messages as pb
from kcore.network.grpc import client
from kcore.network.grpc.status import GrpcError
from kstore.etcdapi import watch, watchers
from tests.support.kstore.etcdapi.simulated import simulated


async def watching(etcd, **request):
    stream = etcd.stream('Watch/Watch')
    stream.send(create_request={'key': b'a', 'range_end': b'b', **request})
    created = await stream.read()
    assert (created.created, created.canceled) == (True, False)
    return stream


async def responses(stream, seconds: float = 1.0) -> list[pb.WatchResponse]:
    """All that arrives within this time."""
    found = []
    try:
        async with asyncio.timeout(seconds):
            while True:
                found.append(await stream.read())
    except TimeoutError:
        return found


def revisions(found: list[pb.WatchResponse]) -> list[int]:
    return [event.kv.mod_revision for response in found for event in response.events]


async def put(etcd, times: int = 1, size: int = 0, key: bytes = b'a') -> None:
    for _ in range(times):
        await etcd.call('KV/Put', key=key, value=bytes(size))


@simulated()
async def test_an_event_is_encoded_once_for_all_its_watchers(store, monkeypatch):
    etcd = await store.etcd()
    encoded = []
    encode = watchers.encode
    streams = [await watching(etcd, range_end=end, watch_id=n) for n, end in enumerate([b'', b'b', b'b', b'c'] * 3)]
    monkeypatch.setattr(watchers, 'encode', lambda kv: encoded.append(kv) or encode(kv))
    await put(etcd)
    assert [(r.watch_id, revisions([r])) for s in streams for r in await responses(s)] == [(n, [2]) for n in range(12)]
    assert len(encoded) == 1
    etcd.close()
    await asyncio.sleep(1.0)
    assert store.member.hub.watches == len(store.member.hub) == 0


@simulated(3)
async def test_a_watch_from_now_at_a_follower_does_not_report_an_earlier_write(store):
    writer = await store.etcd()
    for etcd in [await store.etcd(machine) for machine in store.machines]:
        await put(writer)
        stream = await watching(etcd)
        assert not await responses(stream)
        stream.cancel()
        await asyncio.sleep(1.0)


@simulated()
@pytest.mark.parametrize('is_compacted', [False, True])
async def test_a_client_that_does_not_read_is_served_from_history_later(store, monkeypatch, is_compacted):
    monkeypatch.setattr('kcore.network.grpc.calls.CALL_UNSENT_MAX', 70_000)
    monkeypatch.setattr(client, 'WINDOW_BYTES', 70_000)
    monkeypatch.setattr(client, 'LIMITS', client.LIMITS._replace(window=70_000))
    writer = await store.etcd()
    etcd = await store.etcd()
    stream = await watching(etcd)
    await put(writer, 30, 20_000)
    assert 0 < store.member.http_frontend._frontend.server.unsent.used < 100_000
    assert store.member.http_frontend._frontend._dispatcher.watch_figures() == (1, 1)
    stream.send(progress_request={})
    if is_compacted:
        await writer.call('KV/Compact', revision=31)
    *found, last, progress = await responses(stream)
    assert (progress.watch_id, progress.header.revision, list(progress.events)) == (-1, 31, [])
    assert (last.canceled, last.compact_revision) == (is_compacted, 31 * is_compacted)
    seen = revisions([*found, last])
    assert seen == list(range(2, 2 + len(seen) if is_compacted else 32))


@simulated()
async def test_progress_never_overtakes_events_nor_precedes_the_start_of_a_watch(store):
    store.member.hub.delay_per_listener_s = store.member.hub.delay_s_max = 5.0
    etcd = await store.etcd()
    stream = await watching(etcd)
    early = await watching(etcd, start_revision=5)
    await put(etcd, 2)
    for one in (stream, early):
        one.send(progress_request={})
    found = await responses(stream)
    assert [(r.watch_id, r.header.revision, len(r.events)) for r in found] == [(0, 2, 1), (0, 3, 1), (-1, 3, 0)]
    await put(etcd, 2)
    assert [(r.watch_id, revisions([r])) for r in await responses(early, 10.0)] == [(0, [5])]


@simulated()
async def test_a_watcher_that_has_read_history_does_not_get_it_again_from_a_resting_feed(store):
    store.member.hub.delay_per_listener_s = store.member.hub.delay_s_max = 5.0
    etcd = await store.etcd()
    hub = store.member.hub
    stream = await watching(etcd)
    await put(etcd, 2)
    hub.on_restart(2)
    assert revisions(await responses(stream, 10.0)) == [2, 3]


@simulated(watch_progress_s=5.0)
async def test_only_an_idle_watch_that_asked_gets_progress_notifications(store):
    etcd = await store.etcd()
    idle = await watching(etcd, range_end=b'', progress_notify=True)
    busy = await watching(etcd, progress_notify=True)
    plain = await watching(etcd, range_end=b'')
    await put(etcd, key=b'a1')
    assert [(r.watch_id, r.header.revision, len(r.events)) for r in await responses(idle, 11.0)] == [(0, 2, 0)] * 2
    assert [len(r.events) for r in await responses(busy)] == [1, 0]
    assert not await responses(plain)


@simulated()
async def test_a_large_batch_is_split_between_revisions_and_a_revision_only_into_fragments(store, monkeypatch):
    monkeypatch.setattr(watchers, 'FRAGMENT_BYTES', 2500)
    etcd = await store.etcd()
    await put(etcd, 2, 1000)
    await etcd.call('KV/Txn', success=[{'request_put': {'key': b'a%d' % n, 'value': bytes(1000)}} for n in range(3)])
    whole, parts = [await responses(await watching(etcd, start_revision=1, fragment=f)) for f in (False, True)]
    assert [(r.header.revision, revisions([r]), r.fragment) for r in whole] == [(3, [2, 3], 0), (4, [4, 4, 4], 0)]
    assert [(revisions([r]), r.fragment) for r in parts] == [([2, 3], False), ([4, 4], True), ([4], False)]


@simulated()
async def test_a_watch_at_the_compacted_revision_gets_its_deletion(store):
    etcd = await store.etcd()
    await put(etcd)
    await etcd.call('KV/DeleteRange', key=b'a')
    await etcd.call('KV/Compact', revision=3)
    (response,) = await responses(await watching(etcd, start_revision=3, prev_kv=True))
    assert list(response.events) == [pb.Event(type=pb.Event.DELETE, kv={'key': b'a', 'mod_revision': 3})]


@simulated(3)
async def test_a_member_that_is_cut_off_ends_watches_that_need_a_leader_and_resumes_the_others(store):
    follower = store.follower
    patient = await store.etcd(follower)
    strict = await store.etcd(follower)
    strict.metadata[b'hasleader'] = b'true'
    resumed = await watching(patient)
    ended = await watching(strict)
    restores = []
    restart, follower.member.hub.on_restart = follower.member.hub.on_restart, lambda n: restores.append(restart(n))
    store.isolate(follower)
    store.world.net.break_connections(store.leader().host.name)
    with pytest.raises(GrpcError, match='etcdserver: no leader'):
        await ended.read()
    writer = await store.etcd()
    for _ in range(4):
        await put(writer, 10)
        await asyncio.sleep(1.0)
    store.world.net.heal()
    assert revisions(await responses(resumed, 10.0)) == list(range(2, 42))
    assert restores, 'the follower got a snapshot'


@simulated(3)
@pytest.mark.parametrize('is_brief', [True, False])
async def test_a_new_watch_that_needs_a_leader_is_refused_only_if_the_member_stays_without_one(store, is_brief):
    follower = store.follower
    store.isolate(follower)
    await asyncio.sleep(1.0)
    etcd = await store.etcd(follower)
    etcd.metadata[b'hasleader'] = b'true'
    stream = await watching(etcd)
    if is_brief:
        store.world.net.heal()
        await put(await store.etcd())
        assert revisions(await responses(stream, 10.0)) == [2]
    else:
        for refused in (stream.read, lambda: watching(etcd)):
            with pytest.raises(GrpcError, match='etcdserver: no leader'):
                await refused()


@simulated()
async def test_a_watch_over_the_limit_is_refused_and_its_stream_goes_on(store, monkeypatch):
    monkeypatch.setattr(watch, 'WATCHERS_MAX', 3)
    stream = await watching(await store.etcd(), key=b'a' * 2048)
    stream.send(create_request={'key': b'a'})
    stream.send(cancel_request={'watch_id': 0})
    stream.send(create_request={'key': b'a'})
    found = await responses(stream)
    assert [(r.watch_id, r.created, r.canceled) for r in found] == [
        (-1, True, True),
        (0, False, True),
        (1, True, False),
    ]
    assert 'its limit' in found[0].cancel_reason


@simulated()
async def test_events_that_wait_for_their_streams_turn_come_before_progress_and_not_to_a_new_watcher(store):
    etcd = await store.etcd()
    member = store.member
    stream = await watching(etcd)
    (group,) = next(iter(member.hub._feeds.values())).listeners
    group._all.enqueue = lambda group: None  # its turn never comes
    await put(etcd)
    stream.send(progress_request={})
    assert [(r.watch_id, revisions([r])) for r in await responses(stream)] == [(0, [2]), (-1, [])]
    await put(etcd)
    stream.send(create_request={'key': group.feed.scope.key, 'range_end': group.feed.scope.end, 'start_revision': 3})
    assert [(r.watch_id, revisions([r])) for r in await responses(stream) if r.events] == [(0, [3]), (1, [3])]
    await put(etcd)
    member.hub.restart()
    assert [(r.watch_id, revisions([r])) for r in await responses(stream)] == [(0, [4]), (1, [4])]


@simulated()
async def test_the_replies_of_a_batch_leave_in_one_write_before_its_events_are_encoded(store, monkeypatch):
    def note(owner, name: str) -> None:
        function = getattr(owner, name)
        monkeypatch.setattr(owner, name, lambda *arguments: (steps.append(name), function(*arguments)))

    steps = []
    etcd = await store.etcd()
    await etcd.call('KV/Put', key=b'first')
    [connection] = store.member.http_frontend._frontend.connections
    note(connection.transport, 'write')
    note(store.member.hub, 'publish')
    await asyncio.gather(*(etcd.call('KV/Put', key=b'a') for _ in range(3)))
    assert steps == ['write', 'publish']


def resumption(heard: list[pb.WatchResponse], start: int) -> tuple[list[pb.WatchResponse], int]:
    """The responses that etcd's client keeps after a break, and the revision from which it then watches."""
    kept = list(heard)
    while kept and kept[-1].fragment:
        kept.pop()
    if not kept:
        return kept, start
    last = kept[-1]
    return kept, (last.events[-1].kv.mod_revision if last.events else last.header.revision) + 1


def events_of(found: list[pb.WatchResponse]) -> list[pb.Event]:
    return [event for response in found for event in response.events]


@simulated(3)
@pytest.mark.parametrize('fragment', [False, True])
async def test_a_watch_can_be_resumed_at_another_member_after_each_of_its_messages(store, monkeypatch, fragment):
    monkeypatch.setattr(watchers, 'FRAGMENT_BYTES', 1)
    options = {'fragment': fragment, 'prev_kv': True}
    three = [{'request_put': {'key': b'a%d' % n}} for n in range(3)]
    etcd = await store.etcd()
    await etcd.call('KV/Txn', success=three)
    stream = await watching(etcd, start_revision=2, **options)
    for method, request in (
        ('KV/Put', {'key': b'a1', 'value': b'new'}),
        ('KV/Put', {'key': b'unwatched'}),
        ('KV/DeleteRange', {'key': b'a', 'range_end': b'b'}),
        ('KV/Txn', {'success': three}),
    ):
        await etcd.call(method, **request)
        stream.send(progress_request={})
    unbroken = await responses(stream)
    assert revisions(unbroken) == [2, 2, 2, 3, 5, 5, 5, 6, 6, 6]
    other = await store.etcd(store.follower)
    for count in range(len(unbroken) + 1):
        kept, revision = resumption(unbroken[:count], 2)
        resumed = await watching(other, start_revision=revision, **options)
        assert events_of(kept + await responses(resumed, 0.2)) == events_of(unbroken), count
