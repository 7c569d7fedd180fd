"""`python -m tests.outside.controller_faults [SCENARIO...] [FLAG...]`: search the built-in controllers for bugs.

A scenario's file is named after its controllers. They run in a process of their own, which the search can crash, and
the cluster runs all others. The flags go to `kctl test-operator`. The reports are in build/controller-faults.
"""

import itertools
import sys
from pathlib import Path

from kctl.main import main as kctl
from kubeling.finder.report.summary import ExitCode

SCENARIOS = Path(__file__).with_name('scenarios')


def search(scenario: str, flags: list[str]) -> int:
    # As in a real manager, the garbage collector shares their caches, so it never sees a deletion before they do.
    controllers = [*scenario.split('-'), 'gc']
    return kctl(
        [
            'test-operator',
            *('--scenario', str(SCENARIOS / f'{scenario}.yaml')),
            *('--controllers', ',-'.join(['*', *controllers])),
            *('--dir', f'build/controller-faults/{scenario}'),
            *flags,
            *('--', sys.executable, '-m', 'tests.outside.controller_faults.manager', *controllers),
        ]
    )


def main(words: list[str]) -> int:
    known = sorted(path.stem for path in SCENARIOS.glob('*.yaml'))
    chosen = list(itertools.takewhile(lambda word: not word.startswith('-'), words))
    if set(chosen) - set(known) or {'-h', '--help'} & set(words):
        sys.exit(f'{__doc__}\nThe scenarios are {", ".join(known)}.')
    worst = 0
    for scenario in chosen or known:
        print(f'\n== {scenario}', flush=True)
        worst = max(worst, search(scenario, words[len(chosen) :]))
        if worst == ExitCode.INTERRUPTED:
            break
    return worst


if __name__ == '__main__':
    sys.exit(main(sys.argv[1:]))
