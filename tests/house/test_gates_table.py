"""The table of gates is the only place that knows what holds in which release, and it has no idle row."""

import ast
import re
from collections.abc import Iterator

import pytest

from kcore.features import ungated
from kcore.features.gates import gates_of
from kcore.features.table import GATES, OLDEST_RELEASE, UNGATED_CHANGES, Gate
from tests.support.modules import ALL
from tests.support.paths import ROOT

INSIDE = ('kcore.features.table', 'kcore.features.ungated', 'kcore.features.gates', 'kcore.features.choice')
OUTSIDE = {name: path for name, path in ALL.items() if name not in INSIDE}
_NUMBER = re.compile(r"gates\.minor|\b(NEWEST|OLDEST)\b|'v?1\.3\d")
_ORDER = (ast.Lt, ast.LtE, ast.Gt, ast.GtE)


def comparisons(source: str) -> Iterator[str]:
    """The comparisons that have a release's number in them, or that order releases."""
    if _NUMBER.search(source) or 'gates.release' in source:
        for node in (node for node in ast.walk(ast.parse(source)) if isinstance(node, ast.Compare)):
            text = ast.unparse(node)
            orders = any(isinstance(op, _ORDER) for op in node.ops)
            if _NUMBER.search(text) or (orders and 'gates.release' in text):
                yield text


def test_no_code_outside_the_table_compares_release_numbers() -> None:
    assert [(name, text) for name, path in OUTSIDE.items() for text in comparisons(path.read_text())] == []


@pytest.mark.parametrize(
    'source', ['self.gates.minor >= 35', "gates.release == '1.33'", 'gates.release < b', 'n == NEWEST']
)
def test_a_comparison_of_releases_is_found(source: str) -> None:
    assert [*comparisons(source)] == [source]


def test_each_row_is_asked_for_or_is_plainly_always_open_and_each_question_has_a_row() -> None:
    source = ''.join(path.read_text() for path in OUTSIDE.values())
    source += ''.join(path.read_text() for path in (ROOT / 'kapi/authz/roles').glob('*.yaml'))
    asked = {getattr(ungated, constant) for constant in re.findall(r'\bungated\.([A-Z]\w+)', source)}
    asked |= {name for name in GATES if repr(name) in source}
    rows = GATES | UNGATED_CHANGES
    assert [n for n, gate in rows.items() if gate != Gate(0) and n not in asked and f': {n}' not in source] == []
    assert {*re.findall(r"\bgates\.is_(?:enabled|open)\('([^']+)'\)", source)} <= GATES.keys()


def test_no_rule_is_settable_or_always_open() -> None:
    assert [
        n
        for n, g in UNGATED_CHANGES.items()
        if g.settable or (g.opens is not None and g.opens <= OLDEST_RELEASE and not g.closes)
    ] == []


def test_the_gates_in_the_examples_of_the_page_can_be_set_in_their_release() -> None:
    examples = re.findall(r'(1\.\d\d)\b.*feature.gates\W+(\w+=\w+)', (ROOT / 'docs/start/releases.md').read_text())
    assert len(examples) == 2
    assert all(gates_of(release, [setting]).changed for release, setting in examples)
