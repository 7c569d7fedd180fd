"""A mutant counts as caught only if it alone fails a test that passes alone without it."""

import pytest

from scripts.mutation_run.mutants import Site
from scripts.mutation_run.record import Baseline, Outcome, Record
from scripts.mutation_run.report import report
from scripts.mutation_run.trials import Trials

FIRST, SECOND = TESTS = ('test_a.py::first', 'test_a.py::second')


class Suite:
    """Eight mutants, which two tests of one second each reach. `fails(test, mutants, earlier tests)` is the rule."""

    def __init__(self, fails, status='failed'):
        self.fails = fails
        self.status = status
        self.runs = 0
        self.record = Record()
        for number in range(8):
            self.record.add('shop', 'shop.py', f'price: {number}')
        outcomes = [Outcome(test=test, status='passed', seconds=1, reached=list(range(8))) for test in TESTS]
        self.record.set_baseline('test_a.py', Baseline(digest='1', outcomes=outcomes))
        self.mutants = self.record.mutants
        self.trials = Trials(self.record, set(TESTS), self.run)

    def run(self, limits, mutants):
        self.runs += 1
        outcomes = []
        for test in limits:
            if self.fails(test, set(mutants), [outcome.test for outcome in outcomes]):
                return [*outcomes, Outcome(test=test, status=self.status)]
            outcomes.append(Outcome(test=test, status='passed'))
        return outcomes

    def second_pass(self):
        for tests in self.trials.untried_by_file(self.mutants):
            self.trials.try_together(self.mutants, tests)
        return {mutant.number: mutant.caught_by for mutant in self.mutants if mutant.caught_by}

    def report(self):
        site = Site('price', 'is changed', 0, range(7, 8))
        return list(report(self.record, self.mutants, dict.fromkeys(range(8), site)))


@pytest.mark.parametrize('status', ['failed', 'hung'])
def test_of_many_mutants_only_those_that_fail_a_test_are_caught(status):
    culprits = {FIRST: {2, 7}, SECOND: {5}}
    suite = Suite(lambda test, mutants, _: culprits[test] & mutants, status)
    assert suite.second_pass() == {2: FIRST, 5: SECOND, 7: FIRST}
    assert suite.report()[0] == 'shop.py:7: is changed (mutant 0; passed 2 of the 2 tests that reach it)'
    assert suite.report()[-1] == 'shop: 3 of 8 caught'


@pytest.mark.parametrize(
    'fails',
    [
        pytest.param(lambda test, mutants, earlier: {1, 6} <= mutants, id='two mutants together'),
        pytest.param(lambda test, mutants, earlier: earlier, id='an earlier test'),
        pytest.param(lambda test, mutants, earlier: test == SECOND and not earlier, id='the lack of an earlier test'),
        pytest.param(lambda test, mutants, earlier: True, id='the machine'),
    ],
)
def test_a_failure_with_another_cause_catches_nothing(fails):
    suite = Suite(fails)
    assert suite.second_pass() == {}
    suite = Suite(fails)
    suite.trials.try_alone(suite.mutants[1], seconds=2)
    assert suite.mutants[1].caught_by == ''


def test_survivors_take_one_run_together_and_none_when_the_command_is_repeated():
    suite = Suite(lambda *_: False)
    suite.second_pass()
    suite.second_pass()
    assert suite.runs == 1


def test_the_first_pass_keeps_to_its_time_and_the_report_shows_the_untried_tests():
    suite = Suite(lambda test, mutants, _: test == SECOND and mutants)
    suite.trials.try_alone(suite.mutants[0], seconds=1.5)
    assert suite.report()[0] == 'shop.py:7: is changed (mutant 0; passed 1 of the 2 tests that reach it)'


def test_a_changed_test_file_has_to_catch_its_mutants_again():
    suite = Suite(lambda test, mutants, _: mutants)
    assert len(suite.second_pass()) == 8
    failing = Outcome(test=FIRST, status='failed', reached=[0])
    skipped = Outcome(test=SECOND, status='skipped')
    suite.record.set_baseline('test_a.py', Baseline(digest='2', outcomes=[failing, skipped]))
    assert suite.report()[-4:] == [
        'shop.py:7: is changed (mutant 7; no test reaches it)',
        f'left out, because it failed without a mutant: {FIRST}',
        'skipped tests: 1. They have unmet needs; the sandbox sees no program below /tmp.',
        'shop: 0 of 8 caught',
    ]
