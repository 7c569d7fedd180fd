"""A pytest plugin for the tiers of tests, each of which is a folder of `tests/`.

It chooses the folders or the job that a run collects, keeps processes out of the lower tiers, and names slow tests.
"""

import os
import subprocess
from collections.abc import Callable, Generator, Sequence
from pathlib import Path

import pytest

from kcore.env.loop import Loop
from tests.support import jobs

UNIT = 'tests/unit/'
SERVERS = 'tests/servers/'
PROCESSES = 'tests/processes/'
MISSION = 'tests/processes/mission/'
"""The few tests with real processes that the quick run has too."""
QUICK = (MISSION, UNIT)
BUDGETS_S = {UNIT: 2, SERVERS: 20, PROCESSES: 120}
"""The summary names a test that takes longer than this. The test does not fail, because machines differ."""
MOST_NAMED = 10
LEFT_OUT = (
    f'Left for ./scripts/test --full: property tests, whole servers and simulations ({SERVERS}),',
    f'and most tests of real processes, containers and outside programs ({PROCESSES}).',
)
_STARTED = pytest.StashKey[list[str]]()
_JOBS = pytest.StashKey[jobs.Jobs]()


def pytest_addoption(parser: pytest.Parser) -> None:
    parser.addoption('--full', action='store_true', help='run all three tiers; with --job, all setups of that job')
    parser.addoption('--rest', action='store_true', help='run what --full adds, each test in one setup')
    parser.addoption('--job', metavar='NAME', help=f'run one job of {jobs.FILE}')


def _chosen_paths(config: pytest.Config) -> Sequence[str]:
    """The folders, files and tests to collect. There are none if the command line names its own paths."""
    if config.args_source != pytest.Config.ArgsSource.TESTPATHS:
        return ()
    if config.getoption('job'):
        return config.stash[_JOBS].by_name[config.getoption('job')].tests
    if any(config.getoption(name, None) for name in ('full', 'rest', 'keyword', 'markexpr', 'lf')):
        return PROCESSES, SERVERS, UNIT
    return QUICK


def pytest_configure(config: pytest.Config) -> None:
    job = config.getoption('job')
    if job is not None:
        config.stash[_JOBS] = jobs.Jobs(config.rootpath)
        names = config.stash[_JOBS].by_name
        if job not in names:
            raise pytest.UsageError(f'there is no job {job!r}; choose from {", ".join(names)}')


def pytest_ignore_collect(collection_path: Path, config: pytest.Config) -> bool | None:
    """Leave out what the run has not chosen.

    The chosen paths are not passed as arguments, because pytest applies no `--ignore` to those.
    """
    if config.getoption('rest') and collection_path == config.rootpath / MISSION:
        return True
    chosen = [str(config.rootpath / path) for path in _chosen_paths(config)]
    if chosen and not any(jobs.overlap(path, str(collection_path)) for path in chosen):
        return True
    return None


@pytest.hookimpl(wrapper=True)
def pytest_collection_modifyitems(config: pytest.Config, items: list[pytest.Item]) -> Generator[None, object, object]:
    """Leave out the tests of other runs. This comes last, so that a job's test has the same setup as in `--rest`."""
    result = yield
    chosen = {item: _is_chosen(config, item) for item in items}
    config.hook.pytest_deselected(items=[item for item in items if not chosen[item]])
    items[:] = [item for item in items if chosen[item]]
    return result


def _is_chosen(config: pytest.Config, item: pytest.Item) -> bool:
    """Whether a collected test belongs to this run.

    The property tests of the first tier run with a job, and its other tests with the quick run. In a new checkout,
    Hypothesis parses all of the product before its first example, which would make the quick run a fifth longer.
    """
    job = config.getoption('job')
    if job is not None and config.stash[_JOBS].owner(item.nodeid) != job:
        return False
    if not item.nodeid.startswith(UNIT):
        return True
    is_property_test = item.get_closest_marker('hypothesis') is not None
    paths = _chosen_paths(config)
    if job is not None or (paths and config.getoption('rest')):
        return is_property_test
    return paths != QUICK or not is_property_test


@pytest.hookimpl(wrapper=True)
def pytest_runtest_protocol(item: pytest.Item) -> Generator[None, object, object]:
    """Record the processes that a test of the lower tiers starts, or one of its fixtures."""
    started = item.stash[_STARTED] = []

    def recording(start: Callable[..., object]) -> Callable[..., object]:
        def call(*args: object, **kwargs: object) -> object:
            started.append(f'{start.__qualname__}{args[1:]}')
            return start(*args, **kwargs)

        return call

    with pytest.MonkeyPatch.context() as patch:
        if item.nodeid.startswith((UNIT, SERVERS)):
            patch.setattr(subprocess.Popen, '__init__', recording(subprocess.Popen.__init__))
            patch.setattr(os, 'fork', recording(os.fork))
            patch.setattr(Loop, 'subprocess_exec', recording(Loop.subprocess_exec))  # uvloop forks in C
            patch.setattr(Loop, 'subprocess_shell', recording(Loop.subprocess_shell))
        return (yield)


@pytest.hookimpl(wrapper=True)
def pytest_runtest_teardown(item: pytest.Item) -> Generator[None, object, object]:
    result = yield
    started = item.stash[_STARTED]
    if started:
        pytest.fail(f'This test starts a process, so it belongs in {PROCESSES}: {started[0]}', pytrace=False)
    return result


def pytest_terminal_summary(terminalreporter: pytest.TerminalReporter, config: pytest.Config) -> None:
    passed = sorted(terminalreporter.stats.get('passed', ()), key=lambda report: report.duration, reverse=True)
    for tier, budget_s in BUDGETS_S.items():
        slow = [report for report in passed if report.nodeid.startswith(tier) and report.duration > budget_s]
        if slow:
            terminalreporter.line(f'Over the budget of {budget_s} s for a test in {tier}:')
        for report in slow[:MOST_NAMED]:
            terminalreporter.line(f'{report.duration:7.1f} s  {report.nodeid}')
        if len(slow) > MOST_NAMED:
            terminalreporter.line(f'    and {len(slow) - MOST_NAMED} more; --durations=N lists them')
    if _chosen_paths(config) == QUICK:
        for line in LEFT_OUT:
            terminalreporter.line(line)
