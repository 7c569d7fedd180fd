"""Measures work without a clock."""

import sys
from collections.abc import Callable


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
