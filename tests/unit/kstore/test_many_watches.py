"""A watch costs the same beside many other watches, and beside many writes of other keys."""

import random

import pytest

from kstore.engine.layers import Engine
from kstore.engine.memory import Image, MemoryBackend
from kstore.model import NO_END
from kstore.mvcc.encoding import Scope
from kstore.mvcc.store import Store
from kstore.mvcc.watch import Backlog, Hub


@pytest.fixture
def store():
    return Store(Engine(MemoryBackend(Image())))


def resume(hub, scope, start):
    events = []
    backlog = Backlog()
    while start <= hub.published:
        more, last = hub.history(scope, start, backlog)
        events += more
        start = last + 1
    return events


def test_a_watch_of_one_key_resumes_without_reading_other_keys(store):
    for number in range(3_000):
        store.revision += 1
        store.put(b'%d' % (number % 1_000), b'', 0, store.revision, 0)
    hub = Hub(store, lambda *_: None)
    assert len(resume(hub, Scope(b'7', None, 0), 1)) == 3
    assert hub.history_cost < 100


@pytest.mark.parametrize('seed', range(10))
def test_the_history_of_a_key_equals_that_of_a_range_with_only_that_key(store, seed):
    rng = random.Random(seed)
    keys = [b'a', b'b', b'c']
    for _ in range(100):
        store.revision += 1
        for sub, key in enumerate(rng.choices(keys, k=rng.randint(1, 3))):
            if store.current(key) and rng.random() < 0.4:
                store.delete(key, store.revision, sub)
            else:
                store.put(key, rng.randbytes(2), 0, store.revision, sub)
        if rng.random() < 0.1:
            store.compact(rng.randint(store.compacted + 1, store.revision))
        if rng.random() < 0.5:
            store.sweep()
        hub = Hub(store, lambda *_: None)
        hub.history_records = rng.choice([2, 1_000])
        key, flags = rng.choice(keys), rng.randrange(16)
        for start in (store.compacted or 1, rng.randint(store.compacted or 1, store.revision)):
            assert resume(hub, Scope(key, None, flags), start) == resume(hub, Scope(key, key + b'\0', flags), start)


def test_a_passing_watch_of_a_range_is_compared_with_few_others(store):
    comparisons = []

    class Key(bytes):
        def __lt__(self, other):
            comparisons.append(other)
            return super().__lt__(other)

        def __le__(self, other):
            comparisons.append(other)
            return super().__le__(other)

    hub = Hub(store, lambda *_: None)
    for number in range(1_000):
        hub.join(Scope(Key(b'%d/' % number), Key(b'%d0' % number), 0), None)
    for _ in range(100):
        assert len(hub.feeds_of(b'7/x')) == 1
    comparisons.clear()
    feed = hub.join(Scope(b'z', NO_END, 0), None)
    assert hub.feeds_of(b'zz') == [feed]
    hub.leave(feed, None)
    assert not hub.feeds_of(b'zz')
    assert len(comparisons) < 100
