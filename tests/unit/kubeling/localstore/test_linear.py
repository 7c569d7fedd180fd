"""The checker of orders, on histories known to be good and known to be bad."""

from itertools import permutations
from typing import Any

import pytest
from hypothesis import given, settings
from hypothesis import strategies as st

from kstore.errors import LeaseNotFound, NoSpace
from kstore.model import (
    CasReply,
    DeleteReply,
    Do,
    GetReply,
    KeyValue,
    RangeReply,
    SortOrder,
    SortTarget,
    TxnReply,
    WriteReply,
)
from kubeling.localstore import linear
from kubeling.localstore.history import NEVER, Operation
from kubeling.localstore.model import Versions

A = b'a'
B = b'b'


def op(call: int, end: int, kind: str, *arguments: Any, result: Any = None, **options: Any) -> Operation:
    return Operation('c', kind, arguments, call, end, result, options)


def put(call: int, end: int, value: bytes, revision: int, **options: Any) -> Operation:
    return op(call, end, 'put', A, value, result=WriteReply(revision), **options)


def get(call: int, end: int, revision: int, kv: KeyValue | None, key: bytes = A, /, **options: Any) -> Operation:
    return op(call, end, 'get', key, result=GetReply(revision, kv), **options)


def store(*revisions: Any) -> Versions:
    """A store whose revisions each write a key-value or a list of them, or delete a key."""
    lists = [one if isinstance(one, list) else [one] for one in revisions]
    changes = [dict((kv, None) if isinstance(kv, bytes) else (kv.key, kv) for kv in one) for one in lists]
    return Versions(dict(enumerate(changes, 2)))


ONE = KeyValue(A, b'1', 2, 2, 1, 0)
TWO = KeyValue(A, b'2', 2, 3, 2, 0)
AGAIN = TWO._replace(value=b'1')
LEASED = ONE._replace(lease=7)
OTHER = ONE._replace(key=B)
UNKNOWN = op(1, NEVER, 'put', A, b'1')
BOTH = op(1, 2, 'txn', [], [[Do.PUT, A, b'1'], [Do.PUT, B, b'1']], result=TxnReply(2, True, [WriteReply(2)] * 2))
WON = op(1, 4, 'cas', A, 0, b'1', result=CasReply(2, True, None))


def sorted_range(kvs: list[KeyValue], *, more: bool) -> Operation:
    order = SortTarget.KEY, SortOrder.DESCEND
    return op(3, 4, 'range', A, b'c', result=RangeReply(2, 2, more, kvs), sort=order)


GOOD = {
    'nothing happened': ([], []),
    'one after the other': ([ONE], [put(1, 2, b'1', 2), get(3, 4, 2, ONE)]),
    'a read beside a write may see the old state': ([ONE], [put(1, 4, b'1', 2), get(2, 3, 1, None)]),
    'a read beside a write may see the new state': ([ONE], [put(1, 4, b'1', 2), get(2, 3, 2, ONE)]),
    'writes beside each other come in either order': (
        [ONE, TWO], [put(1, 5, b'2', 3), put(2, 4, b'1', 2), get(6, 7, 3, TWO)],
    ),
    'a write of unknown outcome may be seen': ([ONE], [UNKNOWN, get(5, 6, 2, ONE)]),
    'a write of unknown outcome may never be seen': ([], [UNKNOWN, get(5, 6, 1, None)]),
    'a write of unknown outcome may come late': ([ONE], [UNKNOWN, get(5, 6, 1, None), get(7, 8, 2, ONE)]),
    'an unknown write is kept for the revision that only it explains': (
        [ONE, AGAIN], [UNKNOWN, op(2, NEVER, 'cas', A, 0, b'1'), get(5, 6, 3, AGAIN)],
    ),
    'one swap of two wins': ([ONE], [WON, op(2, 3, 'cas', A, 0, b'x', result=CasReply(2, False, ONE))]),
    'a deletion of nothing changes nothing': (
        [ONE], [op(1, 2, 'delete', A, result=DeleteReply(1, 0, [])), put(3, 4, b'1', 2)],
    ),
    'a refused write changes nothing': ([], [op(1, 2, 'put', A, b'1', result=NoSpace()), get(3, 4, 1, None)]),
    'the end of a lease takes its keys': (
        [LEASED, A], [put(1, 2, b'1', 2, lease=7), op(0, 5, 'end', 7, 3), get(6, 7, 3, None)],
    ),
    'a put on a lease that has ended is refused': (
        [], [op(0, 2, 'end', 7, 1), op(3, 4, 'put', A, b'1', lease=7, result=LeaseNotFound('gone'))],
    ),
    'a revocation ends its lease': ([], [op(1, 4, 'lease_revoke', 7), op(2, 3, 'end', 7, 1)]),
    'a sorted range may be whole': ([[ONE, OTHER]], [BOTH, sorted_range([OTHER, ONE], more=False)]),
    'a sorted range may end early if it says so': ([[ONE, OTHER]], [BOTH, sorted_range([OTHER], more=True)]),
    'a transaction writes at one revision': ([[ONE, OTHER]], [BOTH, get(3, 4, 2, ONE), get(5, 6, 2, OTHER, B)]),
    'a serializable read may be stale': ([ONE], [put(1, 2, b'1', 2), get(3, 4, 1, None, serializable=True)]),
    'a read of the past': ([ONE, TWO], [put(1, 2, b'1', 2), put(3, 4, b'2', 3), get(5, 6, 3, ONE, revision=2)]),
}  # fmt: skip

BAD = {
    'a stale read': ('a stale read', [ONE], [put(1, 2, b'1', 2), get(3, 4, 1, None)]),
    'a stale read that names a new revision': ('a wrong result', [ONE], [put(1, 2, b'1', 2), get(3, 4, 2, None)]),
    'a lost write': ('a lost write', [ONE._replace(value=b'2')], [put(1, 2, b'1', 2), put(3, 4, b'2', 2)]),
    'a lost last write': ('a lost write', [], [put(1, 2, b'1', 2)]),
    'a write whose revision is missing': ('revision 2 of the store does not exist', [], [put(1, 2, b'1', 2)]),
    'a write whose revision is another': ("the store has the changes {b'b'", [OTHER], [put(1, 2, b'1', 2)]),
    'a write that was seen before it began': ('went back in time', [ONE], [get(1, 2, 2, ONE), put(3, 4, b'1', 2)]),
    'two reads of a write without a call': ('explains revision 2', [ONE], [get(1, 2, 2, ONE), get(3, 4, 2, ONE)]),
    'the first of two mistakes': ('explains revision 2', [ONE, TWO], [get(1, 2, 3, ONE)]),
    'two writes with one earlier revision': ('can come next', [ONE, TWO], [put(1, 4, b'1', 2), put(2, 3, b'1', 2)]),
    'a mistake behind several orders': (
        'a wrong result', [ONE, AGAIN], [op(0, NEVER, 'put', A, b'1'), op(1, NEVER, 'cas', A, 0, b'1'),
                                         get(2, 3, 3, AGAIN), get(4, 5, 3, None)],
    ),
    'a value from nowhere': ('a wrong result', [], [get(1, 2, 1, ONE)]),
    'a read of the future': ('does not have', [], [get(1, 2, 5, None)]),
    'a read back in time': ('a stale read', [ONE], [put(1, 9, b'1', 2), get(2, 3, 2, ONE), get(4, 5, 1, None)]),
    'writes in the wrong order': ('went back in time', [ONE, TWO], [put(1, 2, b'2', 3), put(3, 4, b'1', 2)]),
    'an unknown write that was seen and vanished': (
        'a wrong result', [ONE], [UNKNOWN, get(2, 3, 2, ONE), get(4, 5, 2, None)],
    ),
    'an unknown write that was seen before it began': (
        'explains revision 2', [ONE], [get(1, 2, 2, ONE), op(3, NEVER, 'put', A, b'1')],
    ),
    'a write applied twice': ('explains revision 3', [ONE, AGAIN], [put(1, 2, b'1', 2), get(3, 4, 3, AGAIN)]),
    'an unknown write applied twice': ('explains revision 3', [ONE, AGAIN], [UNKNOWN, get(3, 4, 3, AGAIN)]),
    'two writes with one revision': ('can come next', [ONE], [put(1, 4, b'1', 2), put(2, 3, b'1', 2)]),
    'two swaps that both win': (
        'a wrong result', [ONE, TWO], [WON, op(2, 3, 'cas', A, 0, b'2', result=CasReply(3, True, None))],
    ),
    'a swap that fails without a competing write': (
        'a wrong result', [], [op(1, 2, 'cas', A, 0, b'1', result=CasReply(1, False, None))],
    ),
    'a transaction seen in half': ('a wrong result', [[ONE, OTHER]], [BOTH, get(3, 4, 2, None, B)]),
    'a transaction applied in half': ('a lost write', [ONE], [BOTH]),
    'a range without one of its keys': (
        'a wrong result', [[ONE, OTHER]], [BOTH, op(3, 4, 'range', A, b'c', result=RangeReply(2, 2, False, [ONE]))],
    ),
    'a sorted range that hides its early end': (
        'a wrong result', [[ONE, OTHER]], [BOTH, sorted_range([OTHER], more=False)],
    ),
    'a sorted range without its first key': ('a wrong result', [[ONE, OTHER]], [BOTH, sorted_range([ONE], more=True)]),
    'a sorted range without any key': ('a wrong result', [[ONE, OTHER]], [BOTH, sorted_range([], more=True)]),
    'an unsorted range that ends early': (
        'a wrong result', [[ONE, OTHER]], [BOTH, op(3, 4, 'range', A, b'c', result=RangeReply(2, 2, True, [ONE]))],
    ),
    'a key that outlives its lease': (
        'a wrong result', [LEASED, A], [put(1, 2, b'1', 2, lease=7), op(0, 5, 'end', 7, 3), get(6, 7, 3, LEASED)],
    ),
    'a put on an ended lease': ('can come next', [LEASED], [op(0, 2, 'end', 7, 1), put(3, 4, b'1', 2, lease=7)]),
    'a live lease that is refused': (
        'can come next', [], [op(1, 2, 'put', A, b'1', lease=7, result=LeaseNotFound('gone'))],
    ),
    'a revocation without an end': ('can come next', [], [op(1, 2, 'lease_revoke', 7)]),
    'a wrong read of the past': ('a wrong result', [ONE, TWO], [get(5, 6, 3, TWO, revision=2)]),
    'a wrong serializable read': ('a wrong result', [ONE, TWO], [get(5, 6, 2, TWO, serializable=True)]),
}  # fmt: skip


@pytest.mark.parametrize('name', GOOD)
def test_a_linearizable_history_is_accepted(name: str) -> None:
    revisions, ops = GOOD[name]
    assert is_accepted(ops, store(*revisions))


@pytest.mark.parametrize('name', BAD)
def test_a_history_that_is_not_linearizable_is_rejected_with_the_reason(name: str) -> None:
    reason, revisions, ops = BAD[name]
    with pytest.raises(linear.NotLinearizable, match=reason):
        linear.check(ops, store(*revisions))


def test_foreign_revisions_need_no_call_but_excuse_no_stale_read() -> None:
    linear.check([get(1, 2, 3, TWO)], store(ONE, TWO), lambda _: True)
    with pytest.raises(linear.NotLinearizable, match='a stale read'):
        linear.check([get(1, 2, 3, TWO), get(3, 4, 2, ONE)], store(ONE, TWO), lambda _: True)


def test_only_the_deletion_of_all_its_keys_can_be_the_end_of_a_lease() -> None:
    both = [LEASED, LEASED._replace(key=B)]
    assert store(both, [A, B]).may_end_a_lease(3)
    assert not store(both, A).may_end_a_lease(3)
    assert not store(ONE, A).may_end_a_lease(3)
    assert not store(LEASED, B).may_end_a_lease(3)
    assert not store(LEASED, TWO).may_end_a_lease(3)


def test_a_stale_read_after_many_concurrent_calls_is_found_in_few_steps(monkeypatch) -> None:
    """Each round has 20 reads beside a write, and every second write has no response."""
    kvs = [KeyValue(A, b'1', 2, n + 2, n + 1, 0) for n in range(100)]
    ops = [get(10_001, 10_002, 100, kvs[-2])]
    for n, kv in enumerate(kvs):
        ops.append(op(100 * n, NEVER, 'put', A, b'1') if n % 2 else put(100 * n, 100 * n + 99, b'1', n + 2))
        ops += [get(100 * n + 1 + i, 100 * n + 50 + i, n + 2, kv) for i in range(20)]
    steps = []
    step = linear.step
    monkeypatch.setattr(linear, 'step', lambda *arguments: steps.append(1) or step(*arguments))
    with pytest.raises(linear.NotLinearizable, match='a stale read'):
        linear.check(ops, store(*kvs))
    assert len(steps) < 3 * len(ops)


def one_revision_too_many(writes: int) -> tuple[list[Operation], Versions]:
    """Different writes without a response, of which each can have made each revision."""
    kvs = [KeyValue(A, b'1', 2, n + 2, n + 1, 0) for n in range(writes + 1)]
    ops = [op(n, NEVER, 'txn', [], [[Do.PUT, A, b'1']], [[Do.PUT, B, bytes(n)]]) for n in range(writes)]
    return [*ops, get(100, 101, writes + 2, kvs[-1])], store(*kvs)


def test_writes_without_a_response_are_tried_in_each_selection_but_not_in_each_order(monkeypatch) -> None:
    steps = []
    step = linear.step
    monkeypatch.setattr(linear, 'step', lambda *arguments: steps.append(1) or step(*arguments))
    with pytest.raises(linear.NotLinearizable, match='explains revision 8'):
        linear.check(*one_revision_too_many(6))
    assert len(steps) < 720


@pytest.mark.parametrize(
    ('limit', 'error', 'text'),
    [(4, linear.NotLinearizable, 'explains revision 5'), (3, linear.Undecided, '3 writes without a response')],
)
def test_a_search_beyond_the_limit_is_undecided(monkeypatch, limit, error, text) -> None:
    """Three writes leave a choice in four configurations: at first, and after each single write."""
    monkeypatch.setattr(linear, 'CONFIGURATIONS_MAX', limit)
    with pytest.raises(error, match=text):
        linear.check(*one_revision_too_many(3))


def is_accepted(ops: list[Operation], versions: Versions) -> bool:
    try:
        linear.check(ops, versions)
    except linear.NotLinearizable:
        return False
    return True


def explained(ops: list[Operation], versions: Versions) -> bool:
    """Whether some order explains the operations, by trying every order of every selection of the unknown ones."""
    certain = [o for o in ops if o.end != NEVER]
    open_ = [o for o in ops if o.end == NEVER]
    for chosen in range(1 << len(open_)):
        some = certain + [o for i, o in enumerate(open_) if chosen >> i & 1]
        for order in permutations(some):
            if any(b.end < a.call for i, a in enumerate(order) for b in order[i + 1 :]):
                continue
            state: linear.State | None = linear.State()
            for o in order:
                state = state and linear.step(state, o, versions)
            if state is not None:
                return True
    return False


THIRD = KeyValue(A, b'1', 5, 5, 1, 0)
FOUR_REVISIONS = store(ONE, AGAIN, A, THIRD)
FITTING = [
    *(put(0, 0, b'1', revision) for revision in (2, 3, 5)),
    *(get(0, 0, revision, kv) for revision, kv in enumerate([None, ONE, AGAIN, None, THIRD], 1)),
    op(0, 0, 'cas', A, 0, b'1', result=CasReply(2, True, None)),
    op(0, 0, 'delete', A, result=DeleteReply(4, 1, [])),
    op(0, 0, 'delete', A, result=DeleteReply(1, 0, [])),
]
"""Calls whose answers are each true at some moment of FOUR_REVISIONS."""


@st.composite
def histories(draw: Any) -> list[Operation]:
    """Up to five calls at any moments.

    They begin at even moments and end at odd ones: one counter numbers both, so that no two are ever the same.
    """
    ops = []
    for n, one in enumerate(draw(st.lists(st.sampled_from(FITTING), min_size=1, max_size=5))):
        call = 2 * (draw(st.integers(0, 6)) * 10 + n)
        end = NEVER if draw(st.booleans()) else call + 2 * draw(st.integers(0, 60)) + 1
        ops.append(op(call, end, one.kind, *one.arguments, result=None if end == NEVER else one.result))
    return ops


@settings(max_examples=150, deadline=None)
@given(histories())
def test_the_search_agrees_with_trying_every_order(ops: list[Operation]) -> None:
    assert is_accepted(ops, FOUR_REVISIONS) == explained(ops, FOUR_REVISIONS)
