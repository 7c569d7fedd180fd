"""A pytest plugin for the mark `repetition`, which keeps a test's further setups out of the jobs and out of `--rest`.

Without arguments, the mark says that a test or one of its parameters repeats what CI checks in another setup.
`repetition('user')` says that the values of the parameter `user` are setups, of which CI needs only one.
"""

import zlib
from collections import defaultdict
from collections.abc import Collection

import pytest


def in_ci(kept: Collection[object], of: Collection[object]) -> list[object]:
    """The parameters `of`, with the mark on each that is not among the `kept`."""
    return [pytest.param(value, marks=() if value in kept else pytest.mark.repetition) for value in of]


def pytest_configure(config: pytest.Config) -> None:
    config.addinivalue_line('markers', 'repetition(*parameters): setups of a test that only --full runs')


def _repetitions(items: list[pytest.Item]) -> set[pytest.Item]:
    found = set()
    setups_by_case = defaultdict(list)
    for item in items:
        marks = list(item.iter_markers('repetition'))
        if any(not mark.args for mark in marks):
            found.add(item)
        elif marks and hasattr(item, 'callspec'):
            varying = {name for mark in marks for name in mark.args}
            others = [value for name, value in item.callspec.params.items() if name not in varying]
            setups_by_case[item.path, item.originalname, repr(others)].append(item)
    cases_seen = defaultdict(int)
    for (path, function, _), setups in setups_by_case.items():
        # The name spreads the functions over the setups, alike in each worker. A function's cases take them in turn.
        choice = zlib.crc32(function.encode()) + cases_seen[path, function]
        cases_seen[path, function] += 1
        setups.sort(key=lambda item: item.name)
        del setups[choice % len(setups)]
        found.update(setups)
    return found


@pytest.hookimpl(trylast=True)  # a folder's conftest.py first removes the setups that cannot run a test
def pytest_collection_modifyitems(config: pytest.Config, items: list[pytest.Item]) -> None:
    if (config.getoption('rest') or config.getoption('job')) and not config.getoption('full'):
        left_out = _repetitions(items)
        config.hook.pytest_deselected(items=[item for item in items if item in left_out])
        items[:] = [item for item in items if item not in left_out]
