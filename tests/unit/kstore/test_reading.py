"""A read in steps answers for one revision, whatever happens to the store between its steps."""

import contextlib
import random

import pytest

from kcore.steps import SteppedJob, at_once
from kstore.engine.disk import LmdbBackend
from kstore.engine.draft import Draft
from kstore.engine.layers import Engine, Layer, Table
from kstore.engine.memory import MemoryBackend
from kstore.errors import Stopped
from kstore.model import NO_END, KeyValue, RangeFlag, RangeQuery, SortOrder, SortTarget
from kstore.mvcc.reading import AnswerLimits
from kstore.mvcc.records import VersionPlace
from kstore.mvcc.store import Store
from kstore.mvcc.walk import Moment, leading, place_at
from kstore.wire import pack, unpack

KEYS = [b'%02d' % n for n in range(30)] + [b'15' + bytes(600)]
FIELDS = ('key', 'version', 'create_revision', 'mod_revision', 'value')


@pytest.fixture
def store(monkeypatch: pytest.MonkeyPatch) -> Store:
    monkeypatch.setattr('kstore.mvcc.walk.BATCH_ROWS', 3)
    monkeypatch.setattr('kstore.mvcc.reading.BATCH_ROWS', 3)
    monkeypatch.setattr('kstore.mvcc.reading.PIECE_BYTES', 40)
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
            store.delete(*store.visit(key, None), store.revision, sub)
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
        store.delete(*store.visit(b'0500', None), 3, 0)
        store.put(b'1500' + bytes(600), b'', 0, 3, 1)
        store.put(b'1501+', b'', 0, 3, 2)
        store.put(b'1502', b'', 0, 3, 3)
        store.revision = 3
        draft = store.over(Draft(engine))
        draft.delete(*draft.visit(b'1000', None), 4, 0)
        draft.delete(*draft.visit(b'1001', None), 4, 1)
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


def test_a_range_of_keys_only_reads_no_value_and_is_cut_by_its_keys(store: Store):
    store.revision = 2
    for sub, key in enumerate(KEYS[:30]):
        store.put(key, b'value', 0, 2, sub)
    for log_key, _ in list(store.engine.scan(Table.LOG)):
        store.engine.delete(Table.LOG, log_key)
    query = RangeQuery(b'0', NO_END, flags=RangeFlag.KEYS_ONLY)
    whole = at_once(store.reading(query, AnswerLimits(counts_values=False)))
    assert [unpack(kv) for kv in whole.kvs] == [[key, b'', 2, 2, 1, 0] for key in KEYS[:30]]
    cut = at_once(store.reading(query, AnswerLimits(bytes=100, counts_values=False)))
    assert (cut.kvs, cut.cut) == (whole.kvs[:3], True)


async def test_the_place_of_one_key_is_that_of_its_revision(store: Store):
    rng = random.Random(2)
    places = {}
    with store.holding(1):
        for _ in range(40):
            await change(store, rng)
            places |= {(key, store.revision): store.place(key) for key in KEYS}
        found = {(key, at): at_once(place_at(store, key, Moment(at))) for key, at in places}
    assert {name: place and VersionPlace.of(place) for name, place in found.items()} == places


def test_a_batch_changes_a_layer_as_its_records_do_one_by_one():
    rng = random.Random(3)
    batched = Layer()
    singly = Layer()
    for _ in range(50):
        batch = {key: rng.choice([None, b'', b'value']) for key in sorted(rng.sample(KEYS, rng.randrange(5)))}
        batched.update(Table.KEYS, batch)
        for key, value in batch.items():
            singly.set(Table.KEYS, key, value)
        assert [getattr(batched, name) for name in Layer.__slots__] == [getattr(singly, n) for n in Layer.__slots__]


def test_a_walk_ends_with_the_key_value_that_its_taker_declines(store: Store):
    def take(kv: bytes) -> bool:
        taken.append(unpack(kv)[0])
        return len(taken) < 5

    taken: list[bytes] = []
    store.revision += 1
    for sub, key in enumerate(KEYS[:10]):
        store.put(key, b'', 0, store.revision, sub)
    with store.walking(b'\0', NO_END, store.revision) as walk:
        at_once(walk.each(take))
    assert taken == KEYS[:5]


def test_a_key_that_never_existed_has_no_place(store: Store):
    assert at_once(place_at(store, b'a', Moment(store.revision))) is None


@pytest.mark.parametrize(('room', 'taken'), [(0, 1), (4, 2), (5, 3), (99, 4)])
def test_a_piece_ends_with_the_item_that_fills_its_room(room: int, taken: int):
    assert leading([b'ab'] * 4, room) == ([b'ab'] * taken, 2 * taken)
