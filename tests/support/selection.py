"""A pytest plugin that selects and skips tests by their `needs` marks, and lists the unmet needs at the end.

A run without `--full` has the quick tests, and every test that the command line names by its id or by its file.
"""

from __future__ import annotations

from collections import Counter

import pytest

from tests.support.needs import NEEDS, complaint, is_fatal, is_met


def pytest_addoption(parser: pytest.Parser) -> None:
    parser.addoption('--full', action='store_true', help='also the tests that need Debian packages, root or minutes')
    parser.addoption('--rest', action='store_true', help='only the tests that --full adds')


def pytest_configure(config: pytest.Config) -> None:
    config.addinivalue_line('markers', 'needs(*names): what a test needs, from tests/support/needs.py')


def needs_of(item: pytest.Item) -> list[str]:
    names = sorted({name for mark in item.iter_markers('needs') for name in mark.args})
    if unknown := [name for name in names if name not in NEEDS]:
        raise pytest.UsageError(f'{item.nodeid} needs {unknown[0]!r}, which tests/support/needs.py does not list')
    return names


def pytest_collection_modifyitems(config: pytest.Config, items: list[pytest.Item]) -> None:
    named_files = {(config.invocation_params.dir / name.partition('::')[0]).resolve() for name in config.args}

    def is_wanted(item: pytest.Item) -> bool:
        is_quick = not any(NEEDS[name].full for name in needs_of(item))
        if config.getoption('full'):
            return True
        if config.getoption('rest'):
            return not is_quick
        return is_quick or item.path.resolve() in named_files

    kept: list[pytest.Item] = []
    dropped: list[pytest.Item] = []
    for item in items:
        (kept if is_wanted(item) else dropped).append(item)
    items[:] = kept
    config.hook.pytest_deselected(items=dropped)


@pytest.hookimpl(tryfirst=True)
def pytest_runtest_setup(item: pytest.Item) -> None:
    if unmet := [name for name in needs_of(item) if not is_met(name)]:
        reason = '\n'.join(map(complaint, unmet))
        if any(map(is_fatal, unmet)):
            pytest.fail(f'{reason}\nWith CI=true a missing program is a failure.', pytrace=False)
        pytest.skip(reason)


def pytest_terminal_summary(terminalreporter: pytest.TerminalReporter, config: pytest.Config) -> None:
    names_a_folder = any((config.invocation_params.dir / name).is_dir() for name in config.args)
    if names_a_folder and not config.getoption('full') and not config.getoption('rest'):
        terminalreporter.line('Tests that need packages, root or minutes were left out; name them, or add --full.')
    skipped = terminalreporter.stats.get('skipped', ())
    reasons = Counter(line for report in skipped for line in report.longrepr[2].removeprefix('Skipped: ').splitlines())
    if reasons:
        terminalreporter.section('skipped tests', yellow=True)
        for reason, count in sorted(reasons.items()):
            terminalreporter.line(f'{count:5}  {reason}')
