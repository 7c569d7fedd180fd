"""Cron schedules: the grammar and the meaning of robfig/cron (parser.go, spec.go)."""

from datetime import UTC, datetime, timedelta
from itertools import pairwise
from zoneinfo import ZoneInfo, available_timezones

import pytest
from hypothesis import given, settings
from hypothesis import strategies as st

from kcore.cron import parse


def times(text: str, start: datetime, count: int, zone: str = 'UTC') -> list[datetime]:
    schedule = parse(text, ZoneInfo(zone))
    found = []
    while len(found) < count and (start := schedule.next(start)) is not None:
        found.append(start)
    return found


@pytest.mark.parametrize(
    ('schedule', 'days'),
    [
        ('0 0 */2 * 1', [1, 3, 5, 7, 9, 11, 13, 14, 15]),  # a step restricts the day: either field will do
        ('0 0 */1 * 1', [7, 14, 21, 28]),
        ('0 0 * * 1', [7, 14, 21, 28]),
        ('0 0 ? * mon', [7, 14, 21, 28]),
        ('0 0 2-4 * *', [2, 3, 4]),
        ('0 0 13 * 5', [4, 11, 13, 18, 25]),
        ('0 0 1 * */2', [1, 3, 5, 6, 8, 10, 12, 13]),
        ('0 0 28/2 * *', [28, 30]),
        ('0 0 31 12 *', [31]),
    ],
)
def test_a_schedule_selects_the_expected_days_of_a_month(schedule, days):
    found = times(schedule, datetime(2026, 11, 30, 12, tzinfo=UTC), len(days))
    assert [(t.month, t.day) for t in found] == [(12, day) for day in days]


@pytest.mark.parametrize(
    ('schedule', 'seconds'),
    [('@every 90m', 5400), ('@every 1h0m30s', 3630), ('@every 1.5h', 5400), ('@every 100ms', 1), ('@hourly', 3600)],
)
def test_an_interval_schedule_fires_at_its_interval(schedule, seconds):
    first, second = times(schedule, datetime(2026, 1, 1, tzinfo=UTC), 2)
    assert second - first == timedelta(seconds=seconds)


@pytest.mark.parametrize(
    ('schedule', 'why'),
    [
        ('', 'empty spec string'),
        ('* * * *', 'expected exactly 5 fields, found 4: [* * * *]'),
        ('* * * * * *', 'expected exactly 5 fields, found 6: [* * * * * *]'),
        ('61 * * * *', 'end of range (61) above maximum (59): 61'),
        ('0 25 * * *', 'end of range (25) above maximum (23): 25'),
        ('0 0 0 * *', 'beginning of range (0) below minimum (1): 0'),
        ('0 0 * * 7', 'end of range (7) above maximum (6): 7'),
        ('0 0 * * fri-mon', 'beginning of range (5) beyond end of range (1): fri-mon'),
        ('*/0 * * * *', 'step of range should be a positive number: */0'),
        ('1-2-3 * * * *', 'too many hyphens: 1-2-3'),
        ('*/2/3 * * * *', 'too many slashes: */2/3'),
        ('foo bar baz q x', 'failed to parse int from foo: strconv.Atoi: parsing "foo": invalid syntax'),
        ('0 0 L * *', 'failed to parse int from L: strconv.Atoi: parsing "L": invalid syntax'),
        ('1_0 * * * *', 'failed to parse int from 1_0: strconv.Atoi: parsing "1_0": invalid syntax'),
        ('@Hourly', 'unrecognized descriptor: @Hourly'),
        ('@every 10', 'failed to parse duration @every 10: time: missing unit in duration "10"'),
        ('TZ=Mars/Base * * * * *', 'unknown time zone Mars/Base'),
    ],
)
def test_an_invalid_schedule_is_refused(schedule, why):
    with pytest.raises(ValueError) as refused:  # noqa: PT011 - the whole text is compared
        parse(schedule)
    assert str(refused.value) == why


@pytest.mark.parametrize('schedule', ['0 0 31 2 *', ', * * * *'])
def test_a_schedule_that_never_matches_has_no_next_time(schedule):
    assert parse(schedule).next(datetime(2026, 1, 1, tzinfo=UTC)) is None


def test_a_schedule_fires_on_a_day_whose_midnight_does_not_exist():
    """Cairo's clocks go from 00:00 to 01:00 on 24 April 2026."""
    found = times('0 3 * * *', datetime(2026, 4, 22, 12, tzinfo=UTC), 3, 'Africa/Cairo')
    assert [t.astimezone(ZoneInfo('Africa/Cairo')).day for t in found] == [23, 24, 25]


@settings(max_examples=100, deadline=None)
@given(
    st.sampled_from(['*/7 * * * *', '30 2 * * *', '0 */3 * * 1-5', '15 4 1,15 * *', '59 23 31 * *', '0 0 */2 * 1']),
    st.sampled_from(sorted(available_timezones())),
    st.datetimes(datetime(1990, 1, 1), datetime(2030, 1, 1)),
)
def test_successive_times_increase_and_match_the_schedule_in_every_zone(text, zone, start):
    found = times(text, start.replace(tzinfo=UTC), 30, zone)
    assert all(before < after for before, after in pairwise(found))
    minute = {'*/7': range(0, 60, 7)}.get(text.split()[0], [int(text.split()[0].replace('*/7', '0'))])
    assert all(t.astimezone(ZoneInfo(zone)).minute in minute for t in found)
