"""`python -m bench compare`: the figures of two saved runs side by side, and whether they really differ."""

from collections.abc import Iterator, Mapping, Sequence
from typing import NamedTuple

from rich.console import Console

from bench import display, tables
from bench.common import CannotRun
from bench.measurement import Measurement
from bench.tables import Record

RUNS_MIN = 3
"""The fewest runs on each side from which a figure is called higher or lower."""
WITHIN = 'within the spread'
UNKNOWN = 'too few runs'
OFFERED = 'offered_puts_per_s'
OTHER_LOAD = 'another load'
LEGEND = {
    '±': '±: half the distance from the lowest run to the highest.',
    WITHIN: f'{WITHIN}: the runs of A and of B overlap, so the difference may be noise.',
    'higher': 'higher: each run of B is above each run of A.',
    'lower': 'lower: each run of B is below each run of A.',
    OTHER_LOAD: f'{OTHER_LOAD}: p50 and p99 were measured at these rates, which follow from the parameters.',
    UNKNOWN: f'{UNKNOWN}: the spread is unknown. Measure both with --runs {RUNS_MIN} or more.',
}
Cases = dict[str, dict[str, Record]]
"""The records of one benchmark, by case and metric."""


class Row(NamedTuple):
    case: str
    figure: str
    a: str
    b: str
    ratio: str
    verdict: str


def verdict(a: Record, b: Record) -> str:
    """How the runs of a figure in B lie to those in A."""
    a_low, a_high = tables.range_of(a)
    b_low, b_high = tables.range_of(b)
    if a_low <= b_high and b_low <= a_high:
        return WITHIN if max(a['runs'], b['runs']) > 1 else 'equal'
    if min(a['runs'], b['runs']) < RUNS_MIN:
        return UNKNOWN
    return 'higher' if b_low > a_high else 'lower'


def paired(a: Sequence[str], b: Sequence[str]) -> dict[str, str]:
    """For cases of A, their partners in B.

    A changed parameter changes a case's name. So cases without a namesake are paired by their names up to the first
    comma, if that is unambiguous. Two runs of one case each are always paired.
    """
    if len(a) == len(b) == 1:
        return {a[0]: b[0]}
    pairs = {case: case for case in a if case in b}
    mine = _by_head([case for case in a if case not in pairs])
    theirs = _by_head([case for case in b if case not in pairs])
    return pairs | {case: theirs[head] for head, case in mine.items() if head in theirs}


def _by_head(cases: Sequence[str]) -> dict[str, str]:
    heads = [case.partition(',')[0] for case in cases]
    return {head: case for head, case in zip(heads, cases, strict=True) if heads.count(head) == 1}


def rows(a: Cases, b: Cases) -> Iterator[Row]:
    """A row for each figure of either run. One that the other run lacks has no ratio."""
    pairs = paired(list(a), list(b))
    both = [(case, pairs.get(case, '')) for case in a] + [('', case) for case in b if case not in pairs.values()]
    for mine, theirs in both:
        before = a.get(mine, {})
        after = b.get(theirs, {})
        name = _name(mine, theirs)
        for metric in before | after:
            row = Row(name, tables.heading(metric), *_cells(before.get(metric), after.get(metric)))
            if metric != OFFERED:
                yield row
                name = ''
            elif metric in before and metric in after and before[metric]['value'] != after[metric]['value']:
                yield row._replace(verdict=OTHER_LOAD)


def _name(a: str, b: str) -> str:
    """The name of a pair of cases, such as `10 watchers, 16 writers → 4 writers`."""
    if a == b or not (a and b):
        return tables.singular(a or b)
    changed = [part for part in b.split(', ') if part not in a.split(', ')]
    return tables.singular(f'{a} → {", ".join(changed) or b}')


def _cells(a: Record | None, b: Record | None) -> tuple[str, str, str, str]:
    if a is None or b is None:
        return _cell(a), _cell(b), '', ''
    ratio = f'×{b["value"] / a["value"]:,.2f}' if a['value'] else ''
    return _cell(a), _cell(b), ratio, verdict(a, b)


def _cell(record: Record | None) -> str:
    if record is None:
        return '–'
    spread = tables.spread({name: record[name] for name in ('value', 'range') if name in record})
    return tables.number(record['value']) + (f' ±{spread}%' if spread else '')


def _by_bench(run: Measurement) -> dict[str, Cases]:
    found: dict[str, Cases] = {}
    for record in (r for r in run.records if display.is_shown(r) or r['metric'] == OFFERED):
        found.setdefault(record['bench'], {}).setdefault(record['case'], {})[record['metric']] = record
    return found


def show(runs: Mapping[str, Measurement], console: Console) -> None:
    """Print a table for each benchmark that both runs have. The keys are the runs' titles. Raises CannotRun."""
    first, second = runs.values()
    a = _by_bench(first)
    b = _by_bench(second)
    if a.keys().isdisjoint(b):
        raise CannotRun(f'the runs have no benchmark in common: A has {", ".join(a)}, and B has {", ".join(b)}')
    lines = [
        f'{title}{" (partial)" if any("partial" in r for r in run.records) else ""}' for title, run in runs.items()
    ]
    if first.machine and second.machine and first.machine != second.machine:
        lines += [f'A was measured with {first.machine}', f'B was measured with {second.machine}']
    lines += [f'Only {"A" if bench in a else "B"} has {bench}.' for bench in sorted(a.keys() ^ b.keys())]
    console.print(*lines, '', sep='\n', markup=False, soft_wrap=True)
    shown: list[Row] = []
    for bench in (bench for bench in a if bench in b):
        table = display.table_of([])
        table.add_column(bench, overflow='fold')
        table.add_column('figure', no_wrap=True)
        for heading in ('A', 'B', 'B / A'):
            table.add_column(heading, justify='right', no_wrap=True)
        table.add_column('B is', no_wrap=True)
        for row in rows(a[bench], b[bench]):
            table.add_row(*row)
            shown.append(row)
        console.print(table, '', markup=False)
    for word, meaning in LEGEND.items():
        if any(word in row.a + row.b or word == row.verdict for row in shown):
            console.print(meaning)
