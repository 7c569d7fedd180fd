"""Markdown tables of the JSON records that benchmarks print, with their peers. Pure."""

import re
import statistics
from collections.abc import Iterable, Mapping, Sequence
from fnmatch import fnmatchcase
from typing import Any, NamedTuple

from bench.goals import Goal, matching

Record = dict[str, Any]
Row = dict[str, Record]
"""The records of one case, by column."""
WORDS = {
    'us': 'µs',
    'kib': 'KiB',
    'mib': 'MiB',
    'percent': '%',
    'pct': '%',
    **{word: word.upper() for word in ('kb', 'mb', 'cpu', 'rss', 'pss', 'api')},
}
WITHOUT_RATIO = ('generator_percent',)
WITHOUT_PEER = ('offered_puts_per_s',)


class View(NamedTuple):
    """One Markdown table."""

    columns: str
    """The metrics, separated by spaces. `a|b` is one column for either."""
    cases: Mapping[str, str] = {'*': ''}
    """The patterns of the cases to show, in order. Each has a label, or '' for the case's own name."""
    flat: bool = False
    """Whether all figures stand in one row."""

    @property
    def metrics(self) -> dict[str, str]:
        """The column of each metric."""
        return {metric: column for column in self.columns.split() for metric in column.split('|')}

    def shows(self, record: Record) -> bool:
        return record['metric'] in self.metrics and any(fnmatchcase(record['case'], case) for case in self.cases)


class Headline(NamedTuple):
    """A row of the summary: a figure of a table."""

    label: str
    table: str
    bench: str
    case: str
    metric: str


def medians(records: Iterable[Record]) -> list[Record]:
    """One record for each figure."""
    repeated: dict[tuple[str, str, str], list[Record]] = {}
    for record in records:
        repeated.setdefault((record['bench'], record['case'], record['metric']), []).append(record)
    return [same[0] if len(same) == 1 else _median(same) for same in repeated.values()]


def _median(same: Sequence[Record]) -> Record:
    merged = same[0] | {'runs': sum(r['runs'] for r in same)}
    for side in ('', 'peer_'):
        values = [r[f'{side}value'] for r in same if f'{side}value' in r]
        if values:
            ends = [end for r in same if f'{side}value' in r for end in range_of(r, side)]
            merged |= {f'{side}value': statistics.median(values), f'{side}range': [min(ends), max(ends)]}
    return merged


def range_of(record: Record, side: str = '') -> tuple[float, float]:
    """The lowest run of a figure and the highest. `side` is 'peer_' for those of the peer."""
    low, high = record.get(f'{side}range') or [record[f'{side}value']] * 2
    return low, high


def table(view: View, records: Sequence[Record]) -> str:
    """The table of a view, or '' if it has no figure."""
    shown = [r for r in records if view.shows(r)]
    is_mixed = len({r['bench'] for r in shown}) > 1
    rows: dict[str, Row] = {}
    for pattern, label in view.cases.items():
        for r in shown:
            if fnmatchcase(r['case'], pattern):
                name = label or (f'{r["bench"]}, {r["case"]}' if is_mixed else r['case'])
                rows.setdefault(singular(name), {})[view.metrics[r['metric']]] = r
    columns = [column for column in view.columns.split() if any(column in row for row in rows.values())]
    return markdown((_flat if view.flat else _grid)(rows, columns)) if rows else ''


def markdown(lines: Sequence[Sequence[str]]) -> str:
    head, *rows = (f'| {" | ".join(cells)} |\n' for cells in lines)
    return ''.join([head, '|---' * len(lines[0]), '|\n', *rows])


def _grid(rows: Mapping[str, Row], columns: Sequence[str]) -> list[list[str]]:
    spreads = {case: spread(row.get(columns[0], {})) for case, row in rows.items()}
    width = 1 + len(columns) + any(spreads.values())
    lines = [['case', *map(heading, columns), 'spread ±%']]
    for case, row in rows.items():
        lines.append([case, *(cell(row[c]) if c in row else '' for c in columns), spreads[case]])
    return [line[:width] for line in lines]


def _flat(rows: Mapping[str, Row], columns: Sequence[str]) -> list[list[str]]:
    figures = [(case, row[column]) for case, row in rows.items() for column in columns if column in row]
    if len(rows) > 1 and len(columns) == 1:
        return [['case', *rows], [heading(columns[0]), *(cell(r) for _, r in figures)]]
    headings = [f'{case}: {heading(r["metric"])}' if len(rows) > 1 else heading(r['metric']) for case, r in figures]
    return [headings, [cell(r) for _, r in figures]]


def verdicts(record: Record, goals: Sequence[Goal]) -> dict[Goal, bool]:
    """Whether the figure meets each of its targets. A ratio without a peer is left out."""
    mine = matching(goals, record['bench'], record['case'], record['metric'])
    judged = {goal: goal.met(record['value'], record.get('peer_value')) for goal in mine}
    return {goal: met for goal, met in judged.items() if met is not None}


def targets(record: Record, goals: Sequence[Goal]) -> str:
    judged = verdicts(record, goals).items()
    return ' '.join(f'✓ {goal.text}' if met else f'**✗ {goal.text}**' for goal, met in judged)


def heading(column: str) -> str:
    words = ' '.join(WORDS.get(word, word) for word in column.partition('|')[0].split('_'))
    return re.sub(r' per s$', '/s', words).replace('client go', 'as client-go, ops')


def singular(case: str) -> str:
    return re.sub(
        r'\b1([ -](?:client|watcher|writer|contender|connection|core|process|key|pod|container|Deployment))e?s\b',
        r'1\1',
        case,
    )


def cell(record: Record) -> str:
    """A figure, and in brackets the peer's and the ratio."""
    text = number(record['value'])
    peer = record.get('peer_value')
    metric = record['metric']
    if peer and metric not in WITHOUT_PEER:
        text += f' ({number(peer)})' if metric in WITHOUT_RATIO else f' ({number(peer)}, {ratio(record)})'
    return text


def spread(record: Record) -> str:
    """Half the distance from the lowest run to the highest, in percent of the median."""
    sides = [(record[f'{side}value'], *record[f'{side}range']) for side in ('', 'peer_') if f'{side}range' in record]
    shares = [f'{50 * (high - low) / median:.0f}' for median, low, high in sides if median]
    return '{} ({})'.format(*shares) if len(shares) > 1 else ''.join(shares)


def ratio(record: Record) -> str:
    return f'×{number(record["value"] / record["peer_value"], 2)}'


def number(value: float, digits: int = 3) -> str:
    return f'{float(f"{value:.{digits}g}"):,.12g}'
