"""A module with switches acts as the original or as one mutant, and notes which mutants it reaches."""

from __future__ import annotations

import pytest

from scripts.mutation_run.switches import SIZE, switchable

SOURCE = """
from __future__ import annotations

def price(count):
    if count > 10:
        return count * 2
    return count * 3 + 1
"""
CHANGES = {1: ('> 10', '>= 10'), 2: ('* 2', '/ 2'), 3: ('* 3', '* 4'), 4: ('+ 1', '- 1')}


@pytest.mark.parametrize(
    ('mutant', 'count', 'price', 'reached'),
    [
        (0, 10, 31, [1, 3, 4]),
        (0, 12, 24, [1, 2]),
        (1, 10, 20, [1]),
        (2, 12, 6, [1, 2]),
        (3, 1, 5, [1, 3, 4]),
        (4, 1, 2, [1, 4]),
    ],
)
def test_only_the_mutant_that_is_on_changes_the_result(tmp_path, mutant, count, price, reached):
    switches = tmp_path / 'switches'
    switches.write_bytes(bytes([mutant]).ljust(SIZE, b'\0'))
    mutated = {number: SOURCE.replace(*change) for number, change in CHANGES.items()}
    module = {}
    exec(switchable(SOURCE, mutated, switches), module)
    assert module['price'](count) == price
    assert [number for number in CHANGES if switches.read_bytes()[number]] == reached
