"""A pytest plugin that skips tests by their `needs` marks, and lists the unmet needs at the end."""

from collections import Counter

import pytest

from tests.support.needs import NEEDS, complaint, is_fatal, is_met
from tests.support.tiers import MISSION, PROCESSES, SERVERS, UNIT

_OF_NODES = ('bench', 'containers', 'knode', 'kubeling', 'registry', 'scripts', 'storage')
LINUX_FOLDERS = (
    PROCESSES,
    f'{SERVERS}kingress/',
    *(f'{tier}{part}/' for tier in (UNIT, SERVERS) for part in _OF_NODES),
)
"""The tests in these folders need Linux without a mark. Those in MISSION are the exception."""
KUBECTL_FOLDERS = tuple(f'{PROCESSES}{part}/' for part in ('cluster', 'conformance', 'containers'))
"""The tests in these folders need kubectl without a mark, because their shared helpers run it."""


def pytest_configure(config: pytest.Config) -> None:
    config.addinivalue_line('markers', 'needs(*names): what a test needs, from tests/support/needs.py')


def needs_of(item: pytest.Item) -> list[str]:
    names = sorted({name for mark in item.iter_markers('needs') for name in mark.args})
    unknown = [name for name in names if name not in NEEDS]
    if unknown:
        raise pytest.UsageError(f'{item.nodeid} needs {unknown[0]!r}, which tests/support/needs.py does not list')
    if not is_met('linux') and item.nodeid.startswith(LINUX_FOLDERS) and not item.nodeid.startswith(MISSION):
        return ['linux']
    if item.nodeid.startswith(KUBECTL_FOLDERS):
        return sorted({*names, 'kubectl'})
    return names


@pytest.hookimpl(tryfirst=True)
def pytest_runtest_setup(item: pytest.Item) -> None:
    unmet = [name for name in needs_of(item) if not is_met(name)]
    if unmet:
        reason = '\n'.join(map(complaint, unmet))
        if any(map(is_fatal, unmet)):
            pytest.fail(f'{reason}\nWith CI=true a missing program is a failure.', pytrace=False)
        pytest.skip(reason)


def pytest_terminal_summary(terminalreporter: pytest.TerminalReporter) -> None:
    skipped = terminalreporter.stats.get('skipped', ())
    reasons = Counter(line for report in skipped for line in report.longrepr[2].removeprefix('Skipped: ').splitlines())
    if reasons:
        terminalreporter.section('skipped tests', yellow=True)
        for reason, count in sorted(reasons.items()):
            terminalreporter.line(f'{count:5}  {reason}')
