"""Decides which tests a mutant meets, and whether they catch it.

Each test file first runs without a mutant, which shows what its tests reach. In the first pass, each mutant alone
meets the most promising of the tests that reach it. In the second pass, the survivors meet all their other tests
together, so that this takes about one run of the tests, however many they are.
"""

from collections import Counter, defaultdict
from collections.abc import Mapping, Sequence
from pathlib import Path
from typing import Protocol

from scripts.mutation_run.record import Mutant, Outcome, Record

BASELINE_LIMIT_S = 600
LEAST_LIMIT_S = 8
SLOWDOWN = 10
"""A test counts as hanging after `LEAST_LIMIT_S` and this many times its usual time."""


class RunTests(Protocol):
    def __call__(self, limits: Mapping[str, float], mutants: Sequence[int]) -> list[Outcome]: ...


def file_of(test: str) -> str:
    return test.partition('::')[0]


def without_mutants(run: RunTests, tests: Sequence[str]) -> list[Outcome]:
    outcomes: list[Outcome] = []
    while remaining := tests[len(outcomes) :]:  # a test that hangs ends its run
        outcomes += run(dict.fromkeys(remaining, BASELINE_LIMIT_S), [])
    return outcomes


class Trials:
    """Tries mutants, and notes the results in them. Several threads may call it."""

    def __init__(self, record: Record, collected: set[str], run: RunTests) -> None:
        self._run_tests = run
        self._reaching = {
            number: {outcome.test: outcome for outcome in outcomes if outcome.test in collected}
            for number, outcomes in record.reaching_tests().items()
        }
        self._baselines = {each.test: each for baseline in record.baselines.values() for each in baseline.outcomes}
        self._passes_alone: dict[str, bool] = {}
        self._catchers: defaultdict[tuple[str, str], set[str]] = defaultdict(set)
        """For each path and function, the tests that have caught one of its mutants."""

    def _untried(self, mutant: Mutant) -> list[Outcome]:
        if mutant.caught_by:
            return []
        return [outcome for test, outcome in self._reaching[mutant.number].items() if test not in mutant.passed]

    def try_alone(self, mutant: Mutant, seconds: float) -> None:
        """The first pass: try one mutant with the tests that fit into `seconds`."""
        chosen = []
        paid_files = set()
        for outcome in self._by_promise(mutant):
            file = file_of(outcome.test)
            cost = outcome.seconds if file in paid_files else outcome.seconds + outcome.shared_seconds
            if cost <= seconds:
                seconds -= cost
                paid_files.add(file)
                chosen.append(outcome.test)
        # The tests of a file stay together, or they would set up its shared fixtures again and again.
        files = list(dict.fromkeys(map(file_of, chosen)))
        self.try_together([mutant], sorted(chosen, key=lambda test: files.index(file_of(test))))

    def _by_promise(self, mutant: Mutant) -> list[Outcome]:
        """The untried tests. First come those that caught a neighbour, then those near the module, then quick ones."""
        catchers = set(self._catchers[_place(mutant)])
        folders = set(Path(mutant.path).parts[:-1])
        module = Path(mutant.path).stem
        cases: Counter[str] = Counter()

        def rank(outcome: Outcome) -> tuple[bool, float]:
            file = file_of(outcome.test)
            function = outcome.test.partition('[')[0]
            cases[function] += 1  # each further case of a table promises less
            nearness = len(folders.intersection(file.split('/'))) + (2 if module in file else 0)
            return outcome.test not in catchers, outcome.seconds * cases[function] ** 0.5 / 4**nearness

        return sorted(self._untried(mutant), key=rank)

    def untried_by_file(self, mutants: Sequence[Mutant]) -> list[list[str]]:
        """The work of the second pass: for each file, the tests that some of these mutants have still to meet."""
        untried = {outcome.test for mutant in mutants for outcome in self._untried(mutant)}
        by_file = defaultdict(list)
        for test in filter(untried.__contains__, self._baselines):
            by_file[file_of(test)].append(test)
        return sorted(by_file.values(), key=lambda tests: sum(self._baselines[test].seconds for test in tests))

    def try_together(self, mutants: Sequence[Mutant], tests: Sequence[str]) -> None:
        while tests := [test for test in tests if self._suspects(mutants, test)]:
            active = {mutant.number: mutant for test in tests for mutant in self._suspects(mutants, test)}
            outcomes = self._run(tests, list(active.values()))
            for outcome in outcomes:
                suspects = self._suspects(mutants, outcome.test)
                if outcome.status in ('passed', 'skipped'):
                    _note_passed(suspects, outcome.test)
                elif len(active) == 1 and (len(outcomes) == 1 or outcome.status == 'hung'):
                    self._blame(suspects, outcome.test)
                else:  # an earlier test, or a mutant that the test does not reach, may be the cause
                    self._try_one_test(suspects, outcome.test)
            tests = tests[len(outcomes) :]

    def _suspects(self, mutants: Sequence[Mutant], test: str) -> list[Mutant]:
        """The living mutants that a test reaches and has not met."""
        living = (mutant for mutant in mutants if not mutant.caught_by)
        return [mutant for mutant in living if test in self._reaching[mutant.number] and test not in mutant.passed]

    def _try_one_test(self, suspects: Sequence[Mutant], test: str) -> None:
        if not suspects:
            return
        if self._run([test], suspects)[0].status in ('passed', 'skipped'):
            _note_passed(suspects, test)
        else:
            self._blame(suspects, test)

    def _blame(self, suspects: Sequence[Mutant], test: str) -> None:
        """Find the mutants that fail a test by themselves. A test counts only if it passes alone without them."""
        if test not in self._passes_alone:
            self._passes_alone[test] = self._run([test], [])[0].status == 'passed'
        if not self._passes_alone[test]:
            return
        if len(suspects) == 1:
            suspects[0].caught_by = test
            self._catchers[_place(suspects[0])].add(test)
            return
        middle = len(suspects) // 2
        self._try_one_test(suspects[:middle], test)
        self._try_one_test(suspects[middle:], test)

    def _run(self, tests: Sequence[str], mutants: Sequence[Mutant]) -> list[Outcome]:
        usual = (self._baselines[test] for test in tests)
        limits = {each.test: LEAST_LIMIT_S + SLOWDOWN * (each.seconds + each.shared_seconds) for each in usual}
        return self._run_tests(limits, [mutant.number for mutant in mutants])


def _place(mutant: Mutant) -> tuple[str, str]:
    return mutant.path, mutant.key.partition(':')[0]


def _note_passed(mutants: Sequence[Mutant], test: str) -> None:
    for mutant in mutants:
        mutant.passed.add(test)
