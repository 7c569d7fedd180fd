"""Plant small faults in the product, run the tests that reach each, and print the faults that survive.

The results are kept in build/mutation. Another run continues: it tries the survivors with further tests, and with
those that have changed. Delete that folder to start again.
"""

import argparse
import functools
import hashlib
import os
import subprocess
import sys
import time
from collections import defaultdict
from collections.abc import Callable, Sequence
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path

from scripts.mutation_run import choice, workers
from scripts.mutation_run.mutants import Site, sites, switchable
from scripts.mutation_run.probes import MOST_MUTANTS
from scripts.mutation_run.record import Baseline, Mutant, Record
from scripts.mutation_run.report import report
from scripts.mutation_run.trials import Trials, file_of, without_mutants
from tests.lab.systems import require_linux

FOLDER = Path('build/mutation')
SAVE_EVERY_S = 30
CHANGED = 'changed lines'


class Run:
    """One run of the command on one record."""

    def __init__(self, name: str) -> None:
        self.file = FOLDER / f'{name}.json'
        self.record = Record.load(self.file)

    def add(self, part: str, draw: Callable[[], list[tuple[str, Site]]]) -> None:
        """Draw the mutants of a part, unless the record has them."""
        if all(mutant.part != part for mutant in self.record.mutants):
            for path, site in draw():
                self.record.add(part, path, site.key)
        if len(self.record.mutants) > MOST_MUTANTS:
            sys.exit(f'A run can have at most {MOST_MUTANTS} mutants.')

    def present(self) -> dict[int, Site]:
        """The site of each mutant whose code has not changed since it was drawn."""
        paths = {mutant.path for mutant in self.record.mutants if Path(mutant.path).exists()}
        found = {(path, site.key): site for path in paths for site in sites(Path(path).read_text(), {})}
        return {
            each.number: found[each.path, each.key] for each in self.record.mutants if (each.path, each.key) in found
        }

    def test(self, mutants: Sequence[Mutant], tests: Sequence[str], options: argparse.Namespace) -> None:
        numbers: defaultdict[str, dict[str, int]] = defaultdict(dict)
        for number in self.present():
            mutant = self.record.mutants[number]
            numbers[mutant.path][mutant.key] = number
        sources = {path: switchable(Path(path).read_text(), keys) for path, keys in numbers.items()}
        self.record.save(self.file)
        log = self.file.with_suffix('.log')
        try:
            with workers.started(sources, tests, options.jobs, log) as pool:
                self.record.imported |= pool.imported
                self._update_baselines(pool)
                trials = Trials(self.record, set(pool.tests), pool.run)
                self._for_each(mutants, lambda each: trials.try_alone(each, options.seconds), pool, 'mutants alone')
                if not options.first_pass:
                    files = trials.untried_by_file(mutants)
                    self._for_each(files, lambda each: trials.try_together(mutants, each), pool, 'files with survivors')
        except workers.WorkerEnded:
            sys.exit(f'The tests could not be run: see {log}.')
        finally:
            self.record.save(self.file)

    def _update_baselines(self, pool: workers.Workers) -> None:
        """Run the test files that are new or have changed."""
        tests = defaultdict(list)
        for test in pool.tests:
            tests[file_of(test)].append(test)
        digests = {file: _digest(Path(file).read_text() + repr(tests[file])) for file in tests}
        known = {file: baseline.digest for file, baseline in self.record.baselines.items()}

        def update(file: str) -> None:
            outcomes = without_mutants(pool.run, tests[file])
            self.record.set_baseline(file, Baseline(digest=digests[file], outcomes=outcomes))

        changed = [file for file in tests if known.get(file) != digests[file]]
        self._for_each(changed, update, pool, 'files without mutants')

    def _for_each[T](self, items: Sequence[T], work: Callable[[T], None], pool: workers.Workers, what: str) -> None:
        threads = ThreadPoolExecutor(pool.count)
        saved_at = time.monotonic()
        try:
            for done, _ in enumerate(threads.map(work, items), 1):
                if time.monotonic() > saved_at + SAVE_EVERY_S:
                    self.record.save(self.file)
                    saved_at = time.monotonic()
                    print(f'· {done} of {len(items)} {what}', file=sys.stderr)
        finally:
            threads.shutdown(wait=False, cancel_futures=True)  # after Ctrl-C, the end of the sandboxes ends the threads


def _digest(text: str) -> str:
    return hashlib.sha256(text.encode()).hexdigest()[:16]


def _options() -> argparse.Namespace:
    parser = argparse.ArgumentParser(prog='scripts/mutation', description=__doc__)
    add = parser.add_argument
    add('parts', nargs='*', metavar='PART', help=f'of {", ".join(choice.PARTS)} (default: those up to pods)')
    add('--since', metavar='REV', help='take the mutants of the lines that have changed since this revision')
    add('--seed', type=int, default=1)
    add('--mutants', type=int, metavar='N', help='the size of the sample of the changed lines, or of each new part')
    add('--tests', metavar='REGEX', help='use the test files with such paths')
    add('--smoke', action='store_true', help="also use the presubmit's tests of real processes")
    add('--seconds', type=float, default=1, help='the test time for each mutant alone (default: 1)')
    add('--first-pass', action='store_true', help='do not try the survivors together with all their other tests')
    add('--only', type=int, nargs='+', metavar='NUMBER', help='try only these mutants')
    add('--jobs', type=int, default=os.cpu_count(), metavar='N', help='the number of sandboxes')
    options = parser.parse_args()
    for name in options.parts:
        if name not in choice.PARTS:
            parser.error(f'there is no part {name!r}; choose from {", ".join(choice.PARTS)}')
    if options.since is not None and options.parts:
        parser.error('give either parts or --since')
    if options.jobs < 1 or (options.mutants is not None and options.mutants < 1):
        parser.error('--jobs and --mutants must be at least 1')
    return options


def _changed_lines(since: str, seed: int, count: int | None) -> tuple[Run, list[str]]:
    """A run with the mutants of the changed lines, or with `count` of them, and its test files."""
    try:
        drawn = choice.of_changed_lines(since)
    except (subprocess.CalledProcessError, OSError) as error:
        sys.exit(f'Git cannot list the changes since {since!r}: {error}')
    if count is not None:
        drawn = choice.draw(drawn, CHANGED, seed, count)
    run = Run('since-' + _digest(''.join(Path(path).read_text() + site.key for path, site in drawn)))
    run.add(CHANGED, lambda: drawn)
    return run, choice.tests_near([path for path, _ in drawn], since)


def _parts(names: Sequence[str], seed: int, count: int | None) -> tuple[Run, list[str]]:
    """A run with the mutants of some parts, and its test files."""
    run = Run(f'seed-{seed}')
    tests = set()
    for name in names:
        part = choice.PARTS[name]
        run.add(name, functools.partial(choice.sample, name, seed, count or part.mutants))
        tests.update(choice.matching_tests(part.tests) if part.tests else choice.lower_tiers())
    return run, sorted(tests)


def main() -> None:
    options = _options()
    require_linux('mutation', 'for the sandbox of its tests')
    if options.since is None:
        parts = options.parts or list(choice.CORE)
        run, tests = _parts(parts, options.seed, options.mutants)
    else:
        parts = [CHANGED]
        run, tests = _changed_lines(options.since, options.seed, options.mutants)
    present = run.present()
    mutants = [mutant for mutant in run.record.mutants if mutant.part in parts and mutant.number in present]
    if options.only:
        mutants = [mutant for mutant in mutants if mutant.number in options.only]
    if not mutants:
        print('There is no mutant to try.')
        return
    if options.tests is not None:
        tests = choice.matching_tests(options.tests)
    if options.smoke:
        tests += choice.presubmits_processes()
    if not tests:
        sys.exit('No test file was chosen. Name some with --tests REGEX.')
    run.test(mutants, tests, options)
    print(*report(run.record, mutants, present), sep='\n')


if __name__ == '__main__':
    try:
        main()
    except KeyboardInterrupt:
        sys.exit('Interrupted. The same command continues.')
