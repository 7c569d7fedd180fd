"""The literals of LogQL: durations, sizes and regular expressions."""

import contextlib
import re
from typing import Any

import re2

from kcore.logql.model import QueryError
from kcore.meta.times import UNITS_WITH_DAYS, duration_ns

_NUMBER = r'([0-9]{1,20}(?:\.[0-9]{1,20})?)'
_UNITS = UNITS_WITH_DAYS | {'w': 7 * UNITS_WITH_DAYS['d']}
_SIZE = re.compile(_NUMBER + r' ?(?:([kmgtp])(i?))?b?')


def duration(text: str) -> int:
    """`1h30m` or `7d` in nanoseconds. Raises QueryError."""
    if text[:1].isdigit():
        with contextlib.suppress(ValueError):
            return duration_ns(text, _UNITS)
    raise QueryError(f'"{text}" is not a duration such as 5m')


def size(text: str) -> float:
    """`20KB` or `1MiB` in bytes. Raises QueryError."""
    found = _SIZE.fullmatch(text.lower())
    if found is None:
        raise QueryError(f'"{text}" is not a size such as 20KB')
    return float(found[1]) * float((1024 if found[3] else 1000) ** ' kmgtp'.index(found[2] or ' '))


def regex(pattern: str, *, within_lines: bool = False) -> Any:
    """An RE2 expression over bytes. It takes linear time and releases the GIL. Raises QueryError.

    pattern:       from `Tokens.regex`, which limits its cost.
    within_lines:  for text of many lines. No match spans two lines, and `^` and `$` match at each line.
    """
    options = re2.Options()
    options.log_errors = False
    options.max_mem = 1 << 20
    options.never_nl = within_lines
    try:
        flags = b'(?m)' if within_lines else b''
        return re2.compile(flags + pattern.encode(), options)
    except re2.error as e:
        raise QueryError(f'error parsing regexp: {e.args[0].decode(errors="replace")}') from None
    finally:
        re2.purge()  # its cache would keep 128 expressions of up to 1 MiB each
