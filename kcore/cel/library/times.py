"""Timestamps and durations, to the nanosecond. Source: cel-go common/types/{timestamp,duration}.go."""

import re
from collections.abc import Callable, Mapping
from dataclasses import dataclass, field
from datetime import UTC, datetime, timedelta, timezone, tzinfo
from functools import partial
from zoneinfo import ZoneInfo, ZoneInfoNotFoundError

from kcore.cel.library.table import Table
from kcore.cel.values import EvalError, int64, quotient
from kcore.meta.times import UNITS, duration_ns

SECOND = 10**9
_EPOCH = datetime.fromtimestamp(0, UTC)
_SECONDS = range(-62_135_596_800, 253_402_300_800)
"""The valid range of timestamps in Unix seconds: the years 1 to 9999."""
_TIMESTAMP = re.compile(r'(\d{4}-\d\d-\d\dT(?!24)\d\d:\d\d:\d\d)(?:[.,](\d+))?(Z|[+-]\d\d:(?:[0-5]\d|60))', re.ASCII)
_OFFSET = re.compile(r'([+-]?)(\d{1,2}):(\d{2})')


def _fraction(ns: int) -> str:
    return f'.{ns % SECOND:09d}'.rstrip('0').rstrip('.')


@dataclass(frozen=True, slots=True, order=True)
class Duration:
    cel_type = 'duration'
    ns: int

    def __post_init__(self) -> None:
        int64(self.ns)

    def __bool__(self) -> bool:
        return bool(self.ns)

    def __str__(self) -> str:
        sign = '-' if self.ns < 0 else ''
        return f'{sign}{abs(self.ns) // SECOND}{_fraction(abs(self.ns))}s'


@dataclass(frozen=True, slots=True, order=True)
class Timestamp:
    cel_type = 'timestamp'
    ns: int
    """Nanoseconds since 1970."""
    zone: tzinfo = field(default=UTC, compare=False)

    def __post_init__(self) -> None:
        if self.ns // SECOND not in _SECONDS:
            raise EvalError('timestamp overflow')

    def __bool__(self) -> bool:
        return self.ns != _SECONDS.start * SECOND

    def __str__(self) -> str:
        text = self.local(self.zone).isoformat(timespec='seconds')
        return text[:19] + _fraction(self.ns) + text[19:].replace('+00:00', 'Z')

    def local(self, zone: tzinfo) -> datetime:
        try:
            return (_EPOCH + timedelta(microseconds=self.ns // 1_000)).astimezone(zone)
        except OverflowError:
            raise EvalError('timestamp overflow') from None


def duration(text: str) -> Duration:
    try:
        return Duration(duration_ns(text))
    except ValueError:
        raise EvalError("type conversion error from 'string' to 'google.protobuf.Duration'") from None


def timestamp(text: str) -> Timestamp:
    found = _TIMESTAMP.fullmatch(text)
    whole, fraction, offset = found.groups('') if found else ('', '', '')
    try:
        moment = datetime.fromisoformat(whole + offset)
    except ValueError:
        raise EvalError("type conversion error from 'string' to 'google.protobuf.Timestamp'") from None
    return Timestamp(int(moment.timestamp()) * SECOND + int(fraction[:9].ljust(9, '0')), moment.tzinfo or UTC)


def _no_duration(_: int) -> Duration:
    """Fail the conversion to a duration that cel-go declares but does not implement."""
    raise EvalError("type conversion error from 'int' to 'google.protobuf.Duration'")


def _zone(name: str) -> tzinfo:
    try:
        offset = _OFFSET.fullmatch(name)
        if offset is None:
            return ZoneInfo(name) if name else UTC
        east = timedelta(hours=int(offset[2]), minutes=int(offset[3]))
        return timezone(-east if offset[1] == '-' else east)
    except ZoneInfoNotFoundError, ValueError, OSError:
        raise EvalError(f'unknown time zone {name}') from None


def _get(part: Callable[[datetime], int], value: Timestamp, zone: str = '') -> int:
    return part(value.local(_zone(zone)))


_PARTS: Mapping[str, Callable[[datetime], int]] = {
    'FullYear': lambda t: t.year,
    'Month': lambda t: t.month - 1,
    'Date': lambda t: t.day,
    'DayOfMonth': lambda t: t.day - 1,
    'DayOfWeek': lambda t: t.isoweekday() % 7,
    'DayOfYear': lambda t: t.timetuple().tm_yday - 1,
    'Hours': lambda t: t.hour,
    'Minutes': lambda t: t.minute,
    'Seconds': lambda t: t.second,
    'Milliseconds': lambda t: t.microsecond // 1_000,
}
STANDARD: Table = {
    **{f'timestamp.get{name}(string?) int': partial(_get, part) for name, part in _PARTS.items()},
    'duration.getHours() int': lambda d: quotient(d.ns, UNITS['h']),
    'duration.getMinutes() int': lambda d: quotient(d.ns, UNITS['m']),
    'duration.getSeconds() int': lambda d: quotient(d.ns, SECOND),
    'duration.getMilliseconds() int': lambda d: quotient(d.ns, UNITS['ms']),
    'timestamp(string) timestamp': timestamp,
    'timestamp(int) timestamp': lambda seconds: Timestamp(seconds * SECOND),
    'timestamp(timestamp) timestamp': lambda t: t,
    'duration(string) duration': duration,
    'duration(int) duration': _no_duration,
    'duration(duration) duration': lambda d: d,
    'int(timestamp) int': lambda t: t.ns // SECOND,
    'int(duration) int': lambda d: d.ns,
    '_+_(timestamp, duration) timestamp': lambda t, d: Timestamp(t.ns + d.ns, t.zone),
    '_+_(duration, timestamp) timestamp': lambda d, t: Timestamp(t.ns + d.ns, t.zone),
    '_+_(duration, duration) duration': lambda a, b: Duration(a.ns + b.ns),
    '_-_(timestamp, duration) timestamp': lambda t, d: Timestamp(t.ns - d.ns, t.zone),
    '_-_(timestamp, timestamp) duration': lambda a, b: Duration(a.ns - b.ns),
    '_-_(duration, duration) duration': lambda a, b: Duration(a.ns - b.ns),
}
