"""Durations on the command line: `30s`, `1m30s`, `2h`, or plain seconds."""

import re

from kclient.blocking.errors import CommandError
from kcore.meta.times import UNITS_WITH_DAYS, duration_ns


def parse_seconds(text: str) -> float:
    """Parse a duration into seconds. Raises CommandError."""
    unit = 's' if re.fullmatch(r'[-+]?[0-9]+(\.[0-9]+)?', text) else ''
    try:
        return duration_ns(text + unit, UNITS_WITH_DAYS) / 1e9
    except ValueError:
        raise CommandError(
            f'invalid duration "{text}": expected a number with a unit, such as 30s, 5m or 1h30m'
        ) from None
