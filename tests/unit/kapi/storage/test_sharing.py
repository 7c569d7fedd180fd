"""Work that requests share: the read barrier, batches of writes, routed watches, and pages from the cache."""

import asyncio
import random
from dataclasses import replace

import pytest

from kapi.kinds import KINDS
from kapi.registry.listing import list_objects
from kapi.registry.options import ListOptions
from kapi.registry.selection import compile_selection
from kapi.storage import batching
from kapi.storage.barrier import Barrier
from kapi.storage.base import FutureRevision, StorageUnavailable
from kapi.storage.cache import Cache
from kapi.storage.codec import encode
from kapi.storage.urls import open_storage
from kapi.storage.watchers import SERVED_AT_ONCE, SMALL_GROUP, replay_events
from kcore import tasks
from tests.lab.waiting import until

POD = next(k for k in KINDS if (k.resource.group, k.resource.plural) == ('', 'pods'))
PODS = '/registry/pods/'
SELECTORS = [
    ListOptions(label_selector=labels, field_selector=fields)
    for labels in ('', 'app=x')
    for fields in (
        '',
        'spec.nodeName=n1',
        'spec.nodeName=',
        'spec.nodeName!=n1',
        'metadata.name=p1',
        'metadata.namespace=b',
    )
]


@pytest.fixture
async def cache(env):
    cache = Cache(open_storage('memory://', env), env)
    await cache.start()
    running = tasks.start_detached('cache', cache.run())
    yield cache
    await tasks.stop(running)
    await cache.close()


async def put(cache: Cache, namespace: str, name: str, node: str = '', app: str = '') -> None:
    meta = {'name': name, 'namespace': namespace, 'labels': {'app': app}}
    key = f'{PODS}{namespace}/{name}'
    value = encode({'apiVersion': 'v1', 'kind': 'Pod', 'metadata': meta, 'spec': {'nodeName': node}})
    await (cache.update(key, lambda _: asyncio.sleep(0, value)) if cache.peek(key) else cache.create(key, value))
    await cache.fresh()


async def churn(cache: Cache, rng: random.Random, writes: int) -> None:
    for _ in range(writes):
        keys = cache.resource(PODS).keys
        if keys and rng.random() < 0.2:
            await cache.delete(rng.choice(keys))
            await cache.fresh()
        else:
            await put(cache, rng.choice('ab'), f'p{rng.randrange(12)}', rng.choice(['', 'n1', 'n2']), rng.choice('xy'))


async def test_routed_watchers_get_the_same_events_as_filtering_every_event_gives(cache):
    start = cache.revision
    scopes = (PODS, f'{PODS}b/', f'{PODS}b/p1')
    watchers = [
        (s, cache.subscribe(PODS, s, start, compile_selection(POD, o).filter))
        for s in scopes
        for o in SELECTORS + SELECTORS[:2] * SMALL_GROUP
    ]
    await churn(cache, random.Random(1), 600)
    resource = cache.resource(PODS)
    for scope, watcher in watchers:
        assert watcher.pending
        wanted = replay_events(watcher.filter and watcher.filter.matches, resource.history.since(start, scope))
        assert [(d.type, d.event) for d in await watcher.take()] == [(d.type, d.event) for d in wanted]
        cache.unsubscribe(PODS, scope, watcher)
    assert (resource.hub._groups, resource.hub._paths) == ({}, {})


async def test_a_write_and_its_event_share_one_entry_whichever_comes_first(env):
    cache = Cache(open_storage('memory://', env), env)
    await cache.start()
    values = [encode({'apiVersion': 'v1', 'kind': 'Pod', 'metadata': {'name': 'p'}, 'spec': {'n': n}}) for n in (1, 2)]
    early = await cache.create(f'{PODS}a/early', values[0])
    overtaken = await cache.create(f'{PODS}a/twice', values[0])
    late = await cache.update(overtaken.key, lambda _: asyncio.sleep(0, values[1]))
    entry = cache.entry_of(early)
    cache.entry_of(late)
    with pytest.raises(FutureRevision):
        await cache.reach(late.rv, within_s=0.001)
    running = tasks.start_detached('cache', cache.run())
    await cache.fresh()
    await tasks.stop(running)
    assert (cache.peek(early.key), cache.entry_of(late)) == (entry, cache.peek(late.key))
    assert [e.entry.versioned for e in cache.resource(PODS).history.since(0, PODS)] == [early, overtaken, late]
    assert (cache.entry_of(overtaken).versioned, cache.resource(PODS).coming) == (overtaken, {})
    await cache.close()


async def test_a_watch_of_one_name_does_not_replay_longer_names(cache):
    start = cache.revision
    await put(cache, 'a', 'web-1')
    assert not cache.subscribe(PODS, f'{PODS}a/web', start, None).pending
    assert cache.resource(PODS).candidates(f'{PODS}a/web', None) == []


async def test_a_write_is_not_tested_against_the_watchers_of_other_nodes(cache):
    tested = []
    for node in range(50):
        only = compile_selection(POD, ListOptions(field_selector=f'spec.nodeName=n{node}')).filter
        cache.subscribe(PODS, PODS, cache.revision, replace(only, matches=lambda _, n=node: tested.append(n)))
    await put(cache, 'a', 'p', 'n7')
    assert tested == [7]
    assert cache.peek(f'{PODS}a/p')._obj is None


async def test_a_large_group_of_watchers_is_woken_in_slices_and_its_last_members_get_batches(cache):
    watchers = [cache.subscribe(PODS, PODS, cache.revision, None) for _ in range(20 * SERVED_AT_ONCE)]
    taking = asyncio.gather(*(watcher.take() for watcher in watchers))
    for name in 'pq':
        await put(cache, 'a', name)
        await asyncio.sleep(0)
    taken = await taking
    assert (len(taken[0]), len(taken[-1])) == (1, 2)


@pytest.mark.parametrize(('gather_s', 'batches'), [(60, [2]), (0, [1, 1])], ids=['in time', 'too late'])
async def test_a_round_waits_only_for_writes_that_are_under_way(cache, monkeypatch, gather_s, batches):
    monkeypatch.setattr('kapi.storage.watchers.GATHER_S_EACH', 60)
    monkeypatch.setattr('kapi.storage.watchers.GATHER_S_MAX', gather_s)
    pushed = []
    go = asyncio.Event()
    create = cache.storage.create
    watchers = [cache.subscribe(PODS, PODS, cache.revision, None) for _ in range(SMALL_GROUP + 1)]
    watchers[0].push = lambda deliveries, _: pushed.append(len(deliveries)) or True
    taking = tasks.start_detached('take', watchers[0].take())

    async def slowly(key, value, **options):
        if key.endswith('slow'):
            await go.wait()
        return await create(key, value, **options)

    monkeypatch.setattr(cache.storage, 'create', slowly)
    slow = tasks.start_detached('write', put(cache, 'a', 'slow'))
    await until(lambda: cache.resource(PODS).hub.expected)
    await put(cache, 'a', 'quick')
    await until(lambda: gather_s or pushed)
    for _ in range(10):
        await asyncio.sleep(0)
    go.set()
    await slow
    await until(lambda: sum(pushed) == 2)
    await put(cache, 'a', 'alone')
    await until(lambda: sum(pushed) == 3)
    await tasks.stop(taking)
    assert pushed == [*batches, 1]


async def test_members_that_come_and_go_during_rounds_get_each_event_once_and_in_order(cache, monkeypatch):
    monkeypatch.setattr('kapi.storage.watchers.SERVED_AT_ONCE', 1)
    rng = random.Random(3)
    start = cache.revision
    members = {}

    async def follow(watcher, seen):
        watcher.push = lambda deliveries, _: rng.random() < 0.7 and not seen.extend(deliveries)
        while True:
            seen.extend(await watcher.take())

    async def leave(watcher):
        task, seen = members.pop(watcher)
        await tasks.stop(task)
        seen += await watcher.take() if watcher.pending else ()
        cache.unsubscribe(PODS, PODS, watcher)
        assert [d.event for d in seen] == [*cache.resource(PODS).history.since(start, PODS)]

    for size in (SMALL_GROUP + 9, SMALL_GROUP - 2) * 4:
        while len(members) != size:
            await churn(cache, rng, 1)
            if len(members) > size:
                await leave(rng.choice([*members]))
            else:
                watcher = cache.subscribe(PODS, PODS, start, None)
                seen = []
                members[watcher] = tasks.start_detached('follow', follow(watcher, seen)), seen
    await until(lambda: not next(iter(members)).groups[0].log)
    while members:
        await leave(next(iter(members)))


@pytest.mark.parametrize('namespace', ['', 'b'])
async def test_pages_under_churn_equal_the_stores_list_at_their_version(cache, namespace):
    rng = random.Random(2)
    for options in SELECTORS:
        await churn(cache, rng, 40)
        page = await list_objects(cache, POD, namespace, replace(options, limit=2))
        paged = list(page.entries)
        while page.continue_:
            await churn(cache, rng, 10)
            page = await list_objects(cache, POD, namespace, replace(options, limit=2, continue_=page.continue_))
            paged += page.entries
        await put(cache, 'c', f'p{cache.revision}')
        cache.resource(PODS).history.restart(cache.revision)
        stored = await list_objects(
            cache, POD, namespace, replace(options, resource_version=str(page.rv), match='Exact')
        )
        assert [e.raw for e in paged] == [e.raw for e in stored.entries]


async def test_readers_share_a_revision_request_only_if_it_began_after_they_arrived():
    asked = asyncio.Queue()

    def ask():
        answer = asyncio.get_running_loop().create_future()
        asked.put_nowait(answer)
        return answer

    barrier = Barrier(ask)
    first, leaving, *later = (asyncio.ensure_future(barrier.revision()) for _ in range(5))
    (await asked.get()).set_result(1)
    leaving.cancel()
    second = await asked.get()
    last = asyncio.ensure_future(barrier.revision())
    await asyncio.sleep(0)
    second.set_result(2)
    (await asked.get()).set_exception(StorageUnavailable('no quorum'))
    assert await asyncio.gather(first, *later) == [1, 2, 2, 2]
    with pytest.raises(StorageUnavailable):
        await last


@pytest.mark.parametrize(
    ('backlog', 'keys', 'wait_s', 'held'),
    [(False, 100, 60, 0), (True, 100, 60, batching.WRITES_MAX), (True, 3, 60, 3), (True, 100, 0, 0)],
    ids=['idle', 'busy', 'same keys', 'out of time'],
)
async def test_writes_are_gathered_only_behind_a_backlog_and_within_limits(monkeypatch, backlog, keys, wait_s, held):
    monkeypatch.setattr(batching, 'WAIT_S_MAX', wait_s)
    batches = batching.WriteBatches()
    writes = []
    most = 0
    batches.backlog = lambda: backlog
    for number in range(100):
        writes.append(asyncio.ensure_future(batches.join(str(number % keys))))
        for _ in range(3):
            await asyncio.sleep(0)
        most = max(most, sum(not write.done() for write in writes))
    await asyncio.gather(*writes)
    assert most == held
