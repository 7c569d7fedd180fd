"""Kubernetes' two time formats, and ages as `kubectl` prints them.

`Time` is RFC 3339 in whole seconds, `MicroTime` has exactly six digits of fraction (client-go refuses any other
number). Ages follow apimachinery/pkg/util/duration/duration.go: precise while young, coarse when old.
"""

import re
from collections.abc import Mapping
from datetime import UTC, datetime, timedelta
from functools import lru_cache
from typing import Any

_RFC3339 = re.compile(
    r'(\d{4})-(\d\d)-(\d\d)[Tt](\d\d):(\d\d):(\d\d)(?:[.,](\d+))?(?:[Zz]|([+-])(\d\d):(\d\d))', re.ASCII
)
_PART = re.compile(r'([0-9]*+)(?:\.([0-9]*+))?([^0-9.]*+)')
UNITS = {
    'ns': 1,
    'us': 10**3,
    'µs': 10**3,
    'μs': 10**3,
    'ms': 10**6,
    's': 10**9,
    'm': 60 * 10**9,
    'h': 3600 * 10**9,
}
"""The units of Go's durations, in nanoseconds."""
UNITS_WITH_DAYS = UNITS | {'d': 24 * UNITS['h']}
_EPOCH = datetime(1970, 1, 1, tzinfo=UTC)
_MINUTE = 60
_HOUR = 60 * _MINUTE


def format_time(moment: datetime) -> str:
    """Format an aware datetime as `2026-01-02T03:04:05Z`, without the fraction."""
    since = moment.astimezone(UTC) - _EPOCH
    return _second(since.days, since.seconds)


@lru_cache(maxsize=8)
def _second(days: int, seconds: int) -> str:
    return f'{(_EPOCH + timedelta(days, seconds)).isoformat()[:19]}Z'


def format_micro(moment: datetime) -> str:
    """Format an aware datetime as `2026-01-02T03:04:05.000006Z`."""
    return f'{moment.astimezone(UTC).isoformat(timespec="microseconds")[:26]}Z'


def time_of(condition: Mapping[str, Any], field: str) -> datetime:
    """A time of a condition. A client may leave it out, and it then lies in the distant past, as Go's zero time."""
    return parse_time(condition[field]) if condition.get(field) else _EPOCH


def parse_time(text: str) -> datetime:
    """An RFC 3339 time of any fraction and offset, as aware UTC. Raises ValueError."""
    found = _RFC3339.fullmatch(text)
    if found is None:
        raise ValueError(f'"{text}" is not an RFC 3339 time')
    *parts, fraction, sign, hours, minutes = found.groups()
    micros = int((fraction or '0')[:6].ljust(6, '0'))
    moment = datetime(*map(int, parts), micros, tzinfo=UTC)  # type: ignore[arg-type,misc]
    if not sign:
        return moment
    offset = timedelta(hours=int(hours), minutes=int(minutes))
    try:
        return moment - offset if sign == '+' else moment + offset
    except OverflowError:  # a valid time, but in UTC it is outside of Python's years 1 to 9999
        return (datetime.min if sign == '+' else datetime.max).replace(tzinfo=UTC)


def duration_ns(text: str, units: Mapping[str, int] = UNITS) -> int:
    """`1h30m`, `-1.5s`, `0` in nanoseconds, as Go's time.ParseDuration reads them. Raises ValueError."""
    negative = text.startswith('-')
    at = int(text.startswith(('+', '-')))
    total = 0
    if text[at:] == '0':
        return 0
    while (part := _PART.match(text, at)) and any(part.group(1, 2)):
        whole, fraction, unit = part.groups('')
        if unit not in units:
            problem = f'unknown unit "{unit}"' if unit else 'missing unit'
            raise ValueError(f'time: {problem} in duration "{text}"')
        # twenty digits overflow with every unit
        whole = whole.lstrip('0')[:20]
        fraction = fraction[:18]
        total += int(f'0{whole}{fraction}') * units[unit] // int(10 ** len(fraction))
        if total >= 2**63 + negative:
            break
        at = part.end()
        if at == len(text):
            return -total if negative else total
    raise ValueError(f'time: invalid duration "{text}"')


def parse_duration(text: str) -> timedelta:
    """A duration of Go, rounded to microseconds. Raises ValueError."""
    return timedelta(microseconds=duration_ns(text) / 1000)


def format_duration(seconds: float) -> str:
    """Format a duration as Go does, rounded to milliseconds: `0s`, `350ms`, `6.1s`, `5m0s`, `1h1m1s`."""
    milliseconds = round(seconds * 1000)
    if 0 < milliseconds < 1000:
        return f'{milliseconds}ms'
    minutes, milliseconds = divmod(milliseconds, _MINUTE * 1000)
    hours, minutes = divmod(minutes, 60)
    rest = f'{milliseconds / 1000:g}s'
    if hours:
        return f'{hours}h{minutes}m{rest}'
    return f'{minutes}m{rest}' if minutes else rest


def human_duration(seconds: float) -> str:
    """An age as kubectl prints it: `5s`, `3m20s`, `47m`, `5h10m`, `26h`, `4d3h`, `3y12d`; `<invalid>` if negative."""
    s = int(seconds)
    if s < -1:
        return '<invalid>'
    if s < 2 * _MINUTE:
        return f'{max(s, 0)}s'
    minutes = s // _MINUTE
    hours = s // _HOUR
    if minutes < 10:
        return _pair(minutes, 'm', s % 60, 's')
    if minutes < 180:
        return f'{minutes}m'
    if hours < 8:
        return _pair(hours, 'h', minutes % 60, 'm')
    if hours < 48:
        return f'{hours}h'
    days = hours // 24
    if days < 8:
        return _pair(days, 'd', hours % 24, 'h')
    if days < 365 * 2:
        return f'{days}d'
    if days < 365 * 8:
        return _pair(days // 365, 'y', days % 365, 'd')
    return f'{days // 365}y'


def _pair(big: int, big_unit: str, small: int, small_unit: str) -> str:
    return f'{big}{big_unit}{small}{small_unit}' if small else f'{big}{big_unit}'


def age(timestamp: str | None, now: datetime) -> str:
    """The printed age of an RFC 3339 timestamp; `<unknown>` when it is missing or broken."""
    if not timestamp:
        return '<unknown>'
    try:
        return human_duration((now - parse_time(timestamp)).total_seconds())
    except ValueError:
        return '<unknown>'
