"""What the watch cache remembers of the past, and how much of it."""

import gc
import weakref
from typing import Any

import pytest

from kapi.storage.base import Batch, Event
from kapi.storage.cache import Cache
from kapi.storage.entries import CacheEntry, CacheEvent
from kapi.storage.watchers import SMALL_GROUP, Delivery, WatchEnded, Watcher, WatchOverflow
from kcore.env import Env
from tests.support.memory import allocations

PODS = '/registry/pods/'
MAPS = '/registry/configmaps/'
KIB = 1024


def value(name: str, size: int = 0) -> bytes:
    return b'{"apiVersion":"v1","kind":"X","metadata":{"name":"%b"},"data":"%b"}' % (name.encode(), b'x' * size)


@pytest.fixture
def cache() -> Cache:
    return Cache(object(), Env.real())  # type: ignore[arg-type]  # nothing is asked of the store here


def put(cache: Cache, key: str, rv: int, size: int = 0) -> None:
    cache._absorb(Batch(rv, [Event(key, rv, value(key.rpartition('/')[2], size), None)]))


def test_large_objects_shorten_the_history_of_their_own_resource(cache: Cache) -> None:
    cache = Cache(cache.storage, Env.real(), history_bytes=100 * KIB)
    for rv in range(1, 51):
        put(cache, f'{PODS}a/{rv}', rv)
    for rv in range(51, 201):
        put(cache, f'{MAPS}a/big', rv, 10 * KIB)
    assert cache._remembered.size <= 100 * KIB
    assert cache.resource(PODS).history.floor == 0, 'no pod is forgotten'
    left = list(cache.resource(MAPS).history.since(cache.resource(MAPS).history.floor, MAPS))
    assert [e.rv for e in left][-1] == 200
    assert 6 <= len(left) <= 8


@pytest.mark.parametrize(('size', 'versions'), [(0, 1), (KIB, 1), (5 * KIB, 20)])
def test_a_full_history_takes_the_same_memory_whatever_its_changes_are(cache: Cache, size, versions) -> None:
    """Under churn, small objects slowly displace the changes of pods. The server must not grow by that."""
    limit = 200 * KIB
    cache = Cache(cache.storage, Env.real(), history_bytes=limit)
    with allocations() as allocated:
        for first in range(1000, 1600, versions + 1):
            deleted = first + versions
            for rv in range(first, deleted):
                put(cache, f'{MAPS}a/{first}', rv, size)
            cache._absorb(Batch(deleted, [Event(f'{MAPS}a/{first}', deleted, value('a', size), None, deleted=True)]))
    assert allocated.kept == pytest.approx(limit, rel=0.2)


def test_forgotten_events_are_subtracted_from_the_history_size(cache: Cache) -> None:
    for rv in range(1, 20):
        put(cache, f'{PODS}a/one', rv, KIB)
    history = cache.resource(PODS).history
    assert cache._remembered.size == history.size > 19 * KIB
    while history.size:
        history.forget_oldest()
    assert (cache._remembered.size, history.floor) == (0, 19)


def test_an_old_version_keeps_only_one_copy_of_its_text(cache: Cache) -> None:
    put(cache, f'{PODS}a/one', 1)
    old = cache.resource(PODS).entries[f'{PODS}a/one']
    old.view('x', lambda e: e.raw + bytes(str(e.obj), 'ascii'))
    put(cache, f'{PODS}a/one', 2)
    assert (old._value, old._obj, old._views) == (None, None, None)
    assert old.value == value('one')
    assert old.obj['metadata'] == {'name': 'one', 'resourceVersion': '1'}


class Tracked(CacheEntry):
    __slots__ = ('__weakref__',)


def test_an_entry_that_is_its_own_converted_view_is_freed_without_the_garbage_collector() -> None:
    entry = Tracked(PODS, value('a'), 1)
    view = object()
    entry.keep_served(view, entry)
    assert entry.served_as(view) is entry
    assert entry.served_as(object()) is None
    gone = weakref.ref(entry)
    gc.disable()
    try:
        del entry
        assert gone() is None
    finally:
        gc.enable()


async def test_a_watcher_is_cut_off_when_its_buffered_events_are_too_large(monkeypatch: Any) -> None:
    monkeypatch.setattr('kapi.storage.watchers.WATCH_BUFFER_BYTES_MAX', 100 * KIB)
    watcher = Watcher(None)

    def deliver(rv):
        entry = CacheEntry(PODS, value('a', 10 * KIB), rv)
        watcher.deliver((Delivery('ADDED', CacheEvent('ADDED', entry, None)),), entry.size)

    for _ in range(3):  # what was taken counts no more
        for rv in range(1, 10):
            deliver(rv)
        assert len(await watcher.take()) == 9
    for rv in range(1, 12):
        deliver(rv)
    with pytest.raises(WatchOverflow):
        await watcher.take()


@pytest.mark.parametrize('group', [1, SMALL_GROUP + 1])
async def test_an_ended_watcher_gets_the_earlier_changes_and_no_later_one(cache: Cache, group) -> None:
    watcher, *_ = [cache.subscribe(PODS, PODS, 0, None) for _ in range(group)]
    put(cache, f'{PODS}a/one', 1)
    watcher.end()
    put(cache, f'{PODS}a/one', 2)
    assert [delivery.event.rv for delivery in await watcher.take()] == [1]
    assert watcher.pending, 'or a bookmark would name the revision that it has missed'
    with pytest.raises(WatchEnded):
        await watcher.take()
