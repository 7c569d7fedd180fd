"""A pytest plugin that makes a leak fail the test that made it.

An unclosed stream, socket or file warns when it is collected. Most of them lie in reference cycles, so the warning
would come during some later test. This plugin collects after every test instead.
"""

from __future__ import annotations

import gc
import sys
from collections.abc import Generator

import pytest

MOST_SURVIVORS = 20_000
"""More surviving objects than this are imports and caches. They are frozen, or each later test would walk them."""
ALLOCATIONS_PER_COLLECTION = 50_000
"""The collector seldom needs to run by itself, because it runs after every test."""


def pytest_configure(config: pytest.Config) -> None:
    gc.set_threshold(ALLOCATIONS_PER_COLLECTION)
    # Hypothesis asks gc.get_referrers whether its own generator is kept alive, and that does not see frozen objects.
    config.addinivalue_line('filterwarnings', 'ignore:It looks like `register_random` was passed an object')


def pytest_collection_finish() -> None:
    _freeze()


@pytest.hookimpl(wrapper=True)
def pytest_runtest_teardown(item: pytest.Item) -> Generator[None, object, object]:
    result = yield
    getattr(item, 'funcargs', {}).clear()  # pytest keeps the values of fixtures until after the report
    leaks = _collect()
    if len(gc.get_objects()) > MOST_SURVIVORS:
        gc.freeze()
    if leaks:
        pytest.fail('\n'.join(['The test leaked:', *leaks]), pytrace=False)
    return result


def _freeze() -> None:
    """Freeze what is alive now, so that later collections take a millisecond instead of a second."""
    gc.collect()
    gc.freeze()


def _collect() -> list[str]:
    """Collect garbage, and return the errors that finalizers raised. Warnings are errors in this suite."""
    found: list[str] = []
    before = sys.unraisablehook
    sys.unraisablehook = lambda error: found.append(f'{error.exc_value!r}')
    try:
        gc.collect()
    finally:
        sys.unraisablehook = before
    return found
