"""Calls that earlier releases evaluated: each fails, is noted, and is found without an evaluation."""

import pytest

from kcore.cel.engine import Budget, OverBudget
from kcore.cel.failing_calls import failing_calls, is_suspect
from kcore.cel.types import DYN, STRING, list_of, struct
from kcore.cel.values import EvalError
from kcore.features.gates import DEFAULT, gates_of

NAMES = {'o': struct('thing', list=list_of(STRING), text=STRING), 'any': DYN}
VALUES = {'o': {'list': ['a'], 'text': 'a'}, 'any': [1]}


@pytest.mark.parametrize(('source', 'release', 'remedy'), [
    ('o.list.contains("a")', '', 'x in y'), ('dyn(o).contains("a")', '', 'x in y'), ('any.contains(1)', '', 'x in y'),
    ('[o].all(x, dyn(dyn(x.list)).contains("a"))', '', 'x in y'), ('math.abs(any[0])', '', 'x < 0'),
    ('math.greatest(1, 2)', '', '[a, b].max()'), ('min(1, 2)', '', '[a, b].min()'), ('sum(1, 2)', '', '[a, b].sum()'),
    ('math.ceil(1.5)', '', 'without it'), ('math.bitOr(1, 2)', '', 'without it'), ('math.isNaN(1)', '', 'without it'),
    ('base64.decode(o.text)', '', 'without it'), ('o.text.reverse()', '', 'without it'),
    ('string(type(1))', '', 'type(x) == int'), ('-duration("1s")', '', "minus sign; write `duration('0s') - x`"),
    ('cidr("::/0").family()', '', 'x.ip().family()'), ('o.list.includes("a")', '1.36', 'x in y'),
    ('o.list.sort()', '1.33', 'later Kubernetes'), ('o.list.flatten()', '1.33', 'later Kubernetes'),
])  # fmt: skip
def test_the_check_and_the_evaluation_give_the_same_remedy(source, release, remedy):
    budget = Budget(gates_of(release))
    with pytest.raises(EvalError, match=r'^no such overload$'):
        budget.evaluate(source, VALUES)
    assert remedy in budget.withdrawn
    assert is_suspect(source)
    assert failing_calls(source, [NAMES, NAMES], budget.gates) == [budget.withdrawn]


@pytest.mark.parametrize('source', [
    'o.text.contains("a")', 'string(any[0]).contains("a")', 'o.list.reverse()', 'any.max()', 'max([1])', '-any[0]',
    'any.flatten()', '[1].flatten()', 'quantity("1").sign()', 'ip("::").family()', 'o.list.includes("a")',
    'false && o.absent.contains("a")',
])  # fmt: skip
def test_a_call_that_works_is_not_named(source):
    budget = Budget(DEFAULT)
    budget.evaluate(source, VALUES)
    assert budget.withdrawn == ''
    assert failing_calls(source, [NAMES], DEFAULT) == []


@pytest.mark.parametrize(
    ('source', 'doubt'), [('any.contains("a")', 'string(y).contains'), ('any.reverse()', 'string')]
)
def test_a_call_on_a_value_of_unknown_type_is_named_as_a_doubt(source, doubt):
    [found] = failing_calls(source, [NAMES], DEFAULT)
    assert 'the type is not known' in found
    assert doubt in found


@pytest.mark.parametrize('source', ['o.contains == 1', 'o.list.contains('])
def test_an_expression_without_such_a_call_needs_no_types(source):
    assert not is_suspect(source)
    assert failing_calls(source, [NAMES], DEFAULT) == []


@pytest.mark.parametrize(('source', 'is_noted'), [
    ('lists.range(710).sort()', True), ('lists.range(710).distinct()', True), ('lists.range(710).sortBy(n, n)', True),
    ('lists.range(700).sort() + lists.range(50000)', True), ('lists.range(1000001)', False),
])  # fmt: skip
def test_an_exceeded_cost_limit_is_noted_only_if_a_sort_has_counted_towards_it(source, is_noted):
    budget = Budget(DEFAULT)
    with pytest.raises(OverBudget):
        budget.evaluate(source, {})
    assert ('each pair' in budget.withdrawn) == is_noted
