"""Equality of decoded JSON."""

import pytest

from kcore.meta.equality import equal


@pytest.mark.parametrize(
    ('a', 'b', 'expected'),
    [
        ({'a': 1, 'b': [True]}, {'b': [True], 'a': 1.0}, True),
        ({'a': 1, 'b': True}, {'b': 1, 'a': True}, False),
        ([[0], 1], [[False], 1], False),
        ([10**30, 1], [10**30, 1.0], True),
        ([10**30, 1], [10**30, True], False),
        ([1], [1, 1], False),
    ],
)
def test_a_boolean_equals_no_number_and_the_order_of_keys_does_not_count(a, b, expected):
    assert equal(a, b) == equal(b, a) == expected
