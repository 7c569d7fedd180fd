"""Each step of a path in ARCHITECTURE.md and its second page names its place in the code."""

import re

import pytest

from tests.support.paths import ROOT

CORE = (ROOT / 'ARCHITECTURE.md').read_text()
INTERNALS = (ROOT / 'docs/develop/internals.md').read_text()


@pytest.mark.parametrize(
    ('text', 'place'),
    [pytest.param(CORE, r'\.py`', id='a file'), pytest.param(INTERNALS, r'\.py:\s+[\w.]+`', id='a function')],
)
def test_each_step_of_a_documented_path_names_its_place(text: str, place: str) -> None:
    paths = [section for section in text.split('\n## ') if re.search(rf'\n1\. `\S+{place}', section)]
    assert paths
    for section in paths:
        steps = re.split(r'\n\d+\. ', section)[1:]
        assert [step for step in steps if not re.search(place, step)] == []
