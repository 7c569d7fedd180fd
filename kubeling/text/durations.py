"""Durations on the command line and in tests: `30s`, `1m30s`, `2h`, or plain seconds."""

import math
import re
from datetime import timedelta

from kclient.blocking.errors import CommandError
from kcore.meta.times import UNITS_WITH_DAYS, duration_ns

Duration = float | str | timedelta
"""Seconds, or text such as `90s`, `1h30m` or `7d`."""


def parse_seconds(text: str) -> float:
    """Parse a duration into seconds. Raises CommandError."""
    unit = 's' if re.fullmatch(r'[-+]?[0-9]+(\.[0-9]+)?', text) else ''
    try:
        return duration_ns(text + unit, UNITS_WITH_DAYS) / 1e9
    except ValueError:
        raise CommandError(
            f'invalid duration "{text}": expected a number with a unit, such as 30s, 5m or 1h30m'
        ) from None


def seconds_of(duration: Duration) -> float:
    """The seconds of a duration that a program has given. Raises ValueError."""
    if isinstance(duration, str):
        try:
            duration = parse_seconds(duration)
        except CommandError as e:
            raise ValueError(str(e)) from None
    value = duration.total_seconds() if isinstance(duration, timedelta) else duration
    if not 0 <= value < math.inf:
        raise ValueError(f'a duration must be finite and not negative: {value:g}s')
    return value
