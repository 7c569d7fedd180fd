"""Revisions over keys against a slow model that keeps every state there ever was."""

import random
from typing import Any

import pytest
from hypothesis import given, settings
from hypothesis import strategies as st

from kcore.steps import at_once
from kstore.engine.layers import Engine, Table
from kstore.engine.memory import MemoryBackend, SimulatedDisk
from kstore.errors import BadRequest, Compacted, FutureRevision, KeyNotFound, LeaseNotFound, TooLarge
from kstore.model import NO_END, KeyValue, PutFlag, RangeFlag, RangeQuery, Relation, SortOrder, SortTarget, Target
from kstore.mvcc import operations, txn
from kstore.mvcc.encoding import Scope
from kstore.mvcc.reading import RANGE_KEYS_MAX, AnswerLimits
from kstore.mvcc.store import Change, Store
from kstore.mvcc.watch import HistoryCursor, WatchHub
from kstore.wire import ITEMS_MAX, unpack

KEYS = [b'a', b'b', b'ba', b'c', b'd']
State = dict[bytes, tuple[bytes, int, int, int]]  # value, create, mod, version


def put(store: Store, key: bytes, value: bytes = b'v', lease: int = 0, flags: int = 0) -> tuple[Any, list[Change]]:
    changes: list[Change] = []
    operation = operations.parse_put(key, value, lease, int(flags))
    txn.check_put(store, operation)
    return unpack(txn.run(store, [operation], changes)[0]), changes


def delete(store: Store, key: bytes, end: bytes | None = None) -> tuple[Any, list[Change]]:
    changes: list[Change] = []
    return unpack(txn.run(store, [operations.parse_delete(key, end, 1)], changes)[0]), changes


def read(store: Store, key: bytes, end: bytes | None = None, **more: Any) -> Any:
    return store.range(RangeQuery(key, end, **more))


def kvs(store: Store, key: bytes, end: bytes | None = None, **more: Any) -> list[KeyValue]:
    return [KeyValue(*unpack(kv)) for kv in read(store, key, end, **more).kvs]


steps = st.lists(
    st.one_of(
        st.tuples(st.just('put'), st.sampled_from(KEYS), st.binary(max_size=3)),
        st.tuples(st.just('delete'), st.sampled_from(KEYS), st.sampled_from([None, *KEYS, NO_END])),
        st.tuples(st.just('compact'), st.integers(0, 30), st.none()),
        st.tuples(st.just('flush'), st.none(), st.none()),
        st.tuples(st.just('sweep'), st.none(), st.none()),
        st.tuples(st.just('restart'), st.none(), st.none()),
    ),
    max_size=40,
)


class Model:
    """A slow model of the store that keeps the state of every revision."""

    def __init__(self) -> None:
        self.states: dict[int, State] = {1: {}}
        self.events: list[tuple[int, bytes, bool]] = []
        self.revision = 1
        self.compacted = 0

    def put(self, key: bytes, value: bytes) -> None:
        state = dict(self.states[self.revision])
        self.revision += 1
        old = state.get(key)
        state[key] = (value, old[1] if old else self.revision, self.revision, old[3] + 1 if old else 1)
        self.states[self.revision] = state
        self.events.append((self.revision, key, True))

    def delete(self, key: bytes, end: bytes | None) -> int:
        state = dict(self.states[self.revision])
        doomed = [k for k in sorted(state) if (k == key if end is None else key <= k and (end == NO_END or k < end))]
        if doomed:
            self.revision += 1
            for k in doomed:
                del state[k]
                self.events.append((self.revision, k, False))
            self.states[self.revision] = state
        return len(doomed)


@settings(max_examples=150, deadline=None)
@given(steps)
async def test_any_history_reads_like_the_model_at_every_retained_revision(history: list[tuple[str, Any, Any]]):
    image = SimulatedDisk()
    store = Store(Engine(MemoryBackend(image)))
    model = Model()
    for what, one, two in history:
        if what == 'put':
            model.put(one, two)
            put(store, one, two)
        elif what == 'delete':
            assert delete(store, one, two)[0][1] == model.delete(one, two)
        elif what == 'compact' and model.compacted < one <= model.revision:
            model.compacted = one
            store.compact(one)
        elif what == 'sweep':
            while store.sweeping:
                store.sweep()
        elif what in ('flush', 'restart'):
            store.save()
            await store.engine.flush(1)
            if what == 'restart':
                store = Store(Engine(MemoryBackend(image)))
    assert store.revision == model.revision
    for revision in range(1, model.revision + 1):
        if revision < model.compacted:
            with pytest.raises(Compacted):
                read(store, b'a', NO_END, revision=revision)
            continue
        found = {kv.key: (kv.value, *kv[2:5]) for kv in kvs(store, b'a', NO_END, revision=revision)}
        assert found == model.states[revision]
        assert read(store, b'a', NO_END, revision=revision).total == len(found)
    first = max(model.compacted, 1)
    seen = [(c.revision, c.key, c.is_put) for c in store.history(first, store.revision + 1)]
    assert seen == [e for e in model.events if e[0] >= first]


@settings(max_examples=60, deadline=None)
@given(steps)
def test_a_previous_version_is_the_preceding_one_or_absent_when_compacted(history: list[tuple[str, Any, Any]]):
    store = Store(Engine(MemoryBackend()))
    model = Model()
    for what, one, two in history:
        if what == 'put':
            model.put(one, two)
            put(store, one, two)
        elif what == 'delete':
            model.delete(one, two)
            delete(store, one, two)
        elif what == 'compact' and model.compacted < one <= model.revision:
            model.compacted = one
            store.compact(one)
            while store.sweeping:
                store.sweep()
    for change in store.history(model.compacted + 1, store.revision + 1):
        previous = store.previous(change)
        before = model.states[change.revision - 1].get(change.key)
        assert (previous is None) == (before is None)
        assert previous is None or unpack(previous)[1] == before[0]


def test_compaction_leaves_only_what_can_still_be_read(store: Store):
    for n in range(50):
        put(store, b'k', b'%d' % n)
    put(store, b'gone')
    delete(store, b'gone')
    put(store, b'end')
    store.compact(store.revision)
    while store.sweeping:
        store.sweep()
    assert len(list(store.engine.scan(Table.LOG))) == 2  # `k` and `end`
    assert list(store.engine.scan(Table.DEAD)) == []


def test_a_delete_at_the_compacted_revision_is_still_in_the_history(store: Store):
    put(store, b'k')
    delete(store, b'k')
    store.compact(3)
    while store.sweeping:
        store.sweep()
    assert [(c.revision, c.is_put) for c in store.history(3, 4)] == [(3, False)]
    put(store, b'x')
    store.compact(4)
    while store.sweeping:
        store.sweep()
    assert [c.key for c in store.history(1, 5)] == [b'x']


def test_an_empty_store_is_at_revision_one_and_a_delete_of_nothing_changes_nothing(store: Store):
    assert store.revision == 1
    assert delete(store, b'nothing')[0] == [1, 0, []]
    assert store.revision == 1
    with pytest.raises(FutureRevision):
        read(store, b'a', revision=2)


def test_compaction_of_the_past_or_the_future_is_refused(store: Store):
    put(store, b'a')
    store.compact(2)
    with pytest.raises(Compacted):
        store.compact(2)
    with pytest.raises(FutureRevision):
        store.compact(3)
    assert kvs(store, b'a', revision=2)


def test_a_range_reports_its_count_and_whether_the_limit_cut_it(store: Store):
    for n in range(10):
        put(store, b'k%d' % n, b'x')
    result = read(store, b'k', b'l', limit=4)
    assert (len(result.kvs), result.more, result.total, result.cut) == (4, True, 10, False)
    result = read(store, b'k', b'l', limit=10)
    assert (len(result.kvs), result.more) == (10, False)
    assert read(store, b'k', b'l', flags=RangeFlag.COUNT_ONLY).kvs == []
    assert [kv.value for kv in kvs(store, b'k3', flags=RangeFlag.KEYS_ONLY)] == [b'']


def test_pages_of_one_revision_report_the_remaining_keys_and_read_only_their_own(store: Store, monkeypatch: Any):
    for n in range(50):
        put(store, b'k%02d' % n, b'x')
    at = store.revision
    first = b'k'
    looked = 0

    visit = store.engine.visit

    def counted(*span: Any) -> Any:
        nonlocal looked
        for row in visit(*span):
            looked += 1
            yield row

    monkeypatch.setattr(store.engine, 'visit', counted)
    monkeypatch.setattr('kstore.mvcc.walk.BATCH_ROWS', 9)
    seen: list[bytes] = []
    while True:
        looked = 0
        page = read(store, first, b'l', limit=8, revision=at if seen else 0)
        assert looked <= 10 or not seen, 'the page, the next key, and one of the deleted keys'
        assert page.total == 50 - len(seen)
        seen += [KeyValue(*unpack(kv)).key for kv in page.kvs]
        if not page.more:
            break
        first = seen[-1] + b'\x00'
        delete(store, seen[-1])  # the past does not change
        put(store, b'k%03d' % len(seen))
    assert seen == [b'k%02d' % n for n in range(50)]


def test_a_page_within_a_transaction_counts_what_the_transaction_wrote(store: Store):
    put(store, b'k1')
    put(store, b'k2')
    at = store.revision
    steps = [
        operations.parse_put(b'k3', b'', 0, 0),
        RangeQuery(b'k', b'l', limit=1),
        RangeQuery(b'k', b'l', revision=at),
    ]
    results = [unpack(r) for r in txn.run(store, steps, [])]
    assert (results[1][1], results[1][2]) == (3, True)
    assert results[2][1] == 2, 'a revision is what it was before the transaction'
    rest = RangeQuery(b'k1\x00', b'l', limit=1)
    assert (
        read(store, rest.key, rest.end, limit=1).total,
        read(store, rest.key, rest.end, limit=1, revision=at).total,
    ) == (2, 1)


def test_a_range_answer_has_fewer_keys_than_the_item_limit_of_a_frame(store: Store):
    assert AnswerLimits().keys == RANGE_KEYS_MAX < ITEMS_MAX
    for n in range(5):
        put(store, b'k%d' % n)
    result = at_once(store.reading(RangeQuery(b'k', b'l'), AnswerLimits(keys=3)))
    assert (len(result.kvs), result.more, result.cut, result.total) == (3, True, True, 5)


def test_an_answer_over_the_byte_limit_is_cut_and_says_so(store: Store):
    for n in range(10):
        put(store, b'k%d' % n, b'x' * 1000)
    result = at_once(store.reading(RangeQuery(b'k', b'l'), AnswerLimits(bytes=2500)))
    assert (len(result.kvs), result.more, result.cut, result.total) == (3, True, True, 10)


def test_a_range_can_be_sorted_and_filtered(store: Store):
    for n, key in enumerate([b'b', b'c', b'a']):
        put(store, key, b'%d' % (9 - n))
    put(store, b'c', b'0')
    order = [kv.key for kv in kvs(store, b'a', b'z', sort_target=SortTarget.MOD, sort_order=SortOrder.DESCEND)]
    assert order == [b'c', b'a', b'b']
    assert [kv.key for kv in kvs(store, b'a', b'z', sort_target=SortTarget.VALUE)] == [b'c', b'a', b'b']
    result = read(store, b'a', b'z', min_mod=4, limit=1, sort_target=SortTarget.CREATE)
    assert (len(result.kvs), result.more, result.total) == (1, True, 3)
    with pytest.raises(BadRequest, match='sort'):
        read(store, b'a', b'z', sort_target=9)


@pytest.mark.parametrize(
    ('bounds', 'keys'),
    [
        ({'min_mod': 4}, [b'a', b'c']),
        ({'max_mod': 4}, [b'b', b'c']),
        ({'min_create': 3}, [b'b', b'c']),
        ({'max_create': 3}, [b'a', b'b']),
        ({'max_mod': 4, 'max_create': 3}, [b'b']),
    ],
)
def test_each_filter_of_a_range_works_alone_and_includes_its_bound(store: Store, bounds, keys):
    for key in (b'a', b'b', b'c', b'a'):  # at the revisions 2 to 5
        put(store, key)
    assert [kv.key for kv in kvs(store, b'a', b'z', **bounds)] == keys


def transact(store: Store, compares: list[Any], success: list[Any], failure: list[Any]) -> tuple[bool, list[Any]]:
    _, good, results = unpack(at_once(txn.execute(operations.parse(compares, success, failure), store, [])))
    return good, results


def test_a_transaction_writes_at_one_revision_and_reads_its_own_writes(store: Store):
    good, results = transact(store, [], [[1, b'a', b'1'], [3, b'a'], [1, b'b', b'2'], [2, b'zz']], [])
    assert good
    assert store.revision == 2
    assert results[1][3][0] == [b'a', b'1', 2, 2, 1, 0]
    assert [kv.mod_revision for kv in kvs(store, b'a', b'z')] == [2, 2]


def test_a_transaction_that_only_reads_keeps_the_revision(store: Store):
    transact(store, [], [[3, b'a'], [2, b'a']], [])
    assert store.revision == 1


@pytest.mark.parametrize(
    ('target', 'relation', 'operand', 'holds'),
    [
        (Target.VERSION, Relation.EQUAL, 2, True),
        (Target.VERSION, Relation.GREATER, 2, False),
        (Target.CREATE, Relation.LESS, 3, True),
        (Target.MOD, Relation.NOT_EQUAL, 3, False),
        (Target.VALUE, Relation.EQUAL, b'2', True),
        (Target.VALUE, Relation.LESS, b'2', False),
        (Target.LEASE, Relation.EQUAL, 0, True),
    ],
)
def test_each_compare_target_and_relation_is_evaluated_correctly(
    store: Store, target: Target, relation: Relation, operand: Any, holds: bool
):
    put(store, b'a', b'1')
    put(store, b'a', b'2')
    assert transact(store, [[b'a', None, int(target), int(relation), operand]], [], [])[0] is holds


def test_a_missing_key_compares_as_zero_but_never_by_value(store: Store):
    assert transact(store, [[b'no', None, int(Target.MOD), 0, 0]], [], [])[0]
    assert transact(store, [[b'no', None, int(Target.VERSION), 1, 0]], [], [])[0] is False
    for relation in Relation:
        assert transact(store, [[b'no', None, int(Target.VALUE), int(relation), b'x']], [], [])[0] is False


def test_a_compare_of_a_range_holds_only_for_all_its_keys(store: Store):
    put(store, b'a1')
    put(store, b'a2')
    put(store, b'a2')
    assert transact(store, [[b'a', b'b', int(Target.VERSION), int(Relation.GREATER), 0]], [], [])[0]
    assert not transact(store, [[b'a', b'b', int(Target.VERSION), int(Relation.EQUAL), 1]], [], [])[0]


def test_a_transaction_is_refused_before_anything_is_written(store: Store):
    with pytest.raises(LeaseNotFound):
        transact(store, [], [[1, b'a', b'1'], [1, b'b', b'1', 77]], [])
    with pytest.raises(FutureRevision):
        transact(store, [], [[1, b'a', b'1'], [3, b'b', None, 0, 99]], [])
    with pytest.raises(KeyNotFound):
        transact(store, [], [[1, b'a', b'1'], [1, b'b', b'', 0, int(PutFlag.IGNORE_VALUE)]], [])
    with pytest.raises(BadRequest, match='duplicate key'):
        transact(store, [], [[1, b'a', b'1'], [1, b'a', b'2']], [])
    with pytest.raises(BadRequest, match='duplicate key'):
        transact(store, [], [[1, b'b', b'1'], [2, b'a', b'c']], [])
    with pytest.raises(TooLarge, match='too many operations'):
        transact(store, [], [[3, b'a']] * 129, [])
    assert store.revision == 1
    assert kvs(store, b'a', NO_END) == []


@pytest.mark.parametrize(
    'operation',
    [
        [1],
        [1, b''],
        [1, 'text', b''],
        [1, b'a', 'text'],
        [1, b'a', b'', 1 << 63],
        [9, b'a'],
        'x',
        [3],
        [3, b'a', None, 'x'],
    ],
)
def test_malformed_operations_are_bad_requests(operation: Any):
    with pytest.raises(BadRequest):
        operations.parse([], [operation], [])


def test_sizes_over_the_limit_are_refused():
    with pytest.raises(TooLarge, match='key of 1572865 bytes'):
        operations.parse_put(b'k' * (operations.KEY_BYTES_MAX + 1))
    with pytest.raises(TooLarge, match='value'):
        operations.parse_put(b'k', b'v' * (operations.VALUE_BYTES_MAX + 1))


def test_a_put_can_keep_the_value_or_lease_and_return_the_previous_version(store: Store):
    store.leases.grant(5, 10)
    put(store, b'a', b'1', lease=5)
    result, _ = put(store, b'a', b'', lease=5, flags=PutFlag.IGNORE_VALUE | PutFlag.PREV_KV)
    assert result[1][1] == b'1'
    assert kvs(store, b'a')[0][1:] == (b'1', 2, 3, 2, 5)
    put(store, b'a', b'3')
    lease = store.leases.get(5)
    assert lease is not None
    assert lease.keys == set(), 'a put without lease detaches the old one'


def test_history_is_read_in_slices_of_bytes_and_whole_revisions(store: Store, monkeypatch: Any):
    monkeypatch.setattr('kstore.mvcc.watch.HISTORY_BYTES', 2_500)
    for _ in range(5):
        put(store, b'/a', bytes(1_000))
    hub = WatchHub(store, lambda *_: None)
    for start, revisions in ((2, [2, 3, 4]), (5, [5, 6])):
        events, last = hub.read_history(Scope(b'/', b'0', 0), start, HistoryCursor())
        assert ([KeyValue(*unpack(event)[1]).mod_revision for event in events], last) == (revisions, revisions[-1])


def test_a_key_is_given_to_exactly_the_feeds_that_cover_it(store: Store):
    rng = random.Random(1)
    hub = WatchHub(store, lambda *_: None)
    feeds = {}
    keys = [bytes([n]) for n in range(12)]
    for _ in range(300):
        if feeds and rng.random() < 0.45:
            hub.unsubscribe(feeds.pop(rng.choice(list(feeds))), None)
        else:
            scope = Scope(rng.choice(keys), rng.choice([None, None, *keys]), rng.randrange(2))
            feeds[scope] = hub.subscribe(scope, None)
        for key in keys:
            assert sorted(f.id for f in hub.feeds_of(key)) == sorted(f.id for s, f in feeds.items() if s.covers(key))


def test_the_keys_of_a_range_lack_a_deleted_one_before_the_deletion_is_flushed(store: Store):
    for key in (b'a', b'b'):
        put(store, key)
    delete(store, b'a')
    assert (store.keys(b'a', b'c'), store.keys(b'a', None)) == ([b'b'], [])


@pytest.mark.parametrize(('spare', 'found'), [(0, [1, 1, 0]), (-1, [1, 0, 0])])
def test_a_transaction_reads_on_until_its_results_exceed_their_room(store: Store, monkeypatch, spare, found):
    put(store, b'a')
    monkeypatch.setattr(txn, 'READ_BYTES_MAX', len(read(store, b'a').encode()) + spare)
    assert [len(unpack(result)[3]) for result in txn.run(store, [RangeQuery(b'a', None)] * 3, [])] == found
