"""A watch costs the same beside many other watches, and beside many writes of other keys."""

import random

import pytest

from kstore.engine.layers import Engine
from kstore.engine.memory import MemoryBackend, SimulatedDisk
from kstore.model import NO_END
from kstore.mvcc.changes import PackedChanges
from kstore.mvcc.encoding import Scope, encode_event
from kstore.mvcc.store import Change, Store
from kstore.mvcc.watch import HistoryCursor, WatchHub


@pytest.fixture
def store():
    return Store(Engine(MemoryBackend(SimulatedDisk())))


class Listener:
    weight = 1

    def deliver(self, frames, first):
        pass


def resume(hub, scope, start):
    events = []
    cursor = HistoryCursor()
    while start <= hub.published:
        more, last = hub.read_history(scope, start, cursor)
        events += more
        start = last + 1
    return events


def test_a_watch_of_one_key_resumes_without_reading_other_keys(store):
    for number in range(3_000):
        store.revision += 1
        store.put(b'%d' % (number % 1_000), b'', 0, store.revision, 0)
    hub = WatchHub(store, lambda *_: None)
    assert len(resume(hub, Scope(b'7', None, 0), 1)) == 3
    assert hub.history_cost < 100


def test_watches_of_ranges_that_resume_share_one_pass_over_the_log(store):
    for number in range(3_000):
        store.revision += 1
        store.put(b'%d/' % (number % 1_000), b'', 0, store.revision, 0)
    timers = []
    hub = WatchHub(store, lambda _, callback: timers.append(callback))
    for number in range(100):
        assert len(resume(hub, Scope(b'%d/' % number, b'%d0' % number, 0), 1 + number % 2)) == 3
    assert hub.history_cost < 3_000 + 100 * 100
    while timers:
        timers.pop()()
    assert hub._index.size == 0


def test_a_full_index_of_the_log_does_not_grow(store, monkeypatch):
    monkeypatch.setattr('kstore.mvcc.logindex.INDEX_BYTES_MAX', 1_000)
    for _ in range(100):
        store.revision += 1
        store.put(b'a', b'', 0, store.revision, 0)
    hub = WatchHub(store, lambda *_: None)
    hub.history_records = 5
    for _ in range(2):
        assert len(resume(hub, Scope(b'a', b'b', 0), 1)) == 100
    assert hub._index.size < 1_500


@pytest.mark.parametrize('seed', range(10))
def test_a_resumed_watch_gets_the_events_of_a_plain_scan(store, seed):
    rng = random.Random(seed)
    keys = [b'a', b'b', b'c']
    hub = WatchHub(store, lambda *_: None)
    for _ in range(100):
        store.revision += 1
        for sub, key in enumerate(rng.choices(keys, k=rng.randint(1, 3))):
            if store.current(key) and rng.random() < 0.4:
                store.delete(*store.visit(key, None), store.revision, sub)
            else:
                store.put(key, rng.randbytes(2), 0, store.revision, sub)
        if rng.random() < 0.1:
            store.compact(rng.randint(store.compacted + 1, store.revision))
        if rng.random() < 0.5:
            store.sweep()
        hub.published = store.revision
        hub.history_records = rng.choice([2, 5, 1_000])
        for start in rng.choices(range(store.compacted or 1, store.revision + 1), k=rng.randrange(3)):
            scope = Scope(rng.choice(keys), rng.choice([None, b'c', b'd', NO_END]), rng.randrange(16))
            changes = [c for c in store.history(start, store.revision + 1) if scope.covers(c.key) and scope.wants(c)]
            assert resume(hub, scope, start) == [encode_event(store, change, scope.flags) for change in changes]


def test_a_large_write_does_not_ask_each_watch_about_each_of_its_revisions(store):
    hub = WatchHub(store, lambda *_: None)
    feeds = [hub.subscribe(Scope(b'%d/' % number, b'%d0' % number, 0), Listener()) for number in range(300)]
    changes = PackedChanges(plain=100)
    changes.extend([store.put(b'7/%d' % revision, b'', 0, revision, 0) for revision in range(2, 302)])
    assert sum(hub.prepare_large_write(store, changes.runs)) < 20_000
    hub.publish(changes, 301)
    assert [feed.id for feed in feeds if feed.sent_revision] == [feeds[7].id]
    assert hub.events == 300


def test_a_passing_watch_of_a_range_is_compared_with_few_others(store):
    comparisons = []

    class Key(bytes):
        def __lt__(self, other):
            comparisons.append(other)
            return super().__lt__(other)

        def __le__(self, other):
            comparisons.append(other)
            return super().__le__(other)

    hub = WatchHub(store, lambda *_: None)
    for number in range(1_000):
        hub.subscribe(Scope(Key(b'%d/' % number), Key(b'%d0' % number), 0), None)
    comparisons.clear()
    assert len(hub.feeds_of(b'7/x')) == 1
    feed = hub.subscribe(Scope(b'z', NO_END, 0), None)
    assert hub.feeds_of(b'zz') == [feed]
    hub.unsubscribe(feed, None)
    assert not hub.feeds_of(b'zz')
    assert len(comparisons) < 200


def test_packed_changes_are_those_that_were_added_in_runs_of_ascending_keys(store):
    writes = [(b'a', 2), (b'b', 2), (b'long', 2), (b'b', 2), (b'c', 2), (b'd', 3), (b'd', 3)]
    added = [store.put(key, key * sub, 0, revision, sub) for sub, (key, revision) in enumerate(writes)]
    changes = PackedChanges(plain=2)
    changes.append(added[0])
    changes.extend(added[1:4])
    changes.extend(added[4:])
    assert list(changes) == changes[:] == added
    assert [list(run) for run in changes.runs.within(b'a', NO_END)] == [added[:3], added[3:5], added[5:6], added[6:]]


@pytest.mark.parametrize('plain', [0, 2, 9])
def test_packed_changes_begin_a_run_at_each_new_revision_and_at_each_key_that_does_not_ascend(plain):
    places = [(2, b'a'), (2, b'b'), (2, b'b'), (2, b'a'), (3, b'c'), (3, b'd')]
    written = [Change(revision, key, b'record %d' % sub, sub) for sub, (revision, key) in enumerate(places)]
    changes = PackedChanges(plain)
    changes.append(written[0])
    changes.extend(written[1:])
    assert list(changes) == changes[:] == written
    assert [[change.sub for change in run] for run in changes.runs.within(b'a', NO_END)] == [[0, 1], [2], [3], [4, 5]]
