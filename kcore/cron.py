"""Cron schedules in the grammar of robfig/cron, which upstream both checks and runs them by. Pure.

Five fields (minute, hour, day of the month, month, day of the week), `@hourly` and its like, `@every 1h30m`. Where both
day fields are restricted, either will do; a step takes the star's meaning from a field, so `*/2` restricts it.
Times are real instants in a time zone: one that does not exist is left out, and one that exists twice is met twice.
Source: github.com/robfig/cron v3.0.1 (parser.go, spec.go, constantdelay.go); time.Date of Go for missing hours.
"""

import re
from dataclasses import dataclass
from datetime import UTC, datetime, timedelta, tzinfo
from typing import Protocol
from zoneinfo import ZoneInfo

from kcore.meta.times import parse_duration

YEARS = 5
"""How many years ahead the next time is searched for. A schedule without a time by then has none."""
CHARS_MAX = 1_024
"""The longest schedule. One that lists every value of every field has less than half of this length."""
_SECOND, _MINUTE, _HOUR, _DAY = (timedelta(seconds=s) for s in (1, 60, 3600, 86400))
_ZONE = re.compile(r'(?:CRON_)?TZ=(\S*)\s+(.*)', re.DOTALL)
_NUMBER = re.compile(r'[+-]?[0-9]+')
_INT_MAX = 2**63 - 1


class Schedule(Protocol):
    def next(self, start: datetime) -> datetime | None:
        """The first time after `start` (aware), in UTC; None when there is none."""


@dataclass(frozen=True, slots=True)
class _Bounds:
    low: int
    high: int
    names: tuple[str, ...] = ()
    """The names of the field's values, from the lowest."""


_MONTHS = ('jan', 'feb', 'mar', 'apr', 'may', 'jun', 'jul', 'aug', 'sep', 'oct', 'nov', 'dec')
_WEEKDAYS = ('sun', 'mon', 'tue', 'wed', 'thu', 'fri', 'sat')
_FIELDS = (_Bounds(0, 59), _Bounds(0, 23), _Bounds(1, 31), _Bounds(1, 12, _MONTHS), _Bounds(0, 6, _WEEKDAYS))
_NAMED = {
    '@yearly': '0 0 1 1 *',
    '@annually': '0 0 1 1 *',
    '@monthly': '0 0 1 * *',
    '@weekly': '0 0 * * 0',
    '@daily': '0 0 * * *',
    '@midnight': '0 0 * * *',
    '@hourly': '0 * * * *',
}


def parse(text: str, zone: tzinfo = UTC) -> Schedule:
    """Parse a schedule; errors are ValueErrors worded as upstream.

    A leading `TZ=`, as in old objects, overrides `zone`.
    """
    if not text:
        raise ValueError('empty spec string')
    if len(text) > CHARS_MAX:
        raise ValueError(f'the schedule has {len(text)} characters, the limit is {CHARS_MAX}')
    prefix = _ZONE.fullmatch(text)
    if prefix is not None:
        zone = load_zone(prefix[1])
        text = prefix[2].strip()
    if text.startswith('@every '):
        return Every(_delay(text.removeprefix('@every ')))
    if text.startswith('@'):
        if text not in _NAMED:
            raise ValueError(f'unrecognized descriptor: {text}')
        text = _NAMED[text]
    parts = text.split()
    if len(parts) != len(_FIELDS):
        raise ValueError(f'expected exactly 5 fields, found {len(parts)}: [{" ".join(parts)}]')
    (minutes, _), (hours, _), (days, any_day), (months, _), (weekdays, any_weekday) = (
        _field(part, bounds) for part, bounds in zip(parts, _FIELDS, strict=True)
    )
    return Calendar(minutes, hours, days, months, weekdays, any_day or any_weekday, zone)


def load_zone(name: str) -> ZoneInfo:
    """Load a time zone by name. Raises ValueError."""
    try:
        return ZoneInfo(name)
    except KeyError, ValueError, OSError:
        raise ValueError(f'unknown time zone {name}') from None


def _delay(text: str) -> timedelta:
    try:
        delay = parse_duration(text)
    except ValueError as e:
        raise ValueError(f'failed to parse duration @every {text}: {e}') from None
    return max(_SECOND, delay - delay % _SECOND)


def _field(text: str, bounds: _Bounds) -> tuple[frozenset[int], bool]:
    """Parse one field into its values, and whether it stands for any value."""
    ranges = [_range(part, bounds) for part in text.split(',') if part]
    return frozenset(value for values, _ in ranges for value in values), any(star for _, star in ranges)


def _range(text: str, bounds: _Bounds) -> tuple[range, bool]:
    """Parse one range: `*`, `?`, `5` or `mon-fri`, each with or without `/step`."""
    span, *steps = text.split('/')
    first, *last = span.split('-')
    star = first in ('*', '?')
    if star:
        low = bounds.low
        high = bounds.high
    else:
        low = _value(first, bounds)
        if len(last) > 1:
            raise ValueError(f'too many hyphens: {text}')
        high = _value(last[0], bounds) if last else low
    if len(steps) > 1:
        raise ValueError(f'too many slashes: {text}')
    step = _number(steps[0]) if steps else 1
    if steps and not last:
        high = bounds.high
    if low < bounds.low:
        raise ValueError(f'beginning of range ({low}) below minimum ({bounds.low}): {text}')
    if high > bounds.high:
        raise ValueError(f'end of range ({high}) above maximum ({bounds.high}): {text}')
    if low > high:
        raise ValueError(f'beginning of range ({low}) beyond end of range ({high}): {text}')
    if step == 0:
        raise ValueError(f'step of range should be a positive number: {text}')
    return range(low, high + 1, step), star and step == 1


def _value(text: str, bounds: _Bounds) -> int:
    name = text.lower()
    return bounds.low + bounds.names.index(name) if name in bounds.names else _number(text)


def _number(text: str) -> int:
    if _NUMBER.fullmatch(text) is None:
        raise ValueError(f'failed to parse int from {text}: strconv.Atoi: parsing "{text}": invalid syntax')
    if len(text) > 20 or abs(int(text)) > _INT_MAX:
        raise ValueError(f'failed to parse int from {text}: strconv.Atoi: parsing "{text}": value out of range')
    if int(text) < 0:
        raise ValueError(f'negative number ({int(text)}) not allowed: {text}')
    return int(text)


@dataclass(frozen=True, slots=True)
class Every:
    """An `@every` schedule, with a constant pause between runs."""

    delay: timedelta

    def next(self, start: datetime) -> datetime | None:
        return start.astimezone(UTC).replace(microsecond=0) + self.delay


@dataclass(frozen=True, slots=True)
class Calendar:
    """A cron schedule of five fields, each held as the set of its values."""

    minutes: frozenset[int]
    hours: frozenset[int]
    days: frozenset[int]
    months: frozenset[int]
    weekdays: frozenset[int]
    both_days: bool
    """Whether a day must fit both day fields; else one is enough."""
    zone: tzinfo

    def next(self, start: datetime) -> datetime | None:
        at = (start.astimezone(UTC).replace(microsecond=0) + _SECOND).astimezone(self.zone)
        last_year = at.year + YEARS if self.minutes and self.hours else 0  # `,` names no value
        while at.year <= last_year:
            if at.month not in self.months:
                at = self._midnight(at.year + at.month // 12, at.month % 12 + 1)
            elif not self._fits_day(at):
                at = self._next_day(at)
            elif at.hour not in self.hours:
                at = self._later(at, _HOUR - timedelta(minutes=at.minute, seconds=at.second))
            elif at.minute not in self.minutes or at.second:
                at = self._later(at, _MINUTE - timedelta(seconds=at.second))
            else:
                return at.astimezone(UTC)
        return None

    def _fits_day(self, at: datetime) -> bool:
        day = at.day in self.days
        weekday = at.isoweekday() % 7 in self.weekdays
        return (day and weekday) if self.both_days else (day or weekday)

    def _midnight(self, year: int, month: int, day: int = 1) -> datetime:
        """The first moment of a day: where midnight does not exist, the moment that the clock jumps to."""
        start = datetime(year, month, day, tzinfo=self.zone).astimezone(UTC).astimezone(self.zone)
        return start if start.day == day else self._later(start, _HOUR - timedelta(minutes=start.minute))

    def _next_day(self, at: datetime) -> datetime:
        after = at.replace(tzinfo=None) + _DAY
        return self._midnight(after.year, after.month, after.day)

    def _later(self, at: datetime, by: timedelta) -> datetime:
        """The time `by` after `at`, counted in real time and not in local time."""
        return (at.astimezone(UTC) + by).astimezone(self.zone)
