"""Search for irreversible steps on stale or unread state: `python -m tests.sim.search [PATTERN]`.

Ordinary scenarios run on virtual time, and at each change of the store each fault is tried once. A trial has the name
`SCENARIO/CHANGE/FAULT`. With one name as the pattern, the command replays that trial and prints its history.

tests/support/sim/search has the parts: `scenarios.py`, `faults.py`, `invariants.py` and `convergence.py`.
"""

import argparse
import re
import sys
import time
from collections import defaultdict
from concurrent.futures import ProcessPoolExecutor
from fnmatch import fnmatchcase

from tests.support.sim.search.scenarios import SCENARIOS
from tests.support.sim.search.trials import Outcome, Selection, search


def main() -> int:
    parser = argparse.ArgumentParser(
        prog='python -m tests.sim.search', description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter
    )
    parser.add_argument('pattern', nargs='?', default='*', help='a shell pattern for trials, such as "job/*/hold-*"')
    parser.add_argument('--share', type=float, default=1.0, help='the share of the trials to run, from 0 to 1')
    parser.add_argument('--seed', type=int, default=0, help='which trials are in that share')
    parser.add_argument('--jobs', type=int, default=1, help='processes')
    args = parser.parse_args()
    began = time.monotonic()
    chosen = [one for name, one in SCENARIOS.items() if fnmatchcase(name, args.pattern.partition('/')[0])]
    selection = Selection(args.pattern, args.share, args.seed)
    outcomes: list[Outcome] = []
    with ProcessPoolExecutor(args.jobs) as pool:
        for scenario, found in zip(chosen, pool.map(search, chosen, [selection] * len(chosen)), strict=True):
            outcomes += found
            failed = sum(bool(outcome.violations) for outcome in found)
            print(
                f'{scenario.name}: {len(found)} trials, {failed} failed',
                file=sys.stderr,
                flush=True,
            )
    failures = [outcome for outcome in outcomes if outcome.violations]
    replayed = [outcome for outcome in outcomes if outcome.name == args.pattern]
    for outcome in replayed or failures[:1]:
        print(f'The history of {outcome.name}:\n{outcome.story}\n')
    print_findings(failures)
    print(f'{len(outcomes)} trials in {time.monotonic() - began:.0f} s, {len(failures)} failed', file=sys.stderr)
    if not any(fnmatchcase(outcome.name, args.pattern) for outcome in outcomes):
        parser.error(f'no trial matches {args.pattern}; the scenarios are {", ".join(SCENARIOS)}')
    return 1 if failures else 0


def print_findings(failures: list[Outcome]) -> None:
    """Print each distinct violation with the trials in which it came first."""
    trials = defaultdict(list)
    for outcome in failures:
        trials[re.sub(r'pvc-[-0-9a-f]+', 'the volume', outcome.violations[0])].append(outcome.name)
    for violation, names in sorted(trials.items()):
        print(f'{violation} ({len(names)} trials)\n    {" ".join(names)}')


if __name__ == '__main__':
    sys.exit(main())
