"""A pytest plugin that replaces the loop over the tests. It runs as the first process of a sandbox.

It serves the requests of `workers.py`. Each runs in a fork of the process that has collected the tests.
"""

import contextlib
import itertools
import os
import re
import shutil
import signal
import time
import traceback
from collections.abc import Generator
from multiprocessing.connection import Connection, Pipe
from pathlib import Path

import pytest

from scripts.mutation_run.probes import MOST_MUTANTS, switches
from scripts.mutation_run.record import Outcome
from scripts.mutation_run.sandbox import TEST_FILES

BUSY_SHARE = 0.25
"""The share of a test's time limit that it may spend on the CPU. On virtual time, a hang is an endless loop."""


def pytest_addoption(parser: pytest.Parser) -> None:
    parser.addoption('--requests-descriptor', type=int)


@pytest.hookimpl(tryfirst=True)
def pytest_runtestloop(session: pytest.Session) -> bool:
    if session.testsfailed:
        raise session.Interrupted('the tests cannot be collected')
    with Connection(session.config.option.requests_descriptor) as requests:
        os.set_inheritable(requests.fileno(), False)
        runner = Runner(session)
        session.config.pluginmanager.register(runner)
        requests.send(([item.nodeid for item in session.items], _take_reached()))
        with contextlib.suppress(EOFError):
            while True:
                requests.send(runner.run(*requests.recv()))
    return True


def _take_reached() -> set[int]:
    """The mutants that were reached since the last call."""
    reached = {match.start() for match in re.finditer(b'\1', switches[MOST_MUTANTS:])}
    switches[MOST_MUTANTS:] = bytes(MOST_MUTANTS)
    return reached


def _unhindered_time() -> float:
    """A clock that stands while this thread waits for a CPU, so that a test's cost is the same on a busy machine."""
    try:
        waited_ns = int(Path('/proc/thread-self/schedstat').read_text().split()[1])
    except FileNotFoundError:  # the kernel keeps no such statistics
        waited_ns = 0
    return time.monotonic() - waited_ns / 1e9


def _clean_up() -> None:
    """End all other processes of the sandbox, and remove the files of their tests."""
    if os.getpid() != 1:
        raise RuntimeError('outside of a sandbox this would end every process of the machine')
    with contextlib.suppress(ProcessLookupError):
        os.kill(-1, signal.SIGKILL)
    with contextlib.suppress(ChildProcessError):
        while True:
            os.wait()
    shutil.rmtree(TEST_FILES, ignore_errors=True)  # a mutant may have left a mount


def _reap_orphans(*_: object) -> None:
    with contextlib.suppress(ChildProcessError):
        while os.waitpid(-1, os.WNOHANG)[0]:
            pass


class Runner:
    def __init__(self, session: pytest.Session) -> None:
        self._items = {item.nodeid: item for item in session.items}
        self._reports: list[pytest.TestReport] = []
        self._reached: set[int] = set()
        self._shared_setups: dict[str, Outcome] = {}
        """What the setup of each shared fixture has reached. That counts for all tests which use the fixture."""
        self._shared_seconds = 0.0

    def pytest_runtest_logreport(self, report: pytest.TestReport) -> None:
        self._reports.append(report)

    @pytest.hookimpl(wrapper=True)
    def pytest_fixture_setup(self, fixturedef: pytest.FixtureDef[object]) -> Generator[None, object, object]:
        if fixturedef.scope == 'function':
            return (yield)
        self._reached |= _take_reached()
        began = _unhindered_time()
        value = yield
        seconds = _unhindered_time() - began
        self._shared_seconds += seconds
        name = fixturedef.argname
        self._shared_setups[name] = Outcome(test=name, status='passed', seconds=seconds, reached=[*_take_reached()])
        return value

    def run(self, limits: dict[str, float], mutants: list[int]) -> list[Outcome]:
        """Run tests, each for at most its limit in seconds. With mutants, the first failure ends the run."""
        switches[:] = bytes(len(switches))
        for number in mutants:
            switches[number] = 1
        reader, writer = Pipe(duplex=False)
        if os.fork() == 0:
            try:
                reader.close()
                self._run_here(limits, writer)
            except BaseException:
                traceback.print_exc()
            finally:
                os._exit(0)
        writer.close()
        before = signal.signal(signal.SIGCHLD, _reap_orphans)  # tests wait until a process that they ended is gone
        outcomes = []
        with reader:
            for test, limit in limits.items():
                outcomes.append(_next_outcome(reader, test, limit))
                if outcomes[-1].status == 'hung' or (mutants and outcomes[-1].status == 'failed'):
                    break
        signal.signal(signal.SIGCHLD, before)
        _clean_up()
        return outcomes

    def _run_here(self, limits: dict[str, float], outcomes: Connection) -> None:
        items = [self._items[test] for test in limits]
        for item, following in itertools.zip_longest(items, items[1:]):
            self._reports.clear()
            self._reached.clear()
            self._shared_seconds = 0
            signal.setitimer(signal.ITIMER_PROF, BUSY_SHARE * limits[item.nodeid])  # its signal ends the process
            began = _unhindered_time()
            item.ihook.pytest_runtest_protocol(item=item, nextitem=following)
            seconds = _unhindered_time() - began - self._shared_seconds
            worst = max(self._reports, key=lambda report: (report.failed, report.skipped))
            if worst.failed:
                print(f'\n{item.nodeid}\n{worst.longreprtext}', flush=True)
            names = getattr(item, 'fixturenames', ())
            shared = [self._shared_setups[name] for name in names if name in self._shared_setups]
            outcome = Outcome(
                test=item.nodeid,
                status=worst.outcome,
                seconds=round(seconds, 4),
                shared_seconds=round(sum(setup.seconds for setup in shared), 4),
                reached=sorted(self._reached.union(_take_reached(), *(setup.reached for setup in shared))),
            )
            outcomes.send(outcome)


def _next_outcome(outcomes: Connection, test: str, limit: float) -> Outcome:
    if not outcomes.poll(limit):
        return Outcome(test=test, status='hung')
    try:
        outcome: Outcome = outcomes.recv()
    except EOFError:  # the timer or the test has ended the process
        return Outcome(test=test, status='hung')
    return outcome
