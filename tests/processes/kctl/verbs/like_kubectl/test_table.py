"""The command lines of table.txt do the same through `kctl` and through the real kubectl."""

from collections.abc import Iterator

import pytest

from tests.support.kctl.verbs.like_kubectl import rig
from tests.twin.kctl import lines, stage
from tests.twin.kctl.variations import varied

ROWS = [pytest.param(row, id=row.line, marks=pytest.mark.needs(row.need)) for row in rig.rows()]


@pytest.fixture(scope='module')
def both(request, tmp_path_factory) -> Iterator[stage.Stage]:
    """The two programs on their cluster. kubectl works ahead, on all rows that this run has selected."""
    with stage.staged(tmp_path_factory.mktemp('stage')) as staged:
        items = [item for item in request.session.items if item.path == request.path and 'row' in item.fixturenames]
        staged.begin(item.callspec.params['row'] for item in items)
        yield staged


@pytest.mark.parametrize('row', ROWS)
def test_kctl_behaves_as_kubectl_does_for_a_command_line(both, row):
    difference = lines.of_row(both, row)
    assert not difference, difference.text


@pytest.mark.needs('kubectl')
def test_generated_command_lines_differ_only_as_listed(both):
    differences = lines.of_variations(both, [varied(seed) for seed in range(30)])
    assert [one.text for one in differences if not one.row] == []
