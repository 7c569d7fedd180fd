"""The table `tests/cpu-times.tsv`, which says how much CPU time and wall time each test file takes in its job."""

import csv
from collections.abc import Mapping
from pathlib import Path
from typing import NamedTuple

FILE = 'tests/cpu-times.tsv'
QUICK = 'quick'
"""The name in the column `job` for `./scripts/test` without options."""


class Cost(NamedTuple):
    """The cost of a file's tests, with their fixtures and all processes that they start."""

    tests: int = 0
    cpu_s: float = 0.0
    wall_s: float = 0.0

    def plus(self, other: Cost) -> Cost:
        return Cost(self.tests + other.tests, self.cpu_s + other.cpu_s, self.wall_s + other.wall_s)


def read(checkout: Path) -> dict[tuple[str, str], Cost]:
    """The costs by job and file."""
    with (checkout / FILE).open(newline='') as table:
        return {
            (row['job'], row['file']): Cost(int(row['tests']), float(row['cpu_s']), float(row['wall_s']))
            for row in csv.DictReader(table, delimiter='\t')
        }


def write(checkout: Path, costs: Mapping[tuple[str, str], Cost]) -> None:
    with (checkout / FILE).open('w', newline='') as table:
        rows = csv.writer(table, delimiter='\t', lineterminator='\n')
        rows.writerow(('job', 'file', *Cost._fields))
        for (job, file), cost in sorted(costs.items()):
            rows.writerow((job, file, cost.tests, f'{cost.cpu_s:.1f}', f'{cost.wall_s:.1f}'))
