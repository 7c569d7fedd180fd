"""`python -m bench breadth`: the CPU time of many pieces of work, each divided by that of its peer.

A group is a module of this package with a generator `rows(settings)`. It starts both sides, or raises NoPeer, and
yields each Row when its input is ready. A row is measured before the next is asked for, on both sides in turn.
`--case` takes groups, or patterns such as `dns: *headless*`.
"""

import contextlib
import importlib
import sys
from collections.abc import Sequence
from fnmatch import fnmatchcase
from http.client import HTTPException

from bench.breadth.rows import NoPeer, Row
from bench.common import CannotRun, Settings
from bench.control_plane.wires import WrongAnswer
from bench.figures import Figures, emit
from bench.ratios import NAME
from bench.tables import singular
from tests.lab import progress
from tests.lab.upstream import SetupError

GROUPS: dict[str, float] = {
    'api': 50,
    'controllers': 30,
    'dns': 8,
    'ingress': 3,
    'kctl': 15,
    'node': 30,
    'own': 16,
    'python': 12,
    'store': 70,
}
"""The groups, each with about the seconds that one round of it takes."""


def chosen(cases: Sequence[str]) -> dict[str, list[str]]:
    """The groups that --case names, each with the patterns of its rows. Raises CannotRun."""
    patterns: dict[str, list[str]] = {}
    for case in cases or GROUPS:
        group, _, pattern = case.partition(': ')
        if group not in GROUPS:
            raise CannotRun(f'{NAME} has no group {group!r}. Its groups are {", ".join(GROUPS)}')
        patterns.setdefault(group, []).append(pattern or '*')
    return patterns


def measure(group: str, row: Row, rounds: int) -> None:
    ours = Figures()
    theirs = Figures()
    for _ in range(rounds):
        ours.add(cpu_ms=row.ours() * 1000)
        theirs.add(cpu_ms=row.theirs() * 1000)
        if row.target:
            ours.add(target=row.target)
    emit(NAME, f'{group}: {singular(row.name)}', ours, (row.peer, theirs))


def _run_group(group: str, patterns: Sequence[str], settings: Settings) -> None:
    """Raises NoPeer and CannotRun."""
    try:
        module = importlib.import_module(f'{__name__}.{group}')
    except ModuleNotFoundError as error:
        raise NoPeer(f'it needs the Python package {error.name}') from error
    names = []
    is_measured = False
    with contextlib.closing(module.rows(settings)) as rows:
        for row in rows:
            names.append(row.name)
            if any(fnmatchcase(singular(row.name), pattern) for pattern in patterns):
                measure(group, row, settings.runs)
                is_measured = True
    if not is_measured:
        raise CannotRun('\n  '.join([f'no row of {group} matches {patterns[0]!r}. Its rows are:', *names]))


def run(settings: Settings) -> None:
    groups = chosen(sorted(case for _, case in settings.cases or ()))
    for group in groups:
        progress.plan(1, GROUPS[group] * settings.runs)
    for group, patterns in groups.items():
        progress.step(group)
        try:
            _run_group(group, patterns, settings)
        except NoPeer as error:
            print(f'bench: the group {group} is left out: {error}', file=sys.stderr)
        except (SetupError, WrongAnswer, OSError, HTTPException) as error:
            raise CannotRun(f'{group}: {error}') from error
