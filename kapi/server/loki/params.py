"""The parameters of Loki's endpoints, with Loki's defaults. All functions raise QueryError."""

import re
from dataclasses import replace
from decimal import Decimal

from kapi.registry.options import Query, text
from kcore.logql.model import LINES_MAX, SECOND, TIME_MAX, QueryError, Search, nanoseconds
from kcore.logql.values import duration
from kcore.meta.times import parse_time

POINTS_MAX = 11_000
"""A query with more steps in its period gets 400."""
_NUMBER = re.compile(r'[0-9]{1,19}(\.[0-9]{1,19})?')


def search_of(query: Query, now: int) -> Search:
    end = moment(query, 'end', now)
    start = moment(query, 'start', max(0, min(end, now) - duration(text(query, 'since') or '1h')))
    if end < start:
        raise QueryError('end timestamp must not be before start time')
    direction = text(query, 'direction').lower() or 'backward'
    if direction not in ('forward', 'backward'):
        raise QueryError(f'direction must be forward or backward, not "{direction}"')
    limit = text(query, 'limit') or '100'
    if not re.fullmatch(r'[0-9]{1,9}', limit) or not 0 <= int(limit) <= LINES_MAX:
        raise QueryError(f'limit must be between 0 and {LINES_MAX}, not {limit}')
    return Search('lines', text(query, 'query'), start, end, int(limit), direction == 'forward')


def with_step(search: Search, query: Query) -> Search:
    given = text(query, 'step') or str(max(1, (search.end - search.start) // SECOND // 250))
    step = min(TIME_MAX, int(Decimal(given) * SECOND) if _NUMBER.fullmatch(given) else duration(given))
    if not step:
        raise QueryError('step must be longer than 0')
    points = (search.end - search.start) // step
    if points > POINTS_MAX:
        raise QueryError(f'the query has {points} points for each series, the limit is {POINTS_MAX}: increase the step')
    return replace(search, step=step)


def moment(query: Query, name: str, default: int) -> int:
    """A time parameter, given as nanoseconds, as seconds (with a fraction or at most ten digits), or in RFC 3339."""
    given = text(query, name)
    if not given:
        return default
    if _NUMBER.fullmatch(given):
        return min(TIME_MAX, int(Decimal(given) * (SECOND if '.' in given or len(given) <= 10 else 1)))
    try:
        micro = nanoseconds(parse_time(given))
    except ValueError, OverflowError:
        raise QueryError(f'{name} must be a Unix time or an RFC 3339 time, not "{given}"') from None
    nano = re.search(r'\.\d{6}(\d{1,3})', given)
    return min(TIME_MAX, max(0, micro + (int(nano[1].ljust(3, '0')) if nano else 0)))
