"""A pytest plugin that replaces the loop over the tests. It runs as the first process of the sandbox.

Each test file first runs without a mutant, which shows what its tests reach. Each living mutant then meets the tests
that reach it, until one fails. Every run is a fork of the process that has collected the tests.
"""

from __future__ import annotations

import contextlib
import hashlib
import itertools
import mmap
import os
import shutil
import signal
import traceback
from collections import defaultdict

import psutil
import pytest

from scripts.mutation_run.record import Baseline, Mutant, Outcome, Record
from scripts.mutation_run.sandbox import SWITCHES, WORK
from scripts.mutation_run.switches import SIZE

OUTCOMES = WORK / 'outcomes'
BASELINE_SECONDS = 600


def pytest_addoption(parser: pytest.Parser) -> None:
    parser.addoption('--mutant-seconds', type=float)
    parser.addoption('--mutant', type=int, action='append')
    parser.addoption('--without-needs', action='store_true')


@pytest.hookimpl(tryfirst=True)
def pytest_runtestloop(session: pytest.Session) -> bool:
    if session.testsfailed:
        raise session.Interrupted('the tests cannot be collected')
    options = session.config.option
    trials = Trials([item for item in session.items if not (options.without_needs and _has_needs(item))])
    session.config.pluginmanager.register(trials)
    trials.set_imported_aside()
    trials.update_baselines()
    for mutant in trials.record.mutants:
        if mutant.verdict in ('unreached', 'survived') and (not options.mutant or mutant.number in options.mutant):
            trials.judge(mutant, options.mutant_seconds)
            trials.record.save(WORK)
    return True


def _has_needs(item: pytest.Item) -> bool:
    return any(name != 'userns' for mark in item.iter_markers('needs') for name in mark.args)


class Trials:
    def __init__(self, items: list[pytest.Item]) -> None:
        self.items = {item.nodeid: item for item in items}
        self.record = Record.load(WORK)
        self.reports: list[pytest.TestReport] = []
        self.confirmed: set[str] = set()
        with SWITCHES.open('r+b') as file:
            self.switches = mmap.mmap(file.fileno(), SIZE)

    def pytest_runtest_logreport(self, report: pytest.TestReport) -> None:
        self.reports.append(report)

    def set_imported_aside(self) -> None:
        for mutant in self.record.mutants:
            if self.switches[mutant.number] and mutant.verdict == 'unreached':
                mutant.verdict = 'imported'

    def update_baselines(self) -> None:
        """Run the test files that are new or have changed."""
        files = defaultdict(list)
        for test in self.items:
            files[test.partition('::')[0]].append(test)
        for name, tests in files.items():
            digest = hashlib.sha256(self.items[tests[0]].path.read_bytes() + repr(tests).encode()).hexdigest()
            if name in self.record.baselines and self.record.baselines[name].digest == digest:
                continue
            self.record.baselines[name] = Baseline(digest=digest, outcomes=self._run(tests, 0, BASELINE_SECONDS))
            for mutant in self.record.mutants:
                mutant.passed = [test for test in mutant.passed if test not in tests]
            self.record.save(WORK)

    def judge(self, mutant: Mutant, seconds: float) -> None:
        """Try further tests on a mutant. A test that fails or hangs counts only if it then passes without it."""
        chosen = {}
        expected = 0.0
        for baseline in self.record.untried(mutant):
            if expected + baseline.seconds <= seconds and baseline.test in self.items:
                chosen[baseline.test] = baseline
                expected += baseline.seconds
        if not chosen:
            return
        mutant.verdict = 'survived'
        limit = 10 + int(3 * expected)
        outcomes = self._run(list(chosen), mutant.number, limit)
        if len(outcomes) > 1 and outcomes[-1].status == 'hung':  # the tests before it may have used up the time
            outcomes[-1:] = self._run([outcomes[-1].test], mutant.number, limit)
        for outcome in outcomes:
            if outcome.status in ('passed', 'skipped'):
                mutant.passed.append(outcome.test)
            elif outcome.test in self.confirmed or self._run([outcome.test], 0, limit)[0].status == 'passed':
                self.confirmed.add(outcome.test)
                mutant.verdict = 'caught'
                mutant.caught_by = f'{outcome.test} {outcome.status}'
            else:
                chosen[outcome.test].status = 'failed'

    def _run(self, tests: list[str], number: int, limit: int) -> list[Outcome]:
        """Run tests in a fork with one mutant, or with none for 0, and clean up after them."""
        self.switches[0] = number
        OUTCOMES.write_text('')
        child = os.fork()
        if child == 0:
            try:
                self._run_here(tests, number)
            except BaseException:
                traceback.print_exc()
            finally:
                os._exit(0)
        handler = signal.signal(signal.SIGALRM, lambda *_: os.kill(child, signal.SIGKILL))
        signal.alarm(limit)
        while os.wait()[0] != child:  # the first process also reaps orphans
            pass
        signal.alarm(0)
        signal.signal(signal.SIGALRM, handler)
        for leftover in psutil.Process().children(recursive=True):
            with contextlib.suppress(psutil.NoSuchProcess):
                leftover.kill()
        for folder in WORK.glob('pytest-of-*'):
            shutil.rmtree(folder, ignore_errors=True)  # a mutant may have left a mount
        outcomes = map(Outcome.model_validate_json, OUTCOMES.read_text().splitlines())
        return list({outcome.test: outcome for outcome in outcomes}.values())

    def _run_here(self, tests: list[str], number: int) -> None:
        items = [self.items[test] for test in tests]
        for item, following in itertools.zip_longest(items, items[1:]):
            self.reports.clear()
            self.switches[1:] = bytes(SIZE - 1)
            _note(Outcome(test=item.nodeid, status='hung'))  # the next note replaces this one
            item.ihook.pytest_runtest_protocol(item=item, nextitem=following)
            worst = max(self.reports, key=lambda report: (report.failed, report.skipped))
            seconds = sum(report.duration for report in self.reports)
            reached = [index for index in range(1, SIZE) if self.switches[index]]
            _note(Outcome(test=item.nodeid, status=worst.outcome, seconds=seconds, reached=reached))
            if worst.failed:
                print(f'\nWith mutant {number}: {item.nodeid}\n{worst.longreprtext}', flush=True)
                if number:
                    return


def _note(outcome: Outcome) -> None:
    with OUTCOMES.open('a') as file:
        print(outcome.model_dump_json(), file=file)
