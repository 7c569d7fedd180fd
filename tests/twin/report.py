"""Counts the verdicts, groups the differences by cause, and prints both."""

from collections import Counter, defaultdict
from collections.abc import Iterator
from dataclasses import dataclass, field

from tests.lab.rawclient import Request
from tests.twin import known
from tests.twin.compare import COLUMNS, LENIENT, STRICT, Difference, Verdict
from tests.twin.session import Case, Exchange

BOTH = 'status code and object'
THRESHOLDS = {BOTH: 0.999, 'managedFields': 0.995, 'causes': 0.995, 'warnings': 0.995}
ORDER = (LENIENT, STRICT, *COLUMNS)
LINE_MAX = 900
DOCUMENTS = 'openapi'
"""The category that compares thousands of parts of a few answers. The totals omit it, since it would inflate them."""


@dataclass(slots=True)
class Group:
    """The differences of one cause, with the smallest request that shows one."""

    difference: Difference
    origin: str
    request: Request
    row: str
    count: int = 0
    places: Counter[str] = field(default_factory=Counter)


class Report:
    def __init__(self) -> None:
        self.groups: dict[tuple[str, str, str], Group] = {}
        self.broken: list[str] = []
        """Cases that could not be played to their end."""
        self._agreed: defaultdict[str, Counter[str]] = defaultdict(Counter)
        self._counted: defaultdict[str, Counter[str]] = defaultdict(Counter)
        self._uncounted = 0

    def add(self, case: Case, exchange: Exchange, verdict: Verdict) -> list[Group]:
        """Count a verdict, and return the groups of which this request is the first."""
        if not verdict.agreed:
            self._uncounted += 1
            return []
        both = verdict.agreed['status code'] and verdict.agreed.get('object', True)
        for column, agreed in {**verdict.agreed, BOTH: both}.items():
            self._counted[case.category][column] += 1
            self._agreed[case.category][column] += agreed
        origin = f'{case.category}/{case.name} {exchange.note}'.strip()
        new = []
        for key, difference in {
            (d.column, d.cause, known.row_of(d, exchange.request)): d for d in verdict.differences
        }.items():
            group = self.groups.get(key)
            if group is None:
                group = self.groups.setdefault(key, Group(difference, origin, exchange.request, key[2]))
                new.append(group)
            elif len(exchange.request.data or b'') < len(group.request.data or b''):
                group.difference = difference
                group.origin = origin
                group.request = exchange.request
            group.count += 1
            group.places[case.kind or case.category] += 1
        return new

    def total(self, column: str) -> tuple[int, int]:
        """How many requests agree in a column, and to how many it applies."""
        categories = self._counted.keys() - {DOCUMENTS}
        return sum(self._agreed[c][column] for c in categories), sum(self._counted[c][column] for c in categories)

    def agreement(self) -> str:
        """The share of requests that agree in status code and object, such as `99.90 % of 2,000`."""
        agreed, counted = self.total(BOTH)
        return f'{_share(agreed, counted)} of {counted:,}'

    def one_sided(self, column: str, *, deliberate: bool) -> int:
        return sum(g.count for g in self.groups.values() if g.difference.column == column and bool(g.row) == deliberate)

    def failures(self) -> Iterator[str]:
        for column, threshold in THRESHOLDS.items():
            agreed, counted = self.total(column)
            if agreed < threshold * counted:
                yield f'{column}: less than {100 * threshold:.1f} % agree'
        if self.one_sided(LENIENT, deliberate=False):
            yield f'{LENIENT}: not all are listed in docs/reference/divergences.md'
        if not self._counted:
            yield 'no request was compared'
        yield from self.broken

    def table(self, *, totals_only: bool = False) -> Iterator[str]:
        """The lines of the report's Markdown table. `totals_only` leaves out the categories that the totals count."""
        yield f'| requests | {" | ".join(COLUMNS)} |'
        yield '|---' * (len(COLUMNS) + 1) + '|'
        for category, counted in self._counted.items():
            if totals_only and category != DOCUMENTS:
                continue
            cells = (f'{self._agreed[category][c]}/{counted[c]}' if counted[c] else '' for c in COLUMNS)
            yield f'| {category} | {" | ".join(cells)} |'
        yield f'| **all but `{DOCUMENTS}`** | {" | ".join(_share(*self.total(column)) for column in COLUMNS)} |'
        yield ''
        yield f'- {self.agreement()} requests agree in status code and resulting object.'
        for column in (LENIENT, STRICT):
            deliberate, others = (self.one_sided(column, deliberate=flag) for flag in (True, False))
            yield f'- {column.capitalize()}: {deliberate} by a documented divergence, and {others} others.'
        yield f'- The real server answered {self._uncounted} more with 500; they are not counted.'

    def details(self) -> Iterator[str]:
        groups = sorted(self.groups.values(), key=lambda g: (bool(g.row), ORDER.index(g.difference.column), -g.count))
        for group in groups:
            difference = group.difference
            request = group.request
            places = ', '.join(name for name, _ in group.places.most_common(6))
            yield f'## [{difference.column}] {group.count}x ({places}) {difference.cause}'
            if group.row:
                yield f'   known: {group.row}'
            headers = ''.join(f' [{name}: {value}]' for name, value in request.headers.items())
            body = (request.data or b'').decode(errors='backslashreplace').encode('unicode_escape').decode()
            lines = (
                group.origin,
                f'{request.method} {request.target}{headers} {body}',
                difference.there,
                difference.here,
            )
            for label, line in zip(('case: ', 'sent: ', 'there:', 'here: '), lines, strict=True):
                yield f'   {label} {_short(line)}'


def _share(agreed: int, counted: int) -> str:
    """Format a percentage, rounded down so that no figure seems to meet a threshold that it misses."""
    return f'{agreed * 10_000 // counted / 100:.2f} %' if counted else ''


def _short(line: str) -> str:
    line = line.replace('\n', '\\n')
    return line if len(line) <= LINE_MAX else line[:LINE_MAX] + '…'
