"""Measures work without a clock."""

import sys
from collections.abc import Callable, Iterator
from contextlib import contextmanager


def steps(call: Callable[[], object]) -> int:
    """The calls and returns, of Python's functions and of built-in ones, that `call` makes."""
    count, before = 0, sys.getprofile()

    def note(*_: object) -> None:
        nonlocal count
        count += 1

    sys.setprofile(note)
    try:
        call()
    finally:
        sys.setprofile(before)
    return count


@contextmanager
def counted_work() -> Iterator[list[int]]:
    """Count the calls and the loops' turns of all threads in a block. The list's one item is their number."""
    monitoring = sys.monitoring
    events = (monitoring.events.PY_START, monitoring.events.PY_RESUME, monitoring.events.JUMP)
    count = [0]

    def note(*_: object) -> None:
        count[0] += 1

    monitoring.use_tool_id(monitoring.PROFILER_ID, 'work')
    for event in events:
        monitoring.register_callback(monitoring.PROFILER_ID, event, note)
    monitoring.set_events(monitoring.PROFILER_ID, sum(events))
    try:
        yield count
    finally:
        monitoring.free_tool_id(monitoring.PROFILER_ID)
