"""The functions that mutated code calls. A copy of this file becomes a module of the mutated checkout.

Each function returns the original value unless its mutant is on. It also notes when the mutant *would* change that
value. Only a test in which that happens can catch the mutant, and the test is then said to reach it.
The switches are in a shared file, so that they work in every process that a test starts.
"""

import mmap
import operator
from typing import Any

SWITCHES = '/tmp/switches'
"""Byte N is 1 while mutant N is on. Byte `MOST_MUTANTS + N` becomes 1 when that mutant is reached."""
MOST_MUTANTS = 1 << 16
SIZE = 2 * MOST_MUTANTS
COMPARISONS = {'<': operator.lt, '<=': operator.le, '>': operator.gt, '>=': operator.ge}
OTHER_BOUNDARY = {'<': '<=', '<=': '<', '>': '>=', '>=': '>'}


def open_switches() -> mmap.mmap:
    try:
        with open(SWITCHES, 'r+b') as file:
            return mmap.mmap(file.fileno(), SIZE)
    except FileNotFoundError:  # in a container, or outside the sandbox
        return mmap.mmap(-1, SIZE)


switches = open_switches()


def _reach(number: int) -> bool:
    """Note that a mutant is reached, and return whether it is on."""
    switches[MOST_MUTANTS + number] = 1
    return switches[number] == 1


def forced(number: int, value: object, truth: bool) -> object:
    return truth if bool(value) is not truth and _reach(number) else value


def compared(number: int, left: Any, symbol: str, right: Any) -> object:
    result = COMPARISONS[symbol](left, right)
    other = COMPARISONS[OTHER_BOUNDARY[symbol]](left, right)
    return other if other != result and _reach(number) else result


def emptied(number: int, value: object, empty: object) -> object:
    differs = value is not None if empty is None else bool(value)
    return empty if differs and _reach(number) else value


def keyword(number: int, name: str, value: object) -> dict[str, object]:
    return {} if _reach(number) else {name: value}
