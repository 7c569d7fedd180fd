"""Golden scenarios: what the cores say in each situation, reviewed as text (`--rewrite` regenerates)."""

from pathlib import Path

import pytest

from tests.support.kstore import datadriven
from tests.support.kstore.raft.scenario import Scenario
from tests.support.paths import TESTS

GOLDEN = sorted((TESTS / 'golden' / 'raft').glob('*.txt'))


@pytest.mark.parametrize('path', GOLDEN, ids=lambda p: p.stem)
def test_a_scenario_prints_its_golden_output(path: Path, rewrite: bool) -> None:
    datadriven.run(path, Scenario().handle, rewrite=rewrite)


def test_all_26_scenario_files_are_found() -> None:
    assert len(GOLDEN) == 26


def test_a_scenario_that_differs_is_reported_and_rewritten_only_outside_ci(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    path = tmp_path / 'wrong.txt'
    path.write_text('add-nodes 1\n----\nnot this\n')
    with pytest.raises(AssertionError, match='add-nodes'):
        datadriven.run(path, Scenario().handle, rewrite=False)
    monkeypatch.setenv('CI', 'true')
    with pytest.raises(pytest.fail.Exception, match='refused while CI is set'):
        datadriven.run(path, Scenario().handle, rewrite=True)
    assert path.read_text().endswith('not this\n')
    monkeypatch.delenv('CI')
    datadriven.run(path, Scenario().handle, rewrite=True)
    assert path.read_text() == 'add-nodes 1\n----\nok\n'
