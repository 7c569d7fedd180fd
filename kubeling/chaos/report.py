"""What a run has found: a table at a terminal, and a line for each figure elsewhere."""

import importlib.util
import os
import sys
from collections import Counter
from collections.abc import Mapping, Sequence
from dataclasses import dataclass, field
from pathlib import Path

from rich import box
from rich.table import Column, Table
from rich.text import Text

from kcore.escaping import raw
from kubeling.chaos.timeline import Timeline
from kubeling.text import terminal

MEANINGS = {
    'lost': 'acknowledged writes that are gone',
    'lost or wrong': 'objects, versions, log lines and files that are not as written',
    'served wrong': 'answers that differ from what was written',
    'stale reads': 'reads that missed an earlier write',
    'applied twice': 'writes that took effect again when they were repeated',
    'members disagree': "members whose contents differ from the first one's",
    'watch duplicated': 'events that a watcher got twice',
    'watch missed': 'writes that a watcher never saw',
    'watch invented': 'events without a write',
    'watch out of order': 'events that came after a later one',
    'deletion ignored': 'acknowledged deletions that neither removed nor marked their object',
    'deposed manager wrote': 'writes that a manager decided on while another held the Lease',
    'ordinal ran twice': "times that a StatefulSet's container ran after its successor had begun",
    'ran again': 'further runs of containers with the restart policy Never',
    'volume lost': 'volumes whose data went while their claim or their policy kept them',
    'unexplained': 'histories that break linearizability, or a rule of watches or leases',
    'errors that etcd would not cause': 'in the logs and answers of Kubernetes',
    'long pauses': 'faults that caused a pause over --max-pause',
    'did not converge': 'faults under which the cluster did not finish its work',
    'died by itself': 'sound members that ended without a kill',
}


@dataclass(frozen=True)
class Report:
    work: Mapping[str, object]
    """What the clients have done, by name."""
    violations: Mapping[str, int]
    """How often each promise was broken. MEANINGS explains the names."""
    struck: Counter[str]
    """How often each fault was inflicted."""
    notes: Mapping[str, object] = field(default_factory=dict)
    problems: Sequence[str] = ()
    """The details of the violations."""
    timeline: Timeline = field(default_factory=Timeline)

    @property
    def is_clean(self) -> bool:
        return not (any(self.violations.values()) or self.problems)

    def verdict(self, seed: int, *, is_partial: bool) -> str:
        verdict = f'clean (seed {seed})' if self.is_clean else f'FAILED; again with --seed {seed}'
        return f'partial: {verdict}' if is_partial else verdict

    def show(self) -> None:
        if sys.stdout.isatty():
            with raw():
                terminal.console(sys.stdout).print('', self._facts(), '', self._checks(), '', sep='\n')
        else:
            figures = {**self.work, **self.violations, 'faults': self._faults(), **self.notes}
            for name, figure in figures.items():
                print(name, figure)
        for problem in self.problems:
            print(problem)

    def _faults(self) -> str:
        kinds = ', '.join(f'{kind} {count}' for kind, count in sorted((+self.struck).items()))
        return f'{self.struck.total()} ({kinds})' if kinds else '0'

    def _facts(self) -> Table:
        table = Table.grid(Column(no_wrap=True), Column(), padding=(0, 2))
        for name, fact in {**self.work, 'faults': self._faults(), **self.notes}.items():
            table.add_row(name, Text(f'{fact:,}' if isinstance(fact, int) else str(fact)))
        return table

    def _checks(self) -> Table:
        columns = Column('check', no_wrap=True), Column('found', justify='right'), Column('what is counted')
        table = Table(*columns, box=box.SIMPLE_HEAD, show_edge=False, pad_edge=False)
        for name, count in self.violations.items():
            table.add_row(name, Text(f'{count:,}', 'bold red' if count else 'green'), MEANINGS[name])
        return table


def draw(reports: Mapping[str, Report], path: Path, seed: int) -> None:
    """Draw the runs of the named stores in one picture."""
    from kubeling.chaos import plot  # noqa: PLC0415 — needs matplotlib

    results = (
        f'{name}: {report.struck.total()} faults, {report.violations.get("lost", 0):,} '
        f'of {report.work["acknowledged"]:,} writes lost'
        for name, report in reports.items()
    )
    plot.draw({name: report.timeline for name, report in reports.items()}, path, f'{"; ".join(results)} (seed {seed})')
    print(f'chaos: wrote {path.absolute()}', file=sys.stderr)


def mistake_of_picture(path: Path, option: str = '--plot') -> str:
    """Why `draw` would fail; empty if nothing is wrong."""
    if path.suffix not in {'.svg', '.png'}:
        return f'{option} takes a file that ends in .svg or .png'
    if path.is_dir() or not os.access(path.parent, os.W_OK):
        return f'{option}: cannot write {path}'
    if importlib.util.find_spec('matplotlib') is None:
        return f'{option} needs matplotlib: `pip install matplotlib`'
    return ''
