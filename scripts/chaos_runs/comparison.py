"""The result of `scripts/chaos --vs etcd`: what each store has lost, and how long each kind of fault stopped writes."""

import statistics
import sys
from collections import defaultdict
from collections.abc import Mapping, Sequence

from rich import box
from rich.table import Column, Table

from kubeling.chaos.report import Report
from kubeling.chaos.timeline import Timeline
from kubeling.text import terminal

LEFT_OUT = 'left out, since they need hooks in the member: slow and full disks, power cuts, flipped bits, clock jumps'


def show(reports: Mapping[str, Report]) -> None:
    """Print the reports of several stores, which are given by their names, side by side."""
    checks = _table('', *reports)
    figures = [{**report.work, **report.violations, **report.notes} for report in reports.values()]
    for name in figures[0]:
        checks.add_row(name, *(str(side[name]) for side in figures))
    pauses = _table('pause in writes: median (longest)', 'faults', *reports)
    for case, rows in sorted(common_pauses([report.timeline for report in reports.values()]).items()):
        cells = [f'{statistics.median(side):.2f} s ({max(side):.2f})' for side in zip(*rows, strict=True)]
        pauses.add_row(case, str(len(rows)), *cells)
    terminal.console(sys.stdout).print('', checks, '', pauses, '', sep='\n')
    for name, report in reports.items():
        for problem in report.problems:
            print(f'{name}: {problem}')
    print(LEFT_OUT)


def common_pauses(timelines: Sequence[Timeline]) -> dict[str, list[tuple[float, ...]]]:
    """The pauses of all stores for each fault, by its case.

    The store that recovers sooner suffers more faults in the same time. Those do not count.
    """
    strikes = zip(*(timeline.strikes for timeline in timelines), strict=False)
    pauses = zip(*(timeline.pauses() for timeline in timelines), strict=False)
    by_case = defaultdict(list)
    for same_strikes, row in zip(strikes, pauses, strict=True):
        [case] = {strike.case for strike in same_strikes}
        by_case[case].append(row)
    return by_case


def _table(first: str, *others: str) -> Table:
    columns = [Column(name, justify='right') for name in others]
    return Table(first, *columns, box=box.SIMPLE_HEAD, show_edge=False, pad_edge=False)
