"""The store against the better of the etcds here: every figure that has a target, and whether it is met.

`python -m bench store --vs etcd` takes about ten minutes and ends with a table in Markdown on standard error. All sides
run in turn on the same machine, so only the ratios say something about the stores; run it on a quiet machine.
"""

from __future__ import annotations

import importlib
import sys
from collections.abc import Sequence
from dataclasses import replace

from bench.common import Result, Settings
from bench.goals import ETCD_PROTOCOL, STORE, Goal

PARTS = ('put', 'get', 'watch', 'cas', 'lease', 'failover')


def run(settings: Settings) -> None:
    results: list[Result] = []
    goals = ETCD_PROTOCOL if settings.ours.kind == 'etcd' else STORE
    chosen = replace(settings, cases=frozenset((g.bench, g.case) for g in goals), results=results)
    for part in PARTS:
        importlib.import_module(f'bench.{part}').run(chosen)
    print('\n'.join(['', *table(results, goals)]), file=sys.stderr)


def table(results: list[Result], goals: Sequence[Goal] = STORE) -> list[str]:
    """The lines of a Markdown table, one for each goal that was measured."""
    by_case = {(r.bench, r.case): r for r in results}
    lines = ['| work | figure | target | Kubeling | etcd | ratio | met |', '|---|---|---|---|---|---|---|']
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
        lines.append(f'| {work} | {goal.metric} | {goal.text} | {value:,.1f} | {theirs} | {ratio} | {verdict} |')
    return lines
