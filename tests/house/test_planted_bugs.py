"""The planted bugs still fit the code. `python -m tests.sim.mutants` checks that each is found."""

from tests.sim.mutants import MUTANTS
from tests.support.paths import ROOT


def test_every_planted_bug_has_exactly_one_place() -> None:
    assert not [m.what for m in MUTANTS if (ROOT / m.path).read_text().count(m.old) != 1]
