"""A pytest plugin that makes a leak fail the test that made it.

An unclosed stream, socket or file warns when it is collected. Most of them lie in reference cycles, so the warning
would come during some later test. This plugin collects after every test instead.

It usually looks only at the young generations, which hold what the test has made. Walking the survivors of earlier
tests each time would take a quarter of the unit tests' time. So a leak of an object that tests share may show late,
but no later than after the last test of the file.
"""

import gc
import sys
from collections.abc import Generator

import pytest

MOST_SURVIVORS = 20_000
"""More surviving objects than this are imports and caches. They are frozen, or each full collection would walk them."""
ALLOCATIONS_PER_COLLECTION = 50_000
"""The collector seldom needs to run by itself, because it runs after every test."""
YOUNG = 1
"""The argument of `gc.collect` for the two young generations. It moves their survivors into the oldest one."""
ALL = 2
_PROMOTIONS_BEFORE = pytest.StashKey[int]()


def pytest_configure(config: pytest.Config) -> None:
    gc.set_threshold(ALLOCATIONS_PER_COLLECTION)
    # Hypothesis asks gc.get_referrers whether its own generator is kept alive, and that does not see frozen objects.
    config.addinivalue_line('filterwarnings', 'ignore:It looks like `register_random` was passed an object')


def pytest_collection_finish() -> None:
    _freeze()


@pytest.hookimpl(wrapper=True)
def pytest_runtest_setup(item: pytest.Item) -> Generator[None, object, object]:
    item.stash[_PROMOTIONS_BEFORE] = _promotions()
    return (yield)


@pytest.hookimpl(wrapper=True)
def pytest_runtest_teardown(item: pytest.Item, nextitem: pytest.Item | None) -> Generator[None, object, object]:
    result = yield
    getattr(item, 'funcargs', {}).clear()  # pytest keeps the values of fixtures until after the report
    ends_file = nextitem is None or nextitem.path != item.path
    has_old_objects = _promotions() != item.stash[_PROMOTIONS_BEFORE]
    generation = ALL if ends_file or has_old_objects else YOUNG
    leaks = _collect(generation)
    # A frozen leak would never be found, so only a full collection is followed by a freeze.
    if generation == ALL and len(gc.get_objects()) > MOST_SURVIVORS:
        gc.freeze()
    if leaks:
        pytest.fail('\n'.join(['The test leaked:', *leaks]), pytrace=False)
    return result


def _freeze() -> None:
    """Freeze what is alive now, so that later collections take a millisecond instead of a second."""
    gc.collect()
    gc.freeze()


def _promotions() -> int:
    """How many collections so far have moved objects into the oldest generation."""
    return sum(generation['collections'] for generation in gc.get_stats()[YOUNG:])


def _collect(generation: int) -> list[str]:
    """Collect garbage, and return the errors that finalizers raised. Warnings are errors in this suite."""
    found: list[str] = []
    before = sys.unraisablehook
    sys.unraisablehook = lambda error: found.append(f'{error.exc_value!r}')
    try:
        gc.collect(generation)
    finally:
        sys.unraisablehook = before
    return found
