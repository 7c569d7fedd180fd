"""The answers of the model, on a store whose keys have another order by each of their fields."""

import pytest

from kstore.model import (
    NO_END,
    DeleteReply,
    Do,
    KeyValue,
    RangeReply,
    Relation,
    SortOrder,
    SortTarget,
    Target,
)
from kubeling.localstore.model import Model, Versions

B = KeyValue(b'b', b'3', 2, 2, 1, 0)
C = KeyValue(b'c', b'1', 3, 3, 1, 0)
OLD_A = KeyValue(b'a', b'0', 4, 4, 1, 0)
A = KeyValue(b'a', b'2', 4, 5, 2, 0)


@pytest.fixture
def model():
    return Model(Versions({kv.mod_revision: {kv.key: kv} for kv in (B, C, OLD_A, A)}), 5)


@pytest.mark.parametrize(
    ('options', 'more', 'kvs'),
    [
        ({}, False, [A, B, C]),
        ({'limit': 2}, True, [A, B]),
        ({'limit': 3}, False, [A, B, C]),
        ({'count_only': True}, False, []),
        ({'keys_only': True, 'limit': 1}, True, [A._replace(value=b'')]),
        ({'revision': 4}, False, [OLD_A, B, C]),
        ({'sort': (SortTarget.VALUE, SortOrder.ASCEND)}, False, [C, A, B]),
        ({'sort': (SortTarget.MOD, SortOrder.DESCEND)}, False, [A, C, B]),
        ({'bounds': (3, 0, 0, 0)}, False, [A, C]),
        ({'bounds': (0, 3, 0, 0)}, False, [B, C]),
        ({'bounds': (0, 0, 3, 3)}, False, [C]),
    ],
)
def test_a_range_counts_all_its_keys_and_lists_those_that_are_asked_for(model, options, more, kvs):
    assert model.range(b'a', NO_END, **options) == RangeReply(5, 3, more, kvs)


@pytest.mark.parametrize(('start', 'end', 'kvs'), [(b'a', b'c', [A, B]), (b'b', NO_END, [B, C]), (b'b', None, [B])])
def test_a_range_has_its_start_but_not_its_end(model, start, end, kvs):
    assert model.range(start, end).kvs == kvs


@pytest.mark.parametrize(('prev_kv', 'previous'), [(True, [B]), (False, [])])
def test_a_deletion_returns_the_key_only_on_request(model, prev_kv, previous):
    assert model.delete(b'b', prev_kv=prev_kv) == DeleteReply(6, 1, previous)
    assert model.changes == {b'b': None}


def test_a_transaction_reads_its_own_writes_but_not_in_the_past(model):
    reads = [[Do.RANGE, b'b', b'd', 0, revision] for revision in (0, 5)]
    reply = model.txn([], [[Do.DELETE, b'b'], [Do.PUT, b'bb', b''], [Do.PUT, b'd', b''], *reads])
    assert [[kv.key for kv in read.kvs] for read in reply.results[3:]] == [[b'bb', b'c'], [b'b', b'c']]


@pytest.mark.parametrize(
    ('compare', 'holds'),
    [
        ([b'b', None, Target.VALUE, Relation.EQUAL, b'3'], True),
        ([b'x', None, Target.VALUE, Relation.EQUAL, b''], False),
        ([b'x', None, Target.VERSION, Relation.EQUAL, 0], True),
        ([b'a', NO_END, Target.MOD, Relation.GREATER, 1], True),
        ([b'a', NO_END, Target.MOD, Relation.GREATER, 2], False),
    ],
)
def test_a_comparison_must_hold_for_all_keys_and_a_missing_key_has_no_value(model, compare, holds):
    assert model.txn([compare], []).succeeded == holds


def queue(rounds, backlog):
    """The changes of a queue: a backlog in one revision, and then a put and a deletion in each round."""
    keys = [b'/q/%06d' % n for n in range(backlog + rounds)]
    changes = {2: {key: KeyValue(key, b'', 2, 2, 1, 0) for key in keys[:backlog]}}
    for n in range(rounds):
        revision = 3 + 2 * n
        changes[revision] = {keys[backlog + n]: KeyValue(keys[backlog + n], b'', revision, revision, 1, 0)}
        changes[revision + 1] = {keys[n]: None}
    return keys, changes


@pytest.mark.parametrize('backlog', [1, 2_000])
def test_the_head_of_a_queue_costs_what_it_returns(backlog, monkeypatch):
    rounds = 500
    keys, changes = queue(rounds, backlog)
    versions = Versions(changes)
    Model(versions, 2).range(b'/q/', b'/q0', limit=1)
    looks = []
    monkeypatch.setattr(versions, 'at', lambda *asked: looks.append(asked) or Versions.at(versions, *asked))
    for n in range(rounds):
        reply = Model(versions, 3 + 2 * n).range(b'/q/', b'/q0', limit=1)
        assert (reply.count, reply.more, reply.kvs[0].key) == (backlog + 1, True, keys[n])
    assert len(looks) <= 10 * rounds


def test_the_keys_of_a_range_are_right_in_any_order_of_revisions():
    keys, changes = queue(700, 1_200)
    versions = Versions(changes)
    for done in (700, 0, 3, 2, 650, 651):
        assert versions.keys(b'/q/', NO_END, 2 + 2 * done) == keys[done : 1_200 + done]
    assert versions.keys(b'/q/', NO_END, 1) == []
