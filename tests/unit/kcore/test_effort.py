"""The meter of work that the size of its input does not bound."""

import pytest

from kcore.effort import METER, Exhausted, Meter, affordable, spend


def test_a_meter_can_be_spent_to_its_last_unit_and_no_further():
    with METER.set(Meter(10)):
        spend(4)
        assert [affordable(units) for units in (5, 6, 7)] == [5, 6, 6]
        spend(6)
        assert affordable(1) == 0
        with pytest.raises(Exhausted):
            spend(1)


def test_work_without_a_meter_is_not_limited():
    spend(10**12)
    assert affordable(10**12) == 10**12
