"""The store against etcd: every figure that has a target, and whether it is met.

`python -m bench store --vs etcd` takes about ten minutes and ends with the table of the targets. All sides
run in turn on the same machine, so only the ratios say something about the stores; run it on a quiet machine.
"""

import importlib
from collections.abc import Iterator, Sequence
from dataclasses import replace

from rich.console import Console

from bench import display, tables
from bench.common import Settings
from bench.figures import Result
from bench.goals import ETCD_PROTOCOL, STORE, Goal
from tests.lab import progress

PARTS = ('put', 'get', 'watch', 'cas', 'lease', 'failover', 'restart')
HEADINGS = ('work', 'figure', 'target', 'Kubeling', 'etcd', 'ratio', 'met')


def run(settings: Settings) -> None:
    chosen = replace(settings, cases=frozenset((g.bench, g.case) for g in _goals(settings)))
    for part in PARTS:
        progress.entitle(part)
        importlib.import_module(f'bench.{part}').run(chosen)


def _goals(settings: Settings) -> Sequence[Goal]:
    return ETCD_PROTOCOL if settings.ours.kind == 'etcd' else STORE


def show(results: Sequence[Result], settings: Settings, console: Console) -> None:
    """Print the table of the targets: drawn for a terminal, and otherwise in Markdown."""
    if not console.is_terminal:
        print('', *table(results, _goals(settings)), sep='\n', file=console.file)
        return
    drawn = display.table_of(HEADINGS)
    for *cells, verdict in _rows(results, _goals(settings)):
        drawn.add_row(*cells, verdict.strip('*'))
    console.print()
    console.print(drawn)


def table(results: Sequence[Result], goals: Sequence[Goal] = STORE) -> list[str]:
    """The lines of a Markdown table, one for each goal that was measured."""
    return tables.markdown([HEADINGS, *_rows(results, goals)]).splitlines()


def _rows(results: Sequence[Result], goals: Sequence[Goal]) -> Iterator[Sequence[str]]:
    by_case = {(r.bench, r.case): r for r in results}
    for goal in goals:
        result = by_case.get((goal.bench, goal.case))
        if result is None or goal.metric not in result.figures.values:
            continue
        value = result.figures.median(goal.metric)
        name, figures = result.peer if result.peer is not None else ('', None)
        peer = figures.median(goal.metric) if figures is not None and goal.metric in figures.values else None
        verdict = {True: 'yes', False: '**no**', None: '–'}[goal.met(value, peer)]
        theirs, ratio = (f'{peer:,.1f} ({name})', f'{value / peer:.2f}') if peer else ('–', '–')
        work = f'{goal.bench}, {goal.case}'
        yield work, goal.metric, goal.text, f'{value:,.1f}', theirs, ratio, verdict
