"""`bench instructions`: its rows without Valgrind, and its way of counting on a small program."""

import json
import subprocess
import sys
from pathlib import Path

import pytest

from bench import instructions
from bench.common import CannotRun
from tests.support.paths import ROOT

SUMS = """
from bench.counted.marks import counting
for operations, length in ((10, 5000), (20, 5000), (10, 10000)):
    with counting(operations):
        for _ in range(operations):
            sum([1.0 * n for n in range(1000, 1000 + length)])
"""


@pytest.mark.repetition
def test_each_row_does_its_work_and_marks_it_once() -> None:
    rows = instructions.rows(smoke=True)
    assert len(instructions.perform(ROOT, rows)) == len(rows)


def test_the_work_uses_the_packages_of_the_other_checkout(tmp_path: Path) -> None:
    (tmp_path / 'kcore.py').write_text('raise SystemExit("the other kcore")')
    with pytest.raises(CannotRun, match='the other kcore'):
        instructions.perform(tmp_path, instructions.rows(smoke=True))


@pytest.mark.needs('valgrind')
def test_a_count_follows_the_size_of_an_operation_and_not_the_length_of_the_run(tmp_path: Path) -> None:
    output = subprocess.check_output([*instructions.cachegrind(tmp_path), sys.executable, '-S', '-c', SUMS], cwd=ROOT)
    first, longer, larger = (instructions.per_operation(tmp_path, *json.loads(line)) for line in output.splitlines())
    assert longer / first == pytest.approx(1, rel=0.05)
    assert larger / first == pytest.approx(2, rel=0.05)
