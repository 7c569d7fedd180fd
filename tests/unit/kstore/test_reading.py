"""A read in steps answers for one revision, whatever happens to the store between its steps."""

import contextlib
import random

import pytest

from kcore.steps import SteppedJob
from kstore.engine.disk import LmdbBackend
from kstore.engine.draft import Draft
from kstore.engine.layers import Engine
from kstore.engine.memory import MemoryBackend
from kstore.errors import Stopped
from kstore.model import NO_END, KeyValue, RangeFlag, RangeQuery, SortOrder, SortTarget
from kstore.mvcc.reading import AnswerLimits
from kstore.mvcc.store import Store
from kstore.wire import pack, unpack

KEYS = [b'%02d' % n for n in range(30)] + [b'15' + bytes(600)]
FIELDS = ('key', 'version', 'create_revision', 'mod_revision', 'value')


@pytest.fixture
def store(monkeypatch: pytest.MonkeyPatch) -> Store:
    monkeypatch.setattr('kstore.mvcc.walk.BATCH_ROWS', 3)
    monkeypatch.setattr('kstore.engine.layers.LEAP_ROWS', 4)
    monkeypatch.setattr('kstore.mvcc.walk.NEWS_ROWS_MAX', 60)
    monkeypatch.setattr('kstore.mvcc.reading.RUN_BYTES_MAX', 30)
    monkeypatch.setattr('kcore.steps.TURN_ROWS', 5)
    monkeypatch.setattr('kstore.mvcc.store.COMPACT_STEP_RECORDS', 2)
    return Store(Engine(MemoryBackend()))


async def change(store: Store, rng: random.Random) -> None:
    """Write one revision, and perhaps flush, compact and sweep."""
    store.revision += 1
    for sub, key in enumerate(rng.sample(KEYS, 3)):
        if rng.random() < 0.3 and store.place(key):
            store.delete(key, store.revision, sub)
        else:
            store.put(key, rng.randbytes(rng.randrange(2)) * 20, 0, store.revision, sub)
    if rng.random() < 0.2:
        await store.engine.flush(1)
    if rng.random() < 0.1:
        store.compact(store.revision)
    store.sweep()


def expected(state: list[KeyValue], query: RangeQuery, room: AnswerLimits) -> tuple[int, bool, list[KeyValue]]:
    inside = [kv for kv in state if kv.key >= query.key]
    if query.flags & RangeFlag.COUNT_ONLY:
        return len(inside), False, []
    matches = [kv for kv in inside if kv.mod_revision >= query.min_mod]
    matches.sort(key=lambda kv: getattr(kv, FIELDS[query.sort_target]), reverse=query.sort_order == SortOrder.DESCEND)
    listed: list[KeyValue] = []
    for kv in matches[: query.limit or None][: room.keys]:
        if sum(len(pack(earlier)) for earlier in listed) < room.bytes:
            listed.append(kv)
    if query.flags & RangeFlag.KEYS_ONLY:
        listed = [kv._replace(value=b'') for kv in listed]
    return len(inside), len(matches) > len(listed), listed


async def test_writes_between_the_steps_do_not_change_a_count(store: Store):
    rng = random.Random(2)
    for _ in range(100):
        await change(store, rng)
        await store.engine.flush(1)
        count = len(store.keys(b'0', NO_END))
        job = SteppedJob(store.reading(RangeQuery(b'0', NO_END, limit=1)))
        while not job.advance(1):
            await change(store, rng)
        assert job.result.total == count


async def test_writes_flushes_and_compactions_between_the_steps_do_not_change_the_answer(store: Store):
    rng = random.Random(1)
    for _ in range(250):
        await change(store, rng)
        state = [KeyValue(*unpack(kv)) for key in sorted(KEYS) if (kv := store.current(key))]
        query = RangeQuery(
            rng.choice(KEYS[:9]),
            NO_END,
            limit=rng.choice([0, 1, 4]),
            flags=rng.choice([0, 0, 0, RangeFlag.KEYS_ONLY, RangeFlag.COUNT_ONLY]),
            sort_target=rng.choice(list(SortTarget)),
            sort_order=rng.choice(list(SortOrder)),
            min_mod=rng.choice([0, store.revision - 9]),
        )
        room = rng.choice([AnswerLimits(), AnswerLimits(bytes=50), AnswerLimits(keys=2)])
        job = SteppedJob(store.reading(query, room))
        while not job.advance():
            await change(store, rng)
        listed = [KeyValue(*unpack(kv)) for kv in job.result.kvs]
        assert (job.result.total, job.result.more, listed) == expected(state, query, room), query


async def test_a_count_of_many_keys_is_right_without_reading_them(tmp_path, monkeypatch):
    monkeypatch.setattr('kstore.engine.layers.LEAP_ROWS', 64)
    monkeypatch.setattr('kstore.mvcc.walk.BATCH_ROWS', 16)
    with contextlib.closing(Engine(LmdbBackend(tmp_path))) as engine:
        store = Store(engine)
        for sub in range(3_000):
            store.put(b'%04d' % sub, b'', 0, 2, sub)
        await engine.flush(1)
        store.delete(b'0500', 3, 0)
        store.put(b'1500' + bytes(600), b'', 0, 3, 1)
        store.put(b'1501+', b'', 0, 3, 2)
        store.put(b'1502', b'', 0, 3, 3)
        store.revision = 3
        draft = store.over(Draft(engine))
        draft.delete(b'1000', 4, 0)
        draft.delete(b'1001', 4, 1)
        draft.revision = 4
        for reader, revision, count in [(store, 2, 2_900), (store, 3, 2_901), (draft, 4, 2_899)]:
            for options in ({'limit': 1}, {'flags': RangeFlag.COUNT_ONLY}):
                query = RangeQuery(b'0', b'2900', revision=revision, **options)
                assert reader.range(query).total == count
                assert sum(reader.reading(query)) < 1_000


def test_an_old_version_of_a_busy_key_is_found_in_steps(store: Store):
    for revision in range(2, 102):
        store.put(b'a', b'%d' % revision, 0, revision, 0)
    store.revision = 101
    job = SteppedJob(store.reading(RangeQuery(b'a', revision=2)))
    turns = 1
    while not job.advance():
        turns += 1
    assert turns >= 100 // 5
    assert [KeyValue(*unpack(kv)).value for kv in job.result.kvs] == [b'2']


def test_a_read_ends_when_a_snapshot_replaces_the_tables(store: Store):
    for sub, key in enumerate(KEYS):
        store.put(key, b'', 0, 2, sub)
    store.revision = 2
    job = SteppedJob(store.reading(RangeQuery(b'0', NO_END)))
    assert not job.advance()
    store.revision = store.compacted = 9
    store.save()
    store.load(store.leases)
    with pytest.raises(Stopped):
        job.advance()
