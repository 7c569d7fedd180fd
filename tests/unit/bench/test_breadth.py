"""How `bench breadth` measures its rows, and what it reports of them."""

import sys
from types import SimpleNamespace

import pytest

from bench import breadth, page, ratios
from bench.breadth.rows import NoPeer, Row
from bench.common import CannotRun, Settings
from bench.figures import OUTPUT


def row(name, ours, theirs, peer='peer', target=1.1):
    return Row(name, iter(ours).__next__, iter(theirs).__next__, peer, target)


def without_peer(settings):
    raise NoPeer('it needs a peer')
    yield


@pytest.fixture
def measured(monkeypatch):
    """Runs three groups with known times, and returns the records."""
    groups = {
        'first': lambda _: (yield from [row('won', [9, 1, 1], [8, 8, 8]), row('lost', [2, 4, 3], [1, 1, 2])]),
        'absent': without_peer,
        'second': lambda _: (
            yield from [row('even', [1] * 3, [3] * 3), row('alone', [9] * 3, [1] * 3, ratios.SMALLER)]
        ),
    }
    monkeypatch.setattr(breadth, 'GROUPS', dict.fromkeys(groups, 1))
    monkeypatch.setattr(OUTPUT, 'results', [])
    for name, rows in groups.items():
        monkeypatch.setitem(sys.modules, f'bench.breadth.{name}', SimpleNamespace(rows=rows))

    def run(*cases):
        breadth.run(Settings(runs=3, cases=frozenset(('*', case) for case in cases)))
        return [record for result in OUTPUT.results for record in result.records()]

    return run


def test_the_worst_row_is_first_and_a_group_without_its_peer_is_named(measured, capsys):
    found = [(ratio.case, round(ratio.value, 3)) for ratio in ratios.worst_first(measured())]
    assert found == [('second: alone', 9), ('first: lost', 3), ('second: even', 0.333), ('first: won', 0.125)]
    assert 'the group absent is left out: it needs a peer' in capsys.readouterr().err


def test_a_group_whose_package_is_missing_is_left_out(measured, monkeypatch, capsys):
    monkeypatch.setitem(breadth.GROUPS, 'python', 1)
    monkeypatch.delitem(sys.modules, 'bench.breadth.python', raising=False)
    monkeypatch.setitem(sys.modules, 'kubernetes', None)
    assert measured('python') == []
    assert 'the group python is left out: it needs the Python package kubernetes' in capsys.readouterr().err


def test_the_page_shows_the_mean_and_the_lost_rows_of_those_that_have_a_peer(measured):
    about = {'version': '1', 'date': 'today', 'processor': 'Z80', 'busy_percent': 0}
    text = page.written('<!-- bench breadth -->\n<!-- end -->', {'breadth': page.Measurement(about, measured())})
    assert '| all |  | 3 | 1 | 0.5 | ✗ ≤ 0.4 |' in text
    assert '| first: lost | 3,000 | 1,000 | 3 | ✗ ≤ 1.1 |' in text
    assert 'won' not in text
    assert 'alone' not in text


def test_a_case_chooses_a_group_or_some_of_its_rows(measured):
    assert {r['case'] for r in measured('first: l*', 'second')} == {'first: lost', 'second: even', 'second: alone'}
    with pytest.raises(CannotRun, match="no group 'third'"):
        measured('third')
    with pytest.raises(CannotRun, match=r'Its rows are:\s+won\s+lost'):
        measured('first: x')
