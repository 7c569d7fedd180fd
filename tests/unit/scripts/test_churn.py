"""The verdict of the churn and the soak tells a leak from what fills up by design."""

import pytest

from tests.endurance.churn.samples import MEMORY, Sample
from tests.endurance.churn.verdict import all_series, restarted
from tests.endurance.level import growing

SHAPES = {
    'a sawtooth': (lambda minute: minute % 15, True),
    'a cache that is full after half an hour': (lambda minute: min(minute, 30), True),
    'a leak': (lambda minute: minute / 5, False),
    'a leak under a sawtooth': (lambda minute: minute / 5 + minute % 10, False),
    'a leak below a peak at the start': (lambda minute: minute / 5 if minute else 100, False),
    'a late step': (lambda minute: 5 if minute > 50 else 0, False),
}


@pytest.mark.parametrize('shape', SHAPES)
def test_only_what_has_stopped_growing_is_level(shape):
    megabytes, is_level = SHAPES[shape]
    samples = [Sample(60 * minute, {}) for minute in range(60)]
    for minute, sample in enumerate(samples):
        sample.add(MEMORY, 'api-1', megabytes(minute))
    [series] = all_series(samples)
    assert (growing([series]) == []) == is_level, series


def test_a_component_that_ends_or_restarts_is_named():
    assert restarted([Sample(0, {'a': 1, 'b': 2, 'c': 3}), Sample(1, {'a': 1, 'b': 4})]) == ['b', 'c']
