"""A module with probes acts as the original or as one mutant, and notes the mutants that would change a value."""

import ast
import mmap
import sys

import pytest

import kcore
from scripts.mutation_run import probes
from scripts.mutation_run.mutants import PROBES, sites, switchable
from scripts.mutation_run.signatures import required_arguments

SOURCE = '''
"""A shop."""
LIMIT = 3 if 1 < 2 else 4

def total(count, *, each, extra=0) -> float:
    return count * each + extra

def price(count, member=False) -> object:
    assert count >= 0
    if count > 10 and member:
        return total(count, each=2, extra=1)
    return 100

def names(text) -> list[str]:
    return [name for name in (text or '').split() if not name.isupper()]

def is_open(hour) -> bool:
    return hour == 9 or hour == 10
'''
SITES = sites(SOURCE, required_arguments([ast.parse(SOURCE)]))
CHANGES = [site.change for site in SITES]


@pytest.fixture
def switches(monkeypatch):
    with mmap.mmap(-1, probes.SIZE) as own:
        monkeypatch.setattr(probes, 'switches', own)
        monkeypatch.setitem(sys.modules, PROBES, probes)
        monkeypatch.setattr(kcore, '_probes', probes, raising=False)
        yield own


@pytest.fixture
def shop(switches):
    module = {}
    exec(switchable(SOURCE, {site.key: number for number, site in enumerate(SITES)}), module)
    return module


def reached(switches):
    return [change for number, change in enumerate(CHANGES) if switches[probes.MOST_MUTANTS + number]]


def test_required_arguments_assertions_and_code_outside_functions_have_no_mutants():
    assert CHANGES == [
        '`0.0` is returned for `count * each + extra`',
        '`count > 10 and member` is always false',
        '`count > 10` is always true',
        '`count > 10` has `>=`',
        '`member` is always true',
        '`total` lacks `extra=1`',
        "`[]` is returned for `[name for name in (text or '').split() if not name.isupper()]`",
        '`text` is always false',
        '`not name.isupper()` is always true',
        '`not name.isupper()` is always false',
        '`hour == 9 or hour == 10` is always true',
        '`hour == 9` is always false',
        '`hour == 10` is always false',
    ]


@pytest.mark.parametrize(
    ('change', 'call', 'original', 'mutated'),
    [
        ('`0.0` is returned for `count * each + extra`', 'price(11, True)', 23, 0),
        ('`count > 10 and member` is always false', 'price(11, True)', 23, 100),
        ('`count > 10` is always true', 'price(1, True)', 100, 3),
        ('`count > 10` has `>=`', 'price(10, True)', 100, 21),
        ('`member` is always true', 'price(11)', 100, 23),
        ('`total` lacks `extra=1`', 'price(11, True)', 23, 22),
        ('`text` is always false', 'names("a B")', ['a'], []),
        ('`not name.isupper()` is always true', 'names("a B")', ['a'], ['a', 'B']),
        ('`hour == 9 or hour == 10` is always true', 'is_open(3)', False, True),
        ('`hour == 10` is always false', 'is_open(10)', True, False),
    ],
)
def test_a_mutant_changes_the_result_only_while_it_is_on(shop, switches, *, change, call, original, mutated):
    assert eval(call, shop) == original
    assert change in reached(switches)
    switches[CHANGES.index(change)] = 1
    assert eval(call, shop) == mutated


def test_a_mutant_that_would_change_no_value_is_not_reached(shop, switches):
    shop['price'](9, True)
    assert reached(switches) == ['`count > 10` is always true']


def test_a_mutant_keeps_its_key_when_other_code_changes():
    edited = SOURCE.replace('def total', 'def first(x):\n    return x > 10 and x\n\ndef total')
    assert {site.key for site in SITES} < {site.key for site in sites(edited, {})}


def test_equal_conditions_of_one_function_are_different_mutants():
    twice = sites('def f(x):\n    if x:\n        pass\n    if x:\n        pass\n', {})
    assert len({site.key for site in twice}) == 4
    assert [site.lines.start for site in twice] == [2, 2, 4, 4]
