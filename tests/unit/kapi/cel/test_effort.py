"""What an evaluation costs at the limits of its budget, and what it spends of the API server's meter."""

import pytest

from kcore.cel.engine import BUDGET, Budget, OverBudget
from kcore.cel.values import equal, equality_key
from kcore.effort import METER, Exhausted, Meter
from kcore.features.gates import DEFAULT


def cost(source: str, **names) -> int:
    budget = Budget(DEFAULT)
    budget.evaluate(source, names)
    return BUDGET - budget.left


@pytest.mark.parametrize('source', ['[2, 1].sort()', '[2, 1].sortBy(n, n)'])
def test_a_sort_may_use_the_last_unit_of_the_budget_and_no_more(source):
    budget = Budget(DEFAULT)
    budget.left = cost(source)
    assert budget.evaluate(source, {}) == [1, 2]
    budget.left = cost(source) - 1
    with pytest.raises(OverBudget, match='running out of cost budget'):
        budget.evaluate(source, {})


def test_a_sort_of_texts_costs_a_tenth_more_for_each_pair():
    assert cost('o.sortBy(x, x)', o=['a'] * 10) - cost('o.sortBy(x, x)', o=[1] * 10) == 10


def test_an_empty_list_is_sorted():
    assert Budget(DEFAULT).evaluate('o.sort()', {'o': []}) == []


def test_an_evaluation_that_exceeds_the_meter_ends_the_work_and_is_no_failure_of_the_rule():
    with METER.set(Meter(100)), pytest.raises(Exhausted):
        cost('o.all(n, n == 1)', o=[1] * 100)


@pytest.mark.parametrize('walk', [lambda value: equal(value, value), equality_key], ids=['equal', 'key'])
@pytest.mark.parametrize('inner', [[0] * 100, dict.fromkeys(range(100), 0)], ids=['list', 'map'])
def test_a_comparison_spends_the_meter_on_nested_items_too(walk, inner):
    with METER.set(Meter(1_000)):
        assert walk([inner])
        with pytest.raises(Exhausted):
            walk([inner] * 5)


@pytest.mark.parametrize(
    ('left', 'right', 'expected'),
    [
        ('optional.of(1)', 'optional.of(1.0)', True),
        ('optional.none()', 'optional.none()', True),
        ('optional.of(null)', 'optional.none()', False),
        ('optional.of(1)', 'optional.of(2)', False),
        ('optional.of(1)', 'optional.of(true)', False),
        ('optional.of(1)', '1', False),
        ('[1]', '[1, 2]', False),
        ('[1]', '[true]', False),
        ('[1]', '1', False),
        ('{"a": 1, "b": 2}', '{"b": 2, "a": 1.0}', True),
        ('{"a": null}', '{"b": null}', False),
        ('{"a": 1}', '{"a": 1, "b": 2}', False),
        ('{"a": 0}', '{"a": false}', False),
    ],
)
def test_values_are_equal_if_all_their_parts_are(left, right, expected):
    assert Budget(DEFAULT).evaluate(f'[{left} == {right}, {right} == {left}]', {}) == [expected, expected]


@pytest.mark.parametrize('source', ['"%s".format([[long]])', 'long in many', 'nested.flatten()'])
def test_work_that_the_price_of_a_call_leaves_out_is_spent_of_the_meter(source):
    names = {'long': 'x' * 40_960, 'many': ['a'] * 1_000, 'nested': [[0] * 10_000]}
    with METER.set(Meter(cost(source, **names) + 5_000)), pytest.raises(Exhausted):
        cost(source, **names)
