"""A pytest plugin that prints the product's line coverage: `./scripts/test -p tests.support.lines`.

It measures pytest's workers, not the processes that tests start. It begins at its import, before the product's.
The data stay in `build/coverage/`, where `coverage report` and `coverage combine` can read them.
"""

import io
import os

import coverage
import pytest

from kubeling.packages import PACKAGES
from tests.support.paths import ROOT

IS_WORKER = 'PYTEST_XDIST_WORKER' in os.environ
MEASURED = coverage.Coverage(
    ROOT / 'build/coverage/.coverage', data_suffix=IS_WORKER or None, source=[str(ROOT / name) for name in PACKAGES]
)
if IS_WORKER:
    MEASURED.start()


def pytest_sessionfinish() -> None:
    if IS_WORKER:
        MEASURED.stop()
        MEASURED.save()


def pytest_terminal_summary(terminalreporter: pytest.TerminalReporter) -> None:
    if not IS_WORKER:
        MEASURED.combine()
        MEASURED.save()
        terminalreporter.line(f'line coverage of the product: {MEASURED.report(file=io.StringIO()):.2f} %')
