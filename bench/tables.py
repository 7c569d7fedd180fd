"""Markdown tables of the JSON records that benchmarks print: a row for each case, with its peer and its targets."""

from __future__ import annotations

import re
import statistics
from collections.abc import Iterable, Iterator, Sequence
from typing import Any

from bench.goals import Goal, goals_of, matching

Record = dict[str, Any]
Row = dict[str, Record]
"""The records of one case, by metric."""
WORDS = {
    'us': 'µs', 'kib': 'KiB', 'mib': 'MiB', 'percent': '%', 'pct': '%',
    **{word: word.upper() for word in ('kb', 'mb', 'cpu', 'rss', 'pss', 'api')},
}  # fmt: skip


def medians(records: Iterable[Record]) -> list[Record]:
    """One record for each figure."""
    repeated: dict[tuple[str, str, str], list[Record]] = {}
    for record in records:
        repeated.setdefault((record['bench'], record['case'], record['metric']), []).append(record)
    return [
        same[0]
        | {key: statistics.median(r[key] for r in same) for key in ('value', 'peer_value') if key in same[0]}
        | {'runs': sum(r['runs'] for r in same)}
        for same in repeated.values()
    ]


def tables(records: Sequence[Record], order: Sequence[str] = (), argv: Sequence[str] = ()) -> str:
    """The Markdown tables of the records. Cases with the same first column and peer share a table.

    order:  of the metrics; by default as measured.
    argv:   the benchmark's arguments, which choose the targets.
    """
    columns = [*dict.fromkeys([*order, *(r['metric'] for r in records)])]
    several = len({r['bench'] for r in records}) > 1
    rows: dict[str, Row] = {}
    for r in records:
        rows.setdefault(f'{r["bench"]}, {r["case"]}' if several else r['case'], {})[r['metric']] = r
    groups: dict[tuple[str, str], dict[str, Row]] = {}
    for case, row in rows.items():
        peer = next((r['peer'] for r in row.values() if 'peer' in r), '')
        groups.setdefault((min(row, key=columns.index), peer), {})[case] = row
    return '\n'.join(
        ''.join(f'| {" | ".join(cells)} |\n' for cells in _lines(group, columns, peer, goals_of(argv)))
        for (_, peer), group in groups.items()
    )


def _lines(rows: dict[str, Row], columns: Sequence[str], peer: str, goals: Sequence[Goal]) -> Iterator[list[str]]:
    columns = [metric for metric in columns if any(metric in row for row in rows.values())]
    targets = {case: '; '.join(_verdicts(row, goals)) for case, row in rows.items()}
    width = 1 + len(columns) + any(targets.values())
    yield [f'case (in brackets: {peer}, ratio)' if peer else 'case', *map(_heading, columns), 'targets'][:width]
    yield ['---'] * width
    for case, row in rows.items():
        yield [case, *(_cell(row[metric]) if metric in row else '' for metric in columns), targets[case]][:width]


def _verdicts(row: Row, goals: Sequence[Goal]) -> Iterator[str]:
    for metric, record in row.items():
        for goal in matching(goals, record['bench'], record['case'], metric):
            met = goal.met(record['value'], record.get('peer_value'))
            verdict = {True: 'met', False: '**missed**', None: 'no peer'}[met]
            yield f'{_heading(metric)} {goal.text}: {verdict}'


def _heading(metric: str) -> str:
    return re.sub(r' per s$', '/s', ' '.join(WORDS.get(word, word) for word in metric.split('_')))


def _cell(record: Record) -> str:
    value, peer = record['value'], record.get('peer_value')
    return f'{_number(value)} ({_number(peer)}, ×{_number(value / peer, 2)})' if peer else _number(value)


def _number(value: float, digits: int = 3) -> str:
    return f'{float(f"{value:.{digits}g}"):,.12g}'
