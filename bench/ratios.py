"""The rows of `bench breadth` with the worst first, and their geometric means. Pure."""

import statistics
from collections.abc import Sequence
from typing import NamedTuple

from bench import tables
from bench.tables import Record

NAME = 'breadth'
ALL = 'all'
MEAN_TARGETS = {'store': 1.0, ALL: 0.4}
FACTOR = 10
SMALLER = 'a tenth of the size'
"""The peer of work that no other program does: ten times its cost on a tenth of the input. No mean counts it."""


class Ratio(NamedTuple):
    """Our CPU time divided by the peer's."""

    case: str
    ours_ms: float
    theirs_ms: float
    peer: str
    target: float | None

    @property
    def value(self) -> float:
        return self.ours_ms / self.theirs_ms


def worst_first(records: Sequence[Record]) -> list[Ratio]:
    targets = {r['case']: r['value'] for r in records if r['metric'] == 'target'}
    times = [r for r in records if r['metric'] == 'cpu_ms']
    ratios = [Ratio(r['case'], r['value'], r['peer_value'], r['peer'], targets.get(r['case'])) for r in times]
    return sorted(ratios, key=lambda ratio: ratio.value, reverse=True)


def _judged(value: float, target: float | None) -> list[str]:
    shown = tables.number(value, 2)
    if not target:
        return [shown, '']
    mark = '✓' if value <= target else '✗'
    return [shown, f'{mark} ≤ {target:g}']


def row_lines(ratios: Sequence[Ratio]) -> list[list[str]]:
    """The headings and the cells of a table of rows."""
    rows = ([r.case, tables.number(r.ours_ms), tables.number(r.theirs_ms), *_judged(r.value, r.target)] for r in ratios)
    return [['work', 'CPU ms', 'peer', 'ratio', 'target'], *rows]


def mean_lines(ratios: Sequence[Ratio]) -> list[list[str]]:
    """The headings and the cells of a table of each group's mean, and of the mean of all rows."""
    compared = [ratio for ratio in ratios if ratio.peer != SMALLER]
    groups: dict[str, list[Ratio]] = {}
    for ratio in sorted(compared):
        groups.setdefault(ratio.case.partition(':')[0], []).append(ratio)
    if len(groups) > 1:
        groups[ALL] = compared
    lines = [['group', 'peer', 'rows', 'lost', 'geometric mean', 'target']]
    for group, rows in groups.items():
        peers = '' if group == ALL else ', '.join(dict.fromkeys(row.peer for row in rows))
        mean = statistics.geometric_mean(row.value for row in rows)
        lines.append([group, peers, str(len(rows)), str(len(lost(rows))), *_judged(mean, MEAN_TARGETS.get(group))])
    return lines


def lost(ratios: Sequence[Ratio]) -> list[Ratio]:
    """The rows that take more CPU than their peer."""
    return [ratio for ratio in ratios if ratio.value > 1 and ratio.peer != SMALLER]
